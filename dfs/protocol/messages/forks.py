"""Messages about forks: states of the metadata that have changes which the cluster lacks (doc/adr/lineage.md)."""

from typing import Annotated

from attrs import evolve

from dfs.codec.fields import U8, U64, AtMost, Since, Text
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_8
from dfs.protocol.limits import MAX_META_MEMBERS
from dfs.protocol.lineage import Lineage, Order, compare, contains, is_too_old
from dfs.protocol.messages.members import MetaMember
from dfs.protocol.values import Address, NodeName

MAX_FORKS = 16
MAX_WHERE = 1024

Addresses = Annotated[tuple[Address, ...], AtMost(MAX_META_MEMBERS)]


@record
class Fork:
    """Evidence of a state of the metadata with changes that the cluster lacks.  While one is open, the cluster erases
    nothing.

    :ivar where: the place of the evidence: HOST:PATH, or the name of a server; "" for the memory of a machine, and
        for a fork that :attr:`is_left_by_recovery`.
    :ivar has_member: the evidence is of a branch with members, from which the cluster could go on.  Other evidence
        has only a position.
    :ivar is_given_up: the owner has chosen against it, so it is not open.
    """

    lineage: Lineage
    where: Annotated[str, Text(MAX_WHERE)]
    has_member: bool = False
    is_given_up: bool = False

    @property
    def host(self) -> str:
        """The host of the folder in which the evidence was found, or "" if it was not found in a folder."""
        host, is_folder, _ = self.where.partition(":/")
        return host.strip("[]") if is_folder else ""

    @property
    def is_left_by_recovery(self) -> bool:
        """Whether a plain `--recover` has given up these changes, because it could not use the members that had them.
        That is no choice against later changes of their branch, which may still run elsewhere.
        """
        return self.is_given_up and self.has_member and not self.where

    @property
    def weight(self) -> tuple[bool, int, bool]:
        """A sort key for several pieces of evidence of one branch.  The owner is shown the highest."""
        return self.has_member, self.lineage.changes, "/" in self.where

    def without_tallies(self) -> Fork:
        """The fork without the tallies of its lineage, which only an open fork needs."""
        return evolve(self, lineage=evolve(self.lineage, tallies=()))

    def settles(self, witness: Fork, may_reopen: bool = True) -> bool:
        """Whether the owner's choice against this fork also holds for that other evidence.  The positions of one branch
        differ a little from disk to disk, so it holds for all of them that end in a run of this one.

        A choice against a mere position does not hold for a member's state, because the owner could not have kept it.

        :param may_reopen: False gives the rule below REOPEN_LEVEL, which lacks that exception.
        """
        if witness.has_member:
            reopens = may_reopen and self.lineage.is_position and not witness.lineage.is_position
            return self.is_given_up and self.has_member and not reopens and contains(self.lineage, witness.lineage)
        return self.is_given_up and self.covers(witness.lineage)

    def covers(self, position: Lineage) -> bool:
        """Whether a position belongs to the same branch as this fork."""
        is_in_a_run = position.changed_run in self.lineage.runs or contains(self.lineage, position)
        return is_in_a_run or (not self.is_given_up and contains(position, self.lineage))


Forks = Annotated[tuple[Fork, ...], AtMost(MAX_FORKS)]
Epochs = Annotated[tuple[U64, ...], AtMost(MAX_FORKS)]


def has_own_changes(forks: tuple[Fork, ...], served: Lineage, other: Lineage) -> bool:
    """Whether another state is known to have changes that the served one lacks.  One that is too old to compare has
    them only if it has those of a fork that was recorded in time.
    """
    if is_too_old(served, other):
        return any(contains(other, fork.lineage) for fork in forks)
    return not contains(served, other)


def is_news(forks: tuple[Fork, ...], served: Lineage, witness: Fork) -> bool:
    """Whether this evidence opens a fork, or says more of an open one.  Only such evidence is put into the log."""
    return has_own_changes(forks, served, witness.lineage) and with_evidence(forks, served, witness) != forks


def with_evidence(forks: tuple[Fork, ...], served: Lineage, witness: Fork, may_reopen: bool = True) -> tuple[Fork, ...]:
    """The list of forks, updated with a new piece of evidence.  Each branch has one open fork at most."""
    if contains(served, witness.lineage) or any(fork.settles(witness, may_reopen) for fork in forks):
        return forks
    for at, fork in enumerate(forks):
        if not fork.is_given_up and compare(fork.lineage, witness.lineage) is not Order.FORKED:
            return (*forks[:at], max(fork, witness, key=lambda each: each.weight), *forks[at + 1 :])
    return with_fork(forks, witness)


def with_fork(forks: tuple[Fork, ...], new: Fork) -> tuple[Fork, ...]:
    """The list of forks with a new one added.  If it is full, the oldest one that was given up is dropped; if all are
    open, the new one is left out.
    """
    oldest = None
    if len(forks) == MAX_FORKS:
        oldest = next((fork for fork in forks if fork.is_given_up), None)
    return (*(fork for fork in forks if fork is not oldest), new)[:MAX_FORKS]


@record
class GetLineage:
    """Ask for the lineage of the metadata.  Any member answers, unless ``of_leader``.

    :ivar rivals: the members that the asker's machine follows, if the answerer may belong to another branch.
    """

    of_leader: bool = True
    rivals: Addresses = ()


@record
class LineageReport:
    """The answer to GetLineage: the lineage of the state that a member has applied.  Only an admin is told the tallies,
    and the fields from ``forks`` on.

    :ivar led_ms: for how long it has led; None unless it serves as the leader.
    :ivar overruled: the epochs of the branches that the owner has chosen against.
    :ivar parted: the members with which it has parted.
    :ivar rivals: addresses at which members of another branch may answer.
    :ivar level: its feature level; 0 before level 8.
    """

    node: NodeName
    term: U64
    lineage: Lineage
    led_ms: U64 | None = None
    forks: Forks = ()
    overruled: Epochs = ()
    members: Annotated[tuple[MetaMember, ...], AtMost(MAX_META_MEMBERS)] = ()
    parted: Annotated[tuple[NodeName, ...], AtMost(MAX_META_MEMBERS)] = ()
    rivals: Addresses = ()
    level: Annotated[U8, Since(LEVEL_8)] = 0

    @property
    def is_leader(self) -> bool:
        return self.led_ms is not None

    @property
    def open_forks(self) -> tuple[Fork, ...]:
        return tuple(fork for fork in self.forks if not fork.is_given_up)


@record
class ReportWitness:
    """Report fork evidence.  It opens a fork, unless the cluster has all changes of that state or knows of it
    already."""

    witness: Fork


@record
class EndForks:
    """Close forks, after the owner has chosen the served state and the files of these branches were added to it.  This
    counts as a change.

    :ivar overruled: the epoch of the branch that was served before.  If it still runs elsewhere, it has to follow.
    """

    forks: Forks
    overruled: U64 | None = None
