"""Converts stored files to the redundancy policy of their folder: erasure coding, another code, or another number of
copies.

Files that may differ are marked in the tables (dfs.metaserver.apply.walks).  New and moved ones are examined soon, and
a review of the marks finds the others.  Each chunk that differs goes through these steps, of which any may be the last
(dfs.metaserver.apply.chunks.shards):

1. The targets of the new pieces are recorded.
2. A node that holds a piece writes the new ones (a RECODE job), and they are recorded.
3. Another node reads all new pieces and decodes them to the committed SHA-256 (a RECODE job without outputs).
4. The new scheme comes into force, and the former pieces are retired.
5. Their nodes are ordered to delete them, by number.

A leader that finds retired pieces which it did not retire itself begins with step 3.  Repair comes first: no chunk is
begun while another one lacks a piece that it could get.

Only a chunk that cannot be read at all comes before repair.  If enough pieces of another scheme are recorded, they are
proven and adopted as they are.  Retired pieces that were not deleted yet are first served again, under new numbers.
"""

from collections import Counter
from collections.abc import Callable, Coroutine, Iterable, Sequence
from itertools import islice, takewhile
from statistics import median_low
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred, DeferredList, FirstError, gatherResults
from twisted.logger import Logger

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import (
    MAX_MOVES,
    AdoptScheme,
    BeginPieces,
    ChunkKey,
    FollowFolder,
    Mark,
    PlacedPiece,
    SetCopies,
    SwitchScheme,
    Trimmed,
    TrimmedReplicas,
    UnmarkFiles,
)
from dfs.metaserver.healing import conversion
from dfs.metaserver.healing.conversion import Nodes
from dfs.metaserver.leader.jobs import make_job
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables import conversions, walks
from dfs.metaserver.tables.conversions import Pieces, Walked
from dfs.metaserver.tables.queries import Key
from dfs.metaserver.tables.records import Check
from dfs.protocol.digests import is_fast
from dfs.protocol.errors import DFSError, ReplicaCorrupt
from dfs.protocol.messages import (
    EventKind,
    Job,
    JobKind,
    JobResult,
    PieceOrder,
    Recode,
    Recoded,
    Removal,
    RemovalKind,
    Survivor,
)
from dfs.protocol.redundancy import Policy, Scheme, piece_length
from dfs.protocol.values import PROOF_FOLLOWS, FileId, Generation, NodeNumber
from dfs.raft.errors import RaftError

_log = Logger()

CHUNKS_PER_NODE = 32  # under way at once; most of them wait for a heartbeat
BYTES_PER_NODE = 128 << 20  # of these chunks; a repair may have to wait behind them
MAX_CONVERTING_CHUNKS = 512
CLIENT_SLOWDOWN = 4  # by so much less is under way while clients are at work, unless space is short
SHORT_OF_SPACE = 0.1
JOB_TIMEOUT = 180.0
MAX_WRITE_TRIES = 3  # to write the pieces of a chunk, before it is left to a later review
FILES_PER_STEP = 64  # of one queue that are examined together
SLICE_SECONDS = 0.05  # seconds: after a page of the review that took longer, the tables serve others for a while


class Blocked(Exception):
    """Raised when a chunk cannot be converted now.  The message says why."""


async def round(leader: Leader) -> bool:
    """Find chunks that differ from their policy, and start their conversions.  Returns whether more work is waiting."""
    state = leader.conversions
    services = leader.services
    if state.has_policies is None:
        state.has_policies = bool(await leader.policies()) or bool(state.has_policies)
    if state.running:
        state.round(services.seconds(), set(filter(leader.is_alive, services.roster.numbers())))
    state.restore_again_if_due(services.seconds())
    state.begin_review_if_due(services.seconds())

    has_files = state.review or state.new_files or state.moved or state.converted
    if not (has_files or state.waiting or state.doubtful or state.urgent) or not leader.has_inventories():
        return False
    await _settle_doubts(leader)
    has_more = await _find(leader)
    if (state.waiting or state.urgent) and leader.active:
        _begin(leader)
    return has_more or bool(state.doubtful)


async def _settle_doubts(leader: Leader) -> None:
    """Read the chunks that may be unreadable or have spare pieces, and queue those that need work."""
    state = leader.conversions
    views = _nodes(leader).views if state.doubtful else {}
    for _ in range(min(FILES_PER_STEP, len(state.doubtful))):
        key, _ = state.doubtful.popitem(last=False)
        if (chunk := await leader.services.database.read_stale(conversions.pieces, *key)) is None:
            continue
        if conversion.substitute(chunk, views) or conversion.restorable(chunk, views):
            state.hurry(key)
        elif conversion.has_leftovers(chunk, leader.may_delete):
            state.offer(key)


async def _find(leader: Leader) -> bool:
    """Examine the queued files that are due, and one page of the review.  Returns whether to go on at once."""
    state = leader.conversions
    now = leader.services.seconds()
    moved = list(islice(state.moved, FILES_PER_STEP))
    converted = list(islice(state.converted, FILES_PER_STEP))
    new = list(takewhile(lambda each: state.new_files[each] <= now, islice(state.new_files, FILES_PER_STEP)))
    for queue, file_ids in ((state.moved, moved), (state.converted, converted), (state.new_files, new)):
        for file_id in file_ids:
            del queue[file_id]
    try:
        await _together(leader, (_trace(leader, each) for each in moved))
        fresh = (_check_new(leader, each, each in moved) for each in dict.fromkeys(moved + new))
        await _together(leader, [*fresh, *(_check(leader, each) for each in converted)])
    except DFSError, RaftError:
        state.events_missed()
        raise
    return await _review(leader) or bool(state.moved or state.converted) or len(new) == FILES_PER_STEP


async def _review(leader: Leader) -> bool:
    """Run one step of the review of files.  Returns whether the next step should follow at once."""
    state = leader.conversions
    services = leader.services
    review = state.review
    if review is None or (state.is_crowded and not state.is_tracing):
        return False

    began = services.seconds()
    examine = _trace if review.check is Check.SHARING else _check
    file_ids = await services.database.read_stale(walks.marked, review.check, review.after, FILES_PER_STEP)
    await _together(leader, (examine(leader, each) for each in file_ids))
    seconds = services.seconds() - began
    review.seconds += seconds
    state.has_marks |= bool(file_ids)

    if len(file_ids) == FILES_PER_STEP:
        review.after = file_ids[-1]
    elif review.check is Check.SHARING:
        review.check = Check.SCHEME
        review.after = 0
    elif state.review is review:
        state.end_review(services.seconds())
    return seconds < SLICE_SECONDS


async def _together(leader: Leader, checks: Iterable[Coroutine[Any, Any, Mark | None]]) -> None:
    """Examine several files concurrently, so that their commands share syncs of the log.  Then unmark the files that
    need no more work.
    """
    leader.conversions.is_examining = True
    try:
        marks = await gatherResults([Deferred.fromCoroutine(each) for each in checks], consumeErrors=True)
        if settled := tuple(filter(None, marks)):
            await leader.services.database.propose(UnmarkFiles(settled), Changed)
    except FirstError as error:
        error.subFailure.raiseException()
    finally:
        leader.conversions.is_examining = False


async def _trace(leader: Leader, file_id: int) -> Mark | None:
    """Apply the policy of a file's folder to the bytes that the file shares with others.  Returns the file's mark as it
    was before, for the caller to remove.
    """
    marks: list[int] = []
    at: Key | None = (file_id, 0)
    while at is not None:
        found = await leader.services.database.read_stale(conversions.trace, at, True, {})
        await follow_and_recount(leader, found)
        at = found.next
        marks = marks or [found.mark]
    return Mark(Check.SHARING, file_id, marks[0]) if marks[0] else None


async def _check_new(leader: Leader, file_id: int, is_moved: bool) -> Mark | None:
    """Check a new or moved file like :func:`_check`.  A short-lived file is left to the next review."""
    if await leader.services.database.read_stale(conversions.is_short_lived, file_id):
        return None
    return await _check(leader, file_id, is_moved)


async def _check(leader: Leader, file_id: int, is_moved: bool = False) -> Mark | None:
    """Queue the chunks of a file that differ from its policy.  If nothing is left to do, returns the file's mark as it
    was before, for the caller to remove.
    """
    mark: int | None = None
    at: Key | None = (file_id, 0)
    while at is not None:
        found = await leader.services.database.read_stale(conversions.walk, at, True)
        is_done = await follow_and_recount(leader, found)
        _queue(leader, found, is_moved)
        at = found.next
        if found.due or not is_done:
            mark = 0  # work is left, so the mark stays
        elif mark is None:
            mark = found.mark
    return Mark(Check.SCHEME, file_id, mark) if mark else None


async def follow_and_recount(leader: Leader, found: Walked) -> bool:
    """Record which folders share bytes, and give files the number of copies of their policy.  Returns False if some
    file has to wait, because its copies may not be reduced before all sharing is known.
    """
    state = leader.conversions
    propose = leader.services.database.propose
    for file_id, first_row in found.shared:
        await propose(FollowFolder(file_id, first_row), Changed)
    held = found.lowered if state.is_tracing or not found.is_traced else set()
    recounted = [each for each in found.recounted if each[0] not in held]
    for copies in sorted({copies for _, _, copies in recounted}):
        places: list[ChunkKey] = []
        for file_id, count, _ in (each for each in recounted if each[2] == copies):
            for index in range(max(1, count)):
                if len(places) == MAX_MOVES:
                    await propose(SetCopies(copies, tuple(places)), Changed)
                    places = []
                places.append(ChunkKey(file_id, index))
        await propose(SetCopies(copies, tuple(places)), Changed)
    if held:
        state.review_soon()
    return not held


def _queue(leader: Leader, found: Walked, is_moved: bool) -> None:
    """Queue the chunks that a page of a walk has found, or note why they cannot be converted now."""
    state = leader.conversions
    nodes = _nodes(leader) if found.due else Nodes({}, {})
    blocked = {goal for goal in {due.goal for due in found.due} if not nodes.can_hold(leader.attainable(goal))}
    for due in found.due:
        if due.has_spare_pieces:
            state.doubt(due.key)
        if due.is_exposed:
            state.expose(due.key)
        if due.length and due.goal in blocked:
            state.failed(due.key, due.length, _too_few(due.goal))
        elif not state.offer(due.key, due.length, is_moved and due.is_exposed):
            state.failed(due.key, due.length, "")


def _begin(leader: Leader) -> None:
    """Start the conversions of waiting chunks, as far as the limits on chunks and bytes allow."""
    state = leader.conversions
    views = leader.views()
    is_short = sum(view.free for view in views) < SHORT_OF_SPACE * sum(view.total for view in views)
    yields_to_clients = any(view.clients for view in views) and not is_short
    share = len(views) / (CLIENT_SLOWDOWN if yields_to_clients else 1)
    budget = 0.0  # the bytes that may still be begun
    if views:
        allowed = min(share * BYTES_PER_NODE, median_low(view.free for view in views))
        budget = allowed - sum(state.running.values())
    if budget <= 0 and state.running:
        return

    is_repairing = leader.repair_planner.is_short()
    for _ in range(min(MAX_CONVERTING_CHUNKS, int(share * CHUNKS_PER_NODE)) - len(state.running)):
        if (key := state.take(is_repairing)) is None:
            break
        length = state.running[key]
        Deferred.fromCoroutine(_convert(leader, key))  # type: ignore[unused-awaitable]  # it raises nothing
        budget -= length
        if budget <= 0:
            break


async def _convert(leader: Leader, key: Key) -> None:
    """Convert one chunk, note the outcome, and queue it again if more is left to do."""
    state = leader.conversions
    chunk = None
    work = Conversion(leader, key)
    try:
        await work.run()
        chunk = await leader.services.database.read_stale(conversions.pieces, *key)
        state.done(key)
    except (Blocked, DFSError, RaftError) as error:
        _log.debug("chunk {key} is converted later: {error}", key=key, error=error)
        state.failed(key, state.running[key], str(error))
    except Exception:  # noqa: BLE001 - a defect in one conversion must not end the others
        _log.failure("the conversion of chunk {key} failed", key=key)
        state.failed(key, state.running[key], "a conversion failed; the leader's log says how")
    del state.running[key]
    if chunk is None:
        return

    if chunk.goal.scheme != chunk.scheme:  # the goal changed, and a review may have passed it by
        state.offer(key, chunk.chunk.length)
    elif work.has_converted and conversion.has_leftovers(chunk, leader.may_delete):
        state.offer(key)  # a copy for the former scheme has arrived after the switch
    elif work.has_switched:
        state.was_converted(key)


def _nodes(leader: Leader) -> Nodes:
    roster = leader.services.roster
    entries = ((number, roster.entry(number)) for number in roster.numbers())
    machines = {number: entry.record.machine for number, entry in entries if entry is not None}
    return Nodes({number: leader.view(number) for number in machines}, machines)


def _too_few(goal: Policy) -> str:
    limit = f", at most {goal.per_machine} on a machine" if goal.per_machine < goal.scheme.pieces else ""
    return f"{goal.scheme} needs {goal.scheme.pieces} working disks with free space{limit}"


class Conversion:
    """Converts one chunk to its target scheme.  Raises Blocked, DFSError, RaftError."""

    def __init__(self, leader: Leader, key: Key) -> None:
        self._leader = leader
        self._key = key
        self._database = leader.services.database
        self._state = leader.conversions
        self._avoid: set[int] = set()  # nodes at which a write failed
        self._writer = 0
        self.has_converted = self.has_switched = False

    async def run(self) -> None:
        for tries_left in reversed(range(MAX_WRITE_TRIES + 1)):
            chunk = await self._read()
            if chunk is not None and await self._restore(chunk):
                chunk = await self._read()
            if chunk is None:
                return

            if found := conversion.substitute(chunk, _nodes(self._leader).views):
                await self._adopt(chunk, *found)
                return
            if chunk.goal.scheme == chunk.scheme:
                if conversion.has_leftovers(chunk, self._leader.may_delete):
                    await self._switch(chunk, Policy(chunk.scheme, chunk.scheme.pieces))
                return

            is_sharing_unknown = self._state.is_tracing or not chunk.is_traced
            lowers_safety = chunk.goal.scheme.parity < chunk.scheme.parity
            if is_sharing_unknown and lowers_safety:
                raise Blocked("")  # a file of a safer folder may yet be found to show it

            _, missing = conversion.present(chunk, chunk.goal, _nodes(self._leader))
            if not missing:
                await self._switch(chunk, chunk.goal)
                return
            failure = await self._write(chunk) if tries_left else ""
            if tries_left == 1 and failure:
                raise Blocked(failure)
        raise Blocked("the new pieces were written, but could not be recorded")

    async def _read(self) -> Pieces | None:
        chunk = await self._database.read_stale(conversions.pieces, *self._key)
        self._leader.check()
        if chunk is not None and chunk.goal.scheme != chunk.scheme:  # an event queues a chunk without its length
            self._state.offer(self._key, chunk.chunk.length)
            goal = self._leader.attainable(chunk.goal)
            if goal != chunk.goal and not conversion.survives_a_machine(chunk, _nodes(self._leader)):
                return evolve(chunk, goal=goal)  # a full machine is no reason to make a stored chunk less safe
        return chunk

    async def _write(self, chunk: Pieces) -> str:
        """Order a chunk server to write the missing pieces.  Returns why that failed, or "" on success."""
        leader = self._leader
        nodes = _nodes(self._leader)
        targets = conversion.targets(chunk, chunk.goal, nodes, self._avoid, leader.services.runtime.random.random)
        if targets is None:
            if conversion.has_leftovers(chunk, leader.may_delete):  # they may be what takes the places
                await self._switch(chunk, Policy(chunk.scheme, chunk.scheme.pieces))
            raise Blocked(_too_few(chunk.goal))
        sources = conversion.sources(chunk, nodes.views)
        if not conversion.is_readable(chunk, nodes.views):
            raise Blocked("a chunk cannot be read; `dfs fsck` names it")

        writer = self._writer = self._least_busy([node for _, node in sources], lambda node: node in self._avoid)
        length = piece_length(targets[0].index, chunk.chunk.length)
        leader.services.roster.promise(tuple(each.node for each in targets), length)
        await self._wait_for_rate(writer, targets, length)

        self._state.writing[chunk.file_id] += 1
        try:
            if not (await self._database.propose(BeginPieces(*self._key, tuple(targets)), Changed)).count:
                return "the file was deleted"
            known = {index: piece.record.sha256 for index, piece in chunk.by_index.items() if piece.numbers}
            outputs = tuple(self._to_write(chunk, to, known.get(to.index)) for to in targets)
            recode = Recode(self._to_read(chunk, sources), outputs, chunk.goal.scheme.parity)
            result = await self._recode(writer, chunk, recode)
        finally:
            self._state.writing -= Counter([chunk.file_id])

        failed = result.recoded.failed if result and result.recoded else ()
        self._avoid.update(each.node for each in failed if each.index in {target.index for target in targets})
        return self._failure(writer, result)

    async def _switch(self, chunk: Pieces, goal: Policy) -> None:
        """Verify the pieces of a scheme, make it the chunk's scheme, and remove all other pieces."""
        leader = self._leader
        pieces, missing = conversion.present(chunk, goal, _nodes(leader))
        if missing:
            raise Blocked("former pieces of a chunk are kept until all its disks work again")

        # The proof should not depend on the node that wrote the pieces.
        old = {node for _, node in conversion.sources(chunk, _nodes(leader).views)}
        candidates = {piece.node for piece in pieces} - {self._writer} or old - {self._writer} or {self._writer}
        prover = self._least_busy(sorted(candidates), old.__contains__)
        sources = self._to_read(chunk, [(piece.index, piece.node) for piece in pieces])
        lacks_fast_hashes = goal.scheme.is_coded and not all(is_fast(each.sha256) for each in sources)
        result = await self._recode(prover, chunk, Recode(sources, wants_fast_hashes=lacks_fast_hashes))
        if failure := self._failure(prover, result):
            if result and result.code == ReplicaCorrupt.code and result.recoded == Recoded():
                await self._discard(chunk, goal.scheme, failure)
            raise Blocked(failure)

        fast_hashes = result.recoded.fast_hashes if result and result.recoded else ()
        command = SwitchScheme(*self._key, goal.scheme, goal.per_machine, tuple(pieces), fast_hashes)
        if not (await self._database.propose(command, Changed)).count:
            raise Blocked("a new piece was lost or moved before it came into force")
        self.has_switched = True
        if goal.scheme != chunk.scheme:
            self.has_converted = True
            leader.activity.add(EventKind.COPIED, 0, chunk.chunk.length, f"converted to {goal.scheme}")
        await self._remove_retired(goal.scheme, pieces)

    async def _restore(self, chunk: Pieces) -> bool:
        """Order the nodes to serve the retired pieces of an unreadable chunk again.  Returns whether there were any."""
        orders = []
        for index, node in conversion.restorable(chunk, _nodes(self._leader).views):
            piece = chunk.by_index[index].record
            job = make_job(0, JobKind.RESTORE, chunk.file_id, index, piece.generation, piece.length, piece.sha256)
            orders.append(self._order(node, job))
            self._state.restoring(self._key)
        await DeferredList(orders)
        return bool(orders)

    async def _adopt(self, chunk: Pieces, scheme: Scheme, pieces: Sequence[PlacedPiece]) -> None:
        """Rescue an unreadable chunk: verify enough pieces of another scheme, and make that the chunk's scheme.  A
        later review finds the pieces that are still missing.
        """
        prover = self._least_busy([piece.node for piece in pieces], lambda _: False)
        result = await self._recode(prover, chunk, Recode(self._to_read(chunk, [(p.index, p.node) for p in pieces])))
        if failure := self._failure(prover, result):
            raise Blocked(failure)
        if not (await self._database.propose(AdoptScheme(*self._key, scheme, tuple(pieces)), Changed)).count:
            raise Blocked("a piece was lost or moved before it came into force")
        self._state.is_incomplete = True
        self._leader.activity.add(EventKind.COPIED, 0, chunk.chunk.length, "recovered from pieces of another scheme")

    async def _discard(self, chunk: Pieces, scheme: Scheme, why: str) -> None:
        """
        Handle shards that are intact one by one, but together fail their proof.  New shards are removed, to be made
        again later.
        """
        _log.error("the shards of chunk {key} failed their proof: {why}", key=self._key, why=why)
        if scheme != chunk.scheme:
            await self._switch(chunk, Policy(chunk.scheme, chunk.scheme.pieces))

    async def _remove_retired(self, scheme: Scheme, proven: Sequence[PlacedPiece]) -> None:
        leader = self._leader
        chunk = await self._read()
        if chunk is None or chunk.scheme != scheme:
            return

        file_id = FileId(chunk.file_id)
        generation = Generation(chunk.chunk.generation)
        survivors = tuple(Survivor(NodeNumber(piece.node), piece.number) for piece in proven)
        going = [each for each in conversion.retired(chunk) if leader.may_delete(each[1])]
        orders = []
        for index, node, record in going:
            replica = file_id, index, generation, NodeNumber(node), record.number
            proof = generation, survivors, leader.term, record.evidence
            removal = leader.grants.removal(Removal(RemovalKind.RECODED, *replica, *proof, 0, bytes(32)))
            orders.append(self._order(node, make_job(0, JobKind.TRIM, file_id, index, generation, removal=removal)))

        results: list[Any] = await DeferredList(orders)
        gone = [each for each, (_, result) in zip(going, results, strict=True) if result and not result.code]
        if gone:
            trimmed = tuple(Trimmed(node, file_id, index, record.number) for index, node, record in gone)
            await self._database.propose(TrimmedReplicas(trimmed), Changed)

    # ---- jobs

    def _least_busy(self, nodes: Sequence[int], is_last: Callable[[int], bool]) -> int:
        is_sound = _nodes(self._leader).is_sound
        return min(nodes, key=lambda node: (not is_sound(node), is_last(node), self._state.busy[node]))

    async def _wait_for_rate(self, writer: int, targets: Sequence[PlacedPiece], length: int) -> None:
        """Wait until the rate limit allows the write.  Conversions share DFS_MOVE_RATE and DFS_NODE_MOVE_RATE with
        repair.
        """
        leader = self._leader
        limit = self._leader.rate_limit
        seconds = self._leader.services.seconds
        while not limit.is_open(seconds()) or limit.wait(writer, 0, seconds()):
            await self._state.next_round()
        leader.check()
        for target in targets:
            limit.began(writer, target.node, length, seconds())

    def _to_write(self, chunk: Pieces, target: PlacedPiece, sha256: bytes | None) -> PieceOrder:
        """Build the order to write one piece.  A shard that the present scheme shares with the goal counts before the
        verification, so its node reads it back after writing.
        """
        evidence = 0 if target.index in chunk.scheme.indexes(chunk.index) else PROOF_FOLLOWS
        place = chunk.file_id, chunk.chunk.generation, target.index, target.node
        return self._leader.piece_to_write(*place, sha256, evidence)

    def _to_read(self, chunk: Pieces, held: Sequence[tuple[int, int]]) -> tuple[PieceOrder, ...]:
        return self._leader.pieces_to_read((index, node, chunk.by_index[index].record.sha256) for index, node in held)

    def _recode(self, node: int, chunk: Pieces, recode: Recode) -> Deferred[JobResult | None]:
        record = chunk.chunk
        now = self._leader.services.seconds()
        read = sorted(recode.sources, key=lambda each: each.target.node != node)
        for source in read[: chunk.scheme.data] if recode.outputs else read:
            if source.target.node != node:
                self._leader.rate_limit.began(source.target.node, node, piece_length(source.index, record.length), now)
        fields = JobKind.RECODE, chunk.file_id, chunk.index, record.generation, record.length, record.sha256
        return self._order(node, make_job(0, *fields, recode=recode))

    def _order(self, node: int, job: Job) -> Deferred[JobResult | None]:
        self._leader.check()
        deadline = self._leader.services.seconds() + JOB_TIMEOUT
        number, result = self._state.expect(node, deadline)
        self._leader.jobs.put(node, evolve(job, job=number), deadline)
        return result

    def _failure(self, node: int, result: JobResult | None) -> str:
        name = self._leader.services.roster.name(node)
        if result is None:
            return f"{name} did not finish a job"
        return f"{name}: {result.message}" if result.code else ""
