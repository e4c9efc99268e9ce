"""Counts the memory that the chunk servers of this machine need for what they store, and warns before it runs out.

Nothing else in `dfs serve` grows with the stored data.  Pure.
"""

from collections.abc import Iterable

from dfs.chunkserver.files.segment_table import BYTES_PER_SEGMENT
from dfs.protocol.messages import NodeInfo
from dfs.runtime.units import format_size

PER_PIECE = 21  # bytes in the index of a chunk server, for each copy or shard
SEGMENT_LENGTH = 64 << 20

WARN_FROM = 0.9  # of the memory that is left for the indexes
WARN_UNTIL = 0.85  # lower, so that a warning does not come and go with each upload and delete
MIN_WORTH_A_WARNING = 16 << 20  # smaller indexes are not what fills the memory
REWORD_AFTER = 0.02  # of the bytes that a warning names; the leader logs each new wording


def needed(pieces: int, length: int) -> int:
    """Return the bytes of memory that chunk servers need to index this many copies and shards, of ``length`` bytes in
    all.  All count as packed in segments.
    """
    return PER_PIECE * pieces + BYTES_PER_SEGMENT * length // SEGMENT_LENGTH


class IndexMemory:
    """Warns when the indexes of this machine's chunk servers approach the memory that is left for them.

    :param available: the bytes that the processes and transfers leave for the indexes; None if that is not known.
    """

    def __init__(self, available: int | None) -> None:
        self._available = available
        self._message = ""
        self._reported = 0  # the bytes that it names

    def warning(self, machine_name: str, nodes: Iterable[NodeInfo]) -> str:
        """Return the warning for `dfs status`, or "" while there is enough memory.

        :param nodes: the chunk servers that run on this machine.
        """
        if self._available is None:
            return ""
        pieces = 0
        length = 0
        for node in nodes:
            pieces += node.chunks
            length += node.bytes
        taken = needed(pieces, length)

        share = WARN_UNTIL if self._message else WARN_FROM
        if taken < max(MIN_WORTH_A_WARNING, share * self._available):
            self._message = ""
        elif not self._message or abs(taken - self._reported) > REWORD_AFTER * self._reported:
            self._reported = taken
            self._message = (
                f"{machine_name} is running out of memory: the list of its {pieces / 1e6:.1f} million copies and "
                f"shards takes about {format_size(taken)}, and dfs has {format_size(self._available)} for that"
            )
        return self._message
