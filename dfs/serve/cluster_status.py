"""The status of the cluster in one round of the reconciler, reduced to what `dfs serve` needs.  Pure."""

from collections.abc import Mapping

from attrs import field, frozen

from dfs.client.admin.status import Look, best_view
from dfs.disk.probe import DiskState
from dfs.protocol.messages import ChunkServerInfo, DiskLabel, MetaMember, ProblemKind, Status
from dfs.raft.survivor import EPOCH, epoch_of
from dfs.runtime.disk_names import disk_of, is_metadata_disk, is_witness


@frozen
class MemberStatus:
    """The state of one metadata member in one round.

    :ivar address: "" if it is not known.  A member that is catching up names former members without theirs.
    :ivar applied: the last log entry in its tables; 0 if it has none, or does not answer.
    :ivar is_too_old: the others refuse it because of its version.
    :ivar own_address: where it says that it listens; "" if it does not answer.
    :ivar site: that of a witness which answers, or "".
    """

    name: str
    address: str
    answers: bool
    applied: int = 0
    has_failed_disk: bool = False
    is_too_old: bool = False
    own_address: str = ""
    has_slow_disk: bool = False
    site: str = ""


@frozen
class ClusterStatus:
    """The state of the cluster in one round, as its leader reports it, or else the member with the highest term.

    :ivar gateways: their names, which are their addresses.
    :ivar labels: by the name of the disk.
    """

    leader: str | None
    term: int
    members: tuple[MemberStatus, ...]
    chunk_servers: tuple[ChunkServerInfo, ...] = ()
    gateways: frozenset[str] = frozenset()
    files: int = 0
    labels: Mapping[str, DiskLabel] = field(factory=dict)

    @classmethod
    def of_nobody(cls, epoch: int) -> ClusterStatus:
        """Return an empty status, for a branch of which no member has answered."""
        return cls(leader=None, term=epoch * EPOCH, members=())

    @property
    def epoch(self) -> int:
        return epoch_of(self.term)

    @property
    def answering(self) -> set[str]:
        return {member.name for member in self.members if member.answers}

    @property
    def working(self) -> list[str]:
        """The members that answer, and whose disks have not failed."""
        return [member.name for member in self.members if member.answers and not member.has_failed_disk]

    @property
    def has_slow_metadata_disk(self) -> bool:
        """Whether the member on a metadata disk is slow, and so would hand back the leadership."""
        disks = (disk_of(member.name) for member in self.members if member.has_slow_disk)
        return any(is_metadata_disk(disk) and not is_witness(disk) for disk in disks)

    @property
    def too_old(self) -> list[str]:
        return [member.name for member in self.members if member.is_too_old]

    @property
    def addresses(self) -> dict[str, str]:
        """The known addresses of the members, by name."""
        return {member.name: member.address for member in self.members if member.address}

    @property
    def applied(self) -> dict[str, int]:
        """The last applied log index of each member that answers and has tables, by name."""
        return {member.name: member.applied for member in self.members if member.applied}


def status_of(look: Look) -> ClusterStatus:
    best = best_view(look.views)
    views = {view.node: view for view in look.views}
    too_old = {alarm.subject for alarm in best.typed_alarms if alarm.kind == ProblemKind.TOO_OLD}
    return ClusterStatus(
        leader=look.leader,
        term=best.term,
        members=tuple(_member(member, views.get(member.name), member.name in too_old) for member in best.members),
        chunk_servers=best.chunk_servers,
        gateways=frozenset(gateway.name for gateway in best.gateways),
        files=best.files,
        labels={label.name: label for label in best.labels},
    )


def _member(listed: MetaMember, view: Status | None, is_too_old: bool) -> MemberStatus:
    if view is None:
        return MemberStatus(listed.name, listed.address, answers=False, is_too_old=is_too_old)

    own = next((each for each in view.members if each.name == listed.name), listed)
    has_failed_disk = own.disk is not None and own.disk.state is DiskState.FAILED
    return MemberStatus(
        listed.name,
        listed.address,
        True,
        view.applied,
        has_failed_disk,
        is_too_old,
        own.address,
        own.is_slow,
        view.site,
    )
