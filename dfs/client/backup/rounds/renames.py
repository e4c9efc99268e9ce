"""Reuses the copies of renamed files, so that they are not sent again.  A disk renames them, and a service copies them.

The feed does not say which delete and which new name belong together.  But a copy has a stamp of its file's bytes, time
and properties.  So a copy whose name has vanished serves a new name whose file has that stamp.  The round compares
that name again afterwards, and sends the file if anything differs.

The copy of a file of which only the time or the properties have changed is reused in the same way, under its own name.
"""

from collections import Counter, defaultdict
from collections.abc import AsyncIterator

from dfs.client.backup.target import census
from dfs.client.sync import objects
from dfs.client.sync.compare import BATCH_NAMES, Change, Listing, Step
from dfs.runtime.concurrency import batches
lazy from dfs.client.sync.s3 import ToMirror

MAX_VANISHED = 1_000_000
"""So many vanished names are kept in memory.  Further renamed files are sent again."""


async def reuse_renamed(route: ToMirror, vanished: Listing, steps: AsyncIterator[Step]) -> dict[str, str]:
    """Reuse the copies, and return their new paths by their former ones.  Raises DFSError.

    :param vanished: the copies, with their headers, whose names the source has deleted.
    :param steps: a comparison of the source and the target.  It is read only if there is such a copy.
    """
    by_stamp = defaultdict[str, list[str]](list)
    count = 0
    async for path, entry in vanished:
        if census.is_file(path) and (stamp := route.stamp_of(path, entry)):
            by_stamp[stamp].append(path)
            if (count := count + 1) == MAX_VANISHED:
                break

    async def pairs() -> AsyncIterator[tuple[str, Change]]:
        async for step in steps:
            assert isinstance(step, Change) and step.entry.info is not None
            is_new_name = step.former is None and census.is_file(step.path)
            if is_new_name and (paths := by_stamp.get(objects.stamp_of(step.entry.info))):
                yield paths.pop(), step

    reused: dict[str, str] = {}
    if by_stamp:
        async for batch in batches(pairs(), BATCH_NAMES):
            reused |= await route.reuse(batch)
    return reused


async def needing_bytes(route: ToMirror, copies: AsyncIterator[Change], counts: Counter[str]) -> AsyncIterator[Change]:
    """Carry out the copies that need only a new record, and count them as ``files``.  Yields the others."""
    async for batch in batches(copies, BATCH_NAMES):
        done = await route.update_records(batch)
        counts.update(files=len(done))
        for change in batch:
            if change.path not in done:
                yield change
