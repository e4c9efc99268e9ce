"""Install what some tests need beyond `make setup`.  Whatever cannot be installed is reported, and its tests are
skipped.

    python tools/extras.py [--system]

Playwright and the clients from PyPI go into .venv, and axe-core, an OpenID provider, MinIO, Traefik, Helm and
Kubernetes' API server into .build/.  There dfs also gets two more environments: one with the lowest versions that
pyproject.toml allows, and one with the newest, which users get.
With --system, Debian's packages are installed too, its reverse proxies are unpacked into .build/, and root
gets a small system there.  The laboratory boots it, and builds the container image on it, with the Docker of
tools/engine.sh if the machine has none.
The tests of the other S3 clients install those themselves (dfs/gateway/test/clients/installed.py).
"""

import argparse
import importlib.util
import os
import platform
import shutil
import sys
import tempfile
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from bootstrap import APT_TIMEOUT, LOG, ROOT, VENV, apt_install, fingerprint, give_up, install, run, say

AXE = ROOT / ".build" / "axe"
OIDC = ROOT / ".build" / "oidc"
MINIO = ROOT / ".build" / "minio"
KUBERNETES = ROOT / ".build" / "kubernetes"
PROXIES = ROOT / ".build" / "proxies"
TRAEFIK = ROOT / ".build" / "traefik"
SYSTEM = ROOT / ".build" / "system"
LOWEST = ROOT / ".build" / "lowest"
NEWEST = ROOT / ".build" / "newest"
ENGINE = ROOT / "tools" / "engine.sh"
PACKAGES = {
    "age": "age",
    "cc": "gcc libc6-dev",
    "chromium": "chromium",
    "debootstrap": "debootstrap",
    "dpkg-scanpackages": "dpkg-dev",
    "fish": "fish",
    "fusermount3": "fuse3",
    "git": "git",
    "iptables": "iptables",
    "linux.uml": "user-mode-linux",
    "losetup": "mount",
    "mergerfs": "mergerfs",
    "mkfs.exfat": "exfatprogs",
    "mkfs.ext4": "e2fsprogs",
    "mkfs.xfs": "xfsprogs",
    "mkfs.btrfs": "btrfs-progs",
    "mount.exfat-fuse": "exfat-fuse",
    "npm": "npm",
    "restic": "restic",
    "rsync": "rsync",
    "sqlite3": "sqlite3",
    "strace": "strace",
    "systemd-nspawn": "systemd-container",
    "tc": "iproute2",
    "tini-static": "tini",
    "vim": "vim",
    "zsh": "zsh",
}
"""Debian's packages, by a program that they bring."""
SYSTEM_PYTHON = f"python3.{sys.version_info.minor}" if sys.base_prefix == "/usr" else "python3"
"""The interpreter of .venv, if it is Debian's.  Any other is mounted or copied into the small system, and finds there
the libraries that Debian's own Python brings.
"""
SYSTEM_PACKAGES = {"systemctl": "systemd", SYSTEM_PYTHON: SYSTEM_PYTHON, "sudo": "sudo"}
"""Those of the small system."""
SAMBA_SERVICES = ("smbd", "nmbd", "samba-ad-dc")


def could_not(what: str) -> None:
    say(f"{what} cannot be installed ({LOG.relative_to(ROOT)} tells why); tests that need it are skipped")


def install_packages() -> None:
    """Install the missing system packages.  If that fails they are tried one by one, so that an unavailable package
    does not hold up the others.
    """
    missing = [packages for program, packages in PACKAGES.items() if not shutil.which(program)]
    if missing:
        say(f"installing {' '.join(missing)}")
        if not apt_install(*" ".join(missing).split()):
            for packages in missing:
                if not apt_install(*packages.split()):
                    could_not(packages)


def install_samba() -> None:
    """Install Samba for root, who alone can run its test.  That starts its own smbd, so Debian's must never start."""
    if os.geteuid() != 0 or (shutil.which("smbd") and shutil.which("smbclient")):
        return
    say("installing samba")
    adds_services = not shutil.which("smbd") and shutil.which("systemctl")
    if adds_services:
        run(["systemctl", "mask", *SAMBA_SERVICES], APT_TIMEOUT)
    if not apt_install("samba", "samba-vfs-modules", "smbclient"):
        could_not("Samba")
    if adds_services:
        for verb in ("unmask", "disable"):
            run(["systemctl", verb, *SAMBA_SERVICES], APT_TIMEOUT)


def unpack_proxies() -> None:
    """Unpack Debian's proxies, and the libraries that they lack.  To install them would start their services."""
    missing = [name for name in ("nginx", "caddy", "haproxy") if not shutil.which(name)]
    if PROXIES.exists() or not missing:
        return
    say(f"unpacking {' '.join(missing)}")
    with tempfile.TemporaryDirectory(dir=PROXIES.parent) as folder:
        unpacked = Path(folder, "unpacked")
        Path(folder, "partial").mkdir()  # apt wants it
        is_fetched = apt_install("--download-only", "-o", f"Dir::Cache::archives={folder}", *missing)
        unpack = [["dpkg-deb", "--extract", str(package), str(unpacked)] for package in Path(folder).glob("*.deb")]
        if is_fetched and unpack and all(run(command, APT_TIMEOUT) for command in unpack):
            unpacked.rename(PROXIES)
        else:
            could_not(" and ".join(missing))


def read_project() -> dict[str, Any]:
    return dict(tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"])


def is_current(stamp: Path) -> bool:
    """Whether this stamp was written for the present pyproject.toml."""
    return stamp.exists() and stamp.read_text(encoding="utf-8") == fingerprint()


def install_python_clients() -> None:
    """Install the clients from PyPI.  Their tests do not skip, so a failure ends the setup."""
    stamp = VENV / "clients.stamp"
    if not is_current(stamp):
        say("installing the clients that the tests run")
        if not install("--editable", ".[test,test-clients]"):
            raise give_up("the clients could not be installed. Check the network, then run it again.")
        stamp.write_text(fingerprint(), encoding="utf-8")


def install_playwright() -> None:
    if not importlib.util.find_spec("playwright"):
        if not install(*read_project()["optional-dependencies"]["test-browser"]):
            could_not("Playwright")


def make_environment(folder: Path, what: str, *packages: str) -> None:
    """Make a separate environment with this checkout and these packages."""
    stamp = folder / "setup.stamp"
    if is_current(stamp):
        return
    is_made = run([sys.executable, "-m", "venv", "--clear", "--without-pip", str(folder)], APT_TIMEOUT)
    if is_made and install("--editable", ".", *packages, python=folder / "bin" / "python"):
        stamp.write_text(fingerprint(), encoding="utf-8")
    else:
        could_not(what)


def install_lowest_versions() -> None:
    """Make an environment in which each dependency of the product has the lowest version that is allowed."""
    project = read_project()
    optional = project["optional-dependencies"]
    pins = [each.replace(">=", "==", 1) for each in (*project["dependencies"], *optional["s3"], *optional["fsspec"])]
    make_environment(LOWEST, "the lowest versions of the dependencies", *pins)


def install_newest_versions() -> None:
    """Make an environment with what `pip install ".[s3]"` gives a user today.  `make clean` has it made anew."""
    optional = read_project()["optional-dependencies"]
    hypothesis = [each for each in optional["test"] if each.startswith("hypothesis")]
    make_environment(NEWEST, "the newest versions of the dependencies", *optional["s3"], *hypothesis)


def install_by_npm(package: str, version: int, folder: Path) -> None:
    if not (folder / "node_modules" / package / "package.json").exists():
        npm = ["npm", "install", "--no-audit", "--no-fund", "--prefix", str(folder)]
        if not run([*npm, f"{package}@{version}"], APT_TIMEOUT):
            could_not(f"{package}, which comes by npm,")


def install_by_micromamba(name: str, program: Path, *packages: str) -> None:
    if not program.exists():
        folder = program.parents[1]
        shutil.rmtree(folder, ignore_errors=True)  # of an install that was cut short
        create = ["micromamba", "create", "-qy", "-p", str(folder), "--override-channels", "-c", "conda-forge"]
        if not run([*create, *packages], APT_TIMEOUT):
            could_not(f"{name}, which comes by micromamba,")


def install_system() -> None:
    """Install a small system with debootstrap.  It has this machine's own release, so that it can run the interpreter
    of .venv.  A system that lacks one of the packages is made anew.
    """
    is_complete = all((SYSTEM / "usr" / "bin" / program).exists() for program in SYSTEM_PACKAGES)
    if is_complete or os.geteuid() != 0 or not shutil.which("debootstrap"):
        return
    say("installing a small system with debootstrap")
    new = SYSTEM.with_suffix(".new")
    release = platform.freedesktop_os_release().get("VERSION_CODENAME", "stable")
    shutil.rmtree(new, ignore_errors=True)  # of an install that was cut short
    # Its mounts end with a namespace of its own, however it ends.  It is made in memory, because dpkg syncs each file.
    debootstrap = f'debootstrap --variant=minbase --include={",".join(SYSTEM_PACKAGES.values())} "$0" "$1"'
    script = f'mount -t tmpfs -o mode=755 tmpfs "$1" && {debootstrap} && cp -ax "$1" "$2"'
    with tempfile.TemporaryDirectory() as memory:
        unshare = ["unshare", "--mount", "--pid", "--kill-child"]
        is_made = run([*unshare, "sh", "-c", script, release, memory, str(new)], APT_TIMEOUT)
    if is_made:
        if SYSTEM.is_symlink():  # to the system of another checkout, which stays as it is
            SYSTEM.unlink()
        elif SYSTEM.exists():
            shutil.rmtree(SYSTEM)
        new.rename(SYSTEM)
    else:
        could_not("a small system, which comes by debootstrap,")


def install_engine() -> None:
    install_system()
    if not run(["docker", "info"], APT_TIMEOUT) and not run([str(ENGINE), "fetch", str(ROOT)], APT_TIMEOUT):
        could_not("a Docker engine")


def main() -> None:
    parser = argparse.ArgumentParser(description="Install what some tests need beyond `make setup`.")
    parser.add_argument("--system", action="store_true", help="also Debian's packages; needs root or sudo")
    options = parser.parse_args()
    LOG.parent.mkdir(exist_ok=True)
    if options.system:
        install_packages()
        install_samba()
        unpack_proxies()
    with ThreadPoolExecutor(1) as beside:
        system = beside.submit(install_engine if options.system else lambda: None)
        install_python_clients()
        install_playwright()
        install_lowest_versions()
        install_newest_versions()
        install_by_npm("axe-core", 4, AXE)
        install_by_npm("oidc-provider", 9, OIDC)
        if not shutil.which("minio"):
            install_by_micromamba("MinIO", MINIO / "bin" / "minio", "minio-server")
        install_by_micromamba("Traefik", TRAEFIK / "bin" / "traefik", "traefik")
        helm = KUBERNETES / "bin" / "helm"
        install_by_micromamba("Kubernetes", helm, "kubernetes-helm", "kubernetes-server", "etcd")
        system.result()


if __name__ == "__main__":
    main()
