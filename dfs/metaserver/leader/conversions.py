"""The leader's state of conversions between schemes: the chunks that wait, the review that finds them, and their
jobs."""

from collections import Counter, OrderedDict

from attrs import define, field
from twisted.internet.defer import Deferred

from dfs.metaserver.tables.queries import Key
from dfs.metaserver.tables.records import Check, Stage
from dfs.protocol.messages import JobResult

MAX_WAITING = 20_000  # chunks, and as many new files; a later review finds the others
NEW_FILE_DELAY = 10.0  # seconds for which a new file is left alone, because many are deleted at once
RESTORE_INTERVAL = 60.0  # seconds; a disk that was full may have space by then
REVIEW_INTERVAL = 3600.0  # seconds, while files may be marked
MIN_REVIEW_PAUSE, MAX_REVIEW_PAUSE = (
    2.0,
    600.0,
)  # seconds until the next review while something is left; doubled each time
REST_FACTOR = 10.0  # the pause before it is at least so many times as long as the reads of the last one took


@define
class Walk:
    """The progress of this leader in one pass over all files (dfs.metaserver.background.walk).

    :ivar kept: when its place was last recorded.
    :ivar traced: see dfs.metaserver.tables.conversions.trace.
    """

    asked: int
    stage: Stage
    at: Key
    kept: float
    traced: dict[tuple[int, str], int] = field(factory=dict)


@define
class Review:
    """One pass over the marked files (dfs.metaserver.apply.walks).  Files that may share bytes come first, and no
    redundancy is lowered until they are done.

    :ivar after: the file id behind which it goes on.
    :ivar left: chunks that could not be converted, because of ``obstacle`` or a full queue, with their bytes.
    :ivar more: the bytes of further such chunks, beyond MAX_WAITING.
    """

    check: Check = Check.SHARING
    after: int = 0
    seconds: float = 0.0
    left: dict[Key, int] = field(factory=dict)
    more: int = 0
    obstacle: str = ""


@define
class Conversions:
    """Queues the chunks and files that may need a conversion, and tracks the jobs that convert them.

    :ivar waiting, running: chunks, with the bytes that are to be converted.
    :ivar doubtful: chunks that may be unreadable although pieces of another scheme could give them.
    :ivar urgent: those for which that is so.  They come first, even before repair.
    :ivar unrestored: unreadable chunks whose retired pieces were asked for.  They are doubted again after a while.
    :ivar exposed: chunks that survive fewer lost disks than they will after their conversion.
    :ivar moved: files whose bytes may follow other folders than before.
    :ivar new_files: when each is due.
    :ivar converted: files of which no further chunk waits.  They are examined again, to end their marks.
    :ivar has_policies: whether any folder has one; None until that was read.
    :ivar has_marks: files may be marked.  Otherwise no review is made.
    :ivar review, last_review: the one that is under way, and the last that ended.
    :ivar is_incomplete: something was left out, so another review is needed soon.
    :ivar is_examining: files that were taken from the queues are being read.
    :ivar writing: files of which shards are being written.  Their garbage is not collected meanwhile.
    :ivar busy: how many of these jobs each node has.
    """

    next_job: int
    waiting: OrderedDict[Key, int] = field(factory=OrderedDict)
    running: dict[Key, int] = field(factory=dict)
    doubtful: OrderedDict[Key, None] = field(factory=OrderedDict)
    urgent: OrderedDict[Key, None] = field(factory=OrderedDict)
    unrestored: set[Key] = field(factory=set)
    exposed: set[Key] = field(factory=set)
    moved: OrderedDict[int, None] = field(factory=OrderedDict)
    new_files: OrderedDict[int, float] = field(factory=OrderedDict)
    converted: OrderedDict[int, None] = field(factory=OrderedDict)
    has_policies: bool | None = None
    has_marks: bool = False
    walk: Walk | None = None
    review: Review | None = None
    last_review: Review = field(factory=Review)
    writing: Counter[int] = field(factory=Counter)
    busy: Counter[int] = field(factory=Counter)
    is_incomplete: bool = False
    is_examining: bool = False
    _has_missed_files: bool = True
    _restore_at: float = 0.0
    _reviewed: float = float("-inf")
    _rest: float = MIN_REVIEW_PAUSE
    _jobs: dict[int, tuple[int, float, Deferred[JobResult | None]]] = field(factory=dict)
    _sleeping: list[Deferred[None]] = field(factory=list)

    # ---- what there is to do

    def offer(self, key: Key, length: int = 0, is_first: bool = False) -> bool:
        """Queue a chunk that may need a conversion.  Returns False if the queue is full."""
        queue = self.running if key in self.running else self.waiting
        if queue is self.waiting and key not in queue and len(queue) >= MAX_WAITING * (1 + is_first):
            self.is_incomplete = True
            self._rest = MIN_REVIEW_PAUSE
            return False
        queue[key] = max(length, queue.get(key, 0))
        if is_first and queue is self.waiting:
            self.waiting.move_to_end(key, last=False)
        return True

    def doubt(self, key: Key) -> None:
        """Queue a check of a chunk that is lost, or has a piece that it does not need."""
        self.has_marks = True
        if len(self.doubtful) >= MAX_WAITING:
            self.is_incomplete = True
        elif key not in self.running:
            self.doubtful[key] = None

    def restoring(self, key: Key) -> None:
        if len(self.unrestored) < MAX_WAITING:
            self.unrestored.add(key)

    def restore_again_if_due(self, now: float) -> None:
        if now >= self._restore_at:
            self._restore_at = now + RESTORE_INTERVAL
            for key in sorted(self.unrestored - self.running.keys()):
                self.unrestored.remove(key)
                self.doubt(key)

    def hurry(self, key: Key) -> None:
        if key not in self.running and len(self.urgent) < MAX_WAITING:
            self.urgent[key] = None

    def take(self, is_repairing: bool) -> Key | None:
        """Take the next chunk to convert, which counts as running from now on.  During repair only urgent chunks are
        taken.
        """
        while queue := self.urgent or (None if is_repairing else self.waiting):
            key = next(iter(queue))
            self.urgent.pop(key, None)
            if key not in self.running:
                self.running[key] = self.waiting.pop(key, 0)
                return key
        return None

    def file_stored(self, file_id: int, now: float) -> None:
        self.has_marks = True
        if len(self.new_files) < MAX_WAITING:
            self.new_files.setdefault(file_id, now + NEW_FILE_DELAY)
        else:
            self.review_soon()

    def file_moved(self, file_id: int) -> None:
        self.has_marks = True
        if len(self.moved) < MAX_WAITING:
            self.moved[file_id] = None
        else:
            self.moved.clear()
            self.events_missed()

    def review_soon(self) -> None:
        """Schedule a review soon, because some marked files are in no queue."""
        self._has_missed_files = True
        self._rest = MIN_REVIEW_PAUSE

    def events_missed(self) -> None:
        """Schedule a review after changes of the tables were missed.  Files may have moved, so a running review starts
        again.
        """
        self.review = self.review and Review()
        self.review_soon()

    def expose(self, key: Key) -> None:
        if len(self.exposed) < 2 * MAX_WAITING:
            self.exposed.add(key)

    def policy_changed(self) -> None:
        """Drop the waiting chunks and start a new review, because their target scheme may have changed."""
        self.has_policies = True
        self.review = Review()
        self.last_review = Review()
        self._rest = MIN_REVIEW_PAUSE
        self.waiting.clear()
        self.exposed.clear()

    def failed(self, key: Key, length: int, obstacle: str) -> None:
        """Record that a chunk could not be converted, and why.  A later review finds it again."""
        review = self.review or self.last_review
        review.obstacle = obstacle or review.obstacle
        self.is_incomplete = True
        if len(review.left) < MAX_WAITING:
            review.left[key] = length
        else:
            review.more += length

    def done(self, key: Key) -> None:
        """Record that a chunk needs no more work.  If the last review had left it, others may fit now too, so the next
        review comes soon.
        """
        if self.last_review.left.pop(key, None) is not None:
            self._rest = MIN_REVIEW_PAUSE
        self.exposed.discard(key)

    def was_converted(self, key: Key) -> None:
        """Queue a file to be checked again once its last chunk is converted.  The chunks of a file wait next to each
        other.
        """
        file_id, index = key
        self.has_marks = True
        is_last = (file_id, index + 1) not in self.waiting and not any(each == file_id for each, _ in self.running)
        if is_last and len(self.converted) < MAX_WAITING:
            self.converted[file_id] = None

    def nodes_changed(self) -> None:
        """Shorten the pause before the next review, because chunks that could not be converted may have a place now."""
        self._rest = MIN_REVIEW_PAUSE

    def begin_review_if_due(self, now: float) -> None:
        if self.review is not None:
            return
        rest = now - self._reviewed
        is_wanted = (self.is_incomplete or self._has_missed_files) and len(self.waiting) < MAX_WAITING // 10
        is_retry = is_wanted and rest >= max(self._rest, REST_FACTOR * self.last_review.seconds)
        if is_retry or (self.has_marks and rest >= REVIEW_INTERVAL):
            self._rest = min(2 * self._rest, MAX_REVIEW_PAUSE) if self.is_incomplete else MIN_REVIEW_PAUSE
            self.review = Review()
            self.is_incomplete = False
            self._has_missed_files = False
            self.has_marks = False

    def end_review(self, now: float) -> None:
        assert self.review is not None
        self.last_review = self.review
        self.review = None
        self._reviewed = now

    def waiting_bytes(self, marked_bytes: int) -> tuple[int, int]:
        """Return the bytes that wait for conversion, and the part of them that survives fewer lost disks until it is
        converted.

        :param marked_bytes: the size of all files that are marked for conversion.  It is used if the queue has
            overflowed.
        """
        last = self.last_review
        review = self.review or self.last_review
        known = last.left | review.left | self.waiting | self.running
        waiting = sum(known.values()) + max(last.more, review.more)
        exposed = sum(map(known.__getitem__, self.exposed & known.keys()))
        return max(waiting, marked_bytes if self.is_crowded else 0), exposed

    def is_under_way(self) -> bool:
        """Whether files are being read or converted, or wait for that."""
        has_files = self.review or self.walk or self.new_files or self.moved or self.converted
        return bool(has_files or self.waiting or self.doubtful or self.urgent or self.running)

    @property
    def is_crowded(self) -> bool:
        """Whether so many chunks wait that the review reads no further files for now."""
        return len(self.waiting) >= MAX_WAITING // 4

    @property
    def is_tracing(self) -> bool:
        return self.review is not None and self.review.check is Check.SHARING

    @property
    def is_counting(self) -> bool:
        """Whether more chunks may need a conversion than are known, apart from what a walk may yet find."""
        has_files = bool(self.new_files or self.moved or self.converted) or self.is_examining or self._has_missed_files
        return self.has_policies is None or self.review is not None or has_files

    # ---- jobs

    def expect(self, node: int, deadline: float) -> tuple[int, Deferred[JobResult | None]]:
        """Register a new job for a node.  Returns its number and a Deferred of its result, which is None if the node
        does not report in time.
        """
        self.next_job += 1
        self.busy[node] += 1
        self._jobs[self.next_job] = node, deadline, Deferred()
        return self.next_job, self._jobs[self.next_job][2]

    def __contains__(self, job: int) -> bool:
        return job in self._jobs

    def ended(self, job: int, result: JobResult | None) -> None:
        """Deliver the result of a job to the conversion that waits for it.  Unknown jobs are ignored."""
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
        sleeping = self._sleeping
        self._sleeping = []
        for each in sleeping:
            each.callback(None)
