"""One sentence that says whether the files are safe, and what to do.  Pure.

The worst thing that holds decides.  Nothing is called safe while a disk is silent or the leader still counts.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from attrs import evolve, frozen

from dfs.client.admin.status import has_shards
from dfs.gateway.console.cluster import advice
from dfs.gateway.console.cluster.advice import GROWTH, Advice, Alarm
from dfs.gateway.console.cluster.census import Census
from dfs.gateway.console.cluster.layout import Layout, Starter, Status
from dfs.gateway.console.cluster.room import room
from dfs.gateway.console.cluster.words import count, rounded, scheme_name, spelled
from dfs.protocol.redundancy import Scheme
from dfs.runtime.units import format_size

NEARLY_FULL = 0.1  # the room that is left, as a share of what is stored


@frozen
class Verdict:
    """``tone`` is "missing", "doubt", or "" where all is well."""

    tone: str
    headline: str
    detail: str
    advice: Sequence[Advice] = ()
    alarms: Sequence[Alarm] = ()


@frozen
class Facts:
    """:ivar status: the document of ``dfs status --json``.
    :ivar scheme: what new files get.
    :ivar census: None if the chunks are not counted.
    :ivar dead_in_ms: until the first silent disk counts as dead.
    """

    status: Status
    layout: Layout
    scheme: Scheme
    census: Census | None = None
    dead_in_ms: int | None = None
    notifies_nobody: bool = False


def _joined(*sentences: str) -> str:
    return " ".join(filter(None, sentences))


def away(last: Layout | None, problem: str) -> Verdict:
    """No metadata server answers.

    :param last: None if none has answered since the gateway started.
    """
    start = advice.regain_majority(last.members, last) if last else [Advice("Start the metadata servers.")]
    todo = [*start, Advice("If they run, check the network.", problem)]
    return Verdict("missing", "The cluster does not answer.", "The stored files stay on the disks.", todo)


def for_user(verdict: Verdict) -> Verdict:
    """What someone without admin rights is shown.  Alarms may name folders that they must not see."""
    todo = Advice("Tell an admin.", "Admins see here what to do.") if verdict.tone else Advice("Nothing.")
    return evolve(verdict, advice=[todo], alarms=[Alarm("", "The cluster needs an admin.")][: len(verdict.alarms)])


def judge(facts: Facts) -> Verdict:
    status, layout = facts.status, facts.layout
    alarms = advice.alarms(status["alarms"], layout)
    missing = [member for member in layout.members if member["role"] == "unreachable"]
    if "healing" not in status:
        detail = "No file can be opened or stored until most of them can reach one another. Stored files are kept."
        todo = advice.regain_majority(missing, layout)
        return Verdict("missing", "The metadata servers have no leader.", detail, todo, alarms)
    verdict = _short(facts) if status["debt"]["chunks"] else _in_doubt(facts) or _whole(facts)
    bad = [disk for disk in layout.disks if disk.is_lost or disk.condition == "read-only"]
    waiting = [each for each in verdict.advice if each is WAIT]
    repairs = [*advice.bring_back(bad, layout), *advice.start_members(missing, layout)]
    todo = list(dict.fromkeys([*waiting, *repairs, *verdict.advice]))
    if not todo:
        todo = [Advice("Do what the alarm says." if alarms else "Nothing.")]
    tone = verdict.tone or ("doubt" if alarms or bad or missing else "")
    return evolve(verdict, tone=tone, advice=todo, alarms=alarms)


# ---- while copies or shards are missing

WAIT = Advice("Wait: it heals by itself.")


def _causes(layout: Layout) -> str:
    failed = [disk for disk in layout.disks if disk.condition == "failed"]
    dead, silent = ([disk for disk in layout.in_state(state) if disk not in failed] for state in ("dead", "suspect"))
    return _joined(
        layout.sentence(failed, "has failed", "have failed"),
        layout.sentence(dead, "is dead", "are dead"),
        layout.sentence(silent, "is silent", "are silent"),
    )


def _is_coded(facts: Facts) -> bool:
    """With shards the debt counts each missing shard and not its chunk, so its counts are not told."""
    return facts.census.has_shards if facts.census else has_shards(facts.status)


def _shortage(facts: Facts) -> str:
    debt = facts.status["debt"]
    if _is_coded(facts):
        return "Some files would not survive another loss" if debt["single_copy"] else "Some files lack a shard or copy"
    if debt["single_copy"]:
        return f"{count(debt['single_copy'], 'chunk has', 'chunks have')} one copy left"
    return f"{count(debt['chunks'], 'chunk lacks', 'chunks lack')} a copy"


def _unreadable(facts: Facts) -> Verdict:
    files = facts.census.files[0] if facts.census else 0
    headline = f"{count(files, 'file') if files else 'Some files'} cannot be read now."
    if facts.census and not files:  # the census leaves out what is in the trash
        headline = "Some deleted files cannot be restored now."
    detail = _joined(_causes(facts.layout), "Too few copies or shards are left. Keep the disks that are down.")
    return Verdict("missing", headline, detail, [Advice("See which files are affected.", command="dfs fsck")])


def _short(facts: Facts) -> Verdict:
    debt, healing, layout = facts.status["debt"], facts.status["healing"], facts.layout
    if debt["no_copy"]:
        return _unreadable(facts)
    is_sure = not (healing["counting"] or layout.in_state("suspect", "maintenance"))
    what, causes = _shortage(facts), _joined(_causes(layout), "All files can be read." if is_sure else "")
    if healing["aside"]:
        need = "healing needs" if healing["aside"] >= debt["chunks"] else "a part of the healing needs"
        detail = _joined(causes, f"Each copy or shard needs a {layout.noun} of its own with room.")
        add = Advice(f"Add a {layout.noun}", "Healing starts as soon as it joins.", link=GROWTH)
        return Verdict("missing", f"{what}; {need} another {layout.noun}.", detail, [add])
    todo = [WAIT]
    if setting := re.match(r"DFS_\w+", healing["limit"]):
        todo.append(Advice(f"To heal faster, raise `{setting[0]}`.", "It slows healing down in favour of other work."))
    left = f"{format_size(debt['bytes'])} are left to heal"
    if healing["seconds_left"] is None:
        return Verdict("missing", f"{what}.", _joined(causes, f"{left}. Limited by: {healing['limit']}."), todo)
    headline = f"{what}; healed in about {rounded(healing['seconds_left'])}."
    return Verdict("missing", headline, _joined(causes, f"{left}, at {format_size(healing['rate'])}/s."), todo)


def _in_doubt(facts: Facts) -> Verdict | None:
    layout = facts.layout
    when = "If that lasts," if facts.dead_in_ms is None else f"In about {rounded(facts.dead_in_ms / 1000)}"
    heals = f"{when} the cluster starts to heal."
    if failed := [disk for disk in layout.disks if disk.condition == "failed" and disk.state != "dead"]:
        headline = "A disk has failed." if len(failed) == 1 else f"{len(failed)} disks have failed."
        return Verdict("missing", headline, f"The data on {layout.phrase(failed)} cannot be read. {heals}")
    if silent := layout.in_state("suspect"):
        headline, detail = layout.sentence(silent, "is silent", "are silent"), "The data there cannot be reached."
        return Verdict("doubt", headline, f"{detail} {heals}", [advice.announce_maintenance(silent)])
    if facts.status["healing"]["counting"]:
        return Verdict("doubt", "The copies are being counted.", "The leader or a server has changed.")
    if resting := layout.in_state("maintenance"):
        detail = "The data there may be unreachable. It is not replaced until the maintenance ends."
        return Verdict("doubt", layout.sentence(resting, "is in maintenance", "are in maintenance"), detail)
    return None


# ---- while nothing is missing


def _whole(facts: Facts) -> Verdict:
    status, layout = facts.status, facts.layout
    dead, left = layout.in_state("dead"), room(layout, facts.scheme)
    verdict = _protection(facts)
    stored = f"{format_size(status['bytes'])} are stored, and there" if status["files"] else "There"
    space = f"{stored} is room for about {format_size(left)}{' more' if status['files'] else ''}."
    todo = [*advice.forget(dead, layout), *verdict.advice]
    if is_full := left < NEARLY_FULL * status["bytes"]:
        todo.insert(0, Advice("Add a disk soon", "The disks are nearly full.", link=GROWTH))
    if not status["files"]:
        todo.append(Advice("Store a first file", link="#/files/"))
    exposed, remedy = _exposure(status)
    detail = _joined(_causes(layout), verdict.detail, exposed, space)
    return Verdict("doubt" if is_full or remedy else "", verdict.headline, detail, [*remedy, *todo])


def _exposure(status: Status) -> tuple[str, list[Advice]]:
    """A sentence on the files that wait for a safer scheme, and advice if their conversion is stuck."""
    coding = status.get("redundancy", {})
    if not coding.get("exposed_bytes"):
        return "", []
    sentence = f"Until they are converted, {format_size(coding['exposed_bytes'])} are less safe than their folder asks."
    if not (obstacle := coding["obstacle"]):
        return sentence, []
    reason = f"{obstacle[:1].upper()}{obstacle[1:]}."
    return sentence, [Advice("See why files cannot be converted.", reason, "dfs redundancy")]


def _protection(facts: Facts) -> Verdict:
    """What the stored files survive.  Only a census knows that: files may have other schemes than their folders."""
    census, layout = facts.census, facts.layout
    if not facts.status["files"]:
        detail = f"New files get {scheme_name(facts.scheme)}."
        return Verdict("", "Nothing is stored yet.", detail, _precautions(facts))
    if census is None or not census.files or census.files[0]:
        return Verdict("", "No file lacks a copy or a shard.", "", _precautions(facts))
    if layout.drive_count == 1:
        servers = sum(not disk.is_lost for disk in layout.disks)
        shared = f"The {servers} servers below share it." if servers > 1 else ""
        detail = _joined(shared, "If that disk fails, the files are lost.")
        return Verdict("", "All files are on one disk.", detail, _precautions(facts))
    if census.files[1]:
        return _single_copies(facts, census)
    if census.files_on_one_drive:
        headline = f"{count(census.files_on_one_drive, 'file depends', 'files depend')} on one disk."
        todo = [Advice("Give each chunk server a disk of its own.")]
        return Verdict("", headline, "Several of their copies or shards lie in folders that share a disk.", todo)
    losses = min(census.files) - 1 if layout.noun == "disk" else 1
    machine = "" if census.files_on_one_machine else ", or of a machine"
    detail = ""
    if census.files_on_one_machine and len(layout.machines) > 1:
        detail = f"{count(census.files_on_one_machine, 'file')} would not survive the loss of a whole machine."
    headline = f"Every file survives the loss of {spelled(losses, 'disk')}{machine}."
    return Verdict("", headline, detail, _precautions(facts))


def _single_copies(facts: Facts, census: Census) -> Verdict:
    headline = f"{count(census.files[1], 'file')} would not survive a lost disk."
    others = census.files.total() - census.files[1]
    detail = f"{count(others, 'other file has', 'other files have')} spare copies or shards." if others else ""
    if facts.status.get("redundancy", {}).get("waiting_bytes") and not facts.status["redundancy"]["obstacle"]:
        return Verdict("", headline, detail, [Advice("Wait: files are being given the redundancy of their folders.")])
    reason = "A file that was stored with `--replication 1` keeps its one copy until it is stored again."
    todo = Advice("If that is not intended, see which folders have one copy.", reason, "dfs redundancy")
    return Verdict("", headline, detail, [todo])


def _precautions(facts: Facts) -> list[Advice]:
    layout, todo = facts.layout, []
    if layout.drive_count == 1:
        todo.append(Advice("Add a second disk", "Then your files can survive the loss of one.", link=GROWTH))
    elif len(layout.machines) == 1 and not facts.status.get("mirrors"):
        reason = "All disks are in one machine, so fire or theft would take them all. `dfs mirror` helps too."
        todo.append(Advice("Add a machine", reason, link=GROWTH))
    if facts.notifies_nobody and layout.starter is not Starter.LOCAL:
        todo.append(Advice("Set up notifications", "Nobody is told when a disk dies.", link="#/notifications"))
    return todo
