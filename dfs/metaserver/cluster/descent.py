"""Fences off members whose histories have diverged, as after a disk was restored from a snapshot.

Raft assumes that no member forgets.  If a majority does, it goes on from its older state.  It would then overwrite a
member that knows more, or be overwritten by it.  So a member tells its lineage before its first message of Raft on a
connection, and again after each election and each new run.  Messages of a member with which it has parted are dropped.
"""

from collections.abc import Callable
from weakref import WeakKeyDictionary

from dfs.codec.compile import Codec, Malformed
from dfs.codec.fields import U64, at_level
from dfs.codec.record import record
from dfs.protocol.errors import BadRequest
from dfs.protocol.interfaces import IConnection
from dfs.protocol.limits import MAX_META_MEMBERS
from dfs.protocol.lineage import Lineage, Run, have_parted
from dfs.raft.node import RaftNode

MARK = b"\xff"
"""Where a message of Raft has its version."""


@record
class Announcement:
    """The message in which a member tells another its lineage, before any Raft message.

    :ivar lineage: ends with what the member has applied.
    :ivar last_index: the last index of its log.
    """

    lineage: Lineage
    term: U64
    leads: bool
    last_index: U64


_CODEC = Codec(Announcement, 1)


class Descent:
    """Exchanges lineages with the other members, and drops the Raft messages of those that have diverged.

    :param lineage: of this member's tables; ``last_run`` is its last run, which is quicker to get.

    :ivar parted: the lineages of the members whose last message was dropped, by name.
    :ivar own_run: the id of the run that this process has last begun, or None.
    """

    def __init__(self, raft: RaftNode, lineage: Callable[[], Lineage], last_run: Callable[[], Run | None]) -> None:
        self._raft = raft
        self._lineage = lineage
        self._last_run = last_run
        self._announced: WeakKeyDictionary[IConnection, object] = WeakKeyDictionary()
        self._heard: WeakKeyDictionary[IConnection, Lineage] = WeakKeyDictionary()
        self.parted: dict[str, Lineage] = {}
        self.own_run: int | None = None

    @property
    def owns_last_run(self) -> bool:
        """Whether this process has begun the latest run of the tables."""
        last_run = self._last_run()
        return last_run is not None and last_run.id == self.own_run

    def announce(self, connection: IConnection) -> bool:
        """Send this member's lineage on a connection, if it has changed.  Call this before each Raft message.  Returns
        whether that message may be sent.
        """
        standing = self._raft.term_and_lead, self._last_run()
        if self._announced.get(connection) != standing:
            status = self._raft.status()
            announcement = Announcement(self._lineage(), status.term, status.role == "leader", status.last_index)
            announcement = at_level(_CODEC.layout, announcement, connection.peer.level)
            if not connection.send(MARK + _CODEC.encode(announcement)):
                return False
            self._announced[connection] = standing
        return True

    def admits(self, connection: IConnection, payload: bytes) -> bool:
        """Whether a received message may be passed to Raft.  Announcements are consumed here.  Raises BadRequest."""
        name = connection.peer.name
        is_announcement = payload.startswith(MARK)
        if is_announcement:
            self._hear(connection, payload)
        theirs = self._heard.get(connection)
        if theirs is None:
            return False
        if theirs.has_runs and theirs.runs[-1] != self._last_run() and have_parted(self._lineage(), theirs):
            if name in self.parted or len(self.parted) < MAX_META_MEMBERS:
                self.parted[name] = theirs
            self.announce(connection)
            return False
        self.parted.pop(name, None)
        return not is_announcement

    def _hear(self, connection: IConnection, payload: bytes) -> None:
        try:
            announcement = _CODEC.decode(payload, len(MARK))
        except Malformed as error:
            raise BadRequest(f"the lineage of {connection.peer.name} is malformed: {error}") from error
        status = self._raft.status()
        is_short = (
            announcement.leads and announcement.term >= status.term and announcement.last_index < status.commit_index
        )
        if is_short and not have_parted(self._lineage(), announcement.lineage):
            self._heard.pop(connection, None)
            connection.close()  # it has forgotten entries and will soon begin a run, or else this was only late
        else:
            self._heard[connection] = announcement.lineage
            self._raft.member_ends_at(connection.peer.name, announcement.last_index)
