"""The cores and the memory that this process may use: those of the machine, within its affinity and its cgroups."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path


def usable_cores(root: Path = Path("/")) -> float:
    """How many cores this process may use, by its affinity and its cgroup's CPU quota.  Blocks."""
    quotas = [*_numbers(root, "", "cpu.max"), *_numbers(root, "cpu", "cpu.cfs_quota_us", "cpu.cfs_period_us")]
    return min([len(os.sched_getaffinity(0)), *(quota / period for quota, period in quotas)])


def usable_memory(root: Path = Path("/")) -> int:
    """The machine's memory, or this process's cgroup limit if that is lower.  Blocks."""
    limits = [
        *_numbers(root, "", "memory.max"),
        *_numbers(root, "", "memory.high"),
        *_numbers(root, "memory", "memory.limit_in_bytes"),
    ]
    return min([os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"), *(limit for (limit,) in limits)])


def _numbers(root: Path, controller: str, *names: str) -> Iterator[list[int]]:
    """
    Yield the numbers in these cgroup files, for this process's cgroup and each ancestor that sets a limit.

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
            for folder in (root / "sys/fs/cgroup" / controller / each for each in (own, *own.parents)):
                with suppress(OSError, ValueError):  # "max" and -1 mean no limit
                    numbers = [int(word) for name in names for word in (folder / name).read_text().split()]
                    if min(numbers) > 0:
                        yield numbers
