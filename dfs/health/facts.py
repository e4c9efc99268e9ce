"""The input of a health assessment: what the cluster has reported about itself.  dfs.client.admin.monitor collects
it."""

from collections.abc import Iterable, Mapping

from attrs import field, frozen

from dfs.health.layout import Layout
from dfs.health.mirror_status import MirrorStatus
from dfs.protocol import messages as m
from dfs.protocol.redundancy import DEFAULT_COPIES, Scheme

OF_A_START = (m.ProblemKind.READ_ONLY_MOUNT, m.ProblemKind.FAILED_START)


def are_awaited(unprotected: m.Unprotected, mirrors: Iterable[MirrorStatus]) -> bool:
    """Whether each of these buckets only waits for its first copy, by a mirror that has a target."""
    mirrored = {each.folder for each in mirrors if each.target and not each.shares_disk}
    return m.ALL_BUCKETS in mirrored or all(each.folder in mirrored for each in unprotected.buckets)


@frozen
class Facts:
    """The cluster's answers from which its Health is assessed.

    A field is None or empty if the leader did not report it, because it is away or the login is no admin's.

    :ivar leader: the member that answered as the leader.
    :ivar followed: the leader that the others follow, if it did not answer.
    :ivar silences: by address, why a member gave no answer.
    :ivar outages: why there is no leader, as the machines' `dfs serve` have reported to the members.
    :ivar dead_in_ms: until the first silent disk counts as dead.
    :ivar samples: of the used space, oldest first.
    :ivar hour: now, in hours since 1970.
    :ivar replication: the copies that the writer asks for, whatever is set in the cluster.
    """

    layout: Layout
    cluster_id: str = ""
    leader: str | None = None
    followed: str | None = None
    silences: Mapping[str, str] = field(factory=dict)
    files: int = 0
    bytes: int = 0
    alarms: tuple[m.Alarm, ...] = ()
    outages: tuple[m.ServeOutage, ...] = ()
    healing: m.Redundancy | None = None
    coding: m.Coding | None = None
    safety: m.Safety | None = None
    space: m.SpaceUse | None = None
    trash: m.TrashState | None = None
    backups: m.Backups | None = None
    dead_in_ms: int | None = None
    samples: tuple[m.SpaceSample, ...] = ()
    hour: int = 0
    mirrors: tuple[MirrorStatus, ...] = ()
    unprotected: m.Unprotected | None = None
    notifies_nobody: bool = False
    replication: int | None = None

    @property
    def stored(self) -> int:
        """The bytes that the disks hold, without redundancy.  Without an answer: the sizes of the present files."""
        return self.bytes if self.space is None else self.space.stored

    @property
    def lacks_backup(self) -> bool:
        """Whether some files have no backup, and no mirror is making one.  Without files or an answer: whether no
        mirror has finished.
        """
        if self.unprotected is not None and self.bytes:
            return not are_awaited(self.unprotected, self.mirrors)
        return all(each.copied_up_to_ms is None or each.shares_disk for each in self.mirrors)

    @property
    def failed_starts(self) -> set[str]:
        """The names of the servers that `dfs serve` cannot start."""
        return {alarm.subject for alarm in self.alarms if alarm.kind in OF_A_START}

    @property
    def census(self) -> m.Census | None:
        return self.safety.census if self.safety else None

    @property
    def default(self) -> Scheme | None:
        """The scheme that is set for the whole cluster."""
        if self.safety is not None:
            return self.safety.scheme
        policies = self.coding.policies if self.coding else ()
        return next((each.policy.scheme for each in policies if each.policy and not each.folder), None)

    @property
    def scheme(self) -> Scheme:
        """The redundancy scheme of new files in a folder without a setting of its own."""
        return Scheme.copies(self.replication) if self.replication else self.default or Scheme.copies(DEFAULT_COPIES)

    @property
    def schemes(self) -> set[Scheme]:
        """All redundancy schemes that are known to be set for a folder, or in use by files."""
        folders = (each.policy.scheme for each in self.coding.policies if each.policy) if self.coding else ()
        return {self.scheme, *folders, *(group.scheme for group in (self.census.groups if self.census else ()))}

    @property
    def write_quorum(self) -> int:
        return self.safety.write_quorum if self.safety else self.scheme.written_copies // 2 + 1
