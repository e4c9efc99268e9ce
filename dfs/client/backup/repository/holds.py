"""Decides which snapshots must stay until the owner confirms a loss.

A round holds nothing back: its snapshot is the cluster's state.  But the state before it gets a Hold if

- a bucket has lost most of its contents under every name (mass_loss.py),
- all files of a bucket were deleted, and some of them have no other name, or
- a file was deleted or replaced that the cluster could not read, so that the backup has its last copy.

A hold ends when the owner confirms it, or when all its files are back under any name.

The verdict depends only on the last whole snapshot and the cluster, and never on what a partial snapshot has recorded.
So a round that is tried many times counts each loss once.  The survey comes before any copying, so the alarm does not
wait for a slow line or a full disk.
"""

from collections.abc import AsyncIterator, Sequence
from typing import NamedTuple

from attrs import define, evolve

from dfs.client.backup import mass_loss
from dfs.client.backup.repository.base import Base
from dfs.client.backup.repository.changes import NAMES_AT_ONCE, Pair, SourceBucket
from dfs.client.backup.repository.ledger import Gone, Ledger, digest_mark, fingerprint
from dfs.client.backup.repository.manifest import Hold, SavedBucket
from dfs.client.backup.repository.nodes import BackedUpFile, digest_of
from dfs.client.backup.repository.store import Repository
from dfs.client.backup.repository.trees import TreeReader
from dfs.runtime.concurrency import batches, gather

ALWAYS = (1 << 64) - 1
"""The ``confirmed`` of a bucket whose owner has confirmed all future losses."""


class Verdict(NamedTuple):
    """The ``holds`` and the ``recent`` of a SavedBucket."""

    holds: tuple[Hold, ...]
    recent: str


@define
class _Survey:
    """What one bucket has lost since a snapshot.

    :ivar number: of its list in the ledger.
    :ivar deleted: how many of that snapshot's files have no successor under their name.
    """

    number: int
    deleted: int = 0


class Losses:
    """Finds and judges the losses of one round.

    :param latest: reads the base's latest snapshot.
    """

    def __init__(
        self, repository: Repository, ledger: Ledger, base: Base, latest: TreeReader, buckets: Sequence[SourceBucket]
    ) -> None:
        self._repository = repository
        self._ledger = ledger
        self._base = base
        self._buckets = buckets
        self._latest = latest
        self._whole = latest if base.whole.root == latest.root else self._tree(base.whole.root)
        self._surveys: dict[tuple[str, int], _Survey] = {}  # by bucket and snapshot
        self._has_seen_all = False

    def _tree(self, root: bytes | None) -> TreeReader:
        return TreeReader(self._repository, self._repository.runtime.threads, root)

    def _before(self, bucket: SourceBucket) -> SavedBucket:
        return self._base.whole.manifest.buckets.get(bucket.folder, SavedBucket())

    def _is_confirmed_meanwhile(self, bucket: SourceBucket) -> bool:
        """Whether the owner has confirmed what an unfinished round has reported."""
        return bucket.record.confirmed > self._before(bucket).stamp

    @property
    def needs_arrivals(self) -> bool:
        """Whether it matters which files the round brings."""
        return self._ledger.has_removed or bool(self._base.whole.manifest.held_snapshots)

    # ---- the survey

    async def survey(self) -> None:
        """Note in the ledger which files arrive, and then which of the others lose their names.  That also makes the
        pieces of moved files known.
        """
        had_files = [bucket for bucket in self._buckets if self._before(bucket).files]
        losing = [bucket for bucket in had_files if await self._note_arrivals(bucket)]
        if losing or self.needs_arrivals:
            for bucket in self._buckets:
                if not self._before(bucket).files:
                    await self._note_arrivals(bucket)
        for bucket in had_files:
            self._surveys[bucket.folder, self._base.whole.number] = _Survey(len(self._surveys))
        for bucket in losing:
            await self._note_removals(bucket, self._base.whole.number, bucket.pairs(self._whole))

    async def _note_arrivals(self, bucket: SourceBucket) -> bool:
        """Note the new files of a bucket.  Returns whether any former file has lost its name."""
        has_removals = False
        async for pairs in _with_other_bytes(bucket.pairs(self._whole)):
            formers = [each.former for each in pairs if each.former]
            has_removals |= bool(formers)
            await self._ledger.note_pieces(formers)
            await self._ledger.note_arrived([mark for each in pairs for mark in await self._marks(each)])
        return has_removals

    async def _note_removals(self, bucket: SourceBucket, snapshot: int, since_then: AsyncIterator[Pair]) -> _Survey:
        """Note the files of a snapshot that have lost their names, and were not moved."""
        survey = self._surveys.setdefault((bucket.folder, snapshot), _Survey(len(self._surveys)))
        confirmed = bucket.record.confirmed
        unconfirmed = await bucket.changed_since(confirmed) if self._is_confirmed_meanwhile(bucket) else None

        async def removed(pair: Pair, former: BackedUpFile) -> tuple[BackedUpFile, bool] | None:
            if await bucket.was_appended_to(pair):
                return None
            lost = await bucket.unreadable_before(pair.key)
            is_still_unread = lost is not None and pair.info is not None and digest_of(lost) == digest_of(pair.info)
            return None if is_still_unread else (former, lost is not None)

        async for pairs in _with_other_bytes(since_then):
            counted = [each for each in pairs if unconfirmed is None or each.key in unconfirmed]
            survey.deleted += sum(each.info is None and not each.key.endswith("/") for each in counted)
            formers = [(each, each.former) for each in counted if each.former and each.former.size]
            moved = await self._ledger.arrived([digest_mark(former.digest) for _, former in formers])
            checks = (removed(pair, former) for pair, former in formers if digest_mark(former.digest) not in moved)
            files = await gather(self._repository.runtime.reactor, checks)
            await self._ledger.note_removed(survey.number, [each for each in files if each])
        return survey

    async def _marks(self, pair: Pair) -> list[bytes]:
        """The marks of a name's new file.  Its fingerprint is known if an earlier try of the round has copied it."""
        if pair.info is None:
            return []
        digest = digest_of(pair.info)
        copied = None if self._latest is self._whole else await self._latest.look_up(pair.key)
        return [digest_mark(digest), *([fingerprint(copied)] if copied and copied.digest == digest else [])]

    async def _note_unchanged_files(self) -> None:
        """Note all files that stay as they are, because a lost file may have had a second name."""
        self._has_seen_all = True
        in_round = {bucket.folder for bucket in self._buckets}

        async def unchanged() -> AsyncIterator[BackedUpFile]:
            for bucket in self._buckets:
                async for pair in bucket.all_pairs(self._whole):
                    if pair.former and pair.has_same_bytes:
                        yield pair.former
            for folder in self._base.whole.manifest.buckets.keys() - in_round:
                async for _, file in self._whole.walk(folder, is_deep=bool(folder)):
                    yield file

        async for files in batches(unchanged(), 16 * NAMES_AT_ONCE):
            await self._ledger.note_arrived(list(map(fingerprint, files)))

    # ---- the verdict

    async def verdict(self, bucket: SourceBucket) -> Verdict:
        """Judge a bucket by what has arrived so far."""
        record = bucket.record
        if record.confirmed == ALWAYS:
            return Verdict((), "")
        before = self._before(bucket)
        open_holds = [hold for hold in before.holds if hold.stamp > record.confirmed]
        holds = [evolve(hold, awaited=await self._ledger.not_arrived(hold.awaited)) for hold in open_holds]
        holds = [hold for hold in holds if hold.awaited]
        whole = self._base.whole
        if not before.files or (survey := self._surveys.get((bucket.folder, whole.number))) is None:
            return Verdict(tuple(holds), "")

        previous = mass_loss.Window(whole.number, whole.manifest.time_of(bucket.folder), before.files, before.size)
        recent = [] if self._is_confirmed_meanwhile(bucket) else mass_loss.decode(before.recent)
        gone = await self._ledger.gone(survey.number, mass_loss.open_window(recent, previous, record.round_ms))
        alarm = mass_loss.mass_loss_in(gone.windows) or (previous if survey.deleted >= before.files else None)
        if alarm and gone.fingerprints and not self._has_seen_all:
            await self._note_unchanged_files()
            return await self.verdict(bucket)

        if alarm and gone.fingerprints:
            # Each later state may have files that came after the first one, and were lost before the alarm.
            snapshots = tuple(sorted({whole.number, *(each.mark for each in gone.windows if each.mark >= alarm.mark)}))
            hold = Hold(snapshots, alarm.time_ms, record.round, await self._awaited(bucket, gone))
            return Verdict(_with_hold(holds, hold), "")
        if gone.unreadable:
            hold = Hold((whole.number,), previous.time_ms, record.round, gone.unreadable)
            return Verdict(_with_hold(holds, hold), mass_loss.encode(gone.windows))
        return Verdict(tuple(holds), mass_loss.encode(gone.windows))

    async def _awaited(self, bucket: SourceBucket, gone: Gone) -> bytes:
        """The fingerprints of the files of a mass loss.  If it has spanned several rounds, those are all that are gone
        since the latest snapshot of which most is gone.
        """
        start = mass_loss.mass_loss_in(reversed(gone.windows))
        snapshot = next((each for each in self._base.snapshots if start and each.number == start.mark), None)
        if snapshot is None or snapshot.number == self._base.whole.number:
            return gone.fingerprints
        if (survey := self._surveys.get((bucket.folder, snapshot.number))) is None:
            survey = await self._note_removals(bucket, snapshot.number, bucket.all_pairs(self._tree(snapshot.tree)))
        return (await self._ledger.gone(survey.number)).fingerprints or gone.fingerprints


def _with_hold(holds: Sequence[Hold], new: Hold) -> tuple[Hold, ...]:
    """Add a hold, unless one awaits the same files.  If the last whole snapshot was erased, each try of a round takes
    the holds of the try before, and finds their loss again.
    """
    return tuple(holds) if any(each.awaited == new.awaited for each in holds) else (*holds, new)


def _with_other_bytes(pairs: AsyncIterator[Pair]) -> AsyncIterator[list[Pair]]:
    """In batches, the names whose bytes differ."""
    differing = (each async for each in pairs if (each.info or each.former) and not each.has_same_bytes)
    return batches(differing, NAMES_AT_ONCE)
