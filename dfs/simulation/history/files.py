"""Records the operations of clients on each file name, and checks that they are linearizable.

A name is a register that is absent or holds the digest of one upload; :mod:`dfs.simulation.history.linearizability`
finds the order, of each name apart.  What the metadata servers answered, request by request, is in
:mod:`dfs.simulation.history.metadata`.

An operation whose outcome its client never learnt may have taken effect at any time after it began, or not at all.
That is the whole promise about names: an acknowledged upload is there until it is deleted, a deleted name stays
away, what was refused never appears, and of two uploads of one name one wins.
"""

import enum

from attrs import define, field

from dfs.simulation.history.linearizability import Verdict, explain


class Kind(enum.Enum):
    """The kind of an operation on a file name."""

    UPLOAD = "upload"
    DELETE = "delete"
    READ = "read"
    LEAVE = "rename"
    ARRIVE = "renamed to here"
    REPLACE = "renamed to here, whatever was there"


ANY = "?"
"""What a name holds where nobody knows what was renamed to it."""


class Outcome(enum.Enum):
    """The outcome of an operation, as far as its client knows it."""

    DONE = "done"
    REFUSED = "refused"  # an upload: the name exists; a delete or a read: it does not
    UNKNOWN = "unknown"
    NOTHING = "nothing"  # of a rename that was refused for its other name: it says nothing of this one


@define(eq=False)
class Operation:
    """One operation on one name.

    :ivar value: of an upload, its content's digest; of a read or a rename, the digest that was found.
    :ivar began, ended: positions in the order of all beginnings and ends; ``ended`` None: not known to have ended.
    :ivar again: an upload that finishes what an earlier one of the same bytes began: if that one was committed,
        this one is told of its success.
    """

    number: int
    client: str
    kind: Kind
    name: str
    value: str
    began: int
    ended: int | None = None
    outcome: Outcome = Outcome.UNKNOWN
    time: float = field(default=0.0)
    again: bool = field(default=False)

    def __str__(self) -> str:
        span = f"[{self.began}, {'' if self.ended is None else self.ended}]"
        return f"{self.time:.3f} {self.client} {self.kind.value} {self.value[:12]} {self.outcome.value} {span}"

    @property
    def is_read(self) -> bool:
        return self.kind is Kind.READ or self.outcome is Outcome.REFUSED

    def after(self, state: str | None) -> tuple[bool, str | None]:
        """Whether the outcome fits ``state``, and the state that it leaves."""
        if self.kind is Kind.UPLOAD:
            if self.outcome is Outcome.REFUSED:
                return state is not None, state
            return state is None or (self.again and state in (self.value, ANY)), self.value
        if self.kind in (Kind.ARRIVE, Kind.REPLACE):
            if self.outcome is Outcome.REFUSED:
                return state is not None, state
            return state is None or self.kind is Kind.REPLACE, self.value
        if self.outcome is Outcome.REFUSED:
            return state is None, state
        if self.kind in (Kind.DELETE, Kind.LEAVE):
            return state is not None, None
        return state in (self.value, ANY), state


class FileHistory:
    """Records the operations of clients on file names as they begin and end, and checks their linearizability.

    :ivar undecided: names for which the search took too long.
    """

    def __init__(self) -> None:
        self.operations: list[Operation] = []
        self.undecided = 0
        self._names: dict[str, None] = {}
        self._position = 0

    def begin(self, client: str, kind: Kind, name: str, value: str, time: float, again: bool = False) -> Operation:
        """Record that an operation begins; its outcome is unknown until :meth:`end`."""
        operation = Operation(len(self.operations), client, kind, name, value, self._next(), time=time, again=again)
        self.operations.append(operation)
        self._names[name] = None
        return operation

    def end(self, operation: Operation, outcome: Outcome, value: str | None = None) -> None:
        """Record the outcome of an operation.  One with an unknown outcome stays open for ever."""
        if outcome is not Outcome.UNKNOWN:
            operation.ended = self._next()
            operation.outcome = outcome
        if value is not None:
            operation.value = value

    def _next(self) -> int:
        self._position += 1
        return self._position

    def names(self) -> list[str]:
        """All names that were used, in the order of their first use."""
        return list(self._names)

    def of(self, name: str) -> list[Operation]:
        """The operations on one name, without failed reads, which say nothing."""
        return [
            operation
            for operation in self.operations
            if operation.name == name
            and operation.outcome is not Outcome.NOTHING
            and (operation.kind is not Kind.READ or operation.outcome is not Outcome.UNKNOWN)
        ]

    def violations(self) -> list[str]:
        """Return a message, with the whole history, for each name whose operations are not linearizable."""
        found = []
        for name in self.names():
            operations = self.of(name)
            verdict = explain(operations, None)
            self.undecided += verdict is Verdict.UNDECIDED
            if verdict is Verdict.WRONG:
                listing = "; ".join(str(operation) for operation in operations)
                found.append(f"no order of events explains what clients saw of {name!r}: {listing}")
        return found
