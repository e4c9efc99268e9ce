"""Counts the stored bytes, each once, by what holds them (doc/adr/stored-bytes.md).

The size that a file shows says nothing about the disks, because copies, renames, appends and edits share content.  So
each content is counted under its best *claim*: that of a file with a name, else of a version, of the history, or of the
trash.  A file claims its own content or its extent list, and a list passes its best claim on to its rows.

No other rule calls this module.  After each log entry :func:`count_changes` compares the files, rows and parts that the
entry has changed with their former records.  The counts inform decisions, and never free a byte: that is left to the
reference counts of dfs.metaserver.apply.files.extents.

Invariants, which dfs.simulation.checks.stored_bytes recounts:

- a row of CLAIMS has one count for each counted file that refers to it, and for each row that passes a claim to it;
- ``Head.stored`` and STORED are the sums of the counted contents under their best claims;
- a list is in UNSETTLED if, and only if, some of its rows do not pass on its best claim yet.
"""

from collections import Counter
from heapq import heappop, heappush
from operator import attrgetter

from dfs.codec.record import evolve
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import CountStored
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import (
    MAX_CLAIMING_FOLDERS,
    NEVER,
    OTHER_FOLDERS,
    Claim,
    ClaimCount,
    ClaimsRecord,
    FileRecord,
    Keeper,
    NumberRecord,
    StoredBytes,
)
from dfs.metaserver.tables.stored_bytes import claim_of, targets_of_file, targets_of_row
from dfs.metaserver.tables.table import MARK
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages.folders import top_folder

MAX_PASSED = 512
"""Rows to which one entry passes a claim.  The leader proposes further entries for the rest."""

FILES_PER_ENTRY = 128  # that one step of the migration counts
LISTS_PER_ENTRY = 64  # of the unsettled ones

MIN_NAMED_SIZE = 64 << 10
"""A smaller file in the trash is not counted under its name, where the row would cost more than it tells."""

MIN_RANKED_BYTES = 1 << 20  # of a name's trash

_NO_CLAIMS = ClaimsRecord()


def begin(state: Transaction) -> None:
    """Spare tables without files the migration, once all members can count."""
    if not state.head.counted_to and state.has_level(LEVEL_11) and state.first(schema.FILES) is None:
        state.head.counted_to = NEVER


def count_changes(state: Transaction) -> None:
    """Bring the counts up to date with what the present log entry has changed."""
    if not (state.former_files or state.former_rows or state.former_parts):
        return
    count = _Count(state)
    count.follow_changes()
    count.finish()
    state.former_files.clear()
    state.former_rows.clear()
    state.former_parts.clear()


def count_more(state: Transaction, command: CountStored) -> Changed:
    """Go on with lists that were too long for their entry.  Without any, count the next files of an older release."""
    count = _Count(state)
    head = state.head
    if lists := state.keys(schema.UNSETTLED, LISTS_PER_ENTRY):
        for (extents,) in lists:
            count.queue(extents)
    elif head.counted_to != NEVER:
        ids = [file_id for (file_id,) in state.keys(schema.FILES, FILES_PER_ENTRY, after=(head.counted_to,))]
        head.counted_to = ids[-1] if len(ids) == FILES_PER_ENTRY else NEVER
        count.add_files(ids)
    count.finish()
    return Changed(1)


_place = attrgetter("keeper", "folder")  # of a claim, by which it is compared and ranked


def _with_step(counts: tuple[ClaimCount, ...], claim: Claim, step: int) -> tuple[ClaimCount, ...]:
    """The counts, best first, with one more or one less of a claim.  Folders beyond the bound share one count."""
    found = {_place(each.claim): each.count for each in counts}
    place = _place(claim)
    if place not in found and (step < 0 or len(found) >= MAX_CLAIMING_FOLDERS):
        place = claim.keeper, OTHER_FOLDERS
    found[place] = found.get(place, 0) + step
    return tuple([ClaimCount(Claim(*each), found[each]) for each in sorted(found) if found[each] > 0])


def _added(sums: StoredBytes, change: StoredBytes) -> StoredBytes:
    """The sums after a change.  None falls below zero: that could not be stored, so a miscount would stop every member
    at this entry for good.
    """
    total = sums + change
    values = total.names, total.versions, total.history, total.trash, total.trash_contents
    return total if min(values) >= 0 else StoredBytes(*(max(0, each) for each in values))


class _Claims(dict[int, ClaimsRecord]):
    """The claims that one log entry has read or changed, by their target."""

    def __init__(self, state: Transaction) -> None:
        self._state = state

    def __missing__(self, target: int) -> ClaimsRecord:
        record = self[target] = self._state.get(schema.CLAIMS, target) or _NO_CLAIMS
        return record


class _Count:
    """The counting of one log entry.  It collects the changes of the sums, and :meth:`finish` stores them."""

    def __init__(self, state: Transaction) -> None:
        self._state = state
        self._claims = _Claims(state)
        self._changed: dict[int, None] = {}  # the targets whose claims :meth:`finish` stores
        self._by_folder: dict[str, StoredBytes] = {}
        self._trash_by_name = Counter[str]()
        self._lists: list[tuple[int, int]] = []  # a heap, the best claim first
        self._rows_left = MAX_PASSED

    def _put_claims(self, target: int, record: ClaimsRecord) -> None:
        self._claims[target] = record
        self._changed[target] = None

    # ---- what has changed

    def add_files(self, ids: list[int]) -> None:
        """Count files that were stored before the counting began."""
        state = self._state
        for file_id in ids:
            self._add_content(state.file(file_id), self._claims[file_id].best, 1)
        for file_id in ids:
            file = state.file(file_id)
            if file is not None and file.extents:
                self._move(targets_of_file(file, state.part(file_id, 0)), None, claim_of(file))

    def follow_changes(self) -> None:
        """Count the changed contents under the claims that they had, and then move the claims."""
        state = self._state
        files = dict(state.former_files)
        for file_id, former in files.items():
            file = state.file(file_id)
            is_content = (former is not None and not former.extents) or (file is not None and not file.extents)
            if is_content and file_id <= state.head.counted_to:
                best = None if former is None else self._claims[file_id].best
                self._add_content(former, best, -1)
                self._add_content(file, best, 1)

        rows = dict(state.former_rows)
        for owner, number in state.former_parts:  # a recipe counts as a target of its file, or of its row
            if not number and owner not in files:
                files[owner] = state.file(owner)
            if (owner, number) not in rows and state.has(schema.CLAIMS, owner):
                rows[owner, number] = state.extent(owner, number)

        for file_id, former in files.items():
            if file_id <= state.head.counted_to:
                self._follow_file(file_id, former)
        for (extents, number), row in rows.items():
            if (claim := self._claims[extents].passed_by(number)) is not None:
                part = state.part(extents, number)
                self._move(targets_of_row(state.extent(extents, number), part), None, claim)
                self._move(targets_of_row(row, state.former_parts.get((extents, number), part)), claim, None)
        for extents in dict.fromkeys(extents for extents, _ in rows):
            self.queue(extents)

    def _follow_file(self, file_id: int, former: FileRecord | None) -> None:
        state = self._state
        file = state.file(file_id)
        if file is not None and file.extents:
            self._move(targets_of_file(file, state.part(file_id, 0)), None, claim_of(file))
        if former is not None and former.extents:
            part = state.former_parts.get((file_id, 0), state.part(file_id, 0))
            self._move(targets_of_file(former, part), claim_of(former), None)

    # ---- claims

    def _move(self, targets: list[int], former: Claim | None, claim: Claim | None) -> None:
        """Replace one claim on each of these contents or lists by another.  None is no claim."""
        state = self._state
        for target in targets:
            before = self._claims[target]
            counts = before.counts if former is None else _with_step(before.counts, former, -1)
            after = evolve(before, counts=counts if claim is None else _with_step(counts, claim, 1))
            self._put_claims(target, after)
            former_best, best = before.best, after.best
            if best == former_best:
                continue
            if (content := state.file(target)) is None:
                self.queue(target)
            elif target <= state.head.counted_to:
                self._add_content(content, former_best, -1)
                self._add_content(content, best, 1)

    def queue(self, extents: int) -> None:
        """Have a list pass its best claim on.  Better claims go first, so that what an edit shares with the former
        version keeps its claim all along, and is not visited.
        """
        best = self._claims[extents].best
        heappush(self._lists, (len(Keeper) if best is None else best.keeper, extents))

    def _pass_on(self, extents: int) -> bool:
        """Pass a list's best claim to its rows, as far as this entry may.  Returns whether all of them have it.  A pass
        that was begun is finished first, so the rows never carry more than two claims.
        """
        state = self._state
        record = self._claims[extents]
        rows = state.extent_list(extents).rows
        best = record.best
        claim, former = record.claim, record.former
        passed = min(record.passed, rows)
        done = min(record.done, passed)

        while True:
            if done == passed and claim != best:
                claim, former, done = best, claim, 0
            is_settled = claim == best and done == (passed if best is None else rows)
            if is_settled or not self._rows_left:
                break
            self._rows_left -= 1
            targets = targets_of_row(state.extent(extents, done), state.part(extents, done))
            self._move(targets, former if done < passed else None, claim)
            done += 1
            passed = max(passed, done)
            if done == passed and claim is None:
                done = passed = 0

        if is_settled and claim is None:
            done = passed = 0
        self._put_claims(extents, ClaimsRecord(record.counts, claim, done, former if done < passed else None, passed))
        return is_settled

    # ---- sums

    def _add_content(self, content: FileRecord | None, best: Claim | None, step: int) -> None:
        """Add a content to the sums, or with ``step`` -1 take it out.  ``best`` is the best claim of others on it."""
        if content is None or content.extents or not content.size:
            return
        own = claim_of(content)
        claim = own if best is None or (own is not None and own.keeper <= best.keeper) else best
        if claim is None:
            return  # a part of an upload, a backup of the metadata, or about to be freed
        sums = self._by_folder.get(claim.folder) or StoredBytes()
        self._by_folder[claim.folder] = sums + StoredBytes.of(claim.keeper, step * content.size, step)
        is_named = claim.keeper is Keeper.TRASH and (own is None or content.size >= MIN_NAMED_SIZE)
        if is_named and top_folder(content.name) == claim.folder:
            self._trash_by_name[content.name] += step * content.size

    def finish(self) -> None:
        """Pass the claims on, and store the sums."""
        state = self._state
        while self._lists:
            _, extents = heappop(self._lists)
            is_unsettled = not self._pass_on(extents)
            if is_unsettled != state.has(schema.UNSETTLED, extents):
                state.put(schema.UNSETTLED, extents, MARK if is_unsettled else None)
                state.head.unsettled += 1 if is_unsettled else -1

        for target in self._changed:
            record = self._claims[target]
            state.put(schema.CLAIMS, target, record if record.counts or record.passed else None)

        for folder, change in self._by_folder.items():
            state.head.stored = _added(state.head.stored, change)
            sums = _added(state.get(schema.STORED, folder) or StoredBytes(), change)
            state.put(schema.STORED, folder, None if sums == StoredBytes() else sums)

        for name, step in self._trash_by_name.items():
            before = state.number(schema.TRASH_BY_NAME, name) or 0
            after = max(0, before + step)
            state.put(schema.TRASH_BY_NAME, name, NumberRecord(after) if after else None)
            for size, mark in ((before, None), (after, MARK)):
                if size >= MIN_RANKED_BYTES:
                    state.put(schema.TRASH_BY_SIZE, NEVER - size, name, mark)
