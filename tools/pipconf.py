"""Reads pip's settings, so that uv installs from the same package index as pip.

Order, later wins: the machine's files, the user's, the file of PIP_CONFIG_FILE, the
PIP_* variables (pip's user guide, "Configuration").  Standard library only.
"""

import configparser
import os
from pathlib import Path

DEFAULT_INDEX = "https://pypi.org/simple"


def config_files(environ: dict[str, str]) -> list[Path]:
    """Return the configuration files that pip reads on a POSIX system, in its order."""
    own = environ.get("PIP_CONFIG_FILE", "")
    if own == os.devnull:
        return []
    home = Path(environ.get("HOME") or "/")
    machine = [Path(folder) / "pip" / "pip.conf" for folder in environ.get("XDG_CONFIG_DIRS", "/etc/xdg").split(":")]
    user = Path(environ.get("XDG_CONFIG_HOME") or home / ".config") / "pip" / "pip.conf"
    files = [*machine, Path("/etc/pip.conf"), home / ".pip" / "pip.conf", user]
    return [*files, Path(own)] if own else files


def settings(environ: dict[str, str]) -> dict[str, str]:
    """Return pip's settings by option name: those of ``[global]`` and ``[install]``, overridden by the environment."""
    found: dict[str, str] = {}
    for path in config_files(environ):
        parser = configparser.RawConfigParser()
        try:
            parser.read(path, encoding="utf-8")
        except (configparser.Error, UnicodeDecodeError, OSError) as error:
            raise SystemExit(f"setup: {path} cannot be read as pip's settings: {error}") from error
        for section in ("global", "install"):
            if parser.has_section(section):
                found.update({key.replace("_", "-"): value for key, value in parser.items(section)})
    for name, value in environ.items():
        if name.startswith("PIP_") and name != "PIP_CONFIG_FILE" and value:
            found[name[4:].lower().replace("_", "-")] = value
    return found
