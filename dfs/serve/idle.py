"""While nothing changes, `dfs serve` only checks that this is still so (doc/adr/idle-servers.md).

A round of the reconciler takes a dozen requests, and a poll of a disk reads and decodes its files.  Both follow from
little: the disks' files, the servers that run, and the leader's log and its opinion of the chunk servers.  The
first difference in those brings the full work back.  Disks and servers are checked as often as ever.  The leader is
asked less often, because it deals with failures by itself, and the reconciler acts only on those that last.

It holds only for a healthy cluster whose members are all on this machine.  Otherwise rounds also measure how long
something has been wrong, or look for what only other machines know.
"""

from dfs.protocol.values import NodeState
from dfs.runtime.interfaces import Runtime
from dfs.runtime.periodic import IDLE_TEMPO, until_next
from dfs.serve.cluster_status import ClusterStatus
from dfs.serve.machine import Machine
from dfs.serve.reconciler import Reconciler
from dfs.serve.servers import Servers

IDLE_AFTER = 10.0
"""Seconds for which the rounds must have found the same."""

ASK_INTERVAL = 2 * IDLE_TEMPO
"""Seconds between the questions to the leader."""

# While idle, a round is still made for what falls due by time.  The interval is as long as nothing had changed before,
# within these bounds.
MIN_ROUND_INTERVAL = 15.0
MAX_ROUND_INTERVAL = 45.0  # the leader keeps a round's report for 60


class IdleWatch:
    """Notices when nothing has changed for a while, and then replaces polls and rounds with cheap checks.

    :ivar is_idle: the checks stand in for the full work.
    """

    def __init__(self, machine: Machine, servers: Servers, reconciler: Reconciler, runtime: Runtime) -> None:
        self.is_idle = False
        self._machine = machine
        self._servers = servers
        self._reconciler = reconciler
        self._seconds = runtime.reactor.seconds
        self._local: object = None
        self._cluster: object = None
        self._same_since = self._round_due = self._question_due = self._seconds()

    def note_round(self) -> None:
        """Compare the round that has just ended with the one before, and become idle if nothing has changed for long
        enough.  Call it only after the start was announced.
        """
        status = self._reconciler.status
        local = self._local_state()
        cluster = _summary(status) if status and self._is_healthy(status) else None
        now = self._seconds()
        if cluster is None or (local, cluster) != (self._local, self._cluster):
            self._same_since = now

        self._local = local
        self._cluster = cluster
        same_for = now - self._same_since
        self.is_idle = same_for >= IDLE_AFTER
        self._round_due = now + min(max(MIN_ROUND_INTERVAL, same_for), MAX_ROUND_INTERVAL)

    def check_machine(self) -> bool:
        """Check the disks and the servers cheaply.  Returns whether they are still idle, and so need no full poll.
        Raises LauncherGone.
        """
        if self.is_idle:
            self._servers.poll_launcher()
            self.is_idle = self._local_state() == self._local
        if self.is_idle:
            for disk in self._machine.disks:
                disk.poll_for_changes()
        return self.is_idle

    async def check_cluster(self) -> bool:
        """Ask the leader for its status if that is due.  Returns whether the reconciler's next round can be left
        out."""
        now = self._seconds()
        if now >= self._round_due:
            self.is_idle = False
        if self.is_idle and now >= self._question_due:
            self._question_due = now + until_next(now, ASK_INTERVAL)
            status = await self._reconciler.confirm_leader()
            if status is None or _summary(status) != self._cluster:
                self.is_idle = False
        if self.is_idle:
            self._reconciler.note_leader()
        return self.is_idle

    def _local_state(self) -> object:
        disks = [(disk.changes, disk.hangs) for disk in self._machine.disks]
        return disks, self._servers.ended, tuple(self._servers.ledger.wanted)

    def _is_healthy(self, status: ClusterStatus) -> bool:
        machine = self._machine
        view = self._reconciler.view
        if view is None or not view.is_settled or self._servers.ended:
            return False

        knows_other_machines = bool(machine.options.peers or self._reconciler.branches.search.addresses)
        are_members_well = all(
            machine.is_local(each.name) and each.alive and each.name in status.working for each in view.members.members
        )
        are_nodes_well = all(node.state is NodeState.ALIVE for node in view.nodes.values())
        are_disks_well = all(
            disk.is_present and disk.saved == record and not disk.problem for disk, record in machine.in_use()
        )
        return are_members_well and are_nodes_well and are_disks_well and not knows_other_machines


def _summary(status: ClusterStatus) -> object:
    """Return the parts of the leader's own status whose change ends the idle state.  Free space is left out, because
    other programs change it.
    """
    nodes = [(each.name, each.state, each.disk) for each in status.chunk_servers]
    leader = next((each for each in status.members if each.name == status.leader), None)
    return leader, status.term, nodes
