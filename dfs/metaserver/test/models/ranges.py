"""One small file under a reserved id, from its grant to the deletion of what it leaves (doc/adr/reserved-ids.md).

The put and its commit may come at any time and any number of times; answers may be lost; the writer may give up, the
leader may change, the range may be closed early, and somebody may delete the file.  Clocks play no part.
"""

from collections.abc import Iterator
from functools import partial

from attrs import evolve, frozen

from dfs.metaserver.test.models import exploring


@frozen
class Rules:
    """Each can be taken away to see what it is for."""

    id_is_used_once: bool = True
    abort_fences: bool = True
    close_fences: bool = True
    abort_tells_of_use: bool = True
    deletion_needs_evidence: bool = True
    leftovers_keep_the_record: bool = True


@frozen
class World:
    """``writer``: putting, unsure, acknowledged or failed.  ``record`` of the range: open, closed or dropped.
    ``proposed``: entries with the commit that may still be applied.  ``appeared``: how often the upload took effect."""

    writer: str = "putting"
    leader_knows: bool = True
    was_stored: bool = False
    stored: bool = False
    proposed: int = 0
    record: str = "open"
    used: bool = False
    aborted: bool = False
    file: bool = False
    garbage: bool = False
    appeared: int = 0


type Steps = Iterator[tuple[str, World]]


def _writes(rules: Rules, w: World) -> Steps:
    if not w.was_stored:
        yield "the bytes become durable", evolve(w, was_stored=True, stored=True)
    if w.was_stored and w.leader_knows and w.proposed < 2:
        yield "the commit is proposed", evolve(w, proposed=w.proposed + 1)
    yield "the leader changes", evolve(w, leader_knows=False)
    if w.proposed:
        rest = evolve(w, proposed=w.proposed - 1)
        yield "the commit is lost or refused", rest
        is_fenced = (w.aborted and rules.abort_fences) or (w.record != "open" and rules.close_fences)
        if not (w.file or is_fenced or (w.used and rules.id_is_used_once)):
            yield "the commit is applied", evolve(rest, used=True, file=True, appeared=w.appeared + 1)


def _writer(rules: Rules, w: World) -> Steps:
    if w.writer == "putting":
        yield "the put fails", evolve(w, writer="unsure")
    if w.writer in ("putting", "unsure") and w.file:
        yield "the writer hears that the file is there", evolve(w, writer="acknowledged")
    elif w.writer == "unsure" and (w.record == "dropped" or (w.used and rules.abort_tells_of_use)):
        yield "the abort is refused", evolve(w, writer="failed")
    elif w.writer == "unsure":
        aborted = evolve(w, aborted=True)
        yield "the abort's answer is lost", aborted
        yield "it aborts, and uploads under another id", evolve(aborted, writer="acknowledged", appeared=w.appeared + 1)


def _cleaning(rules: Rules, w: World) -> Steps:
    if w.file:
        yield "the file is deleted", evolve(w, file=False, garbage=True)
    if w.record == "open":
        yield "the range is closed", evolve(w, record="closed")
        if w.used or not rules.leftovers_keep_the_record:
            yield "the range is dropped", evolve(w, record="dropped")
    is_abandoned = not w.used and w.record != "dropped" and (w.aborted or w.record == "closed")
    if w.stored and not w.file and (is_abandoned or not rules.deletion_needs_evidence):
        yield "an inventory finds the bytes", evolve(w, garbage=True)
    if w.garbage:
        yield "the garbage is collected", evolve(w, garbage=False, stored=False)


def _steps(rules: Rules, w: World) -> Steps:
    for kind in (_writes, _writer, _cleaning):
        yield from kind(rules, w)


def _broken(w: World) -> str:
    if w.appeared > 1:
        return "one upload took effect twice"
    if w.file and not w.stored:
        return "a file has no bytes"
    if w.stored and w.record == "dropped" and not (w.file or w.garbage):
        return "bytes are kept for nobody"
    return ""


def explore(rules: Rules) -> exploring.Explored:
    """Every order of events."""
    return exploring.explore(World(), partial(_steps, rules), _broken)
