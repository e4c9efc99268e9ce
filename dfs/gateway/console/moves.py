"""Finds the files that were moved since a moment, so that a restore moves them back and makes no second copy.

A comparison of two moments shows a moved file as deleted under its former name, and as added under its new one.  The
former file has the id of the moved one as its ``origin``.
"""

from collections.abc import Sequence
from contextlib import suppress
from itertools import batched

from dfs.client.errors import FileNotFound, PermissionDenied
from dfs.client.past.undo import Difference
from dfs.gateway.console.call import MAX_BATCH, Call
from dfs.protocol.messages import FileInfo
from dfs.runtime.concurrency import gather


def origin_of(difference: Difference) -> int:
    """The id of the file that may have moved away from a name which is free now, or 0."""
    return difference.before.origin if difference.before and not difference.after else 0


def is_within(name: str, chosen: Sequence[str]) -> bool:
    """Whether a name is one of the chosen files, or lies in one of the chosen folders."""
    return any(name.startswith(each) if each[-1:] in ("", "/") else name == each for each in chosen)


async def present_files(call: Call, differences: Sequence[Difference]) -> dict[str, FileInfo]:
    """The files that have another name now, by their former names.  Those that the user may not see are left out."""
    found = {}

    async def look_up(difference: Difference) -> None:
        with suppress(FileNotFound, PermissionDenied):
            info = await call.fs.stat(file_id=origin_of(difference))
            if info.name != difference.name:
                found[difference.name] = info

    for some in batched(filter(origin_of, differences), MAX_BATCH, strict=False):
        await gather(call.services.runtime.reactor, map(look_up, some))
    return found
