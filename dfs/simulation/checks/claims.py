"""Checks what Health claims about fault tolerance, by destroying that many disks or machines in a clone of the cluster
(S57).

A check asks for Health, copies the cluster, and destroys in the copy as many disks or machines as Health says are
survived.  It chooses those that hurt most.  Then it reads every file, version and snapshot there, and uploads a file if
Health says that uploads work and either nothing is lost or no pause is promised.

A member and a chunk server on one disk or machine are lost together, as often as both the files and the names are said
to survive.  Beyond that, a claim about the files costs only chunk servers, and one about the names only members.

Health cannot know everything, and the check allows for that:

- Files that were committed after the question are not read.  Health is asked before and after the copy is made, and the
  weaker answer counts.
- A fault is carried into the copy only if it has lasted long enough to be noticed.  Faults of the network are not.
- Nobody knows of rot before it is read.  So a disk that may have rotted is counted among the destroyed ones.
"""

import enum
from collections import Counter, defaultdict
from collections.abc import Callable, Collection

from attrs import frozen
from twisted.internet.defer import Deferred

from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.health import Health
from dfs.metaserver.server import MetaServer
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.records import FileRecord, FileState
from dfs.protocol.redundancy import chunk_of
from dfs.simulation.checks.durability import DurabilityCheck
from dfs.simulation.checks.history import rows
from dfs.simulation.cluster.clone import ClusterClone
from dfs.simulation.cluster.inspection import committed_chunks, store_of
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import TimedOut

ELECTION = 15.0
"""Virtual seconds within which the copy must have a leader, unless it has lost its majority."""
CLAIM_TIMEOUT = 600.0
POLL_INTERVAL = 0.25  # between two looks at the faults
MIN_UNFILLED_BYTES = 1 << 39  # free bytes of a disk that no fault has filled, at least

type FailureDomain = tuple[str, ...]
"""The servers of one disk or machine."""


class Promise(enum.Enum):
    """What Health says survives a loss: the files, the names, or service without a pause.  These are the fields of
    Health.survives.
    """

    FILES = "files"
    NAMES = "names"
    WITHOUT_PAUSE = "without_pause"


class Unit(enum.Enum):
    """The unit in which losses are counted: the fields of dfs.health.Losses."""

    DISKS = "disks"
    MACHINES = "machines"


class Trouble(enum.Enum):
    GONE = "gone"
    READ_ONLY = "read-only"
    FULL = "full"


@frozen
class Claim:
    """Health says that ``promise`` holds after the loss of any ``count`` disks or machines.

    :ivar total: the losses that both the files and the names survive.
    """

    promise: Promise
    unit: Unit
    count: int
    total: int
    can_upload: bool

    def __str__(self) -> str:
        return f"survives.{self.promise.value}.{self.unit.value} is {self.count}"


class ClaimCheck:
    """Verifies the claims of Health by destroying disks or machines in a clone of the cluster.

    :ivar counts: what was checked, and why a check was left out.
    """

    def __init__(self, durability: DurabilityCheck, counts: Counter[str]) -> None:
        self.counts = counts
        self._durability = durability
        self._cluster = durability.cluster
        self._dice = Dice(self._cluster.world.random("claims"))
        self._client = self._cluster.client()

    async def keep_checking(self, is_active: Callable[[], bool]) -> None:
        """Check a random claim at random moments, as long as ``is_active`` holds."""
        while is_active():
            await self._cluster.sleep(self._dice.between(0.0, 1.0))
            await self.check(self._dice.pick(list(Promise)), self._dice.pick(list(Unit)))

    async def check(self, promise: Promise, unit: Unit) -> Claim | None:
        """Ask Health how many losses it survives, and try that in a clone.  Returns the claim, or None if Health made
        none.
        """
        lasting = await self._lasting_troubles()
        leader = self._cluster.leader()
        known = set(_files(leader.program)) if leader else set()
        before = await self._claim(promise, unit)
        if before is None or (leader := self._cluster.leader()) is None:
            self.counts["claim not made"] += 1
            return None
        clone = self._copy(lasting & self._troubles())
        weakest = self._weakest_first(leader.program, self._failure_domains(unit, clone), before.count)
        if (after := await self._claim(promise, unit)) is None:
            self.counts["claim not made"] += 1
            return None
        count = min(before.count, after.count)
        total = min(before.total, after.total)
        claim = Claim(promise, unit, count, total, before.can_upload and after.can_upload)
        if (lost := self._victims(claim, weakest)) is None:
            self.counts["claim void by rot"] += 1
            return None
        failure = self._try(clone, claim, lost, known)
        self.counts["claim checked"] += 1
        self._cluster.world.note(f"{claim}; without {lost} the copy's trace is {clone.world.digest}")
        if failure:
            self._durability.violated(f"S57: Health says that {claim}, but without {lost} {failure}")
        return claim

    async def _claim(self, promise: Promise, unit: Unit) -> Claim | None:
        try:
            health: Health = await (await self._client.enter()).monitor.health()
        except DFSError:  # no member answers
            return None
        if not health.can_read or health.survives is None or health.counted_ago:
            return None
        count = getattr(getattr(health.survives, promise.value), unit.value)
        return Claim(promise, unit, count, getattr(health.survives.total, unit.value), bool(health.can_upload))

    # ---- the faults that Health must know

    def _troubles(self) -> set[tuple[str, int, Trouble]]:
        """Return the present troubles of all servers, each with its server's name and number of boots."""
        return {(name, node.boots, each) for name, node in self._cluster.nodes.items() for each in _troubles_of(node)}

    async def _lasting_troubles(self) -> set[tuple[str, int, Trouble]]:
        settings = self._cluster.settings
        found = self._troubles()
        noticed_after = settings.suspect_after + 2 * settings.heartbeat_interval + settings.probe_interval
        for _ in range(int(noticed_after / POLL_INTERVAL) + 1):
            await self._cluster.sleep(POLL_INTERVAL)
            found &= self._troubles()
        return found

    def _copy(self, troubles: Collection[tuple[str, int, Trouble]]) -> ClusterClone:
        clone = ClusterClone(self._cluster, self._dice.below(1 << 30))
        for name, node in self._cluster.nodes.items():
            own = {trouble for server, _, trouble in troubles if server == name}
            original = node.host.disk
            disk = clone.nodes[name].host.disk
            disk.read_only = Trouble.READ_ONLY in own
            if Trouble.FULL in own:
                disk.capacity = original.capacity
                disk.fill(original.free)
            if Trouble.GONE in own:
                clone.lose(name)
        return clone

    # ---- what is destroyed

    def _failure_domains(self, unit: Unit, clone: ClusterClone) -> list[FailureDomain]:
        """Group the servers by their real disk or machine, whatever Health believes.  The groups come in a random
        order.
        """
        cluster = self._cluster
        found = defaultdict[object, list[str]](list)
        for name in clone.nodes:
            found[cluster.nodes[name].host.disk.volume if unit is Unit.DISKS else cluster.machine_of(name)].append(name)
        return self._dice.shuffled(tuple(names) for names in found.values())

    def _weakest_first(self, leader: MetaServer, domains: list[FailureDomain], count: int) -> list[FailureDomain]:
        """Sort the failure domains, beginning with those whose loss leaves a chunk with the fewest pieces to spare."""
        store = store_of(leader)
        nodes = queries.nodes_page(store)
        domain_of = {number: domain for number, node in nodes for domain in domains if node.name in domain}
        pieces = defaultdict[tuple[int, int], Counter[FailureDomain]](Counter)
        needed = {}
        for piece in committed_chunks(store):
            if schema.FILES.get(store, piece.file_id) is not None:
                key = piece.file_id, chunk_of(piece.index)
                needed[key] = piece.coded.scheme.data if piece.coded else 1
                pieces[key].update(domain_of[node] for node in piece.record.nodes if node in domain_of)

        def spare(key: tuple[int, int]) -> int:
            return sum(held for _, held in pieces[key].most_common()[count:]) - needed[key]

        weakest = pieces[min(pieces, key=spare)] if pieces else Counter()
        return sorted(domains, key=lambda domain: -weakest[domain])

    def _victims(self, claim: Claim, domains: list[FailureDomain]) -> list[str] | None:
        """Choose the servers to destroy for this claim.  Returns None if more failure domains may have rotted than the
        claim covers.
        """
        members = self._cluster.meta
        is_about_names = claim.promise is Promise.NAMES
        is_without_pause = claim.promise is Promise.WITHOUT_PAUSE
        if is_about_names or (is_without_pause and self._dice.chance(0.5)):
            # Those with the most metadata members go first.
            domains = sorted(domains, key=lambda domain: -sum(name in members for name in domain))

        # A domain that may have rotted counts as one of the losses.
        rotten = [domain for domain in domains if any(name in self._durability.damaged for name in domain)]
        if len(rotten) > claim.count:
            return None
        chosen = list(dict.fromkeys([*rotten, *domains]))[: claim.count]
        lost = [name for domain in chosen for name in domain]
        if is_without_pause:
            return lost

        # Beyond the losses that both files and names survive, only the servers that the claim is about are lost.
        lost_whole = chosen[: claim.total] if len(rotten) <= claim.total else []
        whole = {name for domain in lost_whole for name in domain}
        return [name for name in lost if name in whole or (name in members) == is_about_names]

    # ---- the trial

    def _try(self, clone: ClusterClone, claim: Claim, lost: list[str], known: Collection[int]) -> str:
        """Destroy these servers in the clone, and use the rest.  Returns what fails there, or ""."""
        for name in lost:
            clone.lose(name)
        clone.start()
        try:
            if not _elects(clone):
                if claim.promise is Promise.WITHOUT_PAUSE or not (clone.recover() and _elects(clone)):
                    return "there is no leader"
                self.counts["claim checked after a recovery"] += 1
            is_unharmed = not lost and not any(name in self._durability.damaged for name in clone.nodes)
            uploads = claim.can_upload and (is_unharmed or claim.promise is Promise.WITHOUT_PAUSE)
            return clone.world.run_until(Deferred.fromCoroutine(self._use(clone, known, uploads)), CLAIM_TIMEOUT) or ""
        finally:
            clone.stop()

    async def _use(self, clone: ClusterClone, known: Collection[int], uploads: bool) -> str:
        """Read the known files in the clone, and upload one if ``uploads``.  Returns what fails, or "".  Files are read
        by id, since versions, the trash, windows and snapshots keep files too.
        """
        leader = clone.leader()
        assert leader is not None
        files = await clone.client().__aenter__()
        for file_id, file in _files(leader).items():
            if file_id not in known:
                continue
            if (error := await _read(files, file_id, file)) is None:
                self.counts[f"claim read {file.state.name.lower()}"] += 1
            elif file_id in _files(leader):  # otherwise its time in the trash has ended meanwhile
                return f"{file.name!r} ({file.state.name.lower()}, id {file_id}) cannot be read: {error}"
        if uploads:
            chunk_size = self._cluster.settings.chunk_size
            try:
                await files.upload(self._dice.content(chunk_size + 1), "claim/new", chunk_size=chunk_size)
            except DFSError as refusal:
                return f"an upload fails: {refusal}"
            self.counts["claim uploaded"] += 1
        return ""


def _troubles_of(node: SimulatedNode) -> list[Trouble]:
    disk = node.host.disk
    found = {
        Trouble.GONE: not node.up or disk.is_shut_down,
        Trouble.READ_ONLY: disk.read_only,
        Trouble.FULL: disk.free < MIN_UNFILLED_BYTES,
    }
    return [trouble for trouble, has_it in found.items() if has_it]


def _files(server: MetaServer) -> dict[int, FileRecord]:
    """Return all readable files in a server's tables, by id.  Shared content is left out, since it is read through the
    files that show it.
    """
    found = rows(store_of(server), schema.FILES)
    return {key[0]: file for key, file in found.items() if file.state is not FileState.CONTENT}


def _elects(clone: ClusterClone) -> bool:
    try:
        clone.world.run_until(lambda: clone.leader() is not None, ELECTION)
    except TimedOut:
        return False
    return True


async def _read(files: Client, file_id: int, file: FileRecord) -> DFSError | None:
    """Read a whole file by its id, and return the error or None.  The client verifies each chunk against its recorded
    SHA-256.
    """
    try:
        await (await files.reopen((queries.describe(file_id, file), 4, None, 0))).read()
    except DFSError as error:
        return error
    return None
