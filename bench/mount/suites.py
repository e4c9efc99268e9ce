"""pjdfstest and fsx on a mount.  pjdfstest needs root.

    python -m bench.mount.suites --pjdfstest PATH --fsx PATH

Each path is that of the built program.  pjdfstest (pjd/pjdfstest) lies beside its folder `tests`, where those tests
look for it; fsx is part of xfstests.
"""

import argparse
import os
import re
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from bench.mount import mounted
from dfs.test.harness import DFS, ServeCluster

GROUPS = "open unlink mkdir rmdir rename truncate ftruncate symlink utimensat"

FSX_SIZE = 8 << 20  # the mount stores a small file whole, and only a large one by its changed ranges
FSX_LENGTH = 400_000  # of one operation, at most; enough for copy_file_range to share its bytes
FSX_WAYS = {"mapped": [], "direct": ["-Z", "-R", "-W", "-y"]}
"""Each gets half of the operations.  The second syncs each write, and reads past the kernel's cache."""

EXCEPTIONS = {
    "unlink/00": (18, "no hard links"),
    "rename/00": (30, "no hard links"),
    "rename/23": (20, "no hard links"),
    "rename/24": (4, "a folder's link count is 1"),
    "unlink/08": (1, "Linux says EISDIR where POSIX has EPERM"),
}
"""How many checks of a test fail, and why.  One more or less is a failure."""


def program(text: str) -> Path:
    path = Path(text).resolve()
    if not (path.is_file() and os.access(path, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{text} is not a program; build it, then give its path")
    return path


def pjdfstest(path: Path, folder: Path, groups: list[str]) -> bool:
    """Run the POSIX test suite pjdfstest.  Returns whether exactly the known checks fail."""

    def run(test: Path) -> str:
        return subprocess.run(["sh", test], cwd=folder, capture_output=True, text=True, check=False).stdout

    tests = [test for group in groups for test in sorted((path.parent / "tests" / group).glob("*.t"))]
    sums = Counter[str]()
    is_right = bool(tests)
    with ThreadPoolExecutor(4) as pool:  # they sleep much
        for test, output in zip(tests, pool.map(run, tests), strict=True):
            name = f"{test.parent.name}/{test.stem}"
            checks = re.findall(r"^(?:not )?ok.*", output, re.MULTILINE)
            failures = [line for line in checks if line.startswith("not")]
            known, why = EXCEPTIONS.get(name, (0, ""))
            if len(failures) != known or f"1..{len(checks)}\n" not in output:
                is_right = False
                why = "UNEXPECTED"
                print(f"{name}: {len(failures)} checks fail, not {known}", *(f"\n  {line[:300]}" for line in failures))
            sums += Counter({"pass": len(checks) - len(failures), f"fail ({why})": len(failures)})
    print("pjdfstest:", ", ".join(f"{number} {what}" for what, number in sums.items()))
    return is_right


def fsx(path: Path, logs: str, folder: Path, operations: int) -> bool:
    """Run the file system exerciser fsx, and return whether it passes.  Its -c, which reopens the file, is not used:
    that drops the caches of the whole machine.
    """
    sizes = ["-N", str(operations // len(FSX_WAYS)), "-l", str(FSX_SIZE), "-o", str(FSX_LENGTH)]
    commands = ([str(path), "-q", *sizes, *flags, "-P", logs, f"{folder}/{name}"] for name, flags in FSX_WAYS.items())
    return not any(subprocess.run(command, check=False).returncode for command in commands)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pjdfstest", type=program)
    parser.add_argument("--fsx", type=program)
    parser.add_argument("--groups", default=GROUPS)
    parser.add_argument("--operations", type=int, default=10_000)
    options = parser.parse_args()
    if not (options.pjdfstest or options.fsx):
        parser.error("give the path of at least one of the two programs")
    if options.pjdfstest and not (options.pjdfstest.parent / "tests").is_dir():
        parser.error(f"there is no folder `tests` beside {options.pjdfstest}")
    flags = ["--allow-other"] if options.pjdfstest else []
    with ServeCluster(DFS) as cluster, ExitStack() as mounts:
        cluster.serve_new(3, DFS_READ_GRACE="0")
        folder = mounts.enter_context(mounted(cluster, "mount", *flags))
        is_right = not options.fsx or fsx(options.fsx, cluster.folder, Path(folder), options.operations)
        if options.pjdfstest:
            os.chmod(cluster.folder, 0o711)  # its tests act as other users
            is_right &= pjdfstest(options.pjdfstest, Path(folder), options.groups.split())
        print(Path(cluster.folder, "state/mount.log").read_text(), end="")
    return not is_right


if __name__ == "__main__":
    sys.exit(main())
