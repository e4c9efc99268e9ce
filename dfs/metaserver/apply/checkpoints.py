"""Detects divergence between members by comparing the hashes of their states at checkpoints: agreed indexes of the log.

Every member notes the hash of its tables whenever it has applied an entry whose index is a multiple of the same
number, and keeps the latest of these.  The leader asks the others for theirs and compares: two members that applied
the same entries and hold another state at one of them have a defect, a bad disk or a bad memory between them, and
every later entry would carry the difference on.

What is seen is a difference that reached the hash: whatever was applied, and whatever record was read by an apply in
a state that it was not written in.  A record that rots on disk and is never touched is the store's to find.
"""

import shlex
from collections.abc import Iterator, Mapping, Sequence

from dfs.codec.record import record
from dfs.raft.interfaces import Command

CHECKPOINT_INTERVAL = 128
"""Entries from one checkpoint to the next; the same on all members."""

MAX_CHECKPOINTS = 512
"""Checkpoints in memory: 65,536 entries back."""


class Checkpoints:
    """One member's state hashes at the latest checkpoints.  They are only in memory, so a start or an installed
    snapshot clears them.
    """

    def __init__(self, every: int = CHECKPOINT_INTERVAL) -> None:
        self.every = every
        self._hashes: dict[int, bytes] = {}

    def runs(self, entries: Sequence[Command]) -> Iterator[Sequence[Command]]:
        """Split log entries into consecutive runs, so that each checkpoint is the last entry of a run."""
        start = 0
        for place, entry in enumerate(entries, 1):
            if self.is_due(entry.index):
                yield entries[start:place]
                start = place
        if start < len(entries):
            yield entries[start:]

    def is_due(self, index: int) -> bool:
        """Whether this log index is a checkpoint."""
        return index % self.every == 0

    def note(self, index: int, state_hash: bytes) -> None:
        """Remember the state hash after the entry at ``index``.  Beyond MAX_CHECKPOINTS the oldest is dropped."""
        self._hashes[index] = state_hash
        if len(self._hashes) > MAX_CHECKPOINTS:
            del self._hashes[min(self._hashes)]

    def forget(self) -> None:
        """Drop all hashes, because a snapshot has replaced the state."""
        self._hashes.clear()

    def latest(self, limit: int) -> dict[int, bytes]:
        """The state hashes of the last ``limit`` checkpoints, by ascending log index."""
        return dict(list(self._hashes.items())[-limit:])


@record
class Difference:
    """Members that hold different states at ``index``.

    :ivar odd: those outside the majority of those compared; everybody where there is none.
    :ivar others: the majority, or ().
    """

    index: int
    odd: tuple[str, ...]
    others: tuple[str, ...]

    def message(self) -> str:
        """Describe the difference, and what the operator should do."""
        odd = " and ".join(self.odd)
        if not self.others:
            return (
                f"the metadata of {odd} differs at log entry {self.index}, and no majority tells which is right: "
                "stop all uploads, and keep the disks as they are"
            )
        removals = " and ".join(f"`dfs meta remove --name {shlex.quote(name)}`" for name in self.odd)
        return (
            f"{odd} {'has' if len(self.odd) == 1 else 'have'} other metadata than {' and '.join(self.others)} "
            f"at log entry {self.index}: run {removals} to go on with that of the majority"
        )


def compare(seen: Mapping[str, Mapping[int, bytes]]) -> tuple[Difference | None, tuple[str, ...]]:
    """Compare the members' state hashes, which ``seen`` has by member and log index.  Returns a difference or None, and
    the members that shared a checkpoint with another.  Of several differences it is the first among those that most
    members have a hash for.
    """
    by_index: dict[int, dict[str, bytes]] = {}
    for member in sorted(seen):
        for index, state_hash in seen[member].items():
            by_index.setdefault(index, {})[member] = state_hash
    shared = {index: hashes for index, hashes in by_index.items() if len(hashes) > 1}
    compared = tuple(sorted({member for hashes in shared.values() for member in hashes}))
    differing = [index for index, hashes in shared.items() if len(set(hashes.values())) > 1]
    if not differing:
        return None, compared
    index = min(differing, key=lambda index: (-len(shared[index]), index))
    return _difference(index, shared[index]), compared


def _difference(index: int, hashes: Mapping[str, bytes]) -> Difference:
    groups: dict[bytes, list[str]] = {}
    for member, state_hash in hashes.items():
        groups.setdefault(state_hash, []).append(member)
    largest = max(groups.values(), key=len)
    if 2 * len(largest) <= len(hashes):
        return Difference(index, tuple(hashes), ())
    return Difference(index, tuple(member for member in hashes if member not in largest), tuple(largest))
