"""The alarm that comes before semidbm's limit, and the conversion that ends it."""

from __future__ import annotations

import platform
import sys
from functools import cache

from twisted.logger import Logger

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.kv import binding
from dfs.kv.convert import convert
from dfs.kv.engines import AUTO, BERKELEYDB, SEMIDBM, is_installed
from dfs.kv.errors import StoreError
from dfs.kv.folder import read_marker
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import queries

WARN_ABOVE = 600_000
"""Records. A small file takes six, and semidbm suits about a million."""

_log = Logger()


def warning(node: str, store: IKeyValueStore) -> str:
    """The sentence of the alarm, or "". Blocks for a moment."""
    if store.engine != SEMIDBM or store.count() <= WARN_ABOVE:
        return ""
    return (
        f"{node}: its metadata is outgrowing semidbm, which needs more memory and starts more slowly with each file. "
        f"Run `{_install_line()}` on its machine, then restart it: it converts to Berkeley DB by itself"
    )


def advice(store: IKeyValueStore, more_per_chunk: float) -> str:
    """What to tell somebody who is about to give each chunk so many more records, or "". Blocks for a moment."""
    head = queries.head(store)
    if store.engine != SEMIDBM or head is None or more_per_chunk < 0:
        return ""
    if (count := store.count() + int(head.chunks * more_per_chunk)) <= WARN_ABOVE // 2:
        return ""
    return (
        f"The metadata will have about {count:,} records, and semidbm suits about a million. To use Berkeley DB, run "
        f"`{_install_line()}` on the machine of each metadata server, then restart it"
    )


@cache
def _install_line() -> str:
    try:
        release = platform.freedesktop_os_release()
    except OSError:
        release = {}
    return binding.install_line(release, sys.base_prefix == "/usr")


def convert_if_possible(disk: IDisk, tables: str, engine: str) -> None:
    """Move tables from semidbm to Berkeley DB if that is installed and no engine was chosen. Blocks.

    A conversion that fails changes nothing, so the server goes on with what it has.
    """
    try:
        marker = read_marker(disk, tables)
        if engine == AUTO and marker is not None and marker.engine == SEMIDBM and is_installed(BERKELEYDB):
            count = convert(tables, BERKELEYDB, disk).count
            _log.warn("{count} records were converted from semidbm to Berkeley DB", count=count)
    except (StoreError, DiskError) as error:
        _log.warn("{tables} was not converted to Berkeley DB: {error}", tables=tables, error=error)
