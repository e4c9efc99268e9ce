"""Idempotency of client requests: sessions remember the answers to recent operations, so that a retry takes effect
exactly once (Raft thesis 6.3).

A session is 16 bytes: cluster time in ms at its birth (8) and chance (8).  Its operations carry a sequence number and
a *floor* below which the client has all its answers.  Answers above the floor are remembered, at most MAX_ANSWERS a
session: a client with more outstanding gets Busy.  At most MAX_SESSIONS are remembered: the one that was active
longest ago is forgotten first, and then the *session floor* rises to its birth.  An unknown session born at or below
the session floor may be a forgotten one: it is refused, never executed again.  So that the limit is not the rule, each
new session also lets go up to AGED_AT_ONCE that were silent for AGE_MS.

Only final answers are remembered: an error that advises to try again (Unavailable, Busy) executed nothing, and the same
sequence number is executed anew when it is tried again.

A session's record is decoded and encoded once for all its operations of one apply: with many at once it names many
answers, and to rewrite it for each of them would cost more than what most of them do.

All of it is in the tables, in the same transaction as what the operation did, and timed by cluster time
carried in the log, never by a local clock.
"""

from bisect import bisect_left, insort

from attrs import define

from dfs.metaserver.tables.records import MAX_ANSWERS, SessionRecord
from dfs.metaserver.tables.schema import ANSWERS, SESSION_USE, SESSIONS
from dfs.metaserver.tables.table import MARK
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, Busy, SessionExpired
from dfs.protocol.limits import FUTURE_MS
from dfs.protocol.messages import Operation

MAX_SESSIONS = 100_000
AGE_MS = 24 * 3_600_000  # a session without an operation for so long is forgotten
AGED_AT_ONCE = 2
ACTIVITY_STEP_MS = 10_000  # an activity is noted when it is that much newer: not a record moved an operation


def born(session: bytes) -> int:
    """The cluster time in ms at which a session was created, from its id."""
    return int.from_bytes(session[:8], "big")


@define(eq=False)
class _Session:
    """The mutable form of a SessionRecord during one apply.  ``sequences`` ascend."""

    floor: int
    active_ms: int
    sequences: list[int]


class Sessions:
    """Looks up and remembers the answers of clients' operations during one apply, which :meth:`write` ends.  Its
    changes are never rolled back, because an answer is remembered only after any rollback.
    """

    def __init__(self, state: Transaction, limit: int = MAX_SESSIONS) -> None:
        self._state = state
        self._limit = limit
        self._seen: dict[bytes, _Session | None] = {}
        self._changed: dict[bytes, _Session] = {}

    def write(self) -> None:
        """Store the session records that have changed."""
        for session, record in self._changed.items():
            self._state.put(SESSIONS, session, SessionRecord(record.floor, record.active_ms, tuple(record.sequences)))
        self._changed.clear()

    def answered(self, operation: Operation) -> bytes | None:
        """The remembered answer to an operation, or None if it is new and must be executed.  Raises SessionExpired,
        Busy, BadRequest.
        """
        if len(operation.session) != 16:
            raise BadRequest("a session has 16 bytes")
        if operation.sequence < operation.floor:
            raise BadRequest("an operation below its own floor has been answered already")
        session = self._session(operation.session)
        if session is None:
            self._check_birth(born(operation.session))
            return None
        sequences = session.sequences
        place = bisect_left(sequences, operation.sequence)
        if place < len(sequences) and sequences[place] == operation.sequence:
            return self._state.get(ANSWERS, operation.session, operation.sequence)
        if operation.sequence < session.floor:
            raise SessionExpired(f"the answer to operation {operation.sequence} was forgotten, as its client allowed")
        if len(sequences) - bisect_left(sequences, operation.floor) >= MAX_ANSWERS:
            raise Busy(f"{MAX_ANSWERS} answers above the floor are remembered; raise the floor first")
        return None

    def remember(self, operation: Operation, answer: bytes) -> None:
        """Remember the answer to an operation that was executed or finally refused, and forget those below the client's
        floor.
        """
        state = self._state
        session = self._session(operation.session) or self._begin(operation.session)
        session.floor = max(session.floor, operation.floor)
        forgotten = bisect_left(session.sequences, session.floor)
        for sequence in session.sequences[:forgotten]:
            state.put(ANSWERS, operation.session, sequence, None)
        del session.sequences[:forgotten]
        insort(session.sequences, operation.sequence)
        state.put(ANSWERS, operation.session, operation.sequence, answer)
        self._note_active(operation.session, session)
        self._changed[operation.session] = session

    def _session(self, session: bytes) -> _Session | None:
        if session in self._seen:
            return self._seen[session]
        record = self._state.get(SESSIONS, session)
        found = None if record is None else _Session(record.floor, record.active_ms, list(record.sequences))
        self._seen[session] = found
        return found

    def _check_birth(self, birth: int) -> None:
        head = self._state.head
        if birth <= head.session_floor or birth > head.time_ms + FUTURE_MS:
            raise SessionExpired("this session is beyond what is remembered", hint="begin a new session")

    def _begin(self, session: bytes) -> _Session:
        state = self._state
        if state.head.sessions >= self._limit:
            self._forget_oldest()
        for _ in range(AGED_AT_ONCE):
            oldest = state.first(SESSION_USE)
            if oldest is None or oldest[0] + AGE_MS > state.head.time_ms:
                break
            self._forget_oldest()
        state.head.sessions += 1
        now = state.head.time_ms
        state.put(SESSION_USE, now, session, MARK)
        record = self._seen[session] = _Session(0, now, [])
        return record

    def _note_active(self, session: bytes, record: _Session) -> None:
        now = self._state.head.time_ms
        if now < record.active_ms + ACTIVITY_STEP_MS:
            return
        self._state.put(SESSION_USE, record.active_ms, session, None)
        self._state.put(SESSION_USE, now, session, MARK)
        record.active_ms = now

    def _forget_oldest(self) -> None:
        state = self._state
        oldest = state.first(SESSION_USE)
        assert oldest is not None  # as many as head.sessions counts
        session = oldest[1]
        record = self._session(session)
        assert record is not None
        for sequence in record.sequences:
            state.put(ANSWERS, session, sequence, None)
        state.put(SESSION_USE, *oldest, None)
        state.put(SESSIONS, session, None)
        self._seen[session] = None
        self._changed.pop(session, None)
        state.head.sessions -= 1
        state.head.session_floor = max(state.head.session_floor, born(session))
