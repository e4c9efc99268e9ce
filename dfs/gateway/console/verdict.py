"""A status in words: one sentence that says whether the files are safe, and what to do.  Pure.

The worst thing that holds decides.  Nothing is called safe while a server is silent or the leader still counts.
"""

from __future__ import annotations

import math
import re
import shlex
from collections.abc import Iterable, Sequence

from attrs import evolve, frozen

from dfs.client.admin.status import disk_state, folder_schemes, has_shards, in_order
from dfs.gateway.console.picture import Server, Status, host_of, is_local, room_with, servers_in
from dfs.protocol.messages import Event, EventKind
from dfs.protocol.redundancy import Scheme
from dfs.runtime.local_cluster import disk_of
from dfs.runtime.units import format_size

MAX_EVENTS = 6
EVENTS = {
    EventKind.JOINED: "{nodes} joined",
    EventKind.DEAD: "{nodes} died",
    EventKind.RETURNED: "{nodes} came back",
    EventKind.DRAINING: "{nodes} began to drain",
    EventKind.UNDRAINED: "{nodes} stopped draining",
    EventKind.DRAINED: "{nodes} finished draining",
    EventKind.MAINTENANCE: "{nodes} began maintenance",
    EventKind.MAINTENANCE_ENDED: "{nodes} ended maintenance",
    EventKind.REMOVED: "{nodes} left the cluster",
    EventKind.COPIED: "Copied {chunks}, {size}",
    EventKind.REPLICA_LOST: "{nodes} lost a copy",
}


@frozen
class Advice:
    text: str
    reason: str = ""
    command: str = ""
    link: str = ""


@frozen
class Verdict:
    """``tone`` is "missing", "doubt", or "" where all is well."""

    tone: str
    headline: str
    detail: str
    advice: Sequence[Advice] = ()


def count(number: int, one: str, more: str = "") -> str:
    return f"{number:,} {one if number == 1 else more or one + 's'}"


def listed(names: Iterable[str]) -> str:
    *first, last = sorted(set(names), key=in_order)
    if len(first) > 2:
        return f"{len(first) + 1} servers"
    return f"{', '.join(first)} and {last}" if first else last


def rounded(seconds: float) -> str:
    """No more exact than an estimate is."""
    if seconds <= 90:
        return f"{5 * max(1, math.ceil(seconds / 5))}\xa0s"
    return f"{round(seconds / 60)}\xa0min" if seconds < 2 * 3600 else f"{round(seconds / 3600)}\xa0h"


def _names(servers: Sequence[Server]) -> str:
    return listed(server["name"] for server in servers)


def _are(servers: Sequence[Server], what: str) -> str:
    return f"{_names(servers)} {'is' if len(servers) == 1 else 'are'} {what}. " if servers else ""


def _bad_disks(status: Status) -> str:
    """A sentence for each of the first disks that are not sound."""
    words = {"failed": "has failed", "read-only": "takes no more writes"}
    bad = [each for each in (*status["chunk_servers"], *status["meta"]) if disk_state(each) in words]
    return "".join(
        f"The disk of {each['name']} ({each['disk']['folder']}) {words[disk_state(each)]}. " for each in bad[:3]
    )


def _is_served(status: Status) -> bool:
    """Whether `dfs serve` runs the cluster."""
    return any(disk_of(member["name"]) for member in status["meta"])


def _start(status: Status, servers: Sequence[Server], unit: str, reason: str, verb: str = "Start") -> list[Advice]:
    """Names and addresses are quoted: people paste these lines into a shell.  To start a server whose disk has failed
    would not help; its alarm says what does."""
    servers = [each for each in servers if disk_state(each) != "failed"]
    if servers and _is_served(status):
        hosts = listed(dict.fromkeys(map(host_of, servers)))
        return [Advice(f"Check that `dfs serve` runs on {hosts}, and that all its disks are mounted.", reason)]
    lines = dict.fromkeys(
        "dfs cluster up" if is_local(each) else f"ssh {shlex.quote(host_of(each))} sudo systemctl start dfs-{unit}"
        for each in servers[:5]
    )
    return [Advice(f"{verb} {_names(servers)} again.", reason, "\n".join(lines))] if servers else []


def _unreachable(status: Status) -> list[Server]:
    return [member for member in status["meta"] if member["role"] == "unreachable"]


def away(addresses: Sequence[str], problem: str) -> Verdict:
    """No metadata server answers."""
    start = _start({"meta": []}, [{"name": each, "address": each} for each in addresses], "meta", "")[0]
    advice = [evolve(start, text="Start the metadata servers."), Advice("If they run, check the network.", problem)]
    return Verdict("missing", "The cluster does not answer.", "The stored files stay on the disks.", advice)


def judge(status: Status, dead_in_ms: int | None, replication: int) -> Verdict:
    """:param status: the document of ``dfs status --json``."""
    if "healing" not in status:
        detail = "No file can be opened or stored until a majority can reach one another. Stored files are kept."
        verdict = Verdict("missing", "The metadata servers have no leader.", detail)
    elif status["debt"]["chunks"]:
        verdict = _short(status)
    else:
        verdict = _in_doubt(status, dead_in_ms) or _whole(status, replication)
    urgent = [
        *map(_alarm, status["alarms"]),
        *_start(status, _unreachable(status), "meta", "A majority of them must be running."),
    ]
    advice = [*urgent, *verdict.advice, *(() if verdict.tone else _shared_hosts(status))] or [Advice("Nothing.")]
    tone = verdict.tone or ("doubt" if urgent else "")
    return evolve(verdict, tone=tone, detail=_bad_disks(status) + verdict.detail, advice=advice)


def _short(status: Status) -> Verdict:
    debt, healing = status["debt"], status["healing"]
    dead, silent = servers_in(status, "dead"), servers_in(status, "suspect")
    cause, reason = _are(dead, "dead") + _are(silent, "silent"), "The copies there count again at once."
    if debt["no_copy"]:
        advice = [*_start(status, dead, "chunk", reason), Advice("See which files are affected.", command="dfs fsck")]
        if has_shards(status):  # the debt counts each missing shard, not its chunk
            detail = f"{cause}Too few copies or shards are left. Keep the disks of the servers that are down."
            return Verdict("missing", "Some files cannot be read now.", detail, advice)
        detail = f"{cause}No running server has a good copy. Keep the disks of the servers that are down."
        return Verdict("missing", f"{count(debt['no_copy'], 'chunk')} cannot be read now.", detail, advice)
    what = f"{count(debt['chunks'], 'chunk lacks', 'chunks lack')} a copy"
    if debt["single_copy"]:
        what = f"{count(debt['single_copy'], 'chunk has', 'chunks have')} one copy left"
    if has_shards(status):
        what = f"{count(debt['chunks'], 'copy or shard is', 'copies or shards are')} missing"
        cause += "Some files would not survive the loss of another disk. " if debt["single_copy"] else ""
    if not (silent or healing["counting"] or servers_in(status, "maintenance")):
        cause += "All files can be read. "
    if healing["aside"]:
        add = Advice(f"{'Or add' if dead else 'Add'} a chunk server.", "Copying starts as soon as it joins.")
        whom = "another" if healing["aside"] >= debt["chunks"] else f"{healing['aside']:,} of the copies"
        detail = f"{cause}Each copy needs a server of its own with room."
        advice = [*_start(status, dead, "chunk", reason), add]
        return Verdict("missing", f"{what}; no server can take {whom}.", detail, advice)
    advice = [Advice("Wait: it heals by itself."), *_start(status, dead, "chunk", reason, "Sooner: start")]
    if setting := re.match(r"DFS_\w+", healing["limit"]):
        advice.append(
            Advice(f"Or raise {setting[0]}.", "This setting slows healing down to leave room for other work.")
        )
    detail = f"{cause}{format_size(debt['bytes'])} are left to copy"
    if healing["seconds_left"] is None:
        return Verdict("missing", f"{what}.", f"{detail}. Limited by: {healing['limit']}.", advice)
    headline = f"{what}; healed in about {rounded(healing['seconds_left'])}."
    return Verdict("missing", headline, f"{detail}, at {format_size(healing['rate'])}/s.", advice)


def _in_doubt(status: Status, dead_in_ms: int | None) -> Verdict | None:
    when = "If that lasts," if dead_in_ms is None else f"In about {rounded(dead_in_ms / 1000)}"
    if failed := [each for each in status["chunk_servers"] if disk_state(each) == "failed" and each["state"] != "dead"]:
        detail = f"The copies there cannot be read. {when} the cluster starts to make them anew."
        return Verdict("missing", f"{count(len(failed), 'disk has', 'disks have')} failed.", detail)
    if silent := servers_in(status, "suspect"):
        command = shlex.join(["dfs", "node", "maintenance", silent[0]["name"], "--for", "10m"])
        advice = [Advice("Wait, or announce maintenance.", "Then nothing is copied meanwhile.", command)]
        detail = f"The copies there cannot be reached. {when} the cluster starts to replace them."
        return Verdict("doubt", _are(silent, "silent").strip(), detail, advice)
    if status["healing"]["counting"]:
        return Verdict("doubt", "The copies are being counted.", "The leader or a server has changed.")
    if resting := servers_in(status, "maintenance"):
        detail = "The copies there may be unreachable. They are not replaced until the maintenance ends."
        return Verdict("doubt", _are(resting, "in maintenance").strip(), detail)
    return None


def _whole(status: Status, replication: int) -> Verdict:
    files, dead = status["files"], servers_in(status, "dead")
    advice = _start(status, dead, "chunk", "That gives more room.")
    if dead:
        remove = ["dfs", "retire"] if _is_served(status) else ["dfs", "node", "remove"]
        lines = "\n".join(shlex.join([*remove, each["name"]]) for each in dead[:5])
        advice.append(Advice("Or remove the servers that will not come back.", command=lines))
    stored = f"{format_size(status['bytes'])} are stored. " if files else ""
    scheme = folder_schemes(status).get("/", Scheme.copies(replication))
    space = f"{stored}There is room for about {format_size(room_with(status, scheme))}."
    if not files:
        advice.append(Advice("Store a first file", link="#/files/"))
    pieces = "copies and shards" if has_shards(status) else "copies"
    headline = f"Every file has all its {pieces}." if files else "Nothing is stored yet."
    return Verdict("", headline, _are(dead, "dead") + space, advice)


def _alarm(sentence: str) -> Advice:
    command = re.search(r"`(dfs [^`]+)`", sentence)
    return Advice("Alarm", sentence.replace("`", ""), command[1] if command else "")


def _shared_hosts(status: Status) -> list[Advice]:
    servers = [server for server in status["chunk_servers"] if server["state"] != "dead"]
    if len({host_of(server) for server in servers}) == 1:
        return [Advice("Add other machines.", "All chunk servers run on one machine: if it is lost, so is every copy.")]
    return []


def metadata_line(status: Status) -> str:
    members = len(status["meta"])
    running = members - len(_unreachable(status))
    return f"{running} of {count(members, 'metadata server')} up; {status['leader'] or 'none'} leads."


def lately(events: Sequence[Event]) -> list[tuple[int, str]]:
    """Cluster time and sentence, the newest first.  Events of one kind that follow within a minute are one."""
    runs: list[list[Event]] = []
    for event in events:
        if runs and runs[-1][-1].kind is event.kind and event.at_ms - runs[-1][-1].at_ms < 60_000:
            runs[-1].append(event)
        elif event.kind in EVENTS:
            runs.append([event])

    def sentence(run: list[Event]) -> str:
        chunks, size = count(sum(each.count for each in run), "chunk"), format_size(sum(each.bytes for each in run))
        return EVENTS[run[0].kind].format(nodes=listed(each.node for each in run), chunks=chunks, size=size)

    return [(run[-1].at_ms, sentence(run)) for run in reversed(runs[-MAX_EVENTS:])]
