"""The leader's side of a snapshot transfer: go-back-N over messages that may be lost.

The snapshot is read on the state machine's executor, ``piece_length`` bytes at a time.  A transfer holds at most
``window_pieces`` unacknowledged pieces in memory.  The follower answers each piece with the offset that it wants next.
After ``RESEND_TICKS`` without an answer the window is sent again.  After ``GIVE_UP_TIMEOUTS`` election time-outs the
transfer ends, and the core asks for another if it still needs one.

A transfer that timed out, or whose leader stepped down, is parked: its source, its window and the log after it are kept
for ``PARK_TIMEOUTS`` election time-outs.  If the same follower needs a snapshot from this member again, in any term,
the transfer resumes where it stopped.  A snapshot holds only committed entries, so no election makes it wrong.

A transfer also fails if the follower has no space or finds damage, or if the leader cannot read the snapshot.  The
follower then waits for its next one, longer after each failure, and :attr:`SnapshotSender.troubles` says why.

A state machine opens one snapshot at a time, so followers take turns.  A waiting one is tried again at a heartbeat.
"""

from collections import deque
from collections.abc import Callable
from typing import Protocol

from attrs import define, field
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.raft.apply import Applier
from dfs.raft.core.types import SnapshotMark
from dfs.raft.interfaces import ISnapshotSource
from dfs.raft.messages import SnapshotPiece, SnapshotProgress, SnapshotReply
from dfs.runtime.concurrency import when

_log = Logger()

RESEND_TICKS = 6
GIVE_UP_TIMEOUTS = 10
PARK_TIMEOUTS = 60
FIRST_BACKOFF_TIMEOUTS = 2
MAX_BACKOFF_TIMEOUTS = 128
"""The shortest and the longest wait after a failed transfer, in election time-outs."""


class SenderCore(Protocol):
    """The part of RaftCore that a SnapshotSender uses."""

    @property
    def term(self) -> int: ...

    def configuration_at(self, index: int) -> bytes: ...

    def snapshot_started(self, member: str, mark: SnapshotMark) -> None: ...

    def snapshot_sent(self, member: str, mark: SnapshotMark) -> None: ...

    def snapshot_failed(self, member: str) -> None: ...


@define
class _Backoff:
    """The back-off after a failed transfer.  It lasts ``timeouts`` election time-outs, until the tick ``until``."""

    until: int
    timeouts: int
    reason: str


@define(eq=False)
class _Transfer:
    member: str
    term: int
    source: ISnapshotSource | None = None
    mark: SnapshotMark = field(factory=lambda: SnapshotMark(0, 0))
    window: deque[tuple[int, bytes, bool]] = field(factory=deque)
    next_offset: int = 0
    at_end: bool = False
    reading: bool = False
    quiet_ticks: int = 0
    stuck_ticks: int = 0
    configuration: bytes = b""


class SnapshotSender:
    """Sends snapshots to followers, one at a time.  Used on the reactor thread; ``send`` takes a member and a piece."""

    def __init__(
        self,
        core: SenderCore,
        applier: Applier,
        send: Callable[[str, SnapshotPiece], None],
        piece_length: int,
        window_pieces: int,
        election_ticks: int,
    ) -> None:
        self._core = core
        self._applier = applier
        self._send = send
        self._piece_length = piece_length
        self._window_pieces = window_pieces
        self._give_up_ticks = GIVE_UP_TIMEOUTS * election_ticks
        self._park_ticks = PARK_TIMEOUTS * election_ticks
        self._transfer: _Transfer | None = None
        self._parked: _Transfer | None = None
        self._election_ticks = election_ticks
        self._ticks = 0
        self._backoffs: dict[str, _Backoff] = {}
        self._timed_out: dict[str, int] = {}

    @property
    def buffered(self) -> int:
        """Bytes of pieces held in memory."""
        held = [transfer for transfer in (self._transfer, self._parked) if transfer is not None]
        return sum(len(data) for transfer in held for _, data, _ in transfer.window)

    @property
    def parked_index(self) -> int | None:
        """The last entry in the snapshot of an interrupted transfer that is kept to be resumed, or None.  The core does
        not know of it.
        """
        return None if self._parked is None else self._parked.mark.index

    @property
    def troubles(self) -> dict[str, str]:
        """The reason, by member, why sending it a snapshot has failed twice or more in a row."""
        timed_out = {
            member: "it does not accept the snapshot: check its disk"
            for member, times in self._timed_out.items()
            if times > 1
        }
        return timed_out | {
            member: backoff.reason
            for member, backoff in self._backoffs.items()
            if backoff.timeouts > FIRST_BACKOFF_TIMEOUTS
        }

    def wanted(self, member: str, index: int) -> None:
        """Begin or resume sending ``member`` a snapshot of at least ``index``.  If that is not possible now, the core
        is told that it failed.
        """
        self._end_former_term()
        if self._transfer is not None:
            if self._transfer.member != member:
                self._core.snapshot_failed(member)
            return
        if self._resumed(member, index):
            return
        if member in self._backoffs and self._ticks < self._backoffs[member].until:
            self._core.snapshot_failed(member)
            return
        self._drop_parked()
        transfer = self._transfer = _Transfer(member, self._core.term)
        when(
            self._applier.run(self._applier.machine.open_snapshot),
            lambda source: self._opened(source, transfer),
            lambda failure: self._failed(failure, transfer),
        )

    def answered(self, member: str, reply: SnapshotReply) -> None:
        """Handle a follower's reply to a piece: send more, or end the transfer."""
        transfer = self._transfer
        if transfer is None or (transfer.member, transfer.mark.index) != (member, reply.index):
            return
        if reply.progress is SnapshotProgress.INSTALLED:
            self._end(transfer)
            self._backoffs.pop(member, None)
            self._timed_out.pop(member, None)
            self._core.snapshot_sent(member, transfer.mark)
        elif reply.progress is SnapshotProgress.REFUSED:
            self._back_off(transfer, "it refused the copy: its disk is full, or the copy arrived damaged")
        else:
            transfer.quiet_ticks = transfer.stuck_ticks = 0
            window = transfer.window
            while window and window[0][0] < reply.offset:
                window.popleft()
                self._timed_out.pop(member, None)
            if window and reply.offset < window[0][0]:
                self._give_up(
                    transfer, f"the follower asks again for offset {reply.offset}, which is no longer in memory"
                )
            else:
                self._fill(transfer)

    def tick(self, ticks: int) -> None:
        """Advance the timers: resend unanswered pieces, and suspend a transfer that makes no progress."""
        self._ticks += ticks
        if self._transfer is None and self._parked is None:
            return
        self._end_former_term()
        if self._parked is not None:
            self._parked.stuck_ticks += ticks
            if self._parked.stuck_ticks > self._park_ticks:
                self._drop_parked()

        transfer = self._transfer
        if transfer is None:
            return
        transfer.quiet_ticks += ticks
        transfer.stuck_ticks += ticks
        if transfer.stuck_ticks > self._give_up_ticks:
            _log.warn("{member} does not answer: it will be sent its snapshot later", member=transfer.member)
            self._timed_out[transfer.member] = self._timed_out.get(transfer.member, 0) + 1
            self._park(transfer)
            self._core.snapshot_failed(transfer.member)
        elif transfer.quiet_ticks >= RESEND_TICKS:
            transfer.quiet_ticks = 0
            for piece in transfer.window:
                self._send_piece(transfer, *piece)

    def deposed(self) -> None:
        """Suspend the transfer because this member no longer leads.  The core is not notified."""
        self._backoffs.clear()
        self._timed_out.clear()
        if self._transfer is not None:
            self._park(self._transfer)

    def stop(self) -> None:
        """End the transfer for good, without notifying the core."""
        self.deposed()
        self._drop_parked()

    def _end_former_term(self) -> None:
        """Suspend a transfer that began in an earlier term, until the core asks for it again."""
        if self._transfer is not None and self._transfer.term != self._core.term:
            self.deposed()

    def _park(self, transfer: _Transfer) -> None:
        """Suspend a transfer, and keep its snapshot and its window for a while, so that it can be resumed."""
        self._drop_parked()
        self._transfer = None
        if transfer.source is not None:
            self._parked = transfer
            transfer.stuck_ticks = 0

    def _resumed(self, member: str, index: int) -> bool:
        """Resume the suspended transfer if it is for this member and reaches ``index``.  Returns whether it did."""
        transfer = self._parked
        if transfer is None or transfer.member != member or transfer.mark.index < index:
            return False

        self._parked = None
        self._transfer = transfer
        transfer.term = self._core.term
        transfer.quiet_ticks = transfer.stuck_ticks = 0
        self._core.snapshot_started(member, transfer.mark)
        _log.info(
            "continuing to send a snapshot at entry {index} to {member}", member=member, index=transfer.mark.index
        )
        for piece in transfer.window:
            self._send_piece(transfer, *piece)
        self._fill(transfer)
        return True

    def _drop_parked(self) -> None:
        transfer = self._parked
        self._parked = None
        if transfer is not None:
            transfer.window.clear()
            self._close(transfer)

    def _opened(self, source: ISnapshotSource, transfer: _Transfer) -> None:
        transfer.source = source
        if transfer is not self._transfer:
            self._close(transfer)
            return
        transfer.mark = source.mark
        transfer.configuration = self._core.configuration_at(source.mark.index)
        transfer.quiet_ticks = transfer.stuck_ticks = 0
        self._core.snapshot_started(transfer.member, source.mark)
        _log.info("sending a snapshot at entry {index} to {member}", member=transfer.member, index=source.mark.index)
        self._fill(transfer)

    def _fill(self, transfer: _Transfer) -> None:
        """Read the snapshot's next piece, unless the window of unacknowledged pieces is full."""
        if transfer.reading or transfer.at_end or transfer.source is None:
            return
        if len(transfer.window) >= self._window_pieces:
            return
        transfer.reading = True
        when(
            self._applier.run(transfer.source.read, self._piece_length),
            lambda data: self._read(data, transfer),
            lambda failure: self._failed(failure, transfer),
        )

    def _read(self, data: bytes, transfer: _Transfer) -> None:
        transfer.reading = False
        if transfer not in (self._transfer, self._parked):
            return
        transfer.at_end = not data
        piece = (transfer.next_offset, data, transfer.at_end)
        transfer.next_offset += len(data)
        transfer.window.append(piece)
        if transfer is self._transfer:
            self._send_piece(transfer, *piece)
            self._fill(transfer)

    def _send_piece(self, transfer: _Transfer, offset: int, data: bytes, last: bool) -> None:
        mark = transfer.mark
        configuration = transfer.configuration if offset == 0 else b""
        self._send(
            transfer.member, SnapshotPiece(transfer.term, mark.index, mark.term, offset, last, configuration, data)
        )

    def _failed(self, failure: Failure, transfer: _Transfer) -> None:
        transfer.reading = False
        if transfer is self._parked:
            self._drop_parked()
        if transfer is self._transfer:
            self._back_off(transfer, f"it cannot be created: {failure.getErrorMessage()}")

    def _back_off(self, transfer: _Transfer, reason: str) -> None:
        """Abandon a transfer, and back off exponentially before the next try."""
        former = self._backoffs.get(transfer.member)
        timeouts = FIRST_BACKOFF_TIMEOUTS if former is None else min(2 * former.timeouts, MAX_BACKOFF_TIMEOUTS)
        self._backoffs[transfer.member] = _Backoff(self._ticks + timeouts * self._election_ticks, timeouts, reason)
        self._give_up(transfer, reason)

    def _give_up(self, transfer: _Transfer, reason: str) -> None:
        _log.warn("{member} did not get its whole snapshot: {reason}", member=transfer.member, reason=reason)
        self._end(transfer)
        self._core.snapshot_failed(transfer.member)

    def _end(self, transfer: _Transfer) -> None:
        self._transfer = None
        transfer.window.clear()
        self._close(transfer)

    def _close(self, transfer: _Transfer) -> None:
        """
        Close a transfer's source on the executor, after any read in progress.  If it is still opening, ``_opened``
        closes it.
        """
        if transfer.source is not None:
            when(
                self._applier.run(transfer.source.close),
                lambda _: None,
                lambda failure: _log.warn("a snapshot could not be closed: {why}", why=failure.getErrorMessage()),
            )
