"""The mount under real ``programs``, under file system test ``suites`` and on an ``old_kernel``, and its ``speed``."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager

from bench.local import LocalCluster
from dfs.mount.fusermount import unmount


@contextmanager
def mounted(cluster: LocalCluster, name: str, *flags: str) -> Iterator[tuple[str, int]]:
    """The folder of a new mount, and its process."""
    found = cluster.dfs("mount", os.path.join(cluster.folder, name), *flags)
    try:
        yield found["folder"], found["pid"]
    finally:
        unmount(found["folder"])
