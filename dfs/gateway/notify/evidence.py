"""Decides whether a problem is known to have ended, so that its all-clear may be sent.  Pure.

That Health no longer lists a problem proves little: a greater one may hide it, a new leader may not know of it, and a
disk that has failed is no longer full.  So each kind names the facts that an all-clear needs.
"""

from collections.abc import Collection

from dfs.codec.record import record
from dfs.disk.probe import DiskState
from dfs.health import Health, ProblemKind
from dfs.health.layout import Disk, Starter, host_of

OF_SPACE = (ProblemKind.FULL, ProblemKind.TOO_FEW_DISKS)


@record
class Absent:
    """A problem that was reported, and that Health does not list now.

    :ivar disks: the names of those that it was about.  None after a restart, which forgets them.
    """

    kind: str
    subject: str
    disks: Collection[str] | None


@record
class Evidence:
    """The facts from which a gateway decides whether a problem has ended.

    :ivar health: None if the cluster did not answer.
    :ivar gateways: the names of those that are known to run.
    """

    health: Health | None = None
    gateways: Collection[str] = ()

    def _complete(self) -> Health | None:
        return self.health if self.health is not None and self.health.is_complete else None

    @property
    def is_well(self) -> bool:
        """Whether the cluster is well, so that a heartbeat may be sent.  An unsafe file system does not count: an owner
        may stay on it for years, and heartbeats that never come could not tell of a dead machine.  Nor does a failing
        heartbeat, which only the next heartbeat can end.
        """
        health = self._complete()
        if health is None or health.can_upload is False:
            return False
        return all(
            problem.kind in (ProblemKind.UNSAFE_FOLDER, ProblemKind.HEARTBEAT_FAILS) for problem in health.problems
        )

    def has_ended(self, problem: Absent) -> bool:
        """Whether the facts prove that a problem which is no longer listed has ended."""
        if (health := self._complete()) is None:
            return False
        match problem.kind:
            case ProblemKind.NO_LEADER | ProblemKind.MIRROR | ProblemKind.CLOCK | ProblemKind.PROVIDER:
                return True
            case ProblemKind.EVENTS_LATE | ProblemKind.EVENTS_LOST:
                return True
            case ProblemKind.NOTIFY_FAILS | ProblemKind.HEARTBEAT_FAILS | ProblemKind.UNNAMED_KEY:
                return True
            case ProblemKind.UNKNOWN_PROXY | ProblemKind.UPLOADS_WAIT | ProblemKind.NOT_STORED:
                return True
            case ProblemKind.WIDE_RULE | ProblemKind.OPEN_HISTORY | ProblemKind.WEAK_DENY:
                return True
            case ProblemKind.LOOSE_PUBLIC | ProblemKind.LOST_ADDRESS:
                return True
            case ProblemKind.UNREADABLE:
                return health.can_read is True
            case ProblemKind.TOO_FEW_DISKS:
                return _has_enough_disks(health)
            case ProblemKind.FULL:
                return _has_free_space(health, problem)
            case ProblemKind.TRASH:
                return health.trash is not None
            case ProblemKind.HEALING | ProblemKind.CONVERSION:
                return _is_healed(health)
            case ProblemKind.METADATA_BACKUP:
                return health.backups is not None and not health.backups.is_due
            case ProblemKind.UNKNOWN_REPLICAS:
                has_inventories = health.healing is not None and not health.healing.owed_inventories
                return has_inventories and _server_answers(health, problem.subject)
            case ProblemKind.SLOW_DISK:
                return _keeps_up(health, problem.subject) and _server_answers(health, problem.subject)
            case ProblemKind.MACHINE:
                return _machine_answers(health, problem.subject)
            case ProblemKind.GATEWAY | ProblemKind.CERTIFICATE:
                return problem.subject in self.gateways or _is_retired_gateway(health, problem.subject)
            case ProblemKind.UNUSED_FOLDER | ProblemKind.UNSAFE_FOLDER:
                return _folder_answers(health, problem.subject)
        return _server_answers(health, problem.subject)


def _has_enough_disks(health: Health) -> bool:
    disks = health.layout.disks
    working = sum(disk.is_working for disk in disks)
    return health.room is not None and working >= min(health.room.quorum, len(disks))


def _is_healed(health: Health) -> bool:
    """Whether no chunk waits for healing.  A problem with disks or free space would hide that one does."""
    is_hidden = any(each.disks or each.kind in OF_SPACE for each in health.problems)
    return not is_hidden and health.healing is not None and not health.healing.chunks


def _keeps_up(health: Health, name: str) -> bool:
    """Whether a disk is known not to be slow.  After a restart, a slow one takes minutes to be a problem again."""
    disks = (disk for disk in health.layout.disks if disk.name == name and not disk.is_lost)
    return all(disk.sync_time is not None and not disk.is_slow for disk in disks)


def _is_retired_gateway(health: Health, name: str) -> bool:
    """Whether the machine of a gateway of `dfs serve` has left the cluster."""
    hosts = {host.strip("[]") for host in health.layout.machines}
    return health.layout.starter is Starter.SERVE and host_of(name).strip("[]") not in hosts


def _folder_answers(health: Health, subject: str) -> bool:
    """Whether the machine and the disk at ``HOST:PATH`` answer, as far as they are still in the cluster."""
    layout = health.layout
    hosts = [host for host in layout.machines if subject.startswith(f"{host}:")]
    disks = [disk for disk in layout.disks if subject == f"{disk.host}:{disk.path}"]
    return all(_machine_answers(health, host) for host in hosts) and _any_is_sound(disks)


def _is_sound(disk: Disk) -> bool:
    return disk.condition is DiskState.SOUND and not (disk.is_lost or disk.is_in_doubt)


def _any_is_sound(disks: Collection[Disk]) -> bool:
    """Whether any of the disks is sound, or none is left in the cluster."""
    return not disks or any(map(_is_sound, disks))


def _machine_answers(health: Health, host: str) -> bool:
    has_member = any(member.is_up for member in health.layout.members if member.host == host)
    return has_member or _any_is_sound(health.layout.machines.get(host, ()))


def _server_answers(health: Health, name: str) -> bool:
    """Whether the disk and the member of this name are up.  A server that is away raises no alarm, so the lack of one
    proves nothing.  True for a name that is no server's.
    """
    members = (member for member in health.layout.members if name in (member.name, member.disk))
    disks = [disk for disk in health.layout.disks if disk.name == name]
    return _any_is_sound(disks) and all(member.is_up for member in members)


def _has_free_space(health: Health, problem: Absent) -> bool:
    disks = (disk for disk in health.layout.disks if problem.disks is None or disk.name in problem.disks)
    is_hidden = bool(problem.subject) and any(each.kind in OF_SPACE for each in health.problems)  # by a greater one
    return health.can_upload is not False and not is_hidden and all(map(_is_sound, disks))
