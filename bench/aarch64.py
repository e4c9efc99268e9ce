"""The README's start on an emulated 64-bit ARM processor: python -m bench.aarch64 WHEEL

conda-forge's Python for aarch64 runs under Debian's qemu-user.  It gets the wheel, with the dependencies for aarch64,
and serves four disks.  Files are stored and read, also with two of the disks missing, which tries the erasure code.

It needs Debian's apt, micromamba, and Linux 6.7 or newer, where a user namespace can have its own binfmt_misc.  Nothing
is installed on the machine.  The kernel and its page size remain the host's, and nothing here tells of speed.
"""

import argparse
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

from dfs.test.harness import Process, ServeCluster, require
from dfs.test.pieces import ROOT

DOWNLOADS = ROOT / ".build" / "aarch64"
SYSTEM = DOWNLOADS / "system"
QEMU = DOWNLOADS / "qemu"
VERSION = f"{sys.version_info.major}.{sys.version_info.minor}"
PYTHON = DOWNLOADS / f"python{VERSION}" / "bin" / "python"
"""It has the version of the host's Python, which writes its byte code."""
ELF_MAGIC = r"\x7fELF\x02\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\xb7\x00"
ELF_MASK = r"\xff\xff\xff\xff\xff\xff\xff\x00\xff\xff\xff\xff\xff\xff\xff\xff\xfe\xff\xff\xff"
"""With the magic, it matches the header of a program for aarch64.  Both are those of qemu-binfmt-conf.sh."""
PROBE = """import platform
from dfs.codec import erasure
print(platform.machine(), "portable" if erasure.fastest() is erasure.portable else "ISA-L")
"""
IN_NAMESPACE = "--in-namespace"
EMULATED_TIMEOUT = 600.0


class EmulatedCluster(ServeCluster):
    """A cluster that waits longer, because its programs are emulated."""

    command_timeout = EMULATED_TIMEOUT

    def until(self, condition: Callable[[], Any], what: str, patience: float = EMULATED_TIMEOUT) -> Any:
        return super().until(condition, what, patience)


def unpack(folder: Path, architecture: str, *packages: str) -> None:
    """Download Debian's packages with all that they depend on, and unpack them into the folder, unless it exists."""
    if folder.exists():
        return
    state = folder.with_suffix(".apt")
    for name in ("lists", "archives"):
        (state / name / "partial").mkdir(parents=True, exist_ok=True)
    (state / "status").touch()
    settings = {
        "APT::Architecture": architecture,
        "APT::Architectures": architecture,
        "Dir::State": state,
        "Dir::State::status": state / "status",
        "Dir::Cache": state,
    }
    apt = ["apt-get", "-qq", *(f"--option={name}={value}" for name, value in settings.items())]
    subprocess.run([*apt, "update"], check=True)
    subprocess.run([*apt, "install", "--download-only", "--no-install-recommends", *packages], check=True)

    unpacked = state / "unpacked"
    for package in (state / "archives").glob("*.deb"):
        subprocess.run(["dpkg-deb", "--extract", package, unpacked], check=True)
    # qemu looks for every absolute path here first, so a folder such as /etc or /var would hide the host's.
    folder.mkdir()
    for name in ("lib", "usr"):
        if (unpacked / name).exists():
            (unpacked / name).rename(folder / name)


def fetch_python() -> None:
    if not PYTHON.exists():
        create = ["micromamba", "create", "-qy", "--no-pyc", "--platform=linux-aarch64", "-p", str(PYTHON.parents[1])]
        subprocess.run([*create, "--override-channels", "-c", "conda-forge", f"python={VERSION}"], check=True)


def emulate() -> None:
    """Let qemu run every program for aarch64 that is started in this namespace."""
    subprocess.run(["mount", "-t", "binfmt_misc", "none", "/proc/sys/fs/binfmt_misc"], check=True)
    rule = f":aarch64:M::{ELF_MAGIC}:{ELF_MASK}:{QEMU}/usr/bin/qemu-aarch64-static:F"
    Path("/proc/sys/fs/binfmt_misc/register").write_text(rule, encoding="ascii")
    os.environ["QEMU_LD_PREFIX"] = str(SYSTEM)


def install(wheel: str, venv: str) -> None:
    """Make an environment of the emulated Python, and install the wheel in it."""
    python = f"{venv}/bin/python"
    subprocess.run([PYTHON, "-m", "venv", "--without-pip", venv], check=True)
    pip = [sys.executable, "-m", "pip", "--python", python]
    subprocess.run([*pip, "install", "-qq", "--no-compile", "--only-binary=:all:", wheel], check=True)
    # Byte code is the same for every processor, and the host's Python writes it much sooner.
    subprocess.run([sys.executable, "-m", "compileall", "-qq", "-x", "/tests?/", f"{venv}/lib"], check=True)
    found = subprocess.check_output([python, "-P", "-c", PROBE], text=True).strip()
    require(found == "aarch64 ISA-L", f"the processor and the erasure code are: {found}")


def stop(served: Process) -> None:
    require(served.stop() == 0 and "Traceback" not in served.errors, f"dfs serve failed: {served.errors}")


def start(cluster: ServeCluster) -> None:
    """Serve, store and read, and read again after a restart without two disks."""
    files = {f"large/{number}": Random(number).randbytes(5 << 20) for number in range(2)}
    files["notes/hello.txt"] = b"hello\n"

    def compare() -> None:
        for name, content in files.items():
            cluster.dfs("get", name, "copy")
            copy = Path(cluster.folder, "copy")
            require(copy.read_bytes() == content, f"{name} has other bytes")
            copy.unlink()

    served = cluster.serve_new(4)
    print(served.out, flush=True)
    for name, content in files.items():
        cluster.dfs("put", "-", name, data=content)
    compare()
    print(cluster.dfs("stat", "large/0"), cluster.dfs("status"), sep="\n", flush=True)
    stop(served)

    served = cluster.serve(1, cluster.disks("disk1", "disk2"))
    compare()
    stop(served)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("wheel", type=os.path.abspath, help="as `make release` builds it")
    parser.add_argument(IN_NAMESPACE, action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.in_namespace:
        host = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
        unpack(QEMU, host, "qemu-user-static")
        unpack(SYSTEM, "arm64", "libstdc++6")
        fetch_python()
        again = [sys.executable, "-m", "bench.aarch64", IN_NAMESPACE, options.wheel]
        os.execvp("unshare", ["unshare", "--user", "--map-root-user", "--mount", *again])

    emulate()
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # to compile at each start would take most of the time
    with EmulatedCluster() as cluster:
        venv = f"{cluster.folder}/venv"
        install(options.wheel, venv)
        cluster.dfs_program = [f"{venv}/bin/dfs"]
        start(cluster)
    print("aarch64: all files were stored and read")


if __name__ == "__main__":
    main()
