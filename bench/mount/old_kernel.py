"""Run a command on the Linux of Debian's package user-mode-linux, which is 6.1 in Debian 12.

    python -m bench.mount.old_kernel [COMMAND ...]

Without a command it runs the mount's tests, but not that with Samba.  The guest is an ordinary process.  It sees this
machine's files read-only, writes to its own memory, and has no network but its own loopback.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path
from threading import Timer

KERNEL = "linux.uml"
MODULES = Path("/usr/lib/uml/modules")
PATH = "/usr/sbin:/usr/bin:/sbin:/bin"  # in the guest
TIMEOUT = 1800
NICENESS = -15
ON_A_KERNEL = "dfs.mount.test.functional"  # the other tests of the mount meet no kernel
WITH_SAMBA = "test_drive"  # would take a third of the guest's time, and the others make the same calls
MODULES_OF_TESTS = sorted(Path(__file__).parents[2].joinpath(*ON_A_KERNEL.split(".")).glob("test_*.py"))
WARM_TRIAL = "from dfs.test.harness import fork; from twisted.scripts import trial; fork.warm_up(); trial.run()"
TESTS = [sys.executable, "-c", WARM_TRIAL, "--temp-directory=/run/trial", "--reporter=timing"]
TESTS += [f"{ON_A_KERNEL}.{path.stem}" for path in MODULES_OF_TESTS if path.stem != WITH_SAMBA]

LOAD = "import ctypes, sys; m = open(sys.argv[1], 'rb').read(); sys.exit(ctypes.CDLL(None).init_module(m, len(m), b''))"
INIT = """#!/bin/sh
export PATH={path} HOME=/run TMPDIR=/run LANG=C.UTF-8
mount -t proc proc /proc && mount -t tmpfs tmpfs /run && ip link set lo up && {load} && cd {folder} &&
    echo "Linux $(uname -r)" && {command}
echo "exit code $?"
echo o > /proc/sysrq-trigger
sleep 60
"""


def fuse_module() -> Path | None:
    """Return the path of the FUSE module of the guest's kernel, or None if that kernel is not installed."""
    return max(MODULES.glob("*/kernel/fs/fuse/fuse.ko"), default=None) if shutil.which(KERNEL) else None


def amx_support(folder: str) -> dict[str, str]:
    """Return the environment variables that the guest's kernel needs on a processor with AMX; see xstate.c."""
    if "amx_tile" not in Path("/proc/cpuinfo").read_text().split():
        return {}
    library = f"{folder}/xstate.so"
    subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("xstate.c")], check=True)
    return {"LD_PRELOAD": library}


def go_first() -> None:
    """Give this process and its children their core before all others, if it may, as root does.

    Each system call and page fault of the guest is a switch between two processes.  Beside other work it would get an
    eighth of a core, and spend most of that on its timers.
    """
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})  # the guest's processes only ever wait for each other
    os.setsid()  # or the kernel would do so later, and lose the niceness of its session
    with suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, 0, NICENESS)
        Path("/proc/self/autogroup").write_text(str(NICENESS), encoding="ascii")


def main() -> int:
    module = fuse_module()
    if module is None:
        print("the mount on an older Linux: skipped, because the package user-mode-linux is not installed")
        return 0
    with tempfile.TemporaryDirectory(prefix="dfs-uml-") as folder:
        load = shlex.join([sys.executable, "-c", LOAD, str(module)])
        command = shlex.join(sys.argv[1:] or TESTS)
        init = Path(folder, "init")
        init.write_text(INIT.format(path=PATH, load=load, folder=shlex.quote(str(Path.cwd())), command=command))
        init.chmod(0o700)
        options = ["mem=1536M", "rootfstype=hostfs", "ro", f"init={init}", f"uml_dir={folder}", "quiet"]
        code = 1
        environment = os.environ | amx_support(folder)
        with subprocess.Popen(
            ["setpriv", "--pdeathsig=TERM", KERNEL, *options, "con=null", "con0=null,fd:1"], preexec_fn=go_first,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace",
            env=environment,
        ) as guest, ExitStack() as exits:  # fmt: skip
            deadline = Timer(TIMEOUT, guest.terminate)
            exits.callback(guest.terminate)
            exits.callback(deadline.cancel)
            deadline.start()
            for line in filter(str.strip, guest.stdout or ()):
                print(line, end="", flush=True)
                if found := re.fullmatch(r"exit code (\d+)\n", line):
                    code = int(found[1])
    return code


if __name__ == "__main__":
    sys.exit(main())
