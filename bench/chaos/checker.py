"""The linearizability checker of the chaos test: does one order of events explain all answers that the clients got?
Pure.

A file is a register (:mod:`dfs.simulation.history.files`).  A key of the bucket is a list of versions and delete
markers.  An acknowledged operation took effect between its beginning and its end, a refused one never, and one whose
outcome is unknown at any time after its beginning, or never.  No two puts have the same content, so a digest names a
version.

A read from a snapshot counts as a read at the time when the snapshot was taken.  A read from the mirror's target
counts as one from the source; it is made only after the last change.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence

from attrs import evolve, frozen

from bench.chaos.journal import READ_BACK, Act, Entry, all_versions
from dfs.simulation.history.files import Kind, Operation, Outcome
from dfs.simulation.history.linearizability import Verdict, explain

CRASH = re.compile(r"Traceback|killed by '(?!Killed')")
MAX_UNKNOWN = 0.1
MARKER = "marker"
PUTS = (Act.PUT, Act.PUT_LOCKED, Act.PUT_PARTS)
CHANGES = (*PUTS, Act.MARK, Act.ERASE)
OF_FILES = {Act.UPLOAD: Kind.UPLOAD, Act.READ: Kind.READ, Act.DELETE: Kind.DELETE}
REFUSALS = (Act.PUT_DAMAGED, Act.ERASE)
"""A run must have seen each of these refused, and each other act and an erasure done."""

type Versions = tuple[str, ...]


@frozen
class KeyOperation:
    """An operation on one key of the bucket.  ``is_locked``: the version that it means has a lock."""

    entry: Entry
    is_locked: bool
    began: int
    ended: int | None

    @property
    def is_read(self) -> bool:
        return self.entry.act not in CHANGES or self.entry.outcome is Outcome.REFUSED

    def after(self, state: Versions) -> tuple[bool, Versions]:
        """Whether the outcome fits ``state``, and the state that it leaves."""
        act = self.entry.act
        subject = self.entry.subject
        is_refused = self.entry.outcome is Outcome.REFUSED
        found = None if is_refused else self.entry.answer
        if act is Act.PUT_DAMAGED:
            return is_refused, state
        if act is Act.ERASE:
            return is_refused == self.is_locked, state if is_refused else tuple(v for v in state if v != subject)
        if act in CHANGES:
            return not is_refused, (*state, MARKER if act is Act.MARK else subject)
        if act is Act.GET_VERSION:
            return found == (subject if subject in state else None), state
        if act is Act.GET_ALL:
            return found == all_versions((v for v in state if v != MARKER), state.count(MARKER)), state
        return found == (state[-1] if state and state[-1] != MARKER else None), state


def find_violations(entries: Sequence[Entry]) -> list[str]:
    """Check the journals of all clients, and return a message for each violation."""
    unread = [each for each in entries if each.client == READ_BACK and each.outcome is Outcome.UNKNOWN]
    found = [f"{each.name!r} cannot be read back ({each.act.value}): {each.answer}" for each in unread]
    found += _changed_snapshots(entries)
    for name, history in _histories(entries).items():
        verdict = _explain(history)
        if verdict is Verdict.UNDECIDED:
            found.append(f"the history of {name!r} is too tangled to be judged")
        elif verdict is Verdict.WRONG:
            found.append(f"no order of events explains {name!r}:" + "".join(map(_shown, history)))
    return found


def count(entries: Sequence[Entry]) -> dict[str, int]:
    """Count the operations by act and outcome."""
    return dict(sorted(Counter(f"{each.act.value}: {each.outcome.value}" for each in entries).items()))


def never_seen(entries: Sequence[Entry]) -> list[str]:
    """Return the outcomes that every run should have, and this one lacks.  Without them a run proves too little."""
    wanted: list[tuple[Act, Outcome]] = [(act, Outcome.DONE) for act in Act if act is not Act.PUT_DAMAGED]
    wanted += [(act, Outcome.REFUSED) for act in REFUSALS]
    seen = {(each.act, each.outcome) for each in entries}
    return [f"{act.value}: {outcome.value}" for act, outcome in wanted if (act, outcome) not in seen]


def unavailable(entries: Sequence[Entry]) -> list[str]:
    """Return a message if too many operations failed.  Faults excuse some errors, but clients wait and retry, so most
    operations must get an answer.
    """
    outcomes = Counter(each.outcome for each in entries if each.client != READ_BACK)
    unknown = outcomes[Outcome.UNKNOWN]
    total = outcomes.total()
    return [f"{unknown} of {total} operations failed"] if unknown > MAX_UNKNOWN * total else []


def tracebacks(name: str, log: str) -> list[str]:
    """Return the first traceback of a log with the line before it, or an empty list.  The crash of a server counts too,
    though it has no traceback.
    """
    lines = log.splitlines()
    starts = [max(0, number - 1) for number, line in enumerate(lines) if CRASH.search(line)]
    return ["\n    ".join([f"{name} has a traceback:", *lines[start : start + 40]]) for start in starts[:1]]


def _changed_snapshots(entries: Sequence[Entry]) -> Iterator[str]:
    """Report each name that a snapshot has shown in two different states.  A change that overlaps the taking of a
    snapshot may be in it or not, but that is decided once.
    """
    answers = defaultdict(set)
    for each in entries:
        if each.act is Act.GET_PAST and each.outcome in (Outcome.DONE, Outcome.REFUSED):
            answers[each.subject, each.name].add(each.answer if each.outcome is Outcome.DONE else None)
    return (f"{name!r} has changed in the snapshot {label}" for (label, name), all_ in answers.items() if len(all_) > 1)


def _histories(entries: Sequence[Entry]) -> dict[str, list[Entry]]:
    """Group the operations by name, without those that say nothing about its state."""
    snapshots = {each.subject: each for each in entries if each.act is Act.SNAPSHOT}
    histories = defaultdict(list)
    for each in entries:
        may_change = each.act in (*CHANGES, Act.UPLOAD, Act.DELETE) and each.outcome is Outcome.UNKNOWN
        if each.act is not Act.SNAPSHOT and (may_change or each.outcome in (Outcome.DONE, Outcome.REFUSED)):
            when = snapshots[each.subject] if each.act is Act.GET_PAST else each
            histories[each.name].append(evolve(each, began=when.began, ended=when.ended))
    return {name: sorted(history, key=lambda each: each.began) for name, history in histories.items()}


def _explain(history: Sequence[Entry]) -> Verdict:
    moments = sorted({time for each in history for time in (each.began, each.ended)})
    position = {time: 2 * index for index, time in enumerate(moments)}  # what begins as another ends overlaps it
    spans = [
        (each, position[each.began], None if each.outcome is Outcome.UNKNOWN else position[each.ended] + 1)
        for each in history
    ]
    if history[0].act in OF_FILES:
        return explain([_of_file(*span) for span in spans], None)
    locked = {each.subject for each in history if each.act is Act.PUT_LOCKED}
    empty: Versions = ()
    return explain([KeyOperation(each, each.subject in locked, began, ended) for each, began, ended in spans], empty)


def _of_file(entry: Entry, began: int, ended: int | None) -> Operation:
    value = entry.answer if entry.act is Act.READ else entry.subject
    return Operation(0, entry.client, OF_FILES[entry.act], entry.name, value, began, ended, entry.outcome)


def _shown(entry: Entry) -> str:
    answer = " ".join(word[:12] for word in entry.answer.split())
    reported = f"{entry.act.value} {entry.subject[:12]}: {entry.outcome.value} {answer}"
    return f"\n    {entry.began:.3f} to {entry.ended:.3f} {entry.client} {reported}"
