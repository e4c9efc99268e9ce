"""Decides whether a copy may share stored bytes although its program did not ask for that."""

from dfs.client.context import Context
from dfs.client.download.chunk_map import extents_of
from dfs.protocol.messages import FileInfo
from dfs.protocol.redundancy import follows_policy


async def is_as_safe_shared(
    context: Context, source: FileInfo, offset: int, length: int, target: str, replication: int | None
) -> bool:
    """Whether a range of ``source`` would have the same redundancy in ``target`` if it is shared as if it is stored
    again.  It has not if a writer has chosen the copies of only one of the two: no policy changes those.

    :param replication: the copies that the target's writer asks for, if any.
    """
    copies, spec = await context.policies.copies(target, replication)
    follows = follows_policy(copies, spec)
    is_converted = follows and await context.policies.of(target) is not None
    async for extent in extents_of(context, source, offset, offset + length):
        if extent.is_hole:
            continue
        content = extent.content
        has_copies = is_converted or content.replication == copies
        if not has_copies or follows_policy(content.replication, content.spec) != follows:
            return False
    return True
