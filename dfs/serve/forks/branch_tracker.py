"""Keeps this machine on the right branch of the cluster's history.

It observes the branches on the disks and those that answer on the network, has :mod:`dfs.serve.forks.leaders` and
:mod:`dfs.serve.branches` decide, and acts on that.  A foreign branch is told what it lacks, so that it shows the fork
too, and this machine's servers are kept away from its members.
"""

from collections.abc import Mapping
from itertools import combinations

from attrs import evolve

from dfs.client.api import Client
from dfs.client.errors import Unavailable
from dfs.protocol.lineage import have_parted, is_too_old, supersedes
from dfs.protocol.messages import LineageReport
from dfs.raft.survivor import epoch_of
from dfs.runtime.interfaces import Runtime
from dfs.serve.branches import Branch, best_branch, is_ahead
from dfs.serve.cluster_status import ClusterStatus
from dfs.serve.disk import Disk
from dfs.serve.forks import fork_evidence, leaders, local_branches
from dfs.serve.forks.branch_search import BranchSearch, ask_at
from dfs.serve.forks.member_starts import MemberStarts
from dfs.serve.forks.rollback import lacks
from dfs.serve.machine import Machine
from dfs.serve.servers import Servers
from dfs.serve.stopwatches import Stopwatches


class BranchTracker:
    """Finds the branches of the cluster's history on the disks and on the network, and makes this machine follow the
    right one.

    :param dead_after: seconds for which a branch may be without a leader, or wait for further disks.

    :ivar awaits_mounts: no member starts for now, because further disks may be mounted in a moment.
    :ivar have_parted: two of our members cannot go on together, as of the last search.
    :ivar foreign_leaders: their reports by address, as of the last search.
    """

    def __init__(self, machine: Machine, servers: Servers, runtime: Runtime, dead_after: float) -> None:
        self.awaits_mounts = False
        self.have_parted = False
        self.foreign_leaders: Mapping[str, LineageReport] = {}
        self.search = BranchSearch(machine, runtime)
        self._machine = machine
        self._servers = servers
        self._runtime = runtime
        self._dead_after = dead_after
        self._starts = MemberStarts(machine, servers)
        self._served: LineageReport | None = None
        self._has_served = False
        self._led_at = self._now()
        self._other_members = Stopwatches()

    def _now(self) -> float:
        return float(self._runtime.reactor.seconds())

    @property
    def served(self) -> LineageReport | None:
        """Our leader's report of its lineage from the latest round.  None without one, and after a recovery until the
        next round.
        """
        served = self._served
        return served if served is not None and epoch_of(served.term) == self._machine.config.epoch else None

    def note_leader(self) -> None:
        """Note that the leader of the latest round still leads, as far as is known."""
        self._led_at = self._now()

    def lose_leader(self) -> None:
        self._served = None

    def _follow(self, branch: Branch) -> None:
        self._machine.follow(branch)
        self._served = None
        self._led_at = self._now()

    # ---- on this machine's disks

    def poll(self) -> bool:
        """Choose among the branches on the disks, and let their members start.  Call it before servers are started.

        Returns False while it waits for logs to be read, or for disks to be mounted."""
        machine = self._machine
        if not self._starts.read_logs():
            return False

        if self.served is None:
            ours = local_branches.ours(machine)
            best = best_branch(ours, local_branches.others(machine), machine.last_served.epoch)
            if best is not ours:
                self._follow(best)

        self.awaits_mounts = self.served is None and self._starts.awaits_mounts(self._now())
        return not self.awaits_mounts and self._starts.clear(has_leader=self.served is not None)

    def may_drop(self, disk: Disk, member: str) -> bool:
        """Whether the folder of a member of another branch may be set aside now that our branch has a leader.

        Its log has to be compared first.  If it is ahead, the other disks of its branch get a moment to be mounted.
        """
        others = (record.member for _, record in local_branches.other_members(self._machine))
        found_for = self._other_members.read(others, self._now())
        is_readable = disk.is_present and not disk.problem
        has_unread_log = is_readable and not disk.is_log_read
        if self.served is None or has_unread_log:
            return False

        has_waited_enough = found_for.get(member, 0.0) > self._dead_after
        if disk.member_lineage is None or disk.record is None or has_waited_enough:
            return True
        theirs = Branch(disk.record.member_epoch, {}, (disk.member_lineage,))
        return not is_ahead(theirs, leaders.branch_of(self.served))

    # ---- with the members that answer

    async def meet(self, client: Client, status: ClusterStatus) -> bool:
        """Compare our branch with the others that answer, and follow another one if the rules say so.  Returns whether
        ``status`` is of the branch that the machine follows afterwards.

        Raises DFSError.
        """
        machine = self._machine
        changes = machine.branch_changes
        epoch = machine.config.epoch
        has_our_epoch = status.epoch == epoch
        claimed = await self._ask_leader(client, status) if has_our_epoch and status.leader else None

        self.search.add_addresses(machine.take_former_members())
        self.search.add_addresses(claimed.rivals if claimed else ())
        is_as_expected = has_our_epoch and (claimed is None or self._is_as_known(claimed, status))
        is_search = not is_as_expected or self.search.is_due(claimed)
        reports = {}
        if is_search:  # the config may be too old to have the addresses at which the status was found
            reports = await self.search.ask(claimed, status.addresses.values())
        if claimed is not None:
            reports.setdefault(status.addresses.get(claimed.node, ""), claimed)
        if (changes, epoch) != (machine.branch_changes, machine.config.epoch):  # the branch changed while we asked
            return False

        is_overdue = self._now() - self._led_at > self._dead_after
        decision = leaders.decide(local_branches.observe(machine, reports, is_overdue))
        self.search.add_addresses(decision.to_ask)
        if decision.is_new and not self._knows_own_state():
            return False

        if decision.is_new and decision.branch.epoch != epoch:
            latest = await self._ask_again_before_leaving(reports)
            if latest is None or (changes, epoch) != (machine.branch_changes, machine.config.epoch):
                return False
            reports = latest
            decision = leaders.decide(local_branches.observe(machine, reports, is_overdue))
        self._act(decision)
        if is_search:
            await self._face_foreign_branches(decision, reports)

        if not has_our_epoch or changes != machine.branch_changes:
            return False
        if claimed is None:
            return True
        return self.served is not None and status.leader == claimed.node == self.served.node

    async def _ask_leader(self, client: Client, status: ClusterStatus) -> LineageReport:
        """Return the report of the leader that the status names.  Raises DFSError, but searches first: the status may
        have found a foreign leader, which this client never reaches.
        """
        try:
            return await client.monitor.lineage()
        except Unavailable:
            await self.meet(client, evolve(status, leader=None))
            raise

    async def _ask_again_before_leaving(self, reports: Mapping[str, LineageReport]) -> dict[str, LineageReport] | None:
        """Return these reports with newer ones of our branch, or None if its leader is gone or deposed.

        A search waits for silent addresses.  Meanwhile our members may have started, elected a leader and acknowledged
        a change.  The leader is asked last and by itself, so that its answer waits for nobody.
        """
        machine = self._machine
        epoch = machine.config.epoch
        latest = dict(reports)

        def of_our_epoch() -> dict[str, LineageReport]:
            return {address: report for address, report in latest.items() if address and epoch_of(report.term) == epoch}

        if not any(report.is_leader for report in of_our_epoch().values()):
            here = [address for name, address in machine.config.members.items() if machine.is_local(name)]
            latest |= await ask_at(machine, self._runtime, (*here, *of_our_epoch()))

        leading = [address for address, report in of_our_epoch().items() if report.is_leader]
        answers = await ask_at(machine, self._runtime, leading)
        has_lost_leader = leading and not any(report.is_leader for report in answers.values())
        return None if has_lost_leader else latest | answers

    def _is_as_known(self, leader: LineageReport, status: ClusterStatus) -> bool:
        """Whether the leader has the members and the changes that this machine expects.  If not, it may be a member
        that was restored from an old snapshot, and leads a branch of its own under our epoch.
        """
        machine = self._machine
        has_our_members = {member.name for member in leader.members} == machine.config.members.keys()
        is_complete = not lacks(leader.lineage, machine.last_served.position)
        return leader.node == status.leader and has_our_members and is_complete and not leader.parted

    def _knows_own_state(self) -> bool:
        """Whether this machine knows enough to leave its branch.  After a power cut only the logs have the latest
        changes, so it reads those unless it has seen a leader since its start."""
        return self._has_served or self._starts.read_own_logs()

    def _act(self, decision: leaders.Decision) -> None:
        self._servers.dismissed |= decision.dismissed
        if decision.is_new:
            self._follow(decision.branch)

        self._served = decision.leader
        if decision.leader is not None:
            self._has_served = True
            self._led_at = self._now()
            self.search.note_leader()

    async def _face_foreign_branches(self, decision: leaders.Decision, reports: Mapping[str, LineageReport]) -> None:
        machine = self._machine
        members = [report.lineage for report in reports.values() if report.node in machine.config.members]
        comparable = [own for own in members if not any(is_too_old(other, own) for other in members)]
        self.have_parted = any(have_parted(*pair) for pair in combinations(comparable, 2))
        self.foreign_leaders = decision.foreign_leaders

        machine.avoid(leaders.addresses_to_avoid(decision, reports, machine.avoided, machine.host))

        for address, leader in decision.foreign_leaders.items():
            await fork_evidence.report_to_foreign_leader(machine, self._runtime, decision.branch, address, leader)

    # ---- what this machine has served

    async def ask_again(self, client: Client) -> None:
        """Bring :attr:`served` up to date outside a round.  Raises DFSError."""
        self._served = await client.monitor.lineage()

    async def remember(self, at_once: bool = False) -> None:
        """Save how far the cluster has come in this machine's :class:`LastServed`.  The saved position is not replaced
        while it has changes that the leader lacks and has recorded no fork for.
        """
        machine = self._machine
        served = self.served
        known = machine.last_served.position
        if served is not None and served.lineage.has_runs:
            if supersedes(served.lineage, known) or any(fork.covers(known) for fork in served.forks):
                await machine.remember(machine.config.epoch, served.lineage)
        if at_once:
            await machine.last_served.write()
