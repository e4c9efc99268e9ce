"""The cores and the memory that this process may use: those of the machine, within its affinity and its cgroups."""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path


def usable_cores(root: Path = Path("/")) -> float:
    """How many cores this process may use, by its affinity and its cgroup's CPU quota.  Blocks."""
    quotas = [*_numbers(root, "", "cpu.max"), *_numbers(root, "cpu", "cpu.cfs_quota_us", "cpu.cfs_period_us")]
    return min([len(os.sched_getaffinity(0)), *(quota / period for quota, period in quotas)])


def usable_memory(root: Path = Path("/")) -> int:
    """The machine's memory, or the limit of this process's cgroup or container if that is lower.  Blocks."""
    limits = [
        *_numbers(root, "", "memory.max"),
        *_numbers(root, "", "memory.high"),
        *_numbers(root, "memory", "memory.limit_in_bytes"),
    ]
    return min([_total_memory(root), *(limit for (limit,) in limits)])


def _total_memory(root: Path) -> int:
    """The machine's memory in bytes.  An LXC container may not see the cgroup that limits it.  Then only lxcfs tells
    the limit, in /proc/meminfo.
    """
    physical = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    try:
        found = re.search(r"^MemTotal: +([1-9]\d*) kB", (root / "proc/meminfo").read_text(), re.MULTILINE)
    except OSError:  # a sandbox hides the file, or lxcfs has ended
        return physical
    return min(physical, int(found[1]) << 10) if found else physical


def memory_share(limit: int, part: int) -> int:
    """The bytes to give to a cache or a budget: ``limit``, but at most 1/``part`` of the usable memory.  Blocks."""
    return min(limit, usable_memory() // part)


def memory_kills(root: Path = Path("/")) -> int:
    """How many processes of this cgroup, or else of the machine, the kernel has killed for lack of memory.  Blocks."""
    places = [folder / "memory.oom_control" for folder in _cgroups(root, "memory")]
    places += [folder / "memory.events" for folder in _cgroups(root, "")]
    for path in (*places, root / "proc/vmstat"):
        with suppress(OSError):
            if found := re.search(r"^oom_kill (\d+)", path.read_text(), re.MULTILINE):
                return int(found[1])
    return 0


def _numbers(root: Path, controller: str, *names: str) -> Iterator[list[int]]:
    """Yield the numbers in these cgroup files, for this process's cgroup and each ancestor that sets a limit."""
    for folder in _cgroups(root, controller):
        with suppress(OSError, ValueError):  # "max" and -1 mean no limit
            numbers = [int(word) for name in names for word in (folder / name).read_text().split()]
            if min(numbers) > 0:
                yield numbers


def _cgroups(root: Path, controller: str) -> Iterator[Path]:
    """
    Yield the folder of this process's cgroup, and those of its ancestors.

    A container sees its own cgroup at the top, whatever path it is told.

    :param controller: "" for version 2.
    """
    try:
        lines = (root / "proc/self/cgroup").read_text(errors="surrogateescape").splitlines()
    except OSError:
        return
    for _, controllers, path in (line.split(":", 2) for line in lines):
        if controller in controllers.split(","):
            own = Path(path.lstrip("/"))
            yield from (root / "sys/fs/cgroup" / controller / each for each in (own, *own.parents))
