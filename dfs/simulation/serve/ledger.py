"""Which acknowledged changes must be there in the end, after recoveries that may have given some up."""

from __future__ import annotations

import math
from collections.abc import Iterator

from attrs import define, field, frozen


@frozen
class Acknowledged:
    """The wall time at which a change was asked for, and the epoch that took it."""

    time: float
    epoch: int


@define
class StoredFile:
    """``stored`` and ``deleted`` are None unless that change was acknowledged."""

    content: bytes
    stored: Acknowledged | None = None
    deleted: Acknowledged | None = None
    may_be_deleted: bool = False


@define
class Ledger:
    """:ivar origins: for each epoch, the one that it went on from, and until when it claims all of its changes.
    :ivar is_whole: nobody has typed `--recover`, so no change at all may be missing.
    """

    files: dict[str, StoredFile] = field(factory=dict)
    origins: dict[int, tuple[int, float]] = field(factory=dict)
    is_whole: bool = True

    def promised_until(self, final: int, epoch: int) -> float:
        """Until when the history ``final`` has the changes of that epoch."""
        until = math.inf
        while final != epoch and not self.is_whole:
            if final not in self.origins:
                return -math.inf
            final, claimed = self.origins[final]
            until = min(until, claimed)
        return until

    def violations(self, final: int, found: dict[str, bytes | Exception]) -> Iterator[str]:
        """:param found: every listed name, with what reading it gave."""

        def must_hold(change: Acknowledged | None) -> bool:
            return change is not None and change.time < self.promised_until(final, change.epoch)

        for name in found.keys() - self.files.keys():
            yield f"{name} is listed, but nobody has stored it"
        for name, file in self.files.items():
            if name not in found:
                if must_hold(file.stored) and not file.may_be_deleted:
                    yield f"{name} is lost: {file.stored}, and the cluster is in epoch {final}"
            elif must_hold(file.deleted):
                yield f"{name} is back after it was deleted: {file.deleted}"
            elif isinstance(content := found[name], Exception):
                if not file.may_be_deleted:
                    yield f"{name} cannot be read: {content}"
            elif content != file.content:
                yield f"{name} has other bytes than were stored"
