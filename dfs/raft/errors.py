"""The errors that end a proposal or a read, or stop a node.

*Refused* errors (NotLeader, Busy, Stopped) mean that nothing was appended: the
caller may try again elsewhere.  OutcomeUnknown means that the entry may yet be
committed: the caller retries under the same client id and sequence number.
"""


class RaftError(Exception):
    """The base class of Raft's errors."""


class NotLeader(RaftError):
    """This node does not lead.  ``leader`` is the member believed to lead in this term, or None."""

    def __init__(self, leader: str | None) -> None:
        super().__init__(f"not the leader; try {leader}" if leader else "not the leader, and none is known")
        self.leader = leader


class Busy(RaftError):
    """The limit of uncommitted bytes or waiting reads is reached: nothing was appended."""


class Stopped(RaftError):
    """The node is shutting down or has failed: nothing was appended."""


class OutcomeUnknown(RaftError):
    """The entry was appended, but the leader changed, or the node stopped, before the outcome was known."""


class ChangeRefused(RaftError):
    """A membership change was refused, and nothing was appended.  The message is meant for an operator."""


class ChangeInProgress(ChangeRefused):
    """An earlier change, an election or a transfer of leadership is not finished: try again soon."""


class NotCaughtUp(ChangeRefused):
    """The learner has not caught up with the others yet: try again later."""


class WouldLoseQuorum(ChangeRefused):
    """Fewer voters would be alive than a majority needs."""


class UnknownMember(ChangeRefused):
    """No member has this name."""


class NameUsedBefore(ChangeRefused):
    """The name is, or was, another member's; a name is never used again."""


class TooManyMembers(ChangeRefused):
    """The configuration cannot hold another member."""


class TransferFailed(RaftError):
    """A leadership transfer did not reach its target.  This node or another one leads."""


class StorageFailed(RaftError):
    """A write or sync of the log failed: the node stops and never retries it."""


class StorageCorrupt(RaftError):
    """The log or the vote on disk is damaged, and no crash can explain it."""


class WrongCluster(RaftError):
    """State on disk belongs to another cluster, member or incarnation than the flags say."""
