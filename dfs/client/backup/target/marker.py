"""Saves and restores the marker of a mirrored top folder, which has the folder's mode, owner and time.

The markers of lower folders are copied like files.  This one cannot be: at the top of a bucket it would have no name,
and in a cluster it would change the target's own folder.  So the mirror's state holds it.
"""

from contextlib import suppress
from typing import Any

from dfs.client.base import BaseClient
from dfs.client.errors import FileExists, FileNotFound, Forbidden, PreconditionFailed
from dfs.client.folders import is_marker
from dfs.client.s3_formats.s3_metadata import properties_of
from dfs.client.sync.identity import UploadTimes
from dfs.client.sync.objects import essence
from dfs.protocol.values import Properties


async def saved_marker(client: BaseClient, folder: str) -> dict[str, Any]:
    """The marker of a folder as the state holds it.  It is empty if the folder has none."""
    if not folder:
        return {}
    try:
        info = await client.stat(folder)
    except FileNotFound, Forbidden:  # a policy may give the mirror's user only the files
        return {}
    if not is_marker(info):  # it has bytes, so it is copied as a file
        return {}
    properties = properties_of(info)
    content_type, mode, own = essence(properties)
    time_ns = properties.modified_ns or info.created_ms * 10**6
    made_ms = info.created_ms  # S3 shows it as the bucket's time of creation
    return {"time": time_ns, "mode": mode, "type": content_type, "own": dict(own), "uploaded": made_ms}


def properties_in(saved: dict[str, Any]) -> Properties:
    """The properties of a saved marker.  Raises KeyError, TypeError or ValueError if it is damaged."""
    kinds = {"time": int, "mode": int, "type": str, "own": dict, "uploaded": int}
    if any(type(saved[name]) is not kind for name, kind in kinds.items()):
        raise TypeError("a field of the marker has another type")
    if not all(isinstance(each, str) for each in saved["own"].values()):
        raise TypeError("a property of the marker is no text")
    if not (0 <= saved["time"] < 1 << 64 and 0 <= saved["mode"] < 1 << 16):
        raise ValueError("a number of the marker is out of range")
    return Properties(saved["time"], saved["mode"], saved["type"]).changed(saved["own"])


async def restore_marker(client: BaseClient, folder: str, saved: dict[str, Any]) -> None:
    """Give a folder its saved marker.  A marker that has a mode or properties of its own stays.  Raises DFSError."""
    if not saved:
        return
    properties = properties_in(saved)
    try:
        present = await client.stat(folder)
    except FileNotFound:
        provenance = await UploadTimes(client).provenance(saved["uploaded"])
        with suppress(FileExists):
            await client.upload(b"", folder, properties=properties, provenance=provenance)
        return

    plain = essence(Properties())
    if essence(properties_of(present)) == plain != essence(properties):
        with suppress(PreconditionFailed):  # somebody has just changed it
            await client.set_properties(folder, properties, former=properties_of(present))


async def reset_folder_time(client: BaseClient, folder: str) -> None:
    """Let a folder show the time of its marker again, in place of when its last file came.  Raises DFSError."""
    with suppress(FileNotFound, PreconditionFailed):  # somebody has just changed it
        marker = await client.stat(folder)
        await client.set_properties(
            folder, properties_of(marker), if_version=marker.file_id, former=properties_of(marker)
        )
