"""Tests of the FUSE mount: under real ``programs``, under file system test ``suites`` and on an ``old_kernel``.
``samba`` measures the network drive.  ``jobs`` times ordinary jobs on the files of ``trees``, with a ``trial`` for
each column.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from dfs.mount.fusermount import unmount
from dfs.test.harness import Cluster


@contextmanager
def mounted(cluster: Cluster, name: str, *flags: str) -> Iterator[str]:
    """Mount the cluster while the block runs.  Yields the mount point."""
    found = cluster.document("mount", os.path.join(cluster.folder, name), *flags)
    try:
        yield found["folder"]
    finally:
        unmount(found["folder"])
