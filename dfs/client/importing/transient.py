"""Keeps a move from filling disks that are deleted with their container.  The `dfs serve` of such a disk stores a note
on it in the cluster.

It is a note and not an alarm.  A container without a volume is fine for a trial, and a note is there at once after a
change of the leader.
"""

from collections.abc import Mapping

from dfs.client.base import BaseClient
from dfs.health.layout import Layout
from dfs.protocol.messages.imports import TRANSIENT_NOTE
from dfs.runtime.errors import UsageError

MAX_PATH = 100  # characters of a path in a note


async def note_transient(client: BaseClient, paths: Mapping[str, str]) -> None:
    """Bring the notes on the disks of one machine up to date.

    :param paths: by the name of each disk, its folder if that is transient, and else "".
    """
    noted = await client.users.import_notes(TRANSIENT_NOTE)
    for name, path in paths.items():
        if bool(path) != (name in noted):
            await client.users.set_import_note(TRANSIENT_NOTE + name, ascii(path)[:MAX_PATH] if path else "")


async def check_lasting(client: BaseClient, layout: Layout) -> None:
    """Raises UsageError if the cluster has files or metadata on a transient disk."""
    noted = await client.users.import_notes(TRANSIENT_NOTE)
    in_use = {disk.name for disk in layout.disks} | {member.disk for member in layout.members}
    if transient := in_use & noted.keys():
        message = f"dfs must not get the only copy, because {noted[min(transient)]} is deleted with its container"
        raise UsageError(
            message, "start dfs with a volume; see `dfs manual containers files-that-go-with-the-container`"
        )
