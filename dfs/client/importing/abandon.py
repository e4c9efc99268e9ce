"""Abandons a move whose source is gone, so that `dfs status` no longer calls its buckets half moved.

Only the note for the status is removed.  The folder's record still says that a move has begun, so a later import does
not take what the source lacks for deleted.
"""

from collections.abc import Awaitable, Callable

from dfs.client.base import BaseClient
from dfs.client.importing.options import ImportOptions
from dfs.health.words import listed
from dfs.protocol.messages import MOVE_NOTE
from dfs.runtime.errors import CommandFailed

MAX_NOTED_URL = 100
"""The note of a move keeps so many characters of the source's address."""

NOT_FOUND = 3


async def abandon_move(
    client: BaseClient, options: ImportOptions, confirm: Callable[[str], Awaitable[None]]
) -> list[str]:
    """Abandon the move of the named buckets, or of all that are half moved from the source, and return their names.
    The source is not contacted.

    ``confirm`` is told the consequence, and raises to prevent it.  Raises CommandFailed if there is no such move.
    """
    notes = await client.users.import_notes(MOVE_NOTE)
    sources = {folder.removesuffix("/"): url.rstrip("/") for folder, url in notes.items()}
    wanted = options.url[:MAX_NOTED_URL].rstrip("/")
    half_moved = [bucket for bucket, url in sources.items() if url == wanted]

    unknown = [bucket for bucket in options.buckets if bucket not in half_moved]
    if unknown or not half_moved:
        what = f"the bucket {unknown[0]} is not" if unknown else "no bucket is"
        moves = [f"{bucket} from {url}" for bucket, url in sources.items()]
        hint = f"these are half moved: {', '.join(moves)}" if moves else "there is nothing to abandon"
        raise CommandFailed(f"{what} half moved from {options.url}", hint, NOT_FOUND)

    buckets = sorted(set(options.buckets or half_moved))
    await confirm(f"dfs will no longer warn that objects of {listed(buckets)} may be only in MinIO")
    for bucket in buckets:
        await client.users.set_import_note(f"{MOVE_NOTE}{bucket}/", "")
    return buckets
