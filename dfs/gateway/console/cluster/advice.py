"""What to do, in the commands that fit how the cluster was started.  Pure.

People paste these lines into a shell, so every name in them is quoted.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Sequence

from attrs import frozen

from dfs.gateway.console.cluster.layout import Disk, Layout, Starter, host_of
from dfs.gateway.console.cluster.words import listed
from dfs.runtime.local_cluster import disk_of

MAX_COMMANDS = 5
GROWTH = "#/growth"
COUNTS_AGAIN = "What it holds counts again as soon as it is back."


@frozen
class Advice:
    text: str
    reason: str = ""
    command: str = ""
    link: str = ""


@frozen
class Alarm:
    """``disks`` names those that it is about, or is empty."""

    disks: str
    text: str
    command: str = ""


def _commands(lines: Iterable[Sequence[str]]) -> str:
    return "\n".join(list(dict.fromkeys(map(shlex.join, lines)))[:MAX_COMMANDS])


def alarms(sentences: Sequence[str], layout: Layout) -> list[Alarm]:
    """A bad disk has one alarm here, however many servers use it.  Its advice is that of :func:`replace`."""
    bad = [disk for disk in layout.disks if disk.condition in ("failed", "read-only")]
    words = {"failed": "The disk has failed", "read-only": "The disk takes no more writes"}
    found = [Alarm(layout.disk_name(disk), f"{words[disk.condition]}: {disk.reason}.") for disk in bad]
    for sentence in sentences:
        disks = layout.named_in(sentence)
        if not (": the disk of " in sentence and any(disk in bad for disk in disks)):
            text = sentence if disks else sentence[:1].upper() + sentence[1:]
            found.append(Alarm(layout.phrase(disks) if disks else "", f"{text}.", _command_of(sentence)))
    return found


def _command_of(alarm: str) -> str:
    """The one to copy.  Those in a mirror's alarm lack their arguments, or delete files."""
    if alarm.startswith("the mirror "):
        return "dfs mirror list"
    named = re.search(r"`(dfs [^`]+)`", alarm)
    return named[1] if named else ""


def bring_back(disks: Sequence[Disk], layout: Layout) -> list[Advice]:
    """For disks that are dead, or bad."""
    if layout.starter is Starter.SERVE:
        hosts = [host for host in layout.machines if layout.is_down(host) and any(d.host == host for d in disks)]
        return _serve_again(hosts, layout) + replace([disk for disk in disks if disk.host not in hosts], layout)
    bad = [disk for disk in disks if disk.condition in ("failed", "read-only")]
    return _start_chunk_servers([disk for disk in disks if disk not in bad], layout) + replace(bad, layout)


def replace(disks: Sequence[Disk], layout: Layout) -> list[Advice]:
    if not disks:
        return []
    reason = "Stop its chunk server, mount an empty disk in its place, and start the server again."
    if layout.starter is Starter.SERVE:
        reason = "Mount an empty disk in its place. `dfs serve` fills it by itself, without a restart."
    if any(disk.is_lost for disk in disks):
        reason += " If the old disk works again, its data counts again."
    return [Advice(f"Check or replace {layout.phrase(disks)}.", reason)]


def _serve_again(hosts: Sequence[str], layout: Layout) -> list[Advice]:
    if not hosts:
        return []
    names = listed([layout.machine_name(host) for host in hosts])
    return [Advice(f"Check that {names} can be reached, and that `dfs serve` runs there.", COUNTS_AGAIN)]


def _start_chunk_servers(disks: Sequence[Disk], layout: Layout) -> list[Advice]:
    """`dfs init` writes the unit dfs-chunk.  Further servers of a machine have units that the operator named."""
    if not disks:
        return []
    lines = [
        ["ssh", disk.host, "sudo", "systemctl", "start", "dfs-chunk"]
        if len(layout.machines[disk.host]) == 1
        else ["ssh", disk.host, "systemctl", "list-units", "--all", "dfs-*"]
        for disk in disks
    ]
    command = "dfs cluster up" if layout.starter is Starter.LOCAL else _commands(lines)
    return [Advice(f"Start {layout.phrase(disks)} again.", COUNTS_AGAIN, command)]


def start_members(members: Sequence[dict[str, str]], layout: Layout) -> list[Advice]:
    """`dfs serve` starts and moves its members by itself, so there only a whole machine needs a person."""
    hosts = list(dict.fromkeys(host_of(member["address"]) for member in members))
    if layout.starter is Starter.SERVE or not members:
        return _serve_again([host for host in hosts if layout.is_down(host)], layout)
    command = _commands(["ssh", host, "sudo", "systemctl", "start", "dfs-meta"] for host in hosts)
    text = f"Start {listed([member['name'] for member in members])} again."
    reason = "A majority of the metadata servers must be running."
    return [Advice(text, reason, "dfs cluster up" if layout.starter is Starter.LOCAL else command)]


def regain_majority(members: Sequence[dict[str, str]], layout: Layout) -> list[Advice]:
    """:param members: those that do not answer."""
    if not members:
        return [Advice("Check the network between the metadata servers, and their free space.")]
    if layout.starter is not Starter.SERVE:
        return start_members(members, layout)
    names = {disk_of(member["name"]) for member in members}
    disks = [disk for disk in layout.disks if disk.name in names]
    places = layout.phrase(disks) if disks else listed(sorted(names))
    recover = "It goes on from a surviving metadata server, which may lack the last changes."
    return [
        Advice(f"Bring {places} back.", "Check that `dfs serve` runs on each machine, and that its disks are mounted."),
        Advice("If they are lost for good, start `dfs serve` with `--recover`.", recover),
    ]


def forget(disks: Sequence[Disk], layout: Layout) -> list[Advice]:
    if not disks:
        return []
    verb = ["dfs", "retire"] if layout.starter is Starter.SERVE else ["dfs", "node", "remove"]
    return [Advice("Or remove what will not come back.", command=_commands([*verb, disk.name] for disk in disks))]


def announce_maintenance(disks: Sequence[Disk]) -> Advice:
    command = _commands(["dfs", "node", "maintenance", disk.name, "--for", "10m"] for disk in disks)
    return Advice("Wait, or announce maintenance.", "Then nothing is copied meanwhile.", command)
