"""Moves the files of one ``put`` or ``get`` side by side, which fsspec itself would move one by one.

A callback of fsspec counts the files, and has a branch for the bytes of each.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from dfs.client import api, blocking
from dfs.client.errors import FileNotFound, PermissionDenied
from dfs.client.folders import under
from dfs.client.many_files.in_flight import MAX_BYTES, Budget, Window
from dfs.client.many_files.local_names import check_paths
from dfs.client.many_files.many import Ended, Pair
from dfs.client.many_files.trees import PARALLEL_FILES, make_folder
from dfs.client.progress import Observer, Progress
from dfs.client.threaded.reactor_thread import reactor_thread
from dfs.disk.errors import DiskError
from dfs.disk.real import RealDisk
from dfs.protocol.values import Properties


def observer_of(callback: Any) -> Observer:
    """Adapt an fsspec callback to a progress observer of the client."""

    def report(progress: Progress) -> None:
        callback.set_size(progress.total)
        callback.absolute_update(progress.done)

    return report


def goes_with_others(path: str) -> bool:
    """Whether a local path is a regular file that the budget has room for.  A larger one would go alone anyway, and
    ``put_file`` shows its progress while it moves.
    """
    return os.path.isfile(path) and os.path.getsize(path) < MAX_BYTES


def put_together(client: blocking.BlockingClient, paths: Mapping[str, str], callback: Any) -> None:
    """Store local files in place of what is there.  ``paths`` has the path for each name."""

    def ended(end: Ended) -> None:
        if end.error is not None:
            raise end.error
        with callback.branched(end.path, end.name) as child:
            child.set_size(end.size)
            child.absolute_update(end.size)
        callback.relative_update(1)

    client.trees.upload([Pair(path, name) for name, path in paths.items()], ended, replace=True)


def _make_folders(client: blocking.BlockingClient, names: Mapping[str, str]) -> None:
    """Make the folders that these local paths lie in.  One that is fetched itself gets the mode of its marker."""
    for folder in sorted({os.path.dirname(path) for path in names}):
        mode = 0
        if names.get(folder) and not os.path.exists(folder):
            with suppress(FileNotFound, PermissionDenied):
                mode = (client.stat(under(names[folder])).properties or Properties()).mode
        try:
            make_folder(RealDisk(), folder, mode)
        except DiskError as error:
            raise OSError(error.errno, error.reason, folder) from error


def get_together(
    client: blocking.BlockingClient, pairs: Sequence[tuple[str, Any]], callback: Any
) -> list[tuple[str, Any]]:
    """Download each name to its local path, in place of what is there.

    Returns the pairs whose name is no file, such as folders.  They are left to the caller.
    """
    names = {os.path.abspath(path): name for name, path in pairs}
    check_paths(RealDisk(), names)
    _make_folders(client, names)
    budget = Budget(PARALLEL_FILES)
    window = Window(reactor_thread().reactor, PARALLEL_FILES)

    async def download(client: api.Client, name: str, path: Any) -> None:
        with callback.branched(name, path) as child:
            await client.download(name, path, force=True, progress=observer_of(child))

    async def get(client: api.Client, pair: tuple[str, Any]) -> bool:
        name, path = pair
        if not name:  # the root
            return False
        try:
            info = await client.stat(name)
        except FileNotFound:
            return False
        work = partial(download, client, name, path)
        await budget.holding(info.size, info.chunk_size, partial(window.holding, work))
        callback.relative_update(1)
        return True

    were_files = client.each(get, pairs, PARALLEL_FILES)
    return [pair for pair, was_file in zip(pairs, were_files, strict=True) if not was_file]
