"""Carries out the actions of :mod:`dfs.serve.plan`, on this machine's disks and by requests to the leader."""

from collections.abc import Callable, Collection
from contextlib import suppress

from attrs import evolve

from dfs.client.admin.members import NoSuchMember
from dfs.client.api import Client
from dfs.client.errors import BadRequest, Unavailable
from dfs.protocol.messages import LineageReport, NodeChange, NodeInfo, RebalanceAction
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import NodeState
from dfs.runtime.address import Address
from dfs.runtime.disk_names import disk_of, is_metadata_disk
from dfs.serve import plan
from dfs.serve.disk import Disk
from dfs.serve.forks import set_aside
from dfs.serve.machine import Machine
from dfs.serve.members import Promote, Remove
from dfs.serve.metadata_disk import MetadataDisks
from dfs.serve.servers import Servers

REBALANCE_THRESHOLD = 50
"""Per mille by which a disk may be fuller than the mean before its data spreads to a new one."""

REPORT_REFUSAL_EVERY = 10
"""A new member that the cluster refuses is made anew, under the next name and at a free port.  That ends after the last
name that its disk has used.  Every so many names, the refusal is logged as an error."""


class Actor:
    """Carries out the actions of one plan after another, and remembers what the next round must know of them.

    :ivar scheme: the cluster's default after the latest plan.
    :ivar has_grown: see :class:`dfs.serve.plan.Observation`.
    """

    def __init__(self, machine: Machine, servers: Servers, metadata: MetadataDisks, log: Callable[[str], None]) -> None:
        self.scheme: Scheme | None = None
        self.has_grown = False
        self._machine = machine
        self._servers = servers
        self._metadata = metadata
        self._log = log
        self._too_large: Scheme | None = None  # the last one that was logged as such
        self._kept_keys: dict[str, str] = {}  # by path, the reason that was last logged

    async def carry_out(
        self, actions: Collection[plan.Action], seen: plan.Observation, served: LineageReport, client: Client
    ) -> bool:
        """Take the actions in their order.  Returns whether all were taken.  Raises DFSError."""
        self.scheme = seen.scheme
        is_complete = True
        for action in actions:
            if self._machine.config.epoch != seen.epoch:  # the machine has followed another branch meanwhile
                return False

            if isinstance(action, plan.DiskAction):
                self._change_disk(action, seen, served)
            elif isinstance(action, plan.MemberAction):
                await self._change_members(action, seen.epoch, client)
            elif isinstance(action, plan.Rebalance):
                await self._rebalance(seen.listed, client)
            else:
                try:
                    await self._change_setting(action, client)
                except Unavailable:  # the metadata may be read-only, which ends when its members have moved
                    is_complete = False
        return is_complete

    def _disk(self, path: str) -> Disk:
        return next(disk for disk in self._machine.disks if disk.path == path)

    # ---- on this machine.  A disk may have gone since it was observed.

    def _change_disk(self, action: plan.DiskAction, seen: plan.Observation, served: LineageReport) -> None:
        machine = self._machine
        if isinstance(action, plan.ForgetDisk):
            self._forget(action.name)
            return

        disk = self._disk(action.path)
        match action:
            case plan.AdoptFolder() if disk in machine.new_disks():
                machine.adopt(disk, seen.nodes)
                self.has_grown |= disk.path != machine.options.metadata
            case plan.RenameDisk() if disk in machine.namesakes():
                machine.rename(disk, [node.name for node in seen.listed if node.state is not NodeState.DEAD])
            case plan.RetireDisk() if disk.record is not None:
                is_refused = any(each.is_refused for each in seen.disks if each.path == disk.path)
                self._retire(disk, served, is_refused)
            case plan.ConfirmMember() if disk.record is not None:
                disk.record = evolve(disk.record, member_epoch=seen.epoch)
            case plan.CreateMember() if disk.record is not None and not disk.record.member:
                machine.add_member(disk)
                self._metadata.note_new_member(disk.record.name)
            case plan.SetMemberAside():
                self._set_aside(disk, action.member)

    def _forget(self, name: str) -> None:
        machine = self._machine
        if (known := machine.absent().get(name)) is None:
            return
        machine.forget(name)
        if is_metadata_disk(name) and not machine.is_named(known.path):
            self._log(
                f"the metadata has moved from {known.path}. That folder still holds the key. It was not compared with "
                "the cluster, so keep it if you have run a recovery or restored a disk since it was last served"
            )

    def _retire(self, disk: Disk, served: LineageReport, is_refused: bool) -> None:
        if (proof := set_aside.key_proof(disk, served, is_refused)) is None:
            return
        verdict = self._machine.retire(disk, proof)
        if not verdict.is_allowed and self._kept_keys.get(disk.path) != verdict.value:
            self._kept_keys[disk.path] = verdict.value
            self._log(f"{disk.path} keeps its key and must not be erased yet, because {verdict.value}")

    def _set_aside(self, disk: Disk, member: str) -> None:
        """Rename the folder of a dismissed member, but only once the member has ended and so closed its tables."""
        if not self._servers.has_ended(member):
            return
        self._servers.dismissed.discard(member)
        if disk.record is not None and disk.record.member == member:
            self._machine.drop_member(disk)

    # ---- the members

    async def _change_members(self, action: plan.MemberAction, epoch: int, client: Client) -> None:
        match action:
            case plan.AddLearner():
                await self._add_learner(self._disk(action.path), action.member, epoch, client)
            case plan.DismissMember():
                await self._dismiss(self._disk(action.path), action.member, epoch, client)
            case Promote():
                await client.membership.promote(action.member)
            case Remove():
                await client.membership.remove(action.member)
                self._log(f"the metadata server on {self._machine.path_of(disk_of(action.member))} is no longer needed")
            case plan.TransferLead():
                self._metadata.note_request_to_lead()
                await client.membership.transfer(action.member)

    async def _add_learner(self, disk: Disk, member: str, epoch: int, client: Client) -> None:
        record = disk.record
        if record is None or record.member != member:
            return
        try:
            await client.membership.let_in(member, str(Address(self._machine.host, record.member_port)))
        except BadRequest:  # the name was used before, or the address is another member's
            await self._dismiss(disk, member, epoch, client)
            if record.member_number % REPORT_REFUSAL_EVERY == 0:
                raise

    async def _dismiss(self, disk: Disk, member: str, epoch: int, client: Client) -> None:
        """Remove a member from the cluster, then stop it.  Its folder is set aside only after the cluster has confirmed
        that it is no member.
        """
        with suppress(NoSuchMember):
            await client.membership.remove(member)
        if self._machine.config.epoch == epoch:
            self._servers.dismissed.add(member)
            self._set_aside(disk, member)

    # ---- the cluster's settings

    async def _change_setting(self, action: plan.SettingAction, client: Client) -> None:
        match action:
            case plan.RemoveNode():
                await client.operator.change(f"{action.name}/{action.number}", NodeChange.REMOVE)
            case plan.RenewPolicy():
                await client.folders.set_redundancy(action.folder, action.scheme)
            case plan.SetDefaultScheme():
                await self._set_default(action.scheme, action.present, client)

    async def _set_default(self, wanted: Scheme, present: Scheme | None, client: Client) -> None:
        if present is not None and wanted.overhead > present.overhead:
            self.scheme = await self._set_most_that_fits(wanted, present, client)
        else:
            await client.folders.set_redundancy("", wanted, automatic=True)
            self.scheme = wanted

        if present is not None and self.scheme != present:
            self._log(f"files now get {self.scheme} instead of {present}; stored files are converted")

    async def _set_most_that_fits(self, wanted: Scheme, present: Scheme, client: Client) -> Scheme:
        """Make ``wanted`` the default scheme if the leader finds enough free space, or else fewer copies that are still
        more than now.  Returns the default as it is then.
        """
        fewer = map(Scheme.copies, range(wanted.parity, present.parity + 1, -1))
        for scheme in (wanted, *fewer):
            with suppress(BadRequest):
                await client.folders.set_redundancy("", scheme, automatic=True)
                return scheme

        if self._too_large != wanted:
            self._too_large = wanted
            self._log(f"files keep {present}, because the disks have too little free space for {wanted}; add a disk")
        return present

    async def _rebalance(self, nodes: Collection[NodeInfo], client: Client) -> None:
        """Start rebalancing, unless it runs or is paused already, or nothing is stored.  It yields to clients and to
        healing.
        """
        state = await client.operator.rebalance(RebalanceAction.LOOK)
        if not (state.running or state.paused) and any(node.chunks for node in nodes):
            await client.operator.rebalance(RebalanceAction.START, REBALANCE_THRESHOLD)
        self.has_grown = False
