"""pjdfstest and fsx on a mount.  Needs a C compiler, and root for pjdfstest.

    python -m bench.mount.suites --pjdfstest CLONE_OF_pjd/pjdfstest --xfstests CLONE_OF_kdave/xfstests

Both are built in a temporary folder.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench.local import LocalCluster
from bench.mount import mounted

GROUPS = "open unlink mkdir rmdir rename truncate ftruncate symlink utimensat"
FEATURES = """FCHMODAT FCHOWNAT FSTATAT LINKAT MKDIRAT MKFIFOAT MKNODAT OPENAT RENAMEAT SYMLINKAT UNLINKAT UTIMENSAT
    POSIX_FALLOCATE STRUCT_STAT_ST_ATIM STRUCT_STAT_ST_CTIM STRUCT_STAT_ST_MTIM SYS_SYSMACROS_H"""
COMPILE = ["cc", "-w", "-D_GNU_SOURCE", "-I."]

EXCEPTIONS = {
    "unlink/00": (18, "no hard links"),
    "rename/00": (30, "no hard links"),
    "rename/23": (20, "no hard links"),
    "rename/24": (4, "a folder's link count is 1"),
    "unlink/08": (1, "Linux says EISDIR where POSIX has EPERM"),
}
"""How many checks of a test fail, and why.  One more or less is a failure."""


def pjdfstest(source: Path, build: Path, folder: Path, groups: list[str]) -> bool:
    """Whether just the known checks fail."""
    shutil.copytree(source / "tests", build / "tests")
    (build / "config.h").write_text("".join(f"#define HAVE_{name} 1\n" for name in FEATURES.split()))
    subprocess.run([*COMPILE, "-o", "pjdfstest", source / "pjdfstest.c"], cwd=build, check=True)

    def run(test: Path) -> str:
        return subprocess.run(["sh", test], cwd=folder, capture_output=True, text=True, check=False).stdout

    tests = [test for group in groups for test in sorted((build / "tests" / group).glob("*.t"))]
    sums, is_right = Counter[str](), bool(tests)
    with ThreadPoolExecutor(4) as pool:  # they sleep much
        for test, output in zip(tests, pool.map(run, tests), strict=True):
            name, checks = f"{test.parent.name}/{test.stem}", re.findall(r"^(?:not )?ok.*", output, re.MULTILINE)
            failures = [line for line in checks if line.startswith("not")]
            known, why = EXCEPTIONS.get(name, (0, ""))
            if len(failures) != known or f"1..{len(checks)}\n" not in output:
                is_right, why = False, "UNEXPECTED"
                print(f"{name}: {len(failures)} checks fail, not {known}", *(f"\n  {line[:300]}" for line in failures))
            sums += Counter({"pass": len(checks) - len(failures), f"fail ({why})": len(failures)})
    print("pjdfstest:", ", ".join(f"{number} {what}" for what, number in sums.items()))
    return is_right


def fsx(source: Path, build: Path, folder: Path, operations: int) -> bool:
    """Whether it passes.  Its -c, which reopens the file, is not used: that drops the caches of the whole machine."""
    (build / "config.h").write_text("#define HAVE_LINUX_FALLOC_H 1\n")  # so it asks whether there is fallocate
    headers = [word for name in ("getopt.h", "sys/param.h", "assert.h") for word in ("-include", name)]
    subprocess.run([*COMPILE, *headers, f"-I{source}/src", "-o", "fsx", source / "ltp/fsx.c"], cwd=build, check=True)
    command = [f"{build}/fsx", "-q", "-N", str(operations), "-P", str(build), f"{folder}/fsx"]
    return not subprocess.run(command, check=False).returncode


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pjdfstest", type=Path)
    parser.add_argument("--xfstests", type=Path)
    parser.add_argument("--groups", default=GROUPS)
    parser.add_argument("--operations", type=int, default=10_000)
    options = parser.parse_args()
    if not (options.pjdfstest or options.xfstests):
        parser.error("name the folder of at least one suite")
    flags = ["--allow-other"] if options.pjdfstest else []
    with LocalCluster(meta=1) as cluster, mounted(cluster, "mount", *flags) as (folder, _):
        os.mkdir(build := Path(cluster.folder, "build"))
        is_right = not options.xfstests or fsx(options.xfstests.resolve(), build, Path(folder), options.operations)
        if options.pjdfstest:
            os.chmod(cluster.folder, 0o711)  # its tests act as other users
            is_right &= pjdfstest(options.pjdfstest.resolve(), build, Path(folder), options.groups.split())
        print(Path(cluster.folder, "state/mount.log").read_text(), end="")
    return not is_right


if __name__ == "__main__":
    sys.exit(main())
