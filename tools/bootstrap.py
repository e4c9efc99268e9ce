"""Set up .venv for this clone: `make setup`.  It needs Python 3.15 or newer with venv, and asks nothing.

Berkeley DB is optional: its headers are installed where that works without a question, otherwise semidbm serves.
DFS_SETUP_APT=no leaves the system's packages alone.
"""

import hashlib
import os
import shutil
import subprocess
import sys
import sysconfig
import tomllib
from pathlib import Path

import pipconf

ROOT = Path(__file__).resolve().parent.parent
VENV = ROOT / ".venv"
PYTHON = VENV / "bin" / "python"
STAMP = VENV / "setup.stamp"
LOG = ROOT / ".build" / "setup.log"
APT_TIMEOUT = 300  # seconds
PIP_TIMEOUT = 1200  # seconds
PASSED_TO_UV = ("constraint", "find-links", "extra-index-url")  # settings of pip that decide which packages come
PIP_ONLY = ("no-index", "only-binary", "no-binary", "require-hashes")
PROGRAMS = "dfs.cli.main, dfs.metaserver.tap, dfs.chunkserver.tap, dfs.gateway.tap, twisted.scripts.twistd"
"""Imported once, so that they have byte code also where PYTHONDONTWRITEBYTECODE is set."""


def say(message: str) -> None:
    print(f"setup: {message}", flush=True)


def run(arguments: list[str], timeout: float, **environ: str) -> bool:
    """Run a command without input, with its output in the log.  Returns whether it succeeded."""
    with LOG.open("a", encoding="utf-8") as log:
        log.write(f"$ {' '.join(arguments)}\n")
        log.flush()
        try:
            done = subprocess.run(
                arguments,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                timeout=timeout,
                check=False,
                cwd=ROOT,
                env={**os.environ, "PYTHONDONTWRITEBYTECODE": "", **environ},
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            log.write(f"{error}\n")
            return False
    return done.returncode == 0


def give_up(message: str) -> SystemExit:
    tail = LOG.read_text(encoding="utf-8", errors="replace").splitlines()[-8:] if LOG.exists() else []
    quoted = "\n".join(f"    {line}" for line in tail)
    return SystemExit(f"{quoted}\nsetup: {message} The whole log is in {LOG.relative_to(ROOT)}.")


def fingerprint() -> str:
    """Return a hash of all that the environment is made from.  When it changes, setup runs again."""
    parts = [str(ROOT).encode(), (ROOT / "pyproject.toml").read_bytes(), Path(__file__).read_bytes()]
    return hashlib.sha256(b"\0".join(parts)).hexdigest()


def make_environment() -> None:
    check = f"import pip, sys; sys.exit(sys.prefix != {str(VENV)!r} or sys.version_info < {sys.version_info[:2]})"
    if run([str(PYTHON), "-c", check], 60):
        return
    if VENV.exists():
        say("the old .venv does not run here and is replaced")
        shutil.rmtree(VENV)
    say(f"making .venv with Python {sys.version.split()[0]}")
    python = os.path.realpath(sys.executable)  # tests run it as other users, who may not reach a link in our home
    if not run([python, "-m", "venv", str(VENV)], 120):
        raise give_up("the environment cannot be made. On Debian and Ubuntu, install the package python3.15-venv.")


def pip_install(*targets: str, python: Path = PYTHON) -> bool:
    """Install packages with pip, and return whether that worked.  No byte code is compiled: that takes longer than the
    installation, and most of it is never imported.
    """
    pip = [str(PYTHON), "-m", "pip", *([] if python == PYTHON else ["--python", str(python)])]
    flags = ["--quiet", "--no-input", "--disable-pip-version-check", "--no-compile"]
    return run([*pip, "install", *flags, *targets], PIP_TIMEOUT)


def install(*targets: str, python: Path = PYTHON) -> bool:
    """Install packages with uv from pip's index, which takes a fifth of the time.  If that fails, use pip with all of
    its settings.

    :param python: the interpreter of the environment that gets the packages.
    """
    settings = pipconf.settings(dict(os.environ))
    is_plain = settings.keys().isdisjoint(PIP_ONLY)
    if is_plain and ((VENV / "bin" / "uv").exists() or pip_install("--only-binary=uv", "uv")):
        command = [str(VENV / "bin" / "uv"), "pip", "install", "--quiet", "--python", str(python), *targets]
        command += [f"--{name}={value}" for name in PASSED_TO_UV for value in settings.get(name, "").split()]
        command.append("--index-strategy=unsafe-best-match")  # the best version of all indexes, as pip takes it
        if run(command, PIP_TIMEOUT, UV_DEFAULT_INDEX=settings.get("index-url") or pipconf.DEFAULT_INDEX):
            return True
    return pip_install(*targets, python=python)


def apt_install(*packages: str) -> bool:
    """Install system packages as root, or with a sudo that needs no password; False where that cannot be done."""
    if shutil.which("apt-get") is None or os.environ.get("DFS_SETUP_APT") == "no":
        return False
    root: list[str] = []
    if os.geteuid() != 0:
        root = ["sudo", "-n"]
        if shutil.which("sudo") is None or not run([*root, "true"], 10):
            return False
    command = [*root, "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "-q", "-o", "DPkg::Lock::Timeout=60"]
    install = [*command, "install", "-y", "--no-install-recommends", *packages]
    return run(install, APT_TIMEOUT) or (run([*command, "update"], APT_TIMEOUT) and run(install, APT_TIMEOUT))


def make_berkeleydb() -> None:
    if run([str(PYTHON), "-c", "import berkeleydb.db"], 60):
        say("Berkeley DB is there")
        return
    headers = Path("/usr/include/db.h").exists()
    compiler = shutil.which("cc") is not None or shutil.which("gcc") is not None
    python_headers = Path(sysconfig.get_path("include"), "Python.h").exists()
    if not (headers and compiler and python_headers):
        say("installing Berkeley DB's headers and a compiler")
        tools = [] if compiler else ["gcc", "libc6-dev"]
        tools += [] if python_headers else [f"python{sys.version_info.major}.{sys.version_info.minor}-dev"]
        if not apt_install("libdb5.3-dev", *tools) and not apt_install("libdb-dev", *tools):
            say("Berkeley DB's headers cannot be installed without asking; semidbm serves as the store")
            return
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    if install(*project["optional-dependencies"]["berkeleydb"]):
        say("Berkeley DB is there")
    else:
        say(f"Berkeley DB does not build here ({LOG.relative_to(ROOT)} tells why); semidbm serves as the store")


def main() -> None:
    if STAMP.exists() and STAMP.read_text(encoding="utf-8") == fingerprint() and os.access(PYTHON, os.X_OK):
        return
    LOG.parent.mkdir(exist_ok=True)
    LOG.write_text("", encoding="utf-8")
    make_environment()
    say("installing the project and the tools of its tests")
    if not install("--editable", ".[test]"):
        raise give_up(
            "the packages could not be installed. Check the network, or name an index with PIP_INDEX_URL, "
            "then run it again."
        )
    make_berkeleydb()
    run([str(PYTHON), "-c", f"import {PROGRAMS}"], 120)
    STAMP.write_text(fingerprint(), encoding="utf-8")
    say("done")


if __name__ == "__main__":
    main()
