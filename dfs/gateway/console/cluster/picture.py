"""The lines and the machines of the Safety page, ready to be drawn.  Pure.

All chunks lie side by side, in *bands* of chunks that are equally safe.  A chunk has as many solid lines as its margin
(see census.py): the first says that it can be read, and each further one that it survives one more lost disk.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any

from attrs import asdict, frozen

from dfs.client.admin.whatif import metadata_loss
from dfs.gateway.console.cluster.census import Census, Group, margin
from dfs.gateway.console.cluster.layout import Disk, Layout, Starter, Status
from dfs.gateway.console.cluster.words import NUMBERS, count, listed, spelled
from dfs.protocol.redundancy import Scheme
from dfs.runtime.units import format_duration

MAX_LINES = 5
STATES = {"alive": "", "suspect": "silent", "maintenance": "in maintenance"}
CONDITIONS = {"failed": "failed", "read-only": "read-only"}


@frozen
class Band:
    """``lines`` has a word for each line from the top: solid, doubt or missing.  The lines below are not wanted."""

    chunks: int
    lines: tuple[str, ...]
    label: str


def _lines(sure: int, left: int, wanted: int, gap: str = "missing") -> tuple[str, ...]:
    return (("solid",) * sure + ("doubt",) * (left - sure) + (gap,) * (wanted - left))[:MAX_LINES]


def _label(group: Group) -> str:
    scheme = group.scheme
    if group.sure == scheme.pieces:
        return f"coded {scheme}" if scheme.is_coded else f"with {scheme}"
    if not margin(scheme, group.left):
        return "unreadable"
    pieces = f"{group.sure} of {scheme.pieces} {'shards' if scheme.is_coded else 'copies'}"
    return f"with {pieces}" if group.sure == group.left else f"with {pieces} in reach"


def counted_bands(census: Census, gap: str = "missing") -> list[Band]:
    """The safest first.

    :param gap: how lost pieces are drawn.
    """
    sums: Counter[tuple[tuple[str, ...], str]] = Counter()
    for group, chunks in census.chunks.items():
        sure, left, wanted = (margin(group.scheme, each) for each in (group.sure, group.left, group.scheme.pieces))
        sums[_lines(sure, left, wanted, gap), _label(group)] += chunks
    bands = [Band(chunks, lines, label) for (lines, label), chunks in sums.items()]
    return sorted(bands, key=lambda band: (-band.lines.count("solid"), len(band.lines), band.label))


def estimated_bands(status: Status, layout: Layout, chunks: int, usual: Scheme) -> list[Band]:
    """From the leader's sums.  They count missing shards and not their chunks, so the worst case is drawn."""
    debt, wanted = status["debt"], usual.parity + 1
    lost, single = debt.get("no_copy", 0), debt["single_copy"]
    rest = max(0, chunks - debt["chunks"])
    silent = [disk for disk in layout.disks if disk.is_in_doubt]
    in_doubt = min(rest, sum(disk.chunks for disk in silent))
    bands = [
        Band(rest - in_doubt, _lines(wanted, wanted, wanted), "with nothing missing"),
        Band(in_doubt, _lines(max(0, wanted - len(silent)), wanted, wanted), "at most are in doubt"),
        Band(debt["chunks"] - lost - single, _lines(2, 2, max(3, wanted)), "at most lack a piece"),
        Band(single, _lines(1, 1, max(2, wanted)), "at most have none to spare"),
        Band(lost, _lines(0, 0, wanted), "at most are unreadable"),
    ]
    return [band for band in bands if band.chunks > 0]


def drawing(bands: Sequence[Band], layout: Layout, note: str) -> dict[str, Any]:
    """The bands, with a caption for each line."""
    rows = max((len(band.lines) for band in bands), default=0)
    captions = [f"survives {spelled(row, f'lost {layout.noun}')}" if row else "can be read" for row in range(rows)]
    return {"captions": captions, "bands": [asdict(band) for band in bands], "note": note}


def machines(status: Status, layout: Layout) -> list[dict[str, Any]]:
    """A dead disk shows its share of what is left to heal."""
    held = sum(disk.used for disk in layout.in_state("dead"))
    unhealed = min(1.0, status["debt"]["bytes"] / (held or 1))
    alarmed = {disk.name for alarm in status["alarms"] for disk in layout.named_in(alarm)}
    return [
        {
            "host": host,
            "name": layout.machine_name(host),
            "rack": disks[0].rack,
            "is_down": layout.is_down(host),
            "disks": [_disk(disk, layout, unhealed, disk.name in alarmed) for disk in disks],
        }
        for host, disks in layout.machines.items()
    ]


def _disk(disk: Disk, layout: Layout, unhealed: float, has_alarm: bool) -> dict[str, Any]:
    trouble = CONDITIONS.get(disk.condition) or STATES.get(disk.state, disk.state)
    is_known_by_path = layout.starter is Starter.SERVE and bool(disk.path)
    return {
        "name": disk.name,
        "title": disk.path if is_known_by_path else disk.name,
        "path": disk.path,
        "address": disk.address,
        "state": disk.state,
        "look": "lost" if disk.is_lost else "doubt" if disk.is_in_doubt else "",
        "trouble": trouble or ("alarm" if has_alarm else ""),
        "has_alarm": has_alarm,
        "used": round(disk.used * unhealed) if disk.state == "dead" else disk.used,
        "total": None if disk.condition in CONDITIONS else disk.used + disk.free,  # a bad disk reports no free space
    }


def mirrors(status: Status) -> list[dict[str, Any]]:
    return [each | {"lag": format_duration(each["lag_seconds"])} for each in status.get("mirrors", ())]


def _stops_without(status: Status, members: set[str]) -> bool:
    return bool(metadata_loss(status, members)["outcome"] != "serves")


def metadata_line(status: Status, layout: Layout) -> str:
    """What keeps the names of the files, and which loss would stop it."""
    members = len(layout.members)
    if members == 1:
        return "File names are on one metadata server. If its disk is lost, `dfs rebuild` finds the files again."
    running = [member["name"] for member in layout.members if member["role"] != "unreachable"]
    line = f"File names are on {count(members, 'metadata server')}"
    line += "." if len(running) == members else f", of which {len(running)} answer{'s' * (len(running) == 1)}."
    if any(_stops_without(status, {name}) for name in running):
        return f"{line} If another one fails, the cluster stops until it is back or recovered."
    vital = [host for host in layout.machines if _stops_without(status, layout.members_on({host}))]
    if vital and len(layout.machines) > 1:
        return f"{line} One may fail, but the cluster stops without {listed([*map(layout.machine_name, vital)])}."
    spare = len(running) - members // 2 - 1
    return f"{line} {NUMBERS.get(spare, 'one').title()} may fail without a pause. More would stop the cluster."
