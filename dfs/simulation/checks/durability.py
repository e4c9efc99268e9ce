"""Checks durability from outside: the invariants of disks, tables and logs, at any time and after the faults have
ended.

At any time (looked at several times in a tick):

- the properties of Raft: :mod:`dfs.simulation.checks.raft`;
- a leader that serves has committed an entry of its own term (S29);
- equal state: two members that have applied the same index have the same state hash (S38).

Once everything has come back (:meth:`DurabilityCheck.settled`): a leader, every chunk server alive, each committed
chunk recorded on as many nodes as wanted, and each recorded replica on that node's disk with the very bytes;
garbage gone, and uploads, orders and temporary files too; every member at the same applied index with the same hash.

At any time when every disk is there: each committed chunk lies whole on as many disks as its write quorum.

Coded chunks have invariants of their own: :mod:`dfs.simulation.checks.shards`.
"""

from collections.abc import Container

from dfs.chunkserver.files.paths import Layout
from dfs.metaserver.server import MetaServer
from dfs.metaserver.tables import queries
from dfs.protocol.digests import matches
from dfs.protocol.values import chunk_id
from dfs.raft.core import RaftCore
from dfs.raft.core.types import Role
from dfs.simulation.checks.history import history_problem
from dfs.simulation.checks.raft import RaftCheck
from dfs.simulation.checks.shards import ShardCheck, unconverted
from dfs.simulation.checks.sharing import sharing_problem
from dfs.simulation.checks.stored_bytes import stored_bytes_problem
from dfs.simulation.checks.walks import walks_problem
from dfs.simulation.cluster.cluster import DATA, SimulatedCluster
from dfs.simulation.cluster.disk_view import begins_with, paths, peek_part
from dfs.simulation.cluster.inspection import (
    Chunk,
    committed_chunks,
    core_of,
    glance,
    head_of,
    leader_of,
    machine_of,
    orders_of,
    store_of,
)
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.cluster.replica_view import PackedReplicas, ReplicaView

CHECKS_PER_TICK = 5
"""How often the cluster is looked at in a tick of Raft: every 10 ms with the usual 50."""
SHARDS_EVERY = 0.3  # seconds between two looks at coded chunks, at least
CLOSE = 8
"""Entries that members may be apart while all is well: the leader proposes now and then."""
TEMPORARY = (".tmp", ".new", ".part")
KEPT = 10_000
"""Indexes whose state hash is remembered."""


class DurabilityCheck:
    """Checks a cluster, again and again while it runs.

    :ivar violations: one message each, in the order in which they were found.
    :ivar damaged: chunk servers whose disks may have lost what is recorded.
    """

    def __init__(self, cluster: SimulatedCluster) -> None:
        self.cluster = cluster
        self.violations: list[str] = []
        self._layout = Layout(DATA, cluster.cluster_id)
        self._packed = PackedReplicas(f"{DATA}/segments")
        self._raft = RaftCheck(self.violated)
        self._seen: dict[str, object] = {}
        self._applied: dict[str, tuple[RaftCore, int]] = {}
        self._hashes: dict[int, tuple[str, bytes]] = {}
        self._watching = False
        self.damaged: Container[str] = ()
        self._shards = ShardCheck(lambda: list(cluster.chunks), self.holds, self._content)
        self._newest = 0
        self._shards_due = 0.0

    # All the time.

    def watch(self) -> None:
        """Start checking several times in each Raft tick."""
        self._watching = True
        self._check_periodically()

    def stop(self) -> None:
        """Stop checking."""
        self._watching = False

    def _check_periodically(self) -> None:
        if self._watching:
            self.check()
            clock = self.cluster.world.clock
            clock.post(clock, self.cluster.settings.tick / CHECKS_PER_TICK, self._check_periodically)

    def check(self) -> None:
        """Check what must hold at any time."""
        for name, node in self.cluster.meta.items():
            server = node.program
            if server is not None:
                seen = glance(server)
                if seen != self._seen.get(name):
                    self._seen[name] = seen
                    self._check_member(name, server)

    def _check_member(self, name: str, server: MetaServer) -> None:
        core = core_of(server)
        if core is None:
            self._raft.gone(name)
            self._applied.pop(name, None)
            return
        self._raft.check(name, core)
        if core.role is Role.LEADER and leader_of(server) is not None and not core.own_term_committed:
            self.violated(f"S29: {name} serves term {core.term} before it has committed an entry of that term")
        head = head_of(server)
        former = self._applied.get(name)
        if head is not None and head.index and former != (core, head.index):
            if former is not None and former[0] is core and head.index < former[1]:
                self.violated(f"R39: {name} had applied entry {former[1]}, now {head.index}")
            self._applied[name] = (core, head.index)
            self._compare_state(name, head.index, head.hash)
            is_newest = head.index > self._newest
            self._newest = max(self._newest, head.index)
            if is_newest and (now := self.cluster.world.clock.now) >= self._shards_due:
                self._check_shards(server, now)

    def _check_shards(self, server: MetaServer, now: float) -> None:
        leader = leader_of(server)
        if leader is not None and leader.conversions.has_policies:
            self._shards_due = now + SHARDS_EVERY
            if problem := self._shards.problem(store_of(server), self.damaged) or walks_problem(store_of(server)):
                self.violated(problem)

    def _compare_state(self, name: str, index: int, digest: bytes) -> None:
        other, known = self._hashes.setdefault(index, (name, digest))
        if len(self._hashes) > KEPT:
            del self._hashes[next(iter(self._hashes))]
        if known != digest:
            self.violated(f"S38: {name} and {other} have applied entry {index} and differ")

    def violated(self, message: str) -> None:
        """Record a violation, and put it in the trace."""
        if message not in self.violations:
            self.violations.append(message)
            self.cluster.world.note(f"VIOLATION {message}")

    # When all is well again.

    def unsettled(self) -> str:
        """Return why the cluster has not fully recovered yet, or "" if it has.  Broken invariants of the tables are
        recorded as violations.
        """
        cluster = self.cluster
        leader = cluster.leader()
        if leader is None:
            return "there is no leader"
        servers = cluster.meta_servers()
        if len(servers) < len(cluster.meta) or len(cluster.chunk_servers()) < len(cluster.chunks):
            return "not every server runs"
        missing = cluster.not_alive(leader, cluster.chunks)
        if missing:
            return f"{leader.name} does not take {missing} for alive"

        machines = [machine for _, server in servers if (machine := machine_of(server)) is not None]
        applied = [machine.head.index for machine in machines]
        if len(applied) < len(cluster.meta) or max(applied) - min(applied) > CLOSE:
            return f"the metadata servers have applied {applied}"
        state_hashes = {machine.state_hash() for machine in machines}
        if len(state_hashes) > 1 and len(set(applied)) == 1:
            return f"the metadata servers differ at entry {applied[0]}"

        head = max((machine.head for machine in machines), key=lambda head: head.index)
        store = store_of(leader.program)
        problem = sharing_problem(store) or history_problem(store) or walks_problem(store)
        if problem := problem or stored_bytes_problem(store):
            self.violated(problem)
        if head.waiting or head.stand_ins:
            return f"{head.waiting + head.stand_ins} deleted files wait"
        if head.garbage or head.uploads:
            return f"{head.garbage} files of garbage and {head.uploads} uploads are left"

        if problem := self._shards.problem(store, self.damaged):
            self.violated(problem)
        return self.replica_problem(full=True) or unconverted(store) or self.left_over()

    def left_over(self) -> str:
        """Describe what finished work has left behind (temporary files, jobs, bytes of deleted files), or return ""."""
        for name, node in self.cluster.chunks.items():
            found = [path for path in paths(node.host.disk, DATA) if path.endswith(TEMPORARY)]
            if found:
                return f"{name} has {found[:3]} on its disk"
        leader = self.cluster.leader()
        if leader is None:
            return "there is no leader"
        waiting = orders_of(leader.program)
        return f"{waiting} orders wait for their answers" if waiting else self._orphans(leader)

    def _orphans(self, leader: SimulatedNode) -> str:
        chunks = committed_chunks(store_of(leader.program))
        living = {chunk_id(self.cluster.cluster_id, chunk.ref.file_id, chunk.index).hex() for chunk in chunks}
        replicas = ReplicaView(self.cluster)
        for name in self.cluster.chunks:
            found = replicas.orphans(name, living) if replicas.is_open(name) else []
            if found:
                return f"{name} holds {len(found)} replicas of files that are gone, {found[0]} among them"
        return ""

    def replica_problem(self, full: bool = False) -> str:
        """Compare the committed chunks in the leader's tables with the disks.  Returns the first problem, or "".

        :param full: the recorded replicas are as many as wanted and each is sound; else, at least as many disks
            as the write quorum hold the chunk, recorded there or not.
        """
        leader = self.cluster.leader()
        if leader is None:
            return "there is no leader"
        store = store_of(leader.program)
        names = {number: record.name for number, record in queries.nodes_page(store)}
        for chunk in committed_chunks(store):
            if full:
                recorded = [names[number] for number in chunk.record.nodes]
                if len(recorded) < chunk.wanted:
                    return f"{chunk} is recorded on {recorded}, wanted are {chunk.wanted}"
                bad = [name for name in recorded if not self.holds(name, chunk)]
                if bad:
                    return f"{chunk} is recorded on {bad}, whose disks do not hold it"
            else:
                holders = [name for name in self.cluster.chunks if self.holds(name, chunk)]
                if len(holders) < min(chunk.quorum, chunk.wanted):
                    return f"{chunk} is committed, but only {holders} hold it"
        return ""

    def path(self, chunk: Chunk) -> str:
        """The path of a chunk's replica, the same on every chunk server."""
        return self._layout.path(chunk.ref)

    def holds(self, node: str, chunk: Chunk) -> bool:
        """Whether a chunk server's disk has exactly the recorded bytes under this generation."""
        disk = self.cluster.chunks[node].host.disk
        record = chunk.record
        return begins_with(disk, self.path(chunk), record.length, record.sha256) or any(
            len(content) == record.length and matches(content, record.sha256)
            for content in self._packed.contents(disk, chunk.ref)
        )

    def _content(self, node: str, chunk: Chunk) -> bytes | None:
        disk = self.cluster.chunks[node].host.disk
        record = chunk.record
        found = peek_part(disk, self.path(chunk), 0, record.length), *self._packed.contents(disk, chunk.ref)
        return next((content for content in found if matches(content, record.sha256)), None)

    async def settled(self, timeout: float) -> None:
        """Wait until the cluster has fully recovered.  Records a violation if it has not within ``timeout`` virtual
        seconds.
        """
        end = self.cluster.world.clock.now + timeout
        while problem := self.unsettled():
            if self.cluster.world.clock.now >= end:
                self.violated(f"{timeout:g} s after the heal: {problem}")
                return
            await self.cluster.sleep(0.25)
