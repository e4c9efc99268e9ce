"""Messages that explain why a chunk lies where it lies, and why it is not repaired yet."""

import enum
from typing import Annotated

from dfs.codec.fields import U8, U32, U64, AtMost, Bytes32, Since
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_5
from dfs.protocol.limits import MAX_VERDICTS, MessageText
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import FileId, Name, NodeName, NodeState


@record
class Explain:
    """Ask the leader to explain the placement and the repair of one chunk of a committed file."""

    file_id: FileId
    index: U32


class Healing(enum.IntEnum):
    """The stage that the repair of a chunk is in."""

    NOTHING = 1  # it lacks nothing, or nobody has looked since it does
    LOOKING = 2  # it is about to be looked at
    WAITING = 3  # it waits for a free stream of a source and of a target
    COPYING = 4
    BACKING_OFF = 5  # copies failed; the next try has a time
    ASIDE = 6  # there is no place for it


@record
class Verdict:
    """One node in a chunk's Explanation: whether it holds the chunk, and why it does, or why it does not get it."""

    node: NodeName
    state: NodeState
    rack: NodeName
    holds: bool
    sentence: MessageText


@record
class Explanation:
    """The answer to Explain: where a chunk lies and why, and how far its repair is.  ``next_ms`` is how long until the
    mover acts again by the clock, 0 where an event decides.  ``verdicts`` are of those that hold the chunk and of the
    others that are best; ``others`` counts those that are left out.
    """

    name: Name
    file_id: FileId
    index: U32
    chunk_id: Bytes32
    generation: U64
    length: U32
    wanted: U8
    counting: U8
    need: MessageText
    healing: Healing
    sentence: MessageText
    next_ms: U32
    verdicts: Annotated[tuple[Verdict, ...], AtMost(MAX_VERDICTS)]
    others: U32
    scheme: Annotated[Scheme | None, Since(LEVEL_5)] = None  # of a coded chunk
