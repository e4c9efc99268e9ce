"""One run: clients and faults drawn from a seed, then the checks.  One seed always gives the same result.

A run has three phases.  In the first, clients upload, download, delete and list while faults come and go.  Then all
faults end, and so do the clients.  Within SETTLE virtual seconds the cluster must be whole
(:meth:`dfs.simulation.checks.durability.DurabilityCheck.settled`).  Then every name is read back, and the history of
each must have an explanation (:mod:`dfs.simulation.history.files`).
"""

import hashlib
import time
from collections import ChainMap, Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from typing import Any

from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.task import deferLater

from dfs.client.errors import BadRequest, DFSError, FileExists, FileNotFound
from dfs.client.upload.known_hash import EarlySha256, with_hash
from dfs.client.upload.sources import from_iterator
from dfs.disk.sparse import BLOCK
from dfs.protocol.limits import MAX_SMALL
from dfs.protocol.messages import FilePage, ListFiles
from dfs.protocol.values import file_digest
from dfs.simulation.checks.acknowledged import AcknowledgedCheck
from dfs.simulation.checks.claims import ClaimCheck
from dfs.simulation.checks.durability import DurabilityCheck
from dfs.simulation.checks.free_space import seconds_until_noticed
from dfs.simulation.checks.logs import LogCheck
from dfs.simulation.cluster.cluster import LOCAL, ClusterClient, HostDown, SimulatedCluster
from dfs.simulation.cluster.disk_view import peek, remove_file
from dfs.simulation.faults import Faults
from dfs.simulation.history.files import ANY, FileHistory, Kind, Operation, Outcome
from dfs.simulation.workload.changes import Changes, Work
from dfs.simulation.workload.draw import plan_of
from dfs.simulation.workload.folders import FolderChanges
from dfs.simulation.workload.history import HistoryChanges
from dfs.simulation.workload.plan import REQUESTS, Plan, Result, result_of
from dfs.simulation.workload.redundancy import change_schemes, settle_scheme
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import TimedOut, World

SETTLE = 90.0
"""Virtual seconds after the heal within which the cluster must be whole."""

GIVE_UP = 400.0
"""Virtual seconds after the faults and the longest pauses, after which a run that has not ended is a violation."""

ELECTIONS = 10
"""Once the cluster has recovered, a new write must succeed within so many election timeouts."""

MIN_RECOVERY_SECONDS = 5.0
"""That write is always given at least so many seconds."""


class Workload:
    """One simulated run: clients work under random faults, the cluster recovers, and everything is checked."""

    def __init__(self, world: World, plan: Plan) -> None:
        self.world = world
        self.plan = plan
        self.cluster = SimulatedCluster(world, plan.settings)
        self.history = FileHistory()
        self.durability = DurabilityCheck(self.cluster)
        self.faults = Faults(self.cluster, plan.mix, plan.keep, plan.pace)
        self.acknowledged = AcknowledgedCheck(self.durability, self.faults)
        self.changes = Changes(self.faults.context, self.durability.violated)
        self.folders = FolderChanges(self.durability.violated)
        self.past = HistoryChanges(self.durability.violated, plan.sets_default)
        rot_map = self.faults.rot_map
        context = self.faults.context
        rot_map.has_one_victim = plan.codes
        self.durability.damaged = ChainMap(rot_map.spoilt, rot_map.unread, context.retired)
        self.counts: Counter[str] = Counter()
        self._active = True
        self._contents: dict[bytes, str] = {}  # what metadata says of a content, and its SHA-256
        world.network.latency = world.network.jitter = plan.latency
        self._acts = [(getattr(self, f"_{act}"), weight) for act, weight in plan.acts.items()]

    async def run(self) -> None:
        """Run the clients under faults, let the cluster recover, and make the final checks."""
        cluster = self.cluster
        cluster.start()
        self.durability.watch()
        await cluster.wait_ready()
        if self.plan.folder_changers:
            await self.folders.prepare(await cluster.client().enter())
        works: list[Work] = [*[self.changes] * self.plan.changers, *[self.folders] * self.plan.folder_changers]
        if self.plan.past_changers:
            await self.past.prepare(await cluster.client().enter())
            works += [self.past] * self.plan.past_changers
        dice = Dice(self.world.random("clients"))
        made = [cluster.client(dice.chance(self.plan.any_member)) for _ in range(self.plan.clients)]
        clients = [Deferred.fromCoroutine(self._live(client)) for client in made]
        clients += [Deferred.fromCoroutine(self._change(cluster.client(), work)) for work in works]
        if self.plan.codes:
            changing = change_schemes(cluster.client(), Dice(self.world.random("schemes")), lambda: self._active)
            clients.append(Deferred.fromCoroutine(changing))
        if self.plan.claims:
            checking = ClaimCheck(self.durability, self.counts).keep_checking(lambda: self._active)
            clients.append(Deferred.fromCoroutine(checking))
        await self.faults.run(self.plan.seconds)
        self.faults.heal()
        self._active = False
        heard = cluster.sleep(seconds_until_noticed(self.plan.settings))  # only then the leader knows of the space
        await gatherResults(clients, consumeErrors=True)
        await self.faults.operator.finish()
        await self.faults.node_admin.finish()
        if self.plan.codes:  # only now are the drained servers back, which the last scheme needs
            await settle_scheme(cluster.client())
        reader = cluster.client()
        await self.durability.settled(SETTLE)
        await heard
        await self._write_soon(reader)
        await self._read_back(reader)
        for work in dict.fromkeys(works):
            await work.finish(reader.files)
        await self.durability.settled(SETTLE)
        self.durability.stop()
        self._check_exits()
        metadata_history = cluster.metadata_history
        for violation in (*self.faults.context.violations, *self.history.violations(), *metadata_history.violations()):
            self.durability.violated(violation)
        self.counts[REQUESTS] = metadata_history.count
        undecided = self.counts["names undecided"] = self.history.undecided + metadata_history.undecided
        if undecided:
            self.durability.violated(f"what clients saw of {undecided} names could not be judged")

    # Clients.

    async def _live(self, client: ClusterClient) -> None:
        """Let one client do random actions until the faults end."""
        dice = Dice(self.world.random(client.host.name))
        while self._active:
            await self.cluster.sleep(dice.between(0.02, self.plan.think))
            act = dice.weighted(self._acts)
            if dice.chance(0.05):
                client.open()
            if await self._enter(client):
                await act(client, dice)

    async def _change(self, client: ClusterClient, work: Work) -> None:
        """Let one client change shared files or folders until the faults end."""
        dice = Dice(self.world.random(client.host.name))
        while self._active:
            await self.cluster.sleep(work.period - self.world.clock.now % work.period + dice.between(0.0, 0.005))
            if await self._enter(client):
                await self._act(client, dice, work)

    async def _act(self, client: ClusterClient, dice: Dice, work: Work) -> None:
        """Make one change, and read its name afterwards.  Sometimes the client is killed in the middle."""
        act, name = work.draw(dice)
        death = self.world.clock.callLater(dice.between(0.0, 0.05), client.host.kill) if dice.chance(0.05) else None
        try:
            await client.run(act(client.files, dice, name))
            self._count(act.__name__, None)
            await client.run(work.read(client.files, name))
        except BadRequest as error:
            self.durability.violated(f"a client made no sense to a server: {error} in {act.__name__} of {name!r}")
        except (DFSError, HostDown) as error:
            self._count(act.__name__, error)
        if death is not None and death.active():
            death.cancel()
        if not client.host.up:
            client.open()

    async def _enter(self, client: ClusterClient) -> bool:
        """Connect a client; whether that worked."""
        try:
            await client.enter()
        except DFSError as error:
            self._count("connect", error)
            return False
        return True

    def _name(self, client: ClusterClient, dice: Dice) -> str:
        owner = "shared" if dice.chance(self.plan.shared) else client.host.name
        return f"{owner}/{dice.below(self.plan.names)}"

    def _content(self, dice: Dice) -> bytes:
        """Draw the content of a file, in which about every fourth block is zeros.  Many lengths are close to the size
        of a chunk (S45).
        """
        if self.plan.small:
            return dice.content(dice.below(2))
        chunk = self.plan.settings.chunk_size
        length = dice.pick([0, 1, chunk - 1, chunk, chunk + 1, 2 * chunk, dice.below(6 * chunk)])
        content = dice.content(length)
        blocks = (content[start : start + BLOCK] for start in range(0, length, BLOCK))
        return b"".join(block if block[0] % 4 else bytes(len(block)) for block in blocks)

    async def _upload(self, client: ClusterClient, dice: Dice) -> None:
        name = self._name(client, dice)
        content = self._content(dice)
        chunk_size = self.plan.settings.chunk_size
        if self.plan.large_chunks and dice.chance(0.5):
            self._contents[digest_of(content, self.plan.settings.large_chunk)] = hashlib.sha256(content).hexdigest()
            growing = from_iterator(self._stream(client, dice, content), chunk_size)
            await self._try_upload(client, name, content, client.files.upload(growing, name))
            return
        if dice.chance(0.3):
            stream = self._stream(client, dice, content)
            await self._try_upload(client, name, content, client.files.upload(stream, name, chunk_size=chunk_size))
            return
        path = client.put_local(content)
        await self._upload_file(client, dice, name, content, path)
        remove_file(client.host.disk, path)

    def _stream(self, client: ClusterClient, dice: Dice, content: bytes) -> AsyncIterator[bytes]:
        """Wrap content as a stream of unknown length, sometimes so slow that the lease of the upload must be renewed
        (S40).
        """
        if dice.chance(0.8):
            return pieces_of(content, 1 + dice.below(100_000))
        rest = dice.between(0.2, 0.7) * self.plan.settings.upload_ttl
        return pieces_of(content, len(content) // 2 + 1, lambda: deferLater(client.host.reactor, rest))

    async def _upload_file(self, client: ClusterClient, dice: Dice, name: str, content: bytes, path: str) -> None:
        chunk_size = self.plan.settings.chunk_size
        death = self.world.clock.callLater(dice.between(0.0, 0.2), client.host.kill) if dice.chance(0.15) else None
        await self._try_upload(client, name, content, client.files.upload(path, name, chunk_size=chunk_size))
        if death is not None and death.active():
            death.cancel()
        if not client.host.up:  # killed in the middle: it goes on where it stopped (S40)
            client.open()
            if not await self._enter(client):
                return
            upload = client.files.upload(path, name, chunk_size=chunk_size)
            await self._try_upload(client, name, content, upload, again=True)

    async def _upload_many(self, client: ClusterClient, dice: Dice) -> None:
        """Upload small and medium files at once, so that they share requests; a name may come twice."""
        uploads: list[Deferred[None]] = []
        chunk_size = self.plan.settings.chunk_size
        medium = min(200_000, chunk_size - 1) if chunk_size > MAX_SMALL else 200_000  # one chunk, where that can be
        for _ in range(2 + dice.below(8)):
            name = self._name(client, dice)
            length = dice.pick([0, 1, 4096, MAX_SMALL - 1, MAX_SMALL, medium])
            content = dice.content(dice.below(2) if self.plan.small else length)
            upload = client.files.upload(_hashed(content) if len(uploads) % 2 else content, name, chunk_size=chunk_size)
            uploads.append(Deferred.fromCoroutine(self._try_upload(client, name, content, upload)))
        await gatherResults(uploads, consumeErrors=True)

    async def _try_upload(
        self, client: ClusterClient, name: str, content: bytes, upload: Coroutine[Any, Any, Any], again: bool = False
    ) -> None:
        digest = hashlib.sha256(content).hexdigest()
        self._contents[digest_of(content, self.plan.settings.chunk_size)] = digest
        operation = self.history.begin(client.host.name, Kind.UPLOAD, name, digest, self.world.clock.now, again)

        async def stored() -> None:
            self.acknowledged.check((await upload).file_id)

        await self._end(client, operation, stored(), FileExists)

    async def _delete(self, client: ClusterClient, dice: Dice) -> None:
        name = self._name(client, dice)
        operation = self.history.begin(client.host.name, Kind.DELETE, name, "", self.world.clock.now)
        await self._end(client, operation, client.files.delete(name), FileNotFound)

    async def _rename(self, client: ClusterClient, dice: Dice) -> None:
        """Rename a file, maybe to a name that is taken."""
        name = self._name(client, dice)
        target = self._name(client, dice)
        replace = dice.chance(0.5)
        if name == target:
            return
        history = self.history
        client_name = client.host.name
        now = self.world.clock.now
        left = history.begin(client_name, Kind.LEAVE, name, "", now)
        came = history.begin(client_name, Kind.REPLACE if replace else Kind.ARRIVE, target, ANY, now)

        async def rename() -> None:
            try:
                info = await client.files.rename(name, target, replace=replace)
            except FileExists:
                history.end(came, Outcome.REFUSED)
                history.end(left, Outcome.NOTHING)
                raise
            except FileNotFound:
                history.end(came, Outcome.NOTHING)
                raise
            history.end(came, Outcome.DONE, self._contents[info.digest])

        await self._end(client, left, rename(), FileNotFound)

    async def _download(self, client: ClusterClient, dice: Dice) -> None:
        name = dice.pick(self.history.names() or ["nothing"])
        if dice.chance(0.5):
            await self.read(client, name)
            return
        operation = self.history.begin(client.host.name, Kind.READ, name, "", self.world.clock.now)
        path = f"{LOCAL}/out-{operation.number}"
        client.host.disk.make_folders(LOCAL)

        async def fetch() -> str:
            await client.files.download(name, path)
            return hashlib.sha256(peek(client.host.disk, path) or b"").hexdigest()

        await self._end(client, operation, fetch(), FileNotFound)
        remove_file(client.host.disk, path)

    async def read(self, client: ClusterClient, name: str) -> Outcome:
        """Read a whole file into memory; returns the outcome."""
        operation = self.history.begin(client.host.name, Kind.READ, name, "", self.world.clock.now)

        async def fetch() -> str:
            return hashlib.sha256(await client.download(name)).hexdigest()

        await self._end(client, operation, fetch(), FileNotFound)
        return operation.outcome

    async def _read_many(self, client: ClusterClient, dice: Dice) -> None:
        """Open and read several files at once, so that small ones share requests."""
        names = self.history.names() or ["nothing"]
        await gatherResults([Deferred.fromCoroutine(self._open(client, dice.pick(names))) for _ in range(6)])

    async def _open(self, client: ClusterClient, name: str) -> None:
        operation = self.history.begin(client.host.name, Kind.READ, name, "", self.world.clock.now)

        async def fetch() -> str:
            file = await client.files.open(name)
            if not self.plan.large_chunks:
                return hashlib.sha256(await file.read()).hexdigest()
            digest = hashlib.sha256()

            async def write(piece: bytearray) -> None:
                digest.update(piece)

            def borrow(held: int, more: int) -> bool:
                return held + more <= 3 * memory

            memory = 70_000 << operation.number % 3  # by shards, or by ranges of them
            await file.stream(write, memory=memory, borrow=borrow if operation.number % 2 else None)
            return digest.hexdigest()

        await self._end(client, operation, fetch(), FileNotFound)

    async def _stat(self, client: ClusterClient, dice: Dice) -> None:
        """Ask for the size of a file."""
        name = dice.pick(self.history.names() or ["nothing"])
        try:
            await client.run(client.files.stat(name))
        except (DFSError, HostDown) as error:
            self._count("stat", error)
        else:
            self._count("stat", None)

    async def _list(self, client: ClusterClient, dice: Dice) -> None:
        """List names page by page."""
        prefix = dice.pick(["", "shared/", f"{client.host.name}/"])
        size = dice.pick([1, 2, 3, 1000])

        async def fetch() -> None:
            token = b""
            while True:
                page = await client.files._context.read(ListFiles(prefix, token, size), FilePage)
                token = page.token
                if not token:
                    return

        try:
            await client.run(fetch())
        except (DFSError, HostDown) as error:
            self._count("list", error)
        else:
            self._count("list", None)

    async def _end(
        self, client: ClusterClient, operation: Operation, doing: Coroutine[Any, Any, Any], refusal: type[DFSError]
    ) -> None:
        """Wait for an operation, and record its outcome in the history."""
        try:
            found = await client.run(doing)
        except refusal as error:
            self.history.end(operation, Outcome.REFUSED)
            self._count(operation.kind.value, error)
        except BadRequest as error:
            self.history.end(operation, Outcome.UNKNOWN)
            self.durability.violated(f"a client made no sense to a server: {error} in {operation}")
        except (DFSError, HostDown) as error:
            self.history.end(operation, Outcome.UNKNOWN)
            self._count(operation.kind.value, error)
        except Exception as error:  # noqa: BLE001 - anything else is a defect of the client, and the run tells it
            self.history.end(operation, Outcome.UNKNOWN)
            self.durability.violated(f"a client met {type(error).__name__}: {error} in {operation}")
        else:
            self.history.end(operation, Outcome.DONE, found if operation.kind is Kind.READ else None)
            self._count(operation.kind.value, None)

    def _count(self, what: str, error: Exception | None) -> None:
        outcome = "done" if error is None else type(error).__name__
        self.counts[f"{what} {outcome}"] += 1
        self.world.note(f"operation {what} {outcome}")

    async def _write_soon(self, client: ClusterClient) -> None:
        """Upload one more file, now that the cluster is whole again."""
        settings = self.plan.settings
        began = self.world.clock.now
        content = Dice(self.world.random("last write")).content(settings.chunk_size + 1)
        path = client.put_local(content)
        if await self._enter(client):
            upload = client.files.upload(path, "last/write", chunk_size=settings.chunk_size)
            await self._try_upload(client, "last/write", content, upload)
        waited = self.world.clock.now - began
        limit = max(ELECTIONS * 2 * settings.election_ticks * settings.tick, MIN_RECOVERY_SECONDS)
        if waited > limit:
            self.durability.violated(f"a fresh write took {waited:.1f} s, more than {limit:g}")
        if not any(operation.outcome is Outcome.DONE for operation in self.history.of("last/write")):
            self.durability.violated("a fresh write failed though all was well again")

    def _check_exits(self) -> None:
        """Check that no server ended by itself without a fault that explains it."""
        context = self.faults.context
        for name, node in self.cluster.nodes.items():
            ends = [each for each in node.fatal if not (name in context.squeezed and "No space left" in str(each))]
            if ends and name not in context.excused:
                self.durability.violated(f"{name} ended by itself: {ends[0]}")

    async def _read_back(self, reader: ClusterClient) -> None:
        """Read every name once more with a new client; no read may fail."""
        for name in self.history.names():
            if await self.read(reader, name) is Outcome.UNKNOWN:
                self.durability.violated(f"{name!r} could not be read after all was well again")


def digest_of(content: bytes, chunk_size: int) -> bytes:
    """Compute the digest that a file with this content must have; see :func:`dfs.protocol.values.file_digest`."""
    chunks = (content[start : start + chunk_size] for start in range(0, len(content), chunk_size))
    return file_digest(b"".join(hashlib.sha256(chunk).digest() for chunk in chunks))


async def pieces_of(
    content: bytes, length: int, rest: Callable[[], Awaitable[None]] | None = None
) -> AsyncIterator[bytes]:
    """Yield content in pieces of ``length`` bytes, and wait for ``rest`` after each."""
    for start in range(0, len(content), length):
        yield content[start : start + length]
        if rest is not None:
            await rest()


def run_plan(seed: int, plan: Plan, write_trace: Callable[[str], Any] | None = None) -> Result:
    """Carry out a whole run in this process; see World for ``write_trace``."""
    began = time.perf_counter()
    world = World(seed, write_trace)
    with LogCheck(world) as logs:
        workload = Workload(world, plan)
        durability = workload.durability
        try:
            limit = plan.seconds + plan.pace[1] + plan.think + GIVE_UP
            world.run_until(Deferred.fromCoroutine(workload.run()), limit)
        except (TimedOut, AssertionError) as error:
            durability.violated(f"the run did not end well: {error}")
        durability.stop()
    for message in logs.failures:
        durability.violated(message)
    faults = workload.faults.context
    return result_of(world, began, faults.counts, workload.counts, durability.violations, faults.schedule)


def run_seed(seed: int) -> Result:
    """Carry out the run of a seed."""
    return run_plan(seed, plan_of(seed))


def _hashed(content: bytes) -> bytes:
    """Attach the content's SHA-256 to it, as a gateway does once it has verified a signature."""
    early = EarlySha256()
    early.update(content)
    return with_hash(content, early.known_hash())
