"""The rules that record the metadata's lineage, by which a fork (split brain) is detected; see dfs.protocol.lineage."""

from collections.abc import Callable

from attrs import evolve

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import BeginRun
from dfs.metaserver.apply.files import mirrors
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import Head, LineageRecord, NumberRecord, Skip
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.levels import AGE_LEVEL, REOPEN_LEVEL, SPARING_LEVEL
from dfs.protocol.lineage import Lineage, Run, contains, is_too_old, newest, without_runs
from dfs.protocol.messages import EndForks, ReportWitness
from dfs.protocol.messages.forks import MAX_FORKS, with_evidence, with_fork
from dfs.protocol.tally import Tallies
from dfs.raft.survivor import epoch_of

MAX_SKIPPED_IDS = 1 << 30
"""A run skips up to so many file ids."""

SKIPPED_SHARE = 1 << 17
"""Nor does it skip more than this part of the ids that are left.  So the 48 bits of the counter last for
millions of runs, as of a server that starts again and again for months."""

MAX_STAMP_LEAD_MS = 1000
"""Stamps run ahead of the cluster time by a microsecond for each change in the same millisecond."""


def draw(entropy: Callable[[int], bytes], time_ms: int, wall_ms: int, first_id: int) -> BeginRun:
    """A BeginRun command with a random id and a random count of skipped file ids, which the proposer draws."""
    ids_left = (1 << 48) - first_id % (1 << 48)
    most_skipped = min(MAX_SKIPPED_IDS, ids_left // SKIPPED_SHARE + 1)
    return BeginRun(int.from_bytes(entropy(8)), time_ms, wall_ms, first_id, int.from_bytes(entropy(4)) % most_skipped)


def lineage_of(head: Head, runs: tuple[Run, ...], tallies: Tallies = ()) -> Lineage:
    """The lineage of the tables as of this head.

    :param runs: may be of a later moment than the head.
    """
    while runs and runs[-1].index > head.index:
        runs = runs[:-1]
    if not head.changes:
        return without_runs(epoch_of(head.term), head.index)
    return Lineage(runs, head.index, head.changes, head.changed_ms, head.term, tallies)


def with_run(lineage: Lineage, command: BeginRun, index: int) -> Lineage:
    run = Run(command.id, index, lineage.changes, command.time_ms, command.wall_ms, command.first_id, lineage.term)
    return evolve(lineage, runs=newest((*lineage.runs, run)), index=index)


def read(state: Transaction) -> LineageRecord:
    return state.get(schema.LINEAGE) or LineageRecord()


def begin_run(state: Transaction, command: BeginRun) -> Changed:
    """Record the start of a new run in the lineage.  Each run but the first skips a random number of file ids, because
    the tables may have been put back to a state after which ids were issued.
    """
    head = state.head
    record = read(state)
    lineage = with_run(lineage_of(head, record.runs), command, state.index)
    after = head.incarnation << 48 | head.file_counter
    if record.runs or head.file_counter:
        head.file_counter = max(head.file_counter, head.reserved) + command.skipped % MAX_SKIPPED_IDS
    head.changes = max(1, lineage.changes)
    state.put(schema.LINEAGE, evolve(record, runs=lineage.runs, skips=_add_skip(state, record.skips, after)))
    return Changed(1)


def note_skip(state: Transaction, after: int) -> None:
    """Record that a recovery has skipped the file ids above ``after``.  Another recovery from the same base may issue
    them.
    """
    if (record := read(state)).runs:
        state.put(schema.LINEAGE, evolve(record, skips=_add_skip(state, record.skips, after)))


def _add_skip(state: Transaction, skips: tuple[Skip, ...], after: int) -> tuple[Skip, ...]:
    """Return the list of skips with that from ``after`` to the present id.  If the oldest leaves the list, the ids that
    were issued behind it get a row, since a disk may come back with their replicas at any time.
    """
    skips = (*skips, Skip(after, state.head.incarnation << 48 | state.head.file_counter))
    kept = newest(skips)
    if len(kept) < len(skips) and state.has_level(AGE_LEVEL):
        first = skips[0].upto + 1
        last = skips[1].after
        if first <= last:
            state.put(schema.ISSUED, last, NumberRecord(first))
    return kept


def has_issued(head: Head, record: LineageRecord, file_id: int) -> bool:
    """Whether one of the recorded runs has issued this id.  What a rebuild skips counts too, so the caller has to rule
    that out."""
    if not record.skips or not record.skips[0].after < file_id <= head.incarnation << 48 | head.file_counter:
        return False
    return not any(each.after < file_id <= each.upto for each in record.skips)


def has_issued_long_ago(store: IKeyValueStore, file_id: int) -> bool:
    """Like :func:`has_issued`, for the runs that are no longer listed."""
    return any(first.number <= file_id for _, first in schema.ISSUED.page(store, 1, start=(file_id,)))


def note_evidence(state: Transaction, command: ReportWitness) -> Changed:
    record = read(state)
    witness = evolve(command.witness, lineage=command.witness.lineage.tail(), is_given_up=False)
    forks = with_evidence(record.forks, lineage_of(state.head, record.runs), witness, state.has_level(REOPEN_LEVEL))
    state.put(schema.LINEAGE, evolve(record, forks=forks))
    return Changed(int(forks != record.forks))


def end_forks(state: Transaction, command: EndForks) -> Changed:
    """Mark the given forks as given up by the owner.  A fork that has appeared or grown since the owner saw them stays
    open.

    The files that had no name when the branches parted are spared from now on (dfs.metaserver.apply.files.past).
    """
    record = read(state)
    forks = record.forks
    served = lineage_of(state.head, record.runs)
    may_reopen = state.has_level(REOPEN_LEVEL)
    spared_until = record.spared_until
    for each in command.forks:
        ended = evolve(each, lineage=each.lineage.tail(), is_given_up=True)
        if not contains(served, each.lineage) and not any(fork.settles(each, may_reopen) for fork in forks):
            forks = with_fork(tuple(fork for fork in forks if not ended.settles(fork, may_reopen)), ended)
            if state.has_level(SPARING_LEVEL):
                parted_ms = _parted_by_ms(served, each.lineage, state.head.time_ms)
                spared_until = max(spared_until, 1000 * (parted_ms + MAX_STAMP_LEAD_MS))
    overruled = record.overruled if command.overruled is None else (*record.overruled, command.overruled)
    state.put(schema.LINEAGE, evolve(record, forks=forks, overruled=overruled[-MAX_FORKS:], spared_until=spared_until))
    return Changed(int(forks != record.forks))


def undo_false_forks(state: Transaction) -> None:
    """Undo what releases before AGE_LEVEL did when they took a state that is too old for a fork.  This runs once, when
    that level is pinned.

    The forks of such states end.  The mirrors go on, unless a recovery has stopped them.  A mirror whose source was
    really put back finds that again before its next round.
    """
    record = read(state)
    if not record.runs or not record.runs[0].index:  # no run has left the list
        return

    served = lineage_of(state.head, record.runs)
    forks = tuple(fork for fork in record.forks if not is_too_old(served, fork.lineage))
    state.put(schema.LINEAGE, evolve(record, forks=forks))
    if epoch_of(record.runs[0].term) == epoch_of(record.runs[-1].term):
        mirrors.resume_all(state)


def _parted_by_ms(ours: Lineage, theirs: Lineage, now_ms: int) -> int:
    """A cluster time that no entry of both lineages is later than: that of the first run after their last common one.
    ``now_ms`` if they list no such run.
    """
    listed = set(theirs.runs)
    common = next((run for run in reversed(ours.runs) if run in listed), None)
    if common is None:
        return now_ms
    following = (run for runs in (ours.runs, theirs.runs) for run in runs[runs.index(common) + 1 :][:1])
    return min((run.time_ms for run in following), default=now_ms)
