"""The disks, members and machines of a cluster, and what people call them.  Pure.

A *disk* here is the folder of one chunk server.  Several of them may lie on one *drive*, and then fail together.
"""

import enum
import re
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from functools import cached_property

from attrs import evolve, frozen

from dfs.disk.probe import DiskState
from dfs.disk.watermarks import Fullness
from dfs.health.words import in_order, listed
from dfs.protocol.messages import ChunkServerInfo, DiskInfo, DiskLabel, MemberInfo, MetaMember, Status, drive_of
from dfs.protocol.messages.health import DiskStats
from dfs.protocol.values import NodeState
from dfs.runtime.container import POD
from dfs.runtime.disk_names import disk_of, disk_path, is_metadata_disk, is_witness, machine_of

MAX_NAMED = 3  # in one sentence

_NAME_OR_COMMAND = re.compile(r"`[^`]*`|(?<![\w./-])[a-z0-9-]+(\.m\d+)?(?![\w/-])")

type Drive = tuple[str, str]
"""The host, and what tells its drives apart."""


class Starter(enum.Enum):
    """The way in which the cluster's servers were started, which decides what advice fits."""

    SERVE = "serve"  # `dfs serve`
    OPERATOR = "operator"  # the units of `dfs init`, twistd, or `dfs cluster up`


def host_of(address: str) -> str:
    return address.rpartition(":")[0]


@frozen
class Disk:
    """The disk of one chunk server.

    :ivar path: the folder that the user named, or "" if it is not known.
    :ivar drive: equal for disks that fail together.
    :ivar reason: why its ``condition`` is not sound.
    :ivar has_reported: the leader has heard from it.  A new leader calls every disk alive until its time is up.
    :ivar free: bytes that uploads may still take there.
    :ivar size: of its file system, with what other programs store there; 0 if it is not known.
    :ivar machine: the name that its `dfs serve` has reported for its machine, or "".
    :ivar version: of its server, or "" if it is not known.
    :ivar stats: its errors, its damaged copies and its last scrub.  None if its server has not reported since the
        metadata server started.
    :ivar sync_time: the seconds that it takes to sync a write, or None if that is not known.
    :ivar is_slow: that is far longer than on the other disks, so uploads and reads avoid it.
    :ivar repair_in: the seconds for which repair still waits, because its whole machine is away.  Otherwise None.
    """

    name: str
    address: str
    path: str
    drive: Drive
    state: NodeState = NodeState.ALIVE
    condition: DiskState = DiskState.SOUND
    reason: str = ""
    has_reported: bool = True
    rack: str = ""
    model: str = ""
    serial: str = ""
    is_encrypted: bool = False
    chunks: int = 0
    used: int = 0
    free: int = 0
    is_nearly_full: bool = False
    machine: str = ""
    size: int = 0
    is_rotational: bool = False
    version: str = ""
    stats: DiskStats | None = None
    sync_time: float | None = None
    is_slow: bool = False
    repair_in: float | None = None

    @property
    def host(self) -> str:
        return host_of(self.address)

    @property
    def site(self) -> str:
        """The first level of its rack, which is all that `dfs serve --site` sets."""
        return self.rack.partition("/")[0]

    @property
    def is_lost(self) -> bool:
        return self.state is NodeState.DEAD or self.condition is DiskState.FAILED

    @property
    def is_in_doubt(self) -> bool:
        return (self.is_down or self.state is NodeState.MAINTENANCE) and not self.is_lost

    @property
    def is_stopped(self) -> bool:
        """Whether it is in maintenance because its machine has stopped in order."""
        return self.state is NodeState.MAINTENANCE and self.repair_in is not None

    @property
    def is_counted(self) -> bool:
        """Whether the leader's counts of missing copies and shards are right for this disk: it answers, or is dead."""
        return self.state is NodeState.DEAD or not (self.is_lost or self.is_in_doubt)

    @property
    def is_down(self) -> bool:
        return self.state in (NodeState.SUSPECT, NodeState.DEAD) or not self.has_reported

    @property
    def is_working(self) -> bool:
        """Whether the disk gets new chunks, provided that it has free space."""
        return self.state is NodeState.ALIVE and self.condition is DiskState.SOUND and self.has_reported

    @property
    def is_leaving(self) -> bool:
        return self.state in (NodeState.DRAINING, NodeState.DRAINED)

    @property
    def hardware(self) -> str:
        """Model and serial number, as far as they are known."""
        return ", ".join(filter(None, (self.model, self.serial and f"serial {self.serial}")))


@frozen
class Member:
    """A metadata server.

    :ivar disk: under `dfs serve` the name of the disk that it lies on, and else "".
    :ivar path: its folder, or that of its disk; "" if it is not known.
    :ivar is_up: it answered, or the leader hears it.
    :ivar is_stopped: it is a witness that has stopped in order, and is expected back.
    :ivar site: that of its machine, or "".
    """

    name: str
    address: str
    drive: Drive
    disk: str = ""
    is_up: bool = True
    is_voter: bool = True
    path: str = ""
    is_encrypted: bool = False
    version: str = ""
    site: str = ""
    is_stopped: bool = False

    @property
    def host(self) -> str:
        return host_of(self.address)


@frozen
class Layout:
    """The servers of a cluster, by disk and machine.

    :ivar gateway_hosts: the machines whose gateway the leader hears, without the brackets of IPv6.
    :ivar platforms: the host of each gateway, with :func:`dfs.runtime.container.platform` there.
    """

    disks: tuple[Disk, ...] = ()
    members: tuple[Member, ...] = ()
    starter: Starter = Starter.OPERATOR
    gateway_hosts: frozenset[str] = frozenset()
    platforms: frozenset[tuple[str, str]] = frozenset()

    def platform(self, host: str = "") -> str:
        """The container platform of this host, or else the one that all machines share.  "" for none, and without `dfs
        serve`.
        """
        own = {name for at, name in self.platforms if at == host.strip("[]")}
        found = own or {name for _, name in self.platforms}
        return found.pop() if len(found) == 1 and self.starter is Starter.SERVE else ""

    @cached_property
    def machines(self) -> dict[str, list[Disk]]:
        """The disks by host."""
        found: dict[str, list[Disk]] = {}
        for disk in self.disks:
            found.setdefault(disk.host, []).append(disk)
        return found

    @property
    def sites(self) -> set[str]:
        """The sites of the disks that are not lost, and of the members that are up.  "" stands for none."""
        of_disks = {disk.site for disk in self.disks if not disk.is_lost}
        return of_disks | {member.site for member in self.members if member.is_up}

    @property
    def witnesses(self) -> list[Member]:
        """The members of machines that only vote.  Those are not among the :attr:`machines`."""
        return [member for member in self.members if is_witness(member.disk)]

    @cached_property
    def drives(self) -> Counter[Drive]:
        """How many of the disks that are not lost lie on each drive."""
        return Counter(disk.drive for disk in self.disks if not disk.is_lost)

    @property
    def noun(self) -> str:
        """The word for a chunk server in messages: "disk", or "server" if some of them share a drive."""
        return "disk" if len(self.drives) == self.drives.total() else "server"

    @property
    def has_lost_disks(self) -> bool:
        return any(disk.is_lost for disk in self.disks)

    @property
    def has_all_reports(self) -> bool:
        """Whether each disk has reported, or is known to be silent."""
        return all(disk.has_reported for disk in self.in_state(NodeState.ALIVE))

    def in_state(self, *states: NodeState) -> list[Disk]:
        return [disk for disk in self.disks if disk.state in states]

    def is_down(self, host: str) -> bool:
        """Whether nothing of this machine answers."""
        disks = self.machines.get(host, ())
        is_silent = all(disk.is_down for disk in disks) and not self._has_live_failed_disk(host)
        return is_silent and not any(member.is_up for member in self.members if member.host == host)

    def is_in_maintenance(self, host: str) -> bool:
        """Whether this machine is away as announced: its disks are in maintenance, and none of its members answers."""
        states = {disk.state for disk in self.machines.get(host, ()) if not disk.is_lost}
        has_member = any(member.is_up for member in self.members if member.host == host)
        return states == {NodeState.MAINTENANCE} and not has_member and len(self.machines) > 1

    def _has_live_failed_disk(self, host: str) -> bool:
        """Whether this host has a failed disk whose chunk server still runs.

        The leader keeps that server's last report and calls it silent either way.  But `dfs serve` runs a gateway
        beside it, and elsewhere sound servers would be heard too.
        """
        failed = [disk.condition is DiskState.FAILED for disk in self.machines.get(host, ())]
        is_heard = host.strip("[]") in self.gateway_hosts or (self.starter is not Starter.SERVE and all(failed))
        return any(failed) and is_heard

    def successor(self, disk: Disk) -> Disk | None:
        """The working disk that has taken the place of a lost one."""
        others = (each for each in self.machines[disk.host] if each.is_working and each is not disk)
        return next((each for each in others if each.name == disk.name or each.path == disk.path != ""), None)

    def members_on(self, hosts: Collection[str], disks: Collection[Disk] = ()) -> set[str]:
        """The metadata servers that would be lost with these machines and disks."""
        sharing = Counter(disk.drive for disk in self.disks)
        names = {disk.name for disk in disks}
        drives = {disk.drive for disk in disks if sharing[disk.drive] == 1}
        return {each.name for each in self.members if each.host in hosts or each.disk in names or each.drive in drives}

    @property
    def versions(self) -> dict[str, list[str]]:
        """The names that run each version of dfs, oldest version first: machines under `dfs serve`, and else
        servers."""
        servers: list[Disk | Member] = [*(disk for disk in self.disks if not disk.is_lost), *self.members]
        found: dict[str, set[str]] = {}
        for each in servers:
            if each.version:
                name = self.machine_name(each.host) if self.starter is Starter.SERVE else each.name
                found.setdefault(each.version, set()).add(name)
        return {version: sorted(found[version], key=in_order) for version in sorted(found, key=in_order)}

    # ---- names

    def machine_names(self, host: str) -> set[str]:
        """The possible names of a machine: the one that its `dfs serve` reports, or else those that its disks are named
        after.

        A disk is named after its first machine, and may have been moved.  A name that all disks of another machine have
        belongs to that machine.
        """
        if self.starter is not Starter.SERVE or host not in self.machines:
            return set()
        if reported := [disk for disk in self.machines[host] if disk.machine]:
            return {min(reported, key=lambda disk: disk.is_down).machine}  # a missing disk may have a former name
        own = self._origins[host]
        origins = self._origins.values()
        return {name for name in own if {name} not in origins} or own

    def disks_of(self, machine: str) -> list[Disk]:
        """The disks that the address or the name of a machine stands for.  A name that no machine has any more stands
        for the disks that were named after it."""
        hosts = {host for host in self.machines if machine in (host, *self.machine_names(host))}
        if hosts or self.starter is not Starter.SERVE:
            return [disk for disk in self.disks if disk.host in hosts]
        return [disk for disk in self.disks if machine_of(disk.name) == machine]

    @cached_property
    def _origins(self) -> dict[str, set[str]]:
        return {host: {machine_of(disk.name) for disk in disks} for host, disks in self.machines.items()}

    def machine_name(self, host: str) -> str:
        """A machine's name for messages.  It is its address if the name is in doubt, or another machine has it too."""
        return self._unique_names.get(host, host)

    @cached_property
    def _unique_names(self) -> dict[str, str]:
        names = {host: min(names) for host in self.machines if len(names := self.machine_names(host)) == 1}
        names = {each.host: machine_of(each.disk) for each in self.witnesses} | names
        counts = Counter(names.values())
        return {host: name for host, name in names.items() if counts[name] == 1}

    def disk_name(self, disk: Disk) -> str:
        """A disk's name for messages: its mount point and machine under `dfs serve`, and else the name of its
        server."""
        if self.starter is not Starter.SERVE or not disk.path:
            return disk.name
        return f"{disk.path} on {self.machine_name(disk.host)}"

    def folder_name(self, place: str) -> str:
        """Format HOST:PATH as "PATH on MACHINE".  Any other text, and a host that is not in the cluster, stays as it
        is.
        """
        host, is_folder, path = place.partition(":/")
        return f"/{path} on {self.machine_name(host)}" if is_folder and host in self.machines else place

    @property
    def has_mount_points(self) -> bool:
        """Whether the owner knows every disk by its mount point."""
        return self.starter is Starter.SERVE and all(disk.path for disk in self.disks)

    def in_owners_order(self, disks: Iterable[Disk]) -> list[Disk]:
        """Sort disks by machine and mount point under `dfs serve`, and else by name."""
        if self.starter is not Starter.SERVE:
            return sorted(disks, key=lambda disk: in_order(disk.name))
        return sorted(disks, key=lambda disk: (in_order(self.machine_name(disk.host)), in_order(disk.path)))

    def member_name(self, member: Member) -> str:
        """A metadata server's name for messages.  Under `dfs serve` it is called by the disk that it lies on."""
        disk = next((disk for disk in self.disks if disk.name == member.disk), None)
        if is_witness(member.disk):
            return f"the witness {self.machine_name(member.host)}"
        if is_metadata_disk(member.disk):
            return f"{f'{member.path} on' if member.path else 'the SSD of'} {self.machine_name(member.host)}"
        return member.name if disk is None else self.disk_name(disk)

    def with_mount_points(self, message: str) -> str:
        """Replace the server names that `dfs serve` has generated by mount points, in a message.  Quoted commands
        stay."""
        if self.starter is not Starter.SERVE:
            return message
        names = {disk.name: self.disk_name(disk) for disk in self.disks}
        names |= {each.name: f"the metadata server on {self.member_name(each)}" for each in self.members if each.path}
        return _NAME_OR_COMMAND.sub(lambda found: names.get(found[0], found[0]), message)

    def names(self, disks: Collection[Disk]) -> list[str]:
        """The names of these disks for messages.  In a cluster of several machines, all disks of one machine go by its
        name.
        """
        names = []
        wanted = set(disks)
        for host in dict.fromkeys(disk.host for disk in disks):
            chosen = [disk for disk in self.machines[host] if disk in wanted]
            if len(self.machines) > 1 and 1 < len(self.machines[host]) == len(chosen):
                names.append(self.machine_name(host))
            else:
                names += map(self.disk_name, chosen)
        return names

    def phrase(self, disks: Collection[Disk]) -> str:
        names = self.names(disks)
        return listed(names) if len(names) <= MAX_NAMED else f"{len(disks)} {self.noun}s"

    def sentence(self, disks: Sequence[Disk], singular: str, plural: str) -> str:
        """A sentence about these disks with the verb in the right number, as in "a and b are dead.".  "" without
        disks."""
        return f"{self.phrase(disks)} {singular if len(self.names(disks)) == 1 else plural}." if disks else ""


def layout_of(best: Status, views: Sequence[Status], heard: Iterable[MemberInfo] = ()) -> Layout:
    """Build the Layout of a cluster from the status answers of its members.

    :param best: the answer that counts, which is the leader's if there is one.
    :param views: the answers of all members that answered.
    :param heard: what the leader knows of the members.
    """
    starter = _starter(best)
    labels = {label.name: label for label in best.labels}
    servers = sorted(best.chunk_servers, key=lambda server: in_order(server.name))
    disks = tuple(_disk(each, labels.get(each.name), starter) for each in servers)

    has_pods = any(each.platform == POD for each in best.gateways)
    moved = (_displaced(disks) if has_pods else {}) | _new_hosts(disks)
    disks = tuple(evolve(disk, address=_at(moved.get(disk.name), disk.address)) for disk in disks)

    answered = {view.node: view for view in views}
    known = {each.name: each for each in heard}
    by_name = {disk.name: disk for disk in disks}
    members = []
    for each in best.members:
        view = answered.get(each.name)
        info = known.get(each.name)
        disk_name = disk_of(each.name)
        own = next((own.disk for own in view.members if own.name == each.name), None) if view else each.disk

        # A member of `dfs serve` lies on the disk of a chunk server, or in the folder of --metadata.
        drive = (host_of(each.address), drive_of(None, own))
        path = own.folder if own else ""
        if disk := by_name.get(disk_name):
            drive = disk.drive
            path = disk.path
        elif is_metadata_disk(disk_name):
            shared = (disk.drive for disk, server in zip(disks, servers, strict=True) if _share(server, each, own))
            drive = next(shared, (drive[0], disk_name))
            path = disk_path(path)

        is_up = view is not None or (info is not None and info.alive)
        is_voter = (view.role != "learner") if view else (info is None or info.voter)
        is_encrypted = bool(own and own.encrypted)
        version = view.version if view else ""
        address = _at(moved.get(disk_name), each.address)
        member = Member(each.name, address, drive, disk_name, is_up, is_voter, path, is_encrypted, version)
        members.append(evolve(member, is_stopped=each.is_stopped and view is None))

    sites = {disk.host: disk.site for disk in sorted(disks, key=lambda disk: not disk.is_down)}  # the living ones last
    sites |= {member.host: view.site for member in members if (view := answered.get(member.name)) and view.site}
    members = [evolve(member, site=sites.get(member.host, "")) for member in members]

    gateway_hosts = frozenset(host_of(each.name).strip("[]") for each in best.gateways if not each.is_silent)
    platforms = frozenset((host_of(each.name).strip("[]"), each.platform) for each in best.gateways)
    return Layout(disks, tuple(members), starter, gateway_hosts, platforms)


def _new_hosts(disks: Sequence[Disk]) -> dict[str, str]:
    """By the name of each silent disk that was replaced, the host of its replacement.

    A pod returns with a new address, and another one may get its former address.  ``disks`` are in the order of their
    names, so a replacement comes later.
    """
    later: dict[tuple[str, str], str] = {}
    found = {}
    for disk in reversed(disks):
        if not disk.is_down:
            later[disk.machine, disk.path] = disk.host
        elif disk.machine == machine_of(disk.name) and (host := later.get((disk.machine, disk.path))):
            found[disk.name] = host
    return found


def _displaced(disks: Sequence[Disk]) -> dict[str, str]:
    """By the name of each silent disk whose address another pod has taken, the host of its own pod.

    The name of a pod stands in for its host while it is away.  Only pods never change their names.
    """
    hosts = {disk.machine: disk.host for disk in disks if disk.machine and not disk.is_down}
    silent = (disk for disk in disks if disk.machine and disk.is_down and disk.host in hosts.values())
    return {disk.name: hosts.get(disk.machine, disk.machine) for disk in silent}


def _at(host: str | None, address: str) -> str:
    return f"{host}:{address.rpartition(':')[2]}" if host else address


def _share(server: ChunkServerInfo, member: MetaMember, own: DiskInfo | None) -> bool:
    """Whether a chunk server and a metadata server lie on one file system, as `--any-folder` allows."""
    is_near = host_of(server.address) == host_of(member.address)
    return is_near and own is not None and server.disk is not None and server.disk.device == own.device


def _starter(status: Status) -> Starter:
    return Starter.SERVE if any(disk_of(member.name) for member in status.members) else Starter.OPERATOR


def _disk(server: ChunkServerInfo, label: DiskLabel | None, starter: Starter) -> Disk:
    info = server.disk
    folder = info.folder if info else ""
    if label:
        path = label.path
    elif starter is Starter.SERVE:
        path = disk_path(folder)
    else:
        path = folder

    return Disk(
        name=server.name,
        address=server.address,
        path=path,
        drive=(host_of(server.address), drive_of(label, info)),
        state=server.state,
        condition=info.state if info else DiskState.SOUND,
        reason=info.reason if info else "",
        has_reported=bool(info or server.total or server.used or server.free),
        rack=server.rack,
        model=label.model if label else "",
        serial=label.serial if label else "",
        is_encrypted=info is not None and info.encrypted,
        chunks=server.chunks,
        used=server.used,
        free=server.free,
        size=server.total,
        is_rotational=label is not None and label.is_rotational,
        machine=label.machine if label else "",
        is_nearly_full=server.fullness >= Fullness.NEARLY_FULL,
        version=server.version,
        stats=server.stats,
        sync_time=server.sync_us / 1e6 if server.sync_us and server.state is not NodeState.DEAD else None,
        is_slow=server.is_slow,
        repair_in=None if server.repair_in_ms is None else server.repair_in_ms / 1000,
    )
