"""Where the clients are.  Those that their makers publish on PyPI are in our environment; here are the others."""

import os
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from unittest import SkipTest

FOLDER = Path(__file__).parents[4] / ".build" / "clients"
INSTALL_TIMEOUT = 60
CONDA_FORGE = {  # the packages of a program, and arguments that show whether it works
    "mc": (["minio-client"], ["anonymous", "--help"]),  # Midnight Commander has the same name
    "rclone": (["rclone"], ["version"]),
    "restic": (["restic"], ["version"]),
    "s5cmd": (["s5cmd"], ["version"]),
    "duckdb": (
        ["duckdb-cli", "duckdb-extension-httpfs"],
        ["-unsigned", "-c", "SET autoinstall_known_extensions = false; LOAD httpfs"],  # as with_duckdb.sh does
    ),
}
NPM = {"minio_js": ("minio", 8)}  # the package of a library for Node.js, and its major version


def node_modules(name: str) -> Path:
    """The folder in which Node.js finds a client, which npm installs.  Raises SkipTest if it cannot be had."""
    package, version = NPM[name]
    done = FOLDER / name / "installed"
    if not done.exists():
        install = ["npm", "install", "--silent", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix"]
        with suppress(FileNotFoundError, subprocess.SubprocessError):
            subprocess.run([*install, done.parent, f"{package}@{version}"], check=True, timeout=INSTALL_TIMEOUT)
            done.touch()
    if not done.exists() or not shutil.which("node"):
        raise SkipTest(f"install node on PATH, and an npm that reaches the package {package}")
    return done.parent / "node_modules"


def programs(name: str) -> Path:
    """The folder of a client: from PATH, or else installed by micromamba.  Raises SkipTest if it cannot be had."""
    if name not in CONDA_FORGE:
        return Path(sys.executable).parent
    packages, probe = CONDA_FORGE[name]
    ours = FOLDER / name / "bin" / name
    FOLDER.mkdir(parents=True, exist_ok=True)

    def works(program: Path | str) -> bool:
        environment = {"PATH": os.environ["PATH"], "HOME": str(FOLDER)}  # the scripts do not see the user's home either
        return subprocess.run([program, *probe], env=environment, capture_output=True).returncode == 0

    for found in (shutil.which(name), shutil.which(ours)):
        if found and works(found):
            return Path(found).parent
    create = ["micromamba", "create", "-qy", "-p", str(FOLDER / name), "--override-channels", "-c", "conda-forge"]
    with suppress(FileNotFoundError, subprocess.SubprocessError):
        subprocess.run([*create, *packages], check=True, timeout=INSTALL_TIMEOUT)
        return ours.parent
    raise SkipTest(f"install {' and '.join(packages)} on PATH, or a micromamba that reaches conda-forge")
