"""Plans what a machine does in one round of the reconciler, while the cluster has a leader.  Pure.

Problem: disks come, fail and leave, and nobody is there to tell the cluster.

Design: the reconciler observes the cluster and this machine's disks into one frozen :class:`Observation`.
:func:`make_plan` turns that into the actions that an operator would take.  Each action may be repeated, and the next
round plans anew, so a crash loses nothing.  No action deletes anything without dfs.erasing.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping

from attrs import frozen

from dfs.protocol.messages import Backups, Coding, Members, NodeInfo
from dfs.protocol.redundancy import DEFAULT_COPIES, Policy, Scheme, affordable_scheme
from dfs.protocol.values import NodeState
from dfs.runtime.address import Address, parse_address
from dfs.runtime.disk_names import disk_of, is_metadata_disk, is_witness
from dfs.serve.copies import is_too_strict, next_scheme, scheme_for_witness
from dfs.serve.members import Add, DiskView, MemberView, Promote, Remove, Step, next_step
from dfs.serve.record import DiskRecord, KnownDisk

LEAVING = (NodeState.DRAINING, NodeState.DRAINED)

# ---- what is observed


@frozen
class LocalDisk:
    """The state of a disk that this machine uses, as the plan sees it.

    :ivar record: what it should say.  ``saved`` is what it is known to say.
    :ivar has_ended: its chunk server has stopped with an error.
    :ivar is_refused: that error is the cluster's word that the disk was removed.
    :ivar is_on_our_branch: it has a member, of the branch that this machine follows.
    :ivar is_dismissed: that member is being stopped, so that its folder can be set aside.
    :ivar may_drop_member: if the leader does not list that member, nothing is left to wait for.
    :ivar has_unusable_member: that member has ended, and its folder can never follow the leader.
    """

    path: str
    record: DiskRecord
    saved: DiskRecord | None
    is_present: bool = True
    has_problem: bool = False
    has_ended: bool = False
    is_refused: bool = False
    is_on_our_branch: bool = False
    is_dismissed: bool = False
    may_drop_member: bool = True
    has_unusable_member: bool = False

    @property
    def name(self) -> str:
        return self.record.name

    @property
    def has_failed(self) -> bool:
        return self.has_problem or self.has_ended


@frozen
class AbsentDisk:
    """A disk that this machine had, and that is not in use now.

    :ivar is_named: the command line has its path.
    :ivar alive_for: seconds for which the leader has called it alive all the same.
    """

    known: KnownDisk
    is_named: bool = True
    alive_for: float = 0.0


@frozen
class Namesake:
    """A disk that is not in use, because another one has its name.  See :mod:`dfs.serve.namesakes`.

    :ivar unused_for: seconds.
    """

    path: str
    name: str
    unused_for: float


@frozen
class Observation:
    """The state of the cluster and of this machine's disks in one round, from which :func:`make_plan` decides.

    :ivar new_folders: the paths of the empty folders that may become disks.
    :ivar listed: all chunk servers, also a dead one whose name another one has taken.
    :ivar disk_views: of all disks that have a member or may get one, by name.
    :ivar backups: None if the leader could not tell.
    :ivar has_grown: a data disk was added, and the stored data has not been asked to spread yet.
    :ivar may_ask_to_lead: this machine has not lately asked for the lead.
    """

    host: str
    epoch: int
    dead_after: float
    disks: tuple[LocalDisk, ...]
    absent: Mapping[str, AbsentDisk]
    new_folders: tuple[str, ...]
    listed: tuple[NodeInfo, ...]
    members: Members
    member_views: tuple[MemberView, ...]
    disk_views: Mapping[str, DiskView]
    coding: Coding
    backups: Backups | None
    has_grown: bool = False
    may_ask_to_lead: bool = True
    namesakes: tuple[Namesake, ...] = ()

    @property
    def nodes(self) -> dict[str, NodeInfo]:
        return nodes_by_name(self.listed)

    @property
    def default_policy(self) -> Policy | None:
        return next((each.policy for each in self.coding.policies if not each.folder), None)

    @property
    def scheme(self) -> Scheme:
        """The cluster's default redundancy scheme."""
        policy = self.default_policy
        return policy.scheme if policy else Scheme.copies(DEFAULT_COPIES)

    def is_own_disk(self, name: str) -> bool:
        return name in self.absent or any(disk.name == name for disk in self.disks)

    def is_own_member(self, name: str) -> bool:
        return self.is_own_disk(disk_of(name))


def nodes_by_name(listed: tuple[NodeInfo, ...]) -> dict[str, NodeInfo]:
    """Index the chunk servers by name.  Of a living and a dead one with the same name, the living one is kept."""
    return {node.name: node for node in sorted(listed, key=lambda node: node.state is not NodeState.DEAD)}


def data_disk_views(listed: tuple[NodeInfo, ...], disks: tuple[LocalDisk, ...], host: str) -> dict[str, DiskView]:
    """The data disks of the cluster, for the placement of its members."""
    views = {
        name: DiskView(
            host_of(node.address),
            is_alive=node.state in (NodeState.ALIVE, *LEAVING),
            is_leaving=node.removing or node.state in LEAVING,
            is_excused=node.state is NodeState.MAINTENANCE,
            fullness=node.fullness,
            site=node.rack,
        )
        for name, node in nodes_by_name(listed).items()
    }
    for disk in disks:
        if disk.record.has_chunks:  # a disk that could not register is not one that was forgotten
            unregistered = DiskView(host, is_alive=disk.is_refused, is_leaving=disk.is_refused)
            views.setdefault(disk.name, unregistered)
    return views


def host_of(address: str) -> str:
    return parse_address(address).host


# ---- what is done.  Disks of this machine are named by their paths.  Promote and Remove are actions too.


@frozen
class AdoptFolder:
    """Make an empty folder a disk."""

    path: str


@frozen
class RenameDisk:
    """Take a disk into use under a new name."""

    path: str


@frozen
class ForgetDisk:
    """Stop expecting an absent disk on this machine."""

    name: str


@frozen
class RetireDisk:
    """Erase the cluster key from a disk that the cluster has removed, if dfs.erasing allows that."""

    path: str


@frozen
class RemoveNode:
    """Have the cluster forget a replaced disk, once all that it held has its copies elsewhere."""

    name: str
    number: int


@frozen
class RenewPolicy:
    """Set a folder's scheme again, so that its limit of pieces on one machine fits the present disks."""

    folder: str
    scheme: Scheme


@frozen
class SetDefaultScheme:
    """Change the cluster's default redundancy scheme.

    :ivar present: None if the cluster has no default yet.
    """

    scheme: Scheme
    present: Scheme | None


@frozen
class ConfirmMember:
    """Record on a disk that its member belongs to this epoch."""

    path: str


@frozen
class CreateMember:
    path: str


@frozen
class AddLearner:
    """Add the member that was created on this disk to the cluster, as a Raft learner."""

    path: str
    member: str


@frozen
class DismissMember:
    """Stop a member on this machine, after the cluster has confirmed that it is no longer one of its members."""

    path: str
    member: str


@frozen
class SetMemberAside:
    """Rename the folder of a dismissed member, once it has stopped."""

    path: str
    member: str


@frozen
class TransferLead:
    member: str


@frozen
class Rebalance:
    """Let stored data move to a new disk."""


DiskAction = AdoptFolder | RenameDisk | ForgetDisk | RetireDisk | ConfirmMember | CreateMember | SetMemberAside
SettingAction = RemoveNode | RenewPolicy | SetDefaultScheme
MemberAction = AddLearner | DismissMember | Promote | Remove | TransferLead
type Action = DiskAction | SettingAction | MemberAction | Rebalance


@frozen
class Plan:
    """The actions of one round, and whether the machine has more to do.

    :ivar is_adding: new disks of this machine have not registered yet, so the scheme may still change.
    :ivar is_settled: nothing is under way on this machine.
    :ivar pair: the only two members, if both are here and stay; else empty.  None if this round cannot tell.
    """

    actions: tuple[Action, ...]
    is_adding: bool
    is_settled: bool
    pair: frozenset[str] | None = None


def make_plan(seen: Observation) -> Plan:
    is_adding = bool(seen.new_folders) or any(_is_registering(disk, seen) for disk in seen.disks)
    is_busy = is_adding or seen.backups is None or _is_starting(seen)

    actions: list[Action] = [AdoptFolder(path) for path in seen.new_folders]
    actions += [RenameDisk(each.path) for each in seen.namesakes if _may_rename(each, seen)]
    actions += _forget_disks(seen)
    actions += [RetireDisk(disk.path) for disk in seen.disks if disk.is_refused and not disk.record.member]
    if not is_adding and seen.backups is not None:
        actions += _choose_schemes(seen, seen.backups)

    pair = None
    if not is_adding and seen.members.leader == seen.members.node:
        step = _next_member_step(seen)
        member_actions = [*_own_members(seen, step), *_release_metadata_disks(seen), *_change_members(seen, step)]
        actions += member_actions
        is_busy |= step is not None or any(isinstance(action, _TAKE_A_WHILE) for action in member_actions)
        pair = _pair(seen) if step is None else frozenset()

    if seen.has_grown and not is_busy:
        actions.append(Rebalance())
    return Plan(tuple(actions), is_adding, not is_busy, pair)


_TAKE_A_WHILE = (DismissMember, SetMemberAside, TransferLead)

# ---- disks


def _is_registering(disk: LocalDisk, seen: Observation) -> bool:
    return disk.record.has_chunks and disk.name not in seen.nodes and not disk.has_failed


def _is_starting(seen: Observation) -> bool:
    """Whether a disk is still being written, or its server has not reached the leader.

    A failed disk does not count, or the machine would never be settled."""
    nodes = seen.nodes
    for disk in seen.disks:
        is_unwritten = disk.saved is None or disk.saved.member != disk.record.member
        if is_unwritten and not disk.has_problem:
            return True
        if disk.record.has_chunks and not disk.has_failed and not _is_serving(disk, nodes.get(disk.name), seen.host):
            return True

    elsewhere = (node for node in nodes.values() if host_of(node.address) != seen.host)
    return any(node.state is NodeState.ALIVE and not has_reported(node) for node in elsewhere)


def _is_serving(disk: LocalDisk, node: NodeInfo | None, host: str) -> bool:
    if node is None or node.state is NodeState.DEAD:
        return False
    return has_reported(node) and node.address == str(Address(host, disk.record.port))


def has_reported(node: NodeInfo) -> bool:
    """Whether a chunk server has sent a heartbeat to the present leader.  After a restart the leader calls every
    recorded disk alive, but knows its space only from its first heartbeat.
    """
    return node.total > 0


def _may_rename(namesake: Namesake, seen: Observation) -> bool:
    """Whether the leader no longer takes this disk for a living node.  Its replicas would count twice otherwise."""
    if namesake.unused_for <= seen.dead_after:
        return False
    node = seen.nodes.get(namesake.name)
    if node is None or node.state is NodeState.DEAD:
        return True
    return node.state in (NodeState.ALIVE, *LEAVING) and has_reported(node)  # so it is the other disk


def _forget_disks(seen: Observation) -> Iterator[Action]:
    nodes = seen.nodes
    for name, absent in seen.absent.items():
        is_forgotten = name not in nodes and not is_metadata_disk(name)
        is_on_another_machine = absent.alive_for > seen.dead_after
        if is_forgotten or is_on_another_machine:
            yield ForgetDisk(name)

    for node in seen.listed:
        if node.state is NodeState.DEAD and not node.removing and _is_replaced(node, seen):
            yield RemoveNode(node.name, node.node)


def _is_replaced(node: NodeInfo, seen: Observation) -> bool:
    """Whether another disk of this machine has taken the place of this dead one."""
    if node.name in seen.absent:
        return seen.absent[node.name].known.is_replaced
    if seen.is_own_disk(node.name):  # it was emptied, and has registered as a new node
        return seen.nodes[node.name] is not node

    # The machine has forgotten it in another branch, and has given its port away.
    living = (each for each in seen.listed if each.state is NodeState.ALIVE and seen.is_own_disk(each.name))
    return any(each.address == node.address for each in living)


def _release_metadata_disks(seen: Observation) -> Iterator[Action]:
    """Give up metadata disks on which the cluster has no member: forget the absent ones that are not expected back, and
    retire the others with the machine's last data disk.  A witness never had one, and stays.
    """
    with_member = {disk_of(member.name) for member in seen.members.members}
    own = [*seen.absent, *(disk.name for disk in seen.disks)]
    is_needed = any(map(is_witness, own)) or not all(map(is_metadata_disk, own))

    for name, absent in seen.absent.items():
        is_expected = is_needed and absent.is_named and not absent.known.is_replaced
        if is_metadata_disk(name) and name not in with_member and not is_expected:
            yield ForgetDisk(name)

    for disk in seen.disks:
        if not is_needed and disk.name not in with_member and not disk.record.member:
            yield RetireDisk(disk.path)


# ---- redundancy


def _choose_schemes(seen: Observation, backups: Backups) -> Iterator[Action]:
    nodes = seen.nodes.values()
    if any(_may_be_gone(node, seen) for node in nodes):
        return

    machines = seen.coding.machines
    is_whole = all(node.state is NodeState.ALIVE for node in nodes)
    for each in seen.coding.policies:
        if is_whole and each.policy and not each.policy.automatic and is_too_strict(each.policy, machines):
            yield RenewPolicy(each.folder, each.policy.scheme)

    # The nodes' chunks cannot tell this: backups of the metadata are not files, and restored files are at no node yet.
    is_empty = not backups.has_files
    policy = seen.default_policy
    sites = Counter(node.rack for node in nodes if node.state is NodeState.ALIVE)
    sizes = _sizes(seen, lambda node: node.total)
    if len(sizes) > 1 and not all(map(all, sizes)):  # some disks have not reported to this leader yet
        return
    affordable = affordable_scheme(sizes) if len(sizes) > 1 else None
    scheme = next_scheme(policy, machines, is_empty, is_whole, [*sites.values()], affordable)
    if is_whole and any(is_witness(disk_of(member.name)) for member in seen.members.members):
        usable = _sizes(seen, lambda node: node.bytes + node.free)
        scheme = scheme_for_witness(policy, usable, sum(node.bytes for node in nodes)) or scheme
    if scheme is not None:
        yield SetDefaultScheme(scheme, policy.scheme if policy else None)


def _sizes(seen: Observation, size_of: Callable[[NodeInfo], int]) -> list[list[int]]:
    """The bytes of each disk in service, for each machine."""
    by_host: dict[str, list[int]] = {}
    for node in seen.listed:
        if node.state is NodeState.ALIVE:
            by_host.setdefault(host_of(node.address), []).append(size_of(node))
    return list(by_host.values())


def _may_be_gone(node: NodeInfo, seen: Observation) -> bool:
    """Whether the leader still counts a disk that may be lost.  It counts a disk until that is declared dead, even
    beside its replacement.
    """
    if node.state is NodeState.ALIVE:
        return node.name in seen.absent
    return node.state in (NodeState.SUSPECT, NodeState.MAINTENANCE)


# ---- members


def _next_member_step(seen: Observation) -> Step:
    prepared = {disk.name for disk in seen.disks if disk.record.member and disk.record.member_epoch == seen.epoch}
    step = _unreached_witness(seen) or next_step(seen.disk_views, seen.member_views, seen.dead_after, prepared)
    return step or _hopeless_member(seen)


def _unreached_witness(seen: Observation) -> Remove | None:
    """Remove the member of this witness if the leader does not reach it, so that it is made anew.  Its address may have
    changed, which no chunk server beside it tells.
    """
    here = {disk.name for disk in seen.disks if is_witness(disk.name) and disk.is_present and not disk.has_problem}
    silent = (member.name for member in seen.member_views if member.is_silent_beyond(seen.dead_after))
    return next((Remove(name) for name in silent if disk_of(name) in here), None)


def _hopeless_member(seen: Observation) -> Remove | None:
    """Remove a silent member of which only this machine knows that it will never answer.

    Either its disk is here but does not hold it, as after that disk was restored from a snapshot.  Or it is a learner
    with an unusable folder.  Unlike a voter, a learner is not replaced for its silence alone.
    """
    here = {disk.name: disk for disk in seen.disks if disk.is_present}
    for member in seen.member_views:
        disk = here.get(disk_of(member.name))
        if disk is None or not member.is_silent_beyond(seen.dead_after):
            continue
        if disk.record.member != member.name or (disk.has_unusable_member and not member.is_voter):
            return Remove(member.name)
    return None


def _own_members(seen: Observation, step: Step) -> Iterator[Action]:
    """Bring the members' folders on this machine in step with the leader's list."""
    listed = {member.name for member in seen.members.members}
    for disk in seen.disks:
        member = disk.record.member
        is_of_this_epoch = disk.record.member_epoch == seen.epoch
        if disk.is_dismissed:
            yield SetMemberAside(disk.path, member)
        elif member in listed and disk.is_on_our_branch:
            if not is_of_this_epoch:
                yield ConfirmMember(disk.path)
        elif step == Add(disk.name) and (not member or is_of_this_epoch):
            is_served_here = seen.disk_views[disk.name].machine == seen.host  # or else this disk is a clone
            if is_served_here:
                yield from _add_member(disk)
        elif member and disk.may_drop_member:
            yield DismissMember(disk.path, member)


def _add_member(disk: LocalDisk) -> Iterator[Action]:
    """Yield the next step of adding a member on this disk: create it, then add it as a learner.  Each step waits until
    the one before is saved, or the new member would get a former one's folder.
    """
    member = disk.record.member
    if disk.saved is not None and disk.saved.member == member:
        yield AddLearner(disk.path, member) if member else CreateMember(disk.path)


def _change_members(seen: Observation, step: Step) -> Iterator[Action]:
    """Yield the promotion, removal or transfer of leadership that this machine has to request.  The leader's machine
    promotes and removes, unless only this machine knows the reason.
    """
    leads = seen.is_own_member(seen.members.node)
    if isinstance(step, Promote) and leads:
        yield step
    elif isinstance(step, Remove):
        is_on_own_metadata_disk = is_metadata_disk(disk_of(step.member)) and seen.is_own_member(step.member)
        if leads or is_on_own_metadata_disk or step == _hopeless_member(seen):
            yield step
    elif step is None and (member := _better_leader(seen)):
        yield TransferLead(member)


def _better_leader(seen: Observation) -> str | None:
    """Return the member on this machine's metadata disk if it should take over as leader, or None.  It does not if a
    member on such a disk leads already.
    """
    if not seen.may_ask_to_lead or is_metadata_disk(disk_of(seen.members.node)):
        return None
    fast = {disk.name for disk in seen.disks if not disk.record.has_chunks and not disk.has_problem}
    able = (member.name for member in seen.members.members if member.voter and member.alive)
    return next((name for name in able if disk_of(name) in fast and not is_witness(disk_of(name))), None)


def _pair(seen: Observation) -> frozenset[str]:
    members = seen.member_views
    is_pair = len(members) == 2 and all(member.is_voter and seen.is_own_member(member.name) for member in members)
    return frozenset(member.name for member in members) if is_pair else frozenset()
