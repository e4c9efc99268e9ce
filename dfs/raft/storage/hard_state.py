"""Stores a member's term and vote, which must never go back.

Kept apart from the log in two checksummed copies (:mod:`dfs.raft.storage.mirrored_record`), file
``term-and-vote``.  Payload, big endian::

    offset size
       0     8   term
       8     8   commit index, at most what was durable in the log
      16     2   length of the vote's name, at most 255
      18     n   the member voted for in this term, UTF-8; none if the length is 0
"""

import struct

from dfs.disk.interfaces import IDisk
from dfs.raft.core.types import HardState
from dfs.raft.storage.mirrored_record import MirroredRecord

FILE_NAME = "term-and-vote"
KIND = 1
_HEAD = struct.Struct(">QQH")


def encode_hard_state(state: HardState, commit: int) -> bytes:
    """Encode term, vote and commit index as the payload of their record."""
    vote = (state.vote or "").encode()
    return _HEAD.pack(state.term, commit, len(vote)) + vote


def decode_hard_state(payload: bytes) -> tuple[HardState, int]:
    """Decode the hard state and the commit index from a record whose checksum has been verified."""
    term, commit, length = _HEAD.unpack_from(payload)
    vote = payload[_HEAD.size : _HEAD.size + length].decode()
    return HardState(term, vote or None), commit


class HardStateFile:
    """The file that stores term, vote and a commit index.  ``state`` and ``commit`` are what is durable.  Every method
    blocks.
    """

    def __init__(self, record: MirroredRecord) -> None:
        self._record = record
        self.state, self.commit = decode_hard_state(record.payload)

    @classmethod
    def create(cls, disk: IDisk, folder: str, state: HardState, commit: int) -> HardStateFile:
        """Create the file of term and vote.  The caller syncs the folder, to make its name durable."""
        return cls(MirroredRecord.create(disk, f"{folder}/{FILE_NAME}", KIND, encode_hard_state(state, commit)))

    @classmethod
    def open(cls, disk: IDisk, folder: str) -> HardStateFile:
        """Open the file of term and vote in ``folder``.  Raises NotFound, StorageCorrupt."""
        return cls(MirroredRecord.open(disk, f"{folder}/{FILE_NAME}", KIND))

    def write(self, state: HardState, commit: int) -> None:
        """Replace the hard state durably.  A term or a vote within a term never goes back (asserted)."""
        now = self.state
        assert state.term >= now.term, (state, now)
        assert state.term > now.term or now.vote in (None, state.vote), (state, now)
        self._record.write(encode_hard_state(state, commit))
        self.state = state
        self.commit = commit

    def close(self) -> None:
        """Close the file."""
        self._record.close()
