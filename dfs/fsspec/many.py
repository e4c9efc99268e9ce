"""Moves the files of one ``put`` or ``get`` side by side, which fsspec itself would move one by one.

A callback of fsspec counts the files, and has a branch for the bytes of each.
"""

import os
from collections.abc import AsyncIterator, Mapping, Sequence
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
from dfs.protocol.limits import MAX_SMALL
from dfs.protocol.messages import FileInfo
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


def _report(callback: Any, end: Ended, source: str, target: str) -> None:
    """Tell an fsspec callback of a file that has moved, or raise its error."""
    if end.error is not None:
        raise end.error
    with callback.branched(source, target) as child:
        child.set_size(end.size)
        child.absolute_update(end.size)
    callback.relative_update(1)


def put_together(client: blocking.BlockingClient, paths: Mapping[str, str], callback: Any) -> None:
    """Store local files in place of what is there.  ``paths`` has the path for each name."""

    def ended(end: Ended) -> None:
        _report(callback, end, end.path, end.name)

    client.trees.upload([Pair(path, name) for name, path in paths.items()], ended, replace=True)


def _make_folders(client: blocking.BlockingClient, names: Mapping[str, str]) -> None:
    """Make the folders that these local paths lie in.  One that is fetched itself gets the mode of its marker."""
    for folder in sorted({os.path.dirname(path) for path in names}):
        mode = 0
        if names.get(folder) and not os.path.exists(folder):
            with suppress(FileNotFound, PermissionDenied):
                mode = (client.stat(under(names[folder])).properties or Properties()).mode
        make_local_folder(folder, mode)


def make_local_folder(folder: str, mode: int = 0) -> None:
    """Make a folder and its parents, unless it is there.  Raises OSError.

    ``os.makedirs`` calls itself for each parent, so it fails for the deepest names.
    """
    if os.path.isdir(folder):
        return
    try:
        make_folder(RealDisk(), folder, mode)
    except DiskError as error:
        raise OSError(error.errno, error.reason, folder) from error


def tree_of(name: str, path: str) -> tuple[str, str] | None:
    """The topmost folders, stored and local, below which a name and an absolute path are equal.  None if the file gets
    another name.
    """
    if os.path.basename(name) != os.path.basename(path):
        return None
    stored = name.split("/")
    while stored and stored[-1] and stored[-1] == os.path.basename(path):
        stored.pop()
        path = os.path.dirname(path)
    return "".join(f"{part}/" for part in stored), path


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
    small: dict[tuple[str, str], list[tuple[FileInfo, Any]]] = {}  # those of one tree share their syncs

    async def download(client: api.Client, name: str, path: Any) -> None:
        with callback.branched(name, path) as child:
            await client.download(name, path, force=True, progress=observer_of(child))

    async def get_alone(client: api.Client, file: tuple[FileInfo, Any]) -> None:
        info, path = file
        work = partial(download, client, info.name, path)
        await budget.holding(info.size, info.chunk_size, partial(window.holding, work))
        callback.relative_update(1)

    async def get(client: api.Client, pair: tuple[str, Any]) -> bool:
        name, path = pair
        if not name:  # the root
            return False
        try:
            info = await client.stat(name)
        except FileNotFound:
            return False
        if info.size <= MAX_SMALL and (tree := tree_of(name, os.path.abspath(path))):
            small.setdefault(tree, []).append((info, path))
        else:
            await get_alone(client, (info, path))
        return True

    async def get_tree(client: api.Client, tree: tuple[str, str]) -> None:
        async def files() -> AsyncIterator[FileInfo]:
            for info, _ in small[tree]:
                yield info

        def ended(end: Ended) -> None:
            _report(callback, end, end.name, end.path)

        await client.trees.download(*tree, ended, force=True, files=files(), real_path=str)  # fsspec follows links

    were_files = client.each(get, pairs, PARALLEL_FILES)
    trees = {tree for tree, files in small.items() if len(files) > PARALLEL_FILES}
    client.each(get_tree, sorted(trees), 1)
    client.each(get_alone, [file for tree, files in small.items() if tree not in trees for file in files])
    return [pair for pair, was_file in zip(pairs, were_files, strict=True) if not was_file]
