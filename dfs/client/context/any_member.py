"""Follower reads: lets any metadata member answer this client's lookups of names and chunks, not only the leader.

Any member's answer is as new as the leader's (it asks the leader how far to read), and says what it had applied.  The
highest of these goes with each further read, so a client never sees an older state than before, whoever answers (R49).
"""

from typing import Any

from attrs import define

from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.errors import InternalError
from dfs.protocol.messages import (
    ChunkPageAt,
    FileAt,
    FilePageAt,
    GetFile,
    GetFileAt,
    ListChunks,
    ListChunksAt,
    ListFiles,
    ListFilesAt,
)
from dfs.runtime.concurrency import cancellable

#: The request for the leader: the same for any member, and its answer.
FOLLOWER_READS: dict[type[Any], tuple[type[Any], type[Any]]] = {
    GetFile: (GetFileAt, FileAt),
    ListChunks: (ListChunksAt, ChunkPageAt),
    ListFiles: (ListFilesAt, FilePageAt),
}


@define
class AnyMember:
    """
    Sends reads to any metadata server, instead of only to the leader.

    :ivar seen: the highest applied index of all answers.
    """

    caller: LeaderCaller
    seen: int = 0

    async def ask(self, request: object, retry_timeout: float) -> object:
        """Send a read to any member that has applied at least as much as those that answered before.  Raises
        DFSError."""
        wrapper, expected = FOLLOWER_READS[type(request)]
        at_least = self.seen
        found: Any = await cancellable(
            self.caller.call(wrapper(at_least, request), patience=retry_timeout, anyone=True)
        )
        if not isinstance(found, expected) or found.applied < at_least:
            raise InternalError(f"a metadata server answered with {type(found).__name__} of a state that went back")
        self.seen = max(self.seen, found.applied)
        answer: object = found.answer
        return answer
