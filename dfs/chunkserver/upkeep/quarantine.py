"""Review the quarantine: each replica there is kept, served again, or deleted, as metadata decides.

Every entry is reviewed now and then, less and less often.  One that is whole by then, by its own footer, is offered to
metadata, which says whether its bytes are the committed ones and are wanted (ADMIT).  What was whole when it was set
aside is offered by its footer alone: its bytes are read when they are wanted.  One whose time is over is deleted
only when metadata says that the chunk has its full replication elsewhere, or that its file has ended (DELETE); and
without asking only where the very same replica is listed here, and was just verified.  What metadata does not know is
never deleted, unless metadata itself had it trimmed.  Neither is what nobody can name.

The replicas of an unfinished upload are set aside because a lost history may have committed it.  When a fork shows that
there is such a history, they are served again without asking, so that whichever branch the owner chooses finds them.

On a disk that is short of space the time of the entries is over early, the oldest first.  All other rules stay.

A replica is admitted by a copy within the disk, under a new number: an inventory that was made while it was away proves
nothing of it.  The copy is durable before its source goes.
"""

import itertools
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from heapq import heappop, heappush

from twisted.logger import Logger

from dfs.chunkserver.errors import Unreadable
from dfs.chunkserver.files import quarantine
from dfs.chunkserver.files import reader as reading
from dfs.chunkserver.files.footer import Footer
from dfs.chunkserver.files.quarantine import Entry
from dfs.chunkserver.store import copies
from dfs.chunkserver.store.local_copy import copy_within_disk
from dfs.chunkserver.store.record_copy import RESCUED
from dfs.chunkserver.store.store import ChunkStore
from dfs.erasing import gate
from dfs.erasing.gate import ErasurePermit
from dfs.erasing.proofs import Cause, Copy, Order
from dfs.erasing.unlink import erase_file
from dfs.protocol.errors import DFSError, ReplicaCorrupt, ReplicaNotFound
from dfs.protocol.messages import HeldReplica, QuarantineVerdict, RemovalKind, SetAside
from dfs.protocol.values import ChunkRef, FileId, Generation, may_delete
from dfs.runtime.interfaces import Runtime
from dfs.runtime.periodic import Rounds

_log = Logger()

ROUNDS_PER_PERIOD = 8
"""Rounds in the time that an entry is kept."""

MAX_INTERVAL = 600.0
MIN_INTERVAL = 1.0

BATCH_ENTRIES = 64
"""Entries of which metadata is asked at once."""

MAX_FAILURES = 8
"""After so many replicas in a row that the disk still cannot read, the others wait for the next round."""

UNFINISHED = "unfinished"
"""The reason of garbage that is in doubt (dfs.protocol.messages.Job)."""

TRIMMED = frozenset((UNFINISHED, RESCUED, *(kind.name.lower() for kind in RemovalKind)))
"""Reasons of replicas that were whole when they were set aside."""

MAX_CLOCK_SKEW_MS = 60_000
"""By so much two leaders' clocks may differ; an entry that is further ahead came under a clock that was set back."""

MAX_BACKOFF_INTERVALS = 64
"""The longest back-off between two reviews of an entry, in intervals of the rounds."""

FIRST_RETRY_DELAY = 5.0
"""Seconds until entries that must stay are offered again on a short disk.  It doubles up to MAX_INTERVAL."""


class QuarantineReview:
    """
    Periodically asks the metadata whether to keep, restore or delete quarantined replicas.

    :param period: seconds that an entry is kept at least.
    :param ask: metadata's verdicts on entries, one for each; raises DFSError.
    :param admitted: called with each replica that is served again.
    """

    def __init__(
        self,
        runtime: Runtime,
        node: str,
        store: ChunkStore,
        period: float,
        ask: Callable[[tuple[SetAside, ...]], Awaitable[Sequence[QuarantineVerdict]]],
        admitted: Callable[[HeldReplica], None],
    ) -> None:
        self._runtime = runtime
        self._node = node
        self._store = store
        self._period = period
        self._ask = ask
        self._admitted = admitted
        self._interval = min(MAX_INTERVAL, max(MIN_INTERVAL, period / ROUNDS_PER_PERIOD))
        self._schedule: list[
            tuple[float, int, int, Entry]
        ] = []  # a heap: when the next is due, and how many there were
        self._order = itertools.count()
        self._staying: set[Entry] = set()  # were offered early, and had to stay
        self._urgent: list[Entry] = []  # do not wait for their turn
        self._ask_at = 0.0
        self._ask_again = FIRST_RETRY_DELAY
        self._rounds = Rounds(runtime.reactor, self._interval, self.round, "quarantine", expected=(DFSError,))

    def start(self) -> None:
        self._rounds.start()

    async def stop(self) -> None:
        """Stop the review, and wait for the step in progress."""
        await self._rounds.stop()

    async def round(self) -> None:
        """Ask metadata about the quarantined replicas that are due, and keep, restore or delete each.  Raises
        DFSError."""
        now_ms = self._store.quarantine.time_ms()
        if not now_ms:
            return
        await self._stamp(now_ms)
        if self._store.fork_evidence.is_forked:
            await self._return_unfinished()
        while (
            taken := await self._recover_unreadable()
        ):  # nobody else may have these chunks: they do not wait for their turn
            await self._review_entries(taken, now_ms)
        while due := self._due(now_ms):
            await self._review_entries(due, now_ms)
            now_ms = self._store.quarantine.time_ms() or now_ms  # else what expires meanwhile is due again and again
        await self._review_urgent()

    def review_soon(self, entry: Entry) -> None:
        """Review an entry without waiting for its turn, because it may be the last copy of its chunk."""
        self._urgent.append(entry)
        self._rounds.extra(self._review_urgent)

    async def _review_urgent(self) -> None:
        while batch := self._urgent[:BATCH_ENTRIES]:
            del self._urgent[:BATCH_ENTRIES]
            due = [(entry, entry.ref) for entry in batch if entry.ref and entry in self._store.quarantine]
            await self._review_entries(due, self._store.quarantine.time_ms())

    def review_unfinished(self) -> None:
        """Review the quarantined replicas of unfinished uploads now, because a fork has opened or another branch may
        lead.
        """
        if self._unfinished():
            self._rounds.extra(self._review_unfinished)

    def _unfinished(self) -> list[tuple[Entry, ChunkRef]]:
        entries = self._store.quarantine.all()
        return [(entry, entry.ref) for entry in entries if entry.reason == UNFINISHED and entry.ref]

    async def _review_unfinished(self) -> None:
        waiting = [] if self._store.fork_evidence.is_forked else self._unfinished()
        for start in range(0, len(waiting), BATCH_ENTRIES):
            await self._review_entries(waiting[start : start + BATCH_ENTRIES], self._store.quarantine.time_ms())
        if self._store.fork_evidence.is_forked:
            await self._return_unfinished()

    async def _return_unfinished(self) -> None:
        for entry, ref in self._unfinished():
            if not self._rounds.stopped and self._store.index.get(ref) is None:
                offer = await self._offer(entry, ref, expired=False)
                await self._tried(entry, self._admit_if_whole(entry, ref, offer))

    @property
    def is_freeing(self) -> bool:
        """Whether the disk is short of space, and the quarantine has entries that were not yet offered for early
        deletion.
        """
        return len(self._store.quarantine) > len(self._staying) and self._store.disk.is_short

    def reclaim_space(self) -> None:
        """Offer quarantined replicas for early deletion, because the disk is short of space."""
        if self.is_freeing or (self._staying and self._runtime.reactor.seconds() >= self._ask_at):
            self._rounds.extra(self._end_early)

    async def _end_early(self) -> None:
        store = self._store
        now = self._runtime.reactor.seconds()
        now_ms = store.quarantine.time_ms()
        if not now_ms:
            return

        waiting = [entry for entry in store.quarantine.all() if now >= self._ask_at or entry not in self._staying]
        waiting.sort(key=lambda entry: entry.at_ms)
        if now >= self._ask_at:
            self._ask_again = min(2 * self._ask_again, MAX_INTERVAL) if self._staying else FIRST_RETRY_DELAY
            self._ask_at = now + self._ask_again

        for start in range(0, len(waiting), BATCH_ENTRIES):
            if self._rounds.stopped or not store.disk.is_short:
                return
            batch = [entry for entry in waiting[start : start + BATCH_ENTRIES] if entry in store.quarantine]
            await self._review_entries([(entry, entry.ref) for entry in batch if entry.ref], now_ms, is_early=True)
            self._staying.update(entry for entry in batch if entry in store.quarantine)
            await store.disk.measure()

    async def _review_entries(self, due: Sequence[tuple[Entry, ChunkRef]], now_ms: int, is_early: bool = False) -> None:
        asked: list[tuple[Entry, ChunkRef, SetAside]] = []
        for entry, ref in due:
            if self._rounds.stopped:
                return
            expired = is_early or self._expired(entry, now_ms)
            if self._store.index.get(ref) is not None:
                if expired:
                    await self._tried(entry, self._drop_duplicate(entry, ref))
                continue
            asked.append((entry, ref, await self._offer(entry, ref, expired)))

        if asked and not self._rounds.stopped:
            order = Order(Cause.QUARANTINE_OVER, self._store.fork_evidence.served)
            verdicts = await self._ask(tuple(offer for _, _, offer in asked))
            for (entry, ref, offer), verdict in zip(asked, verdicts, strict=True):
                await self._tried(entry, self._obey(entry, ref, offer, verdict, order))

    async def _tried(self, entry: Entry, step: Awaitable[None]) -> None:
        """Await one entry's step, and only log its error, so that a full disk or a bad sector does not stop the other
        entries.
        """
        try:
            await step
        except DFSError as error:
            _log.warn(
                "{node} could not process {name} in the quarantine and tries again later: {error}",
                node=self._node,
                name=entry.name,
                error=error,
            )
            self._store.disk.check_writable()

    def _expired(self, entry: Entry, now_ms: int) -> bool:
        return entry.at_ms > 0 and now_ms - entry.at_ms >= self._period * 1000

    async def _stamp(self, now_ms: int) -> None:
        """Set the arrival time to now for entries that have none, or one in the future, so that they begin to age."""
        store = self._store
        unknown = [
            entry for entry in store.quarantine.all() if not entry.at_ms or entry.at_ms > now_ms + MAX_CLOCK_SKEW_MS
        ]
        for entry in unknown[:BATCH_ENTRIES]:
            stamped = await store.disk.with_files(quarantine.stamp, entry, now_ms, store.disk.entropy(8))
            self._forget(entry)
            store.quarantine.add(stamped)

    async def _recover_unreadable(self) -> list[tuple[Entry, ChunkRef]]:
        """Retry unreadable replicas, and quarantine those that can be read now: up to BATCH_ENTRIES files and as many
        records.  Returns their entries.
        """
        unread = self._store.unreadable
        packing = self._store.packed
        files = await self._read_again([partial(unread.retry, path) for path in unread.paths])
        return files + await self._read_again([partial(packing.retry, location) for location in packing.unreadable])

    async def _read_again(self, waiting: list[Callable[[], Awaitable[Entry | None]]]) -> list[tuple[Entry, ChunkRef]]:
        taken: list[tuple[Entry, ChunkRef]] = []
        failures = 0
        for retry in waiting:
            if self._rounds.stopped or failures == MAX_FAILURES or len(taken) == BATCH_ENTRIES:
                break
            failures += 1
            try:
                entry = await retry()
            except DFSError as error:
                _log.warn(
                    "{node} cannot move an unreadable replica to the quarantine yet: {error}",
                    node=self._node,
                    error=error,
                )
                continue
            if entry is not None and entry.ref is not None:
                taken.append((entry, entry.ref))
                failures = 0
        return taken

    def _due(self, now_ms: int) -> list[tuple[Entry, ChunkRef]]:
        """
        Up to BATCH_ENTRIES entries that are due for review.  An entry is first due one interval after it arrived, or
        when it expires.
        """
        now = self._runtime.reactor.seconds()
        for entry in self._store.quarantine.take_new():
            left = (entry.at_ms - now_ms) / 1000 + self._period
            self._schedule_review(now + max(0.0, min(self._interval, left)), 0, entry)

        due: list[tuple[Entry, ChunkRef]] = []
        while self._schedule and self._schedule[0][0] <= now and len(due) < BATCH_ENTRIES:
            _, _, count, entry = heappop(self._schedule)
            if entry in self._store.quarantine and entry.ref is not None:
                due.append((entry, entry.ref))
                self._schedule_review(now + self._next_review_delay(entry, count, now_ms), count + 1, entry)
        return due

    def _schedule_review(self, time: float, count: int, entry: Entry) -> None:
        heappush(self._schedule, (time, next(self._order), count, entry))

    def _next_review_delay(self, entry: Entry, count: int, now_ms: int) -> float:
        """The seconds until an entry's next review.  The delay doubles each time, but does not pass the entry's
        expiry."""
        left = (entry.at_ms - now_ms) / 1000 + self._period
        later = self._interval * min(MAX_BACKOFF_INTERVALS, 1 << count)
        return min(later, left) if left > 0 else later

    async def _offer(self, entry: Entry, ref: ChunkRef, expired: bool) -> SetAside:
        was_trimmed = entry.reason in TRIMMED
        footer = await self._footer_if_intact(entry, ref, reading.footer_of if was_trimmed else reading.verify)
        length = 0 if footer is None else footer.length
        sha256 = bytes(32) if footer is None else footer.sha256
        is_whole = footer is not None
        return SetAside(ref.file_id, ref.index, ref.generation, length, sha256, is_whole, expired, was_trimmed)

    async def _footer_if_intact(self, entry: Entry, ref: ChunkRef, read: Callable[..., Footer]) -> Footer | None:
        """Check a quarantined file with ``read``, and return its footer, or None if the check fails."""
        store = self._store
        try:
            footer: Footer = await store.disk.with_files(read, ref, self._path(entry))
            return footer
        except DFSError:
            return None

    async def _obey(
        self, entry: Entry, ref: ChunkRef, offer: SetAside, verdict: QuarantineVerdict, order: Order
    ) -> None:
        if self._rounds.stopped or entry not in self._store.quarantine:
            return
        if verdict is QuarantineVerdict.ADMIT:
            await self._admit_if_whole(entry, ref, offer)
        elif verdict is QuarantineVerdict.DELETE and offer.expired:
            await self._erase(entry, self._permit(order))
            _log.info("{node} has deleted {name} from the quarantine", node=self._node, name=entry.name)

    async def _admit_if_whole(self, entry: Entry, ref: ChunkRef, offer: SetAside) -> None:
        if offer.whole:
            self._admitted(await self.admit(entry, ref, offer.sha256))
            self._store.damage.served_again(entry.reason)

    async def _drop_duplicate(self, entry: Entry, ref: ChunkRef) -> None:
        """Delete a quarantined replica, if this server has an intact one of the same generation.  Raises Forbidden
        if both are intact and differ.
        """
        store = self._store
        quarantined: Copy = await store.disk.with_files(copies.examined, ref, self._path(entry))
        try:
            kept = await store.listed_copy(ref)
        except ReplicaCorrupt, ReplicaNotFound, Unreadable:
            return  # told by the store
        await self._erase_duplicate(entry, ref, quarantined.sha256, kept)

    async def _erase_duplicate(self, entry: Entry, ref: ChunkRef, sha256: bytes | None, kept: Copy) -> None:
        layout = self._store.disk.layout
        erased = Copy(ref, copies.place_of(layout, ref, self._path(entry)), sha256)
        await self._erase(entry, gate.permit(copies.duplicate_proof(layout, self._store.index, erased, kept)))

    def _path(self, entry: Entry) -> str:
        return f"{self._store.disk.layout.quarantine}/{entry.name}"

    def _permit(self, order: Order) -> ErasurePermit:
        """Get the permit to erase a replica under this order.  Raises Forbidden if the order may not be obeyed now."""
        return gate.permit(self._store.fork_evidence.proof(order))

    async def _erase(self, entry: Entry, permit: ErasurePermit) -> None:
        """Permanently delete a file from the quarantine.  Raises DFSError."""
        disk = self._store.disk
        disk.check_writable()
        await disk.run(erase_file, disk.files, self._path(entry), permit)
        self._forget(entry)

    def _forget(self, entry: Entry) -> None:
        self._store.quarantine.discard(entry)
        self._staying.discard(entry)

    # ---- what orders ask

    async def admit(self, entry: Entry, ref: ChunkRef, sha256: bytes) -> HeldReplica:
        """
        Restore a quarantined replica if its bytes match ``sha256``.  On return it is durable, and gone from the
        quarantine.  Raises ReplicaCorrupt, NoSpace, DiskFailed.
        """
        store = self._store
        held = await copy_within_disk(store, (ref, self._path(entry)), ref, sha256)
        kept = await store.listed_copy(ref)  # read back: no healthy byte goes before its replacement is proven
        _log.info("{node} serves {ref} again", node=self._node, ref=ref)
        await self._erase_duplicate(entry, ref, sha256, kept)
        return held

    async def restore(self, ref: ChunkRef, sha256: bytes) -> HeldReplica:
        """Restore a trimmed replica from the quarantine, or renumber one that is still listed.  It gets a new change
        number, so that a pending order to trim the old one has no effect.  Raises ReplicaNotFound, ReplicaCorrupt,
        NoSpace, DiskFailed.
        """
        listed = self._store.index.get(ref)
        if listed is not None:
            await self._store.trim(ref, listed.number, "surplus")
        for entry in self._store.quarantine.of(ref)[::-1]:
            if await self._footer_if_intact(entry, ref, reading.verify) is not None:
                return await self.admit(entry, ref, sha256)
        raise ReplicaNotFound(f"{self._node} has no intact replica to restore", nodes=(self._node,))

    async def garbage(
        self, file_id: FileId, index: int, bound: Generation, order: Order, keeps_whole: bool = False
    ) -> None:
        """Erase the quarantined and unreadable replicas of a deleted file's chunk, for the generations of ``bound``'s
        history up to ``bound``.  Raises DFSError.

        :param keeps_whole: what was whole when it was set aside stays until its time is over.
        """
        for generation, entry in self._store.quarantine.of_chunk(self._store.disk.layout.cluster, file_id, index):
            if may_delete(bound, generation) and not (keeps_whole and entry.reason in TRIMMED):
                await self._erase(entry, self._permit(order))

        for ref in self._store.unreadable.of_chunk(file_id, index):
            if may_delete(bound, ref.generation):
                await self._store.delete(ref, order)
        await self._store.packed.forget_unreadable(file_id, index, bound, partial(self._permit, order))
