"""Keeps the last runs of `dfs bench` in the user's state folder, one JSON document a line.

A line that cannot be read is dropped with the next run: a history is no reason for a command to fail.
"""

import json
from typing import Any

from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk

MAX_RUNS = 20
MAX_LENGTH = 1 << 20  # bytes of a history that is read


def read(disk: IDisk, path: str) -> list[dict[str, Any]]:
    """Read the saved runs, oldest first.  Blocks."""
    try:
        file = disk.open(path, writable=False)
    except NotFound:
        return []
    try:
        lines = file.pread(MAX_LENGTH, 0).decode("utf-8", "replace").splitlines()
    finally:
        file.close()
    found = []
    for line in lines:
        try:
            document = json.loads(line)
        except ValueError:
            continue
        if isinstance(document, dict):
            found.append(document)
    return found[-MAX_RUNS:]


def add(disk: IDisk, path: str, run: dict[str, Any]) -> str:
    """Add a run to the history file.  Returns why that failed, or "".  Blocks."""
    try:
        runs = [*read(disk, path), run][-MAX_RUNS:]
        disk.make_folders(path.rpartition("/")[0])
        fresh = f"{path}.new"
        file = disk.open(fresh, create=True)
        try:
            file.truncate(0)
            file.pwrite(["".join(json.dumps(each) + "\n" for each in runs).encode()], 0)
            file.sync()
        finally:
            file.close()
        disk.rename(fresh, path)
    except DiskError as error:
        return f"the results could not be saved: {error}"
    return ""
