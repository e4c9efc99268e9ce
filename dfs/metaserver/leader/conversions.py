"""What one leadership knows of conversions: the chunks that wait, the walk that finds them, and their jobs."""

from __future__ import annotations

from collections import Counter, OrderedDict, deque

from attrs import define, field
from twisted.internet.defer import Deferred

from dfs.metaserver.tables.queries import Key
from dfs.protocol.messages import JobResult

MAX_WAITING = 20_000  # chunks, and as many new files; a later walk finds the others
DELAY = 10.0  # seconds for which a new file is left alone, because many are deleted at once
WALK_EVERY = 3600.0
SOONEST, LATEST = 2.0, 600.0  # seconds until the next walk while something is left; doubled each time
REST = 10.0  # the pause after a walk is at least so many times as long as its reads took
STALE_POLICY = 60.0  # seconds after a change within which writers may still follow the former policy


@define
class Walk:
    """Two passes over all files.  The first traces which folders show shared bytes.  Only then can the second know that
    no folder needs a chunk as safe as it is.

    :ivar traced: see dfs.metaserver.tables.conversions.trace; None in the second pass.
    :ivar at: where it goes on.
    :ivar left: chunks that could not be converted, because of ``obstacle`` or a full queue, with their bytes.
    :ivar more: the bytes of further such chunks, beyond MAX_WAITING.
    """

    at: Key = (0, 0)
    traced: dict[tuple[int, str], int] | None = field(factory=dict)
    seconds: float = 0.0
    left: dict[Key, int] = field(factory=dict)
    more: int = 0
    obstacle: str = ""


@define
class Conversions:
    """:ivar waiting, running: chunks, with the bytes that are to be converted.
    :ivar doubtful: chunks that may be unreadable although pieces of another scheme could give them.
    :ivar urgent: those for which that is so.  They come first, even before repair.
    :ivar exposed: chunks that survive fewer lost disks than they will after their conversion.
    :ivar moved: files whose bytes may follow other folders than before.
    :ivar new_files: when each is due, and the chunk at which to go on.
    :ivar has_policies: whether any folder has one; None until that was read.
    :ivar walk, last_walk: the one that is under way, and the last that ended.
    :ivar is_incomplete: something was left out, so another walk is needed soon.
    :ivar is_looking: files that were taken from ``moved`` are being read.
    :ivar writing: files of which shards are being written.  Their garbage is not collected meanwhile.
    :ivar busy: how many of these jobs each node has.
    """

    next_job: int
    waiting: OrderedDict[Key, int] = field(factory=OrderedDict)
    running: dict[Key, int] = field(factory=dict)
    doubtful: OrderedDict[Key, None] = field(factory=OrderedDict)
    urgent: OrderedDict[Key, None] = field(factory=OrderedDict)
    exposed: set[Key] = field(factory=set)
    moved: OrderedDict[int, None] = field(factory=OrderedDict)
    new_files: deque[tuple[float, Key]] = field(factory=deque)
    has_policies: bool | None = None
    walk: Walk | None = None
    last_walk: Walk = field(factory=Walk)
    writing: Counter[int] = field(factory=Counter)
    busy: Counter[int] = field(factory=Counter)
    is_incomplete: bool = False
    is_looking: bool = False
    _has_missed_files: bool = False
    _walked: float | None = None
    _again: list[float] = field(factory=list)
    _rest: float = SOONEST
    _jobs: dict[int, tuple[int, float, Deferred[JobResult | None]]] = field(factory=dict)
    _sleeping: list[Deferred[None]] = field(factory=list)

    # ---- what there is to do

    def offer(self, key: Key, length: int = 0, is_first: bool = False) -> bool:
        """The chunk may need work.  Returns whether it is queued."""
        queue = self.running if key in self.running else self.waiting
        if queue is self.waiting and key not in queue and len(queue) >= MAX_WAITING * (1 + is_first):
            self.is_incomplete, self._rest = True, SOONEST
            return False
        queue[key] = max(length, queue.get(key, 0))
        if is_first and queue is self.waiting:
            self.waiting.move_to_end(key, last=False)
        return True

    def doubt(self, key: Key) -> None:
        """The chunk is lost, or has a piece that it does not need."""
        if len(self.doubtful) >= MAX_WAITING:
            self.is_incomplete = True
        elif key not in self.running:
            self.doubtful[key] = None

    def hurry(self, key: Key) -> None:
        if key not in self.running and len(self.urgent) < MAX_WAITING:
            self.urgent[key] = None

    def take(self, is_repairing: bool) -> Key | None:
        """The next chunk to be converted.  It counts as running from now on."""
        while queue := self.urgent or (None if is_repairing else self.waiting):
            key = next(iter(queue))
            self.urgent.pop(key, None)
            if key not in self.running:
                self.running[key] = self.waiting.pop(key, 0)
                return key
        return None

    def file_committed(self, file_id: int, now: float) -> None:
        if self.has_policies and len(self.new_files) < MAX_WAITING:
            self.new_files.append((now + DELAY, (file_id, 0)))
        elif self.has_policies:
            self._has_missed_files, self.is_incomplete, self._rest = True, True, SOONEST

    def file_moved(self, file_id: int) -> None:
        if self.has_policies is not False and len(self.moved) < MAX_WAITING:
            self.moved[file_id] = None
        elif self.has_policies:
            self.moved.clear()
            self.walk_again()

    def walk_again(self) -> None:
        """Some new or moved files were not heard of.  A walk that is under way cannot be trusted to find them."""
        self.walk, self.is_incomplete, self._rest = self.walk and Walk(), True, SOONEST
        self._has_missed_files = True

    def expose(self, key: Key) -> None:
        if len(self.exposed) < 2 * MAX_WAITING:
            self.exposed.add(key)

    def policy_changed(self, now: float) -> None:
        """Walk at once, and again when no writer follows the former policy any more."""
        self.has_policies, self.walk, self.last_walk = True, Walk(), Walk()
        self._again, self._rest = [now + STALE_POLICY], SOONEST
        self.waiting.clear()
        self.exposed.clear()

    def failed(self, key: Key, length: int, obstacle: str) -> None:
        """A chunk could not be converted.  A later walk finds it again."""
        walk = self.walk or self.last_walk
        walk.obstacle, self.is_incomplete = obstacle or walk.obstacle, True
        if len(walk.left) < MAX_WAITING:
            walk.left[key] = length
        else:
            walk.more += length

    def done(self, key: Key) -> None:
        """Progress may have made room for what was left, so the next walk comes soon."""
        if self.last_walk.left.pop(key, None) is not None:
            self._rest = SOONEST
        self.exposed.discard(key)

    def nodes_changed(self) -> None:
        """What could not be converted may have a place now."""
        self._rest = SOONEST

    def begin_walk_if_due(self, now: float) -> None:
        if self.walk is not None:
            return
        if self._walked is None:  # without a policy only leftovers are found, and they can wait
            self._walked = now - WALK_EVERY if self.has_policies else now
        rest = now - self._walked
        is_retry = self.is_incomplete and rest >= max(self._rest, REST * self.last_walk.seconds)
        is_planned = rest >= WALK_EVERY or any(now >= time for time in self._again)
        if is_planned or (is_retry and len(self.waiting) < MAX_WAITING // 10):
            self._rest = min(2 * self._rest, LATEST) if self.is_incomplete else SOONEST
            self.walk, self.is_incomplete, self._has_missed_files = Walk(), False, False
            self._again = [time for time in self._again if now < time]

    def end_walk(self, now: float) -> None:
        assert self.walk is not None
        self.last_walk, self.walk, self._walked = self.walk, None, now

    def waiting_bytes(self) -> tuple[int, int]:
        """Of all chunks that are known to wait, and of the exposed ones among them."""
        last, walk = self.last_walk, self.walk or self.last_walk
        known = last.left | walk.left | self.waiting | self.running
        return sum(known.values()) + max(last.more, walk.more), sum(map(known.__getitem__, self.exposed & known.keys()))

    @property
    def is_tracing(self) -> bool:
        return self.walk is not None and self.walk.traced is not None

    @property
    def is_counting(self) -> bool:
        """Whether more may wait than is known."""
        has_files = bool(self.new_files or self.moved) or self.is_looking or self._has_missed_files
        return self.has_policies is None or self.walk is not None or has_files

    # ---- jobs

    def expect(self, node: int, deadline: float) -> tuple[int, Deferred[JobResult | None]]:
        """The number of a new job, and its result.  That is None if the node does not report it in time."""
        self.next_job += 1
        self.busy[node] += 1
        self._jobs[self.next_job] = node, deadline, Deferred()
        return self.next_job, self._jobs[self.next_job][2]

    def __contains__(self, job: int) -> bool:
        return job in self._jobs

    def ended(self, job: int, result: JobResult | None) -> None:
        """Jobs that are not ours are ignored."""
        if job in self._jobs:
            node, _, waiting = self._jobs.pop(job)
            self.busy[node] -= 1
            waiting.callback(result)

    def next_round(self) -> Deferred[None]:
        self._sleeping.append(Deferred())
        return self._sleeping[-1]

    def round(self, now: float, living: set[int]) -> None:
        """Give up the jobs that are late or whose node is dead, and wake those who wait for the rate limit."""
        for job in [job for job, (node, until, _) in self._jobs.items() if until <= now or node not in living]:
            self.ended(job, None)
        sleeping, self._sleeping = self._sleeping, []
        for each in sleeping:
            each.callback(None)
