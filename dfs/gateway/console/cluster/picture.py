"""Computes the picture of the Safety page: the lines that show redundancy, and the machines with their disks.  Pure.

All chunks lie side by side, in *bands* of chunks that are equally safe.  A chunk has as many solid lines as its
*margin*: the first says that it can be read, and each further one that it survives one more lost disk.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Any, NamedTuple

from attrs import asdict

from dfs.client.admin.survey import Part
from dfs.codec.record import record
from dfs.disk.probe import DiskState
from dfs.health import Health, ProblemKind
from dfs.health.backups import progress_of
from dfs.health.layout import Disk, Layout, Starter
from dfs.health.mirror_status import MirrorStatus
from dfs.health.words import spelled
from dfs.protocol.messages import Census, Redundancy, SurveyedChunk
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import NodeState

MAX_LINES = 5
STATES = {NodeState.ALIVE: "", NodeState.SUSPECT: "silent", NodeState.MAINTENANCE: "in maintenance"}
CONDITIONS = {DiskState.FAILED: "failed", DiskState.READ_ONLY: "read-only"}


class Group(NamedTuple):
    """Chunks with the same scheme and the same losses.  ``left`` of their copies or shards are not lost, and ``sure``
    ones not in doubt either.
    """

    scheme: Scheme
    left: int
    sure: int


def margin(scheme: Scheme, pieces: int) -> int:
    return max(0, scheme.tolerance(pieces) + 1)


def groups_of(census: Census) -> Counter[Group]:
    found: Counter[Group] = Counter()
    for each in census.groups:
        found[Group(each.scheme, each.left, each.sure)] += each.chunks
    return found


def group_after(part: Part, chunk: SurveyedChunk, lost: set[str], in_doubt: set[str]) -> Group:
    """The group that a chunk would fall into if these chunk servers were lost."""
    scheme = part.scheme(chunk)
    left = part.live(chunk, lambda node: node.name in lost)
    sure = part.live(chunk, lambda node: node.name in lost or node.name in in_doubt)
    return Group(scheme, min(left, scheme.pieces), min(sure, scheme.pieces))


@record
class Band:
    """
    A group of equally safe chunks in the console's picture.  ``lines`` has a word for each line from the top: solid,
    doubt or missing.  The lines below are not wanted.
    """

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


def counted_bands(groups: Counter[Group], gap: str = "missing") -> list[Band]:
    """
    The bands for counted groups of chunks, safest first.

    :param gap: how lost pieces are drawn.
    """
    sums: Counter[tuple[tuple[str, ...], str]] = Counter()
    for group, chunks in groups.items():
        sure, left, wanted = (margin(group.scheme, each) for each in (group.sure, group.left, group.scheme.pieces))
        sums[_lines(sure, left, wanted, gap), _label(group)] += chunks
    bands = [Band(chunks, lines, label) for (lines, label), chunks in sums.items()]
    return sorted(bands, key=lambda band: (-band.lines.count("solid"), len(band.lines), band.label))


def estimated_bands(debt: Redundancy, layout: Layout, chunks: int, usual: Scheme) -> list[Band]:
    """
    Estimate the bands from the leader's totals.  They count missing shards and not their chunks, so the worst case is
    drawn.
    """
    wanted = usual.parity + 1
    lost = debt.lost
    single = debt.single
    rest = max(0, chunks - debt.chunks)
    silent = [disk for disk in layout.disks if disk.is_in_doubt]
    in_doubt = min(rest, sum(disk.chunks for disk in silent))
    bands = [
        Band(rest - in_doubt, _lines(wanted, wanted, wanted), "with nothing missing"),
        Band(in_doubt, _lines(max(0, wanted - len(silent)), wanted, wanted), "at most are in doubt"),
        Band(debt.chunks - lost - single, _lines(2, 2, max(3, wanted)), "at most lack a copy or shard"),
        Band(single, _lines(1, 1, max(2, wanted)), "at most have none to spare"),
        Band(lost, _lines(0, 0, wanted), "at most are unreadable"),
    ]
    return [band for band in bands if band.chunks > 0]


def drawing(bands: Sequence[Band], layout: Layout, note: str) -> dict[str, Any]:
    """The JSON from which the page draws the bands, with a caption for each line."""
    rows = max((len(band.lines) for band in bands), default=0)
    captions = [f"survives {spelled(row, f'lost {layout.noun}')}" if row else "can be read" for row in range(rows)]
    return {"captions": captions, "bands": [asdict(band) for band in bands], "note": note}


def machines(health: Health) -> list[dict[str, Any]]:
    """The JSON for each machine and its disks.  A dead disk shows its share of what is left to heal."""
    layout = health.layout
    held = sum(disk.used for disk in layout.in_state(NodeState.DEAD))
    unhealed = min(1.0, health.healing.bytes / (held or 1)) if health.healing else 1.0
    alarmed = {name: problem.kind for problem in reversed(health.problems) for name in problem.disks}
    return [
        {
            "host": host,
            "name": layout.machine_name(host),
            "rack": disks[0].rack,
            "is_down": layout.is_down(host),
            "disks": [_disk(disk, layout, unhealed, alarmed.get(disk.name)) for disk in layout.in_owners_order(disks)],
        }
        for host, disks in layout.machines.items()
    ]


def _trouble(disk: Disk, layout: Layout, problem: ProblemKind | None) -> str:
    """The word that the page shows for what is wrong with a disk, or ""."""
    if disk.state is NodeState.DEAD and disk.condition is DiskState.SOUND and layout.starter is Starter.SERVE:
        return "missing"
    if disk.is_stopped:
        return "stopped"
    if trouble := CONDITIONS.get(disk.condition) or STATES.get(disk.state, disk.state.name.lower()):
        return trouble
    if problem is ProblemKind.FULL:
        return "nearly full" if disk.free else "full"
    if disk.is_slow:
        return "slow"
    return "alarm" if problem else ""


def _appearance(disk: Disk) -> str:
    if disk.is_lost:
        return "lost"
    return "doubt" if disk.is_in_doubt else ""


def _disk(disk: Disk, layout: Layout, unhealed: float, problem: ProblemKind | None) -> dict[str, Any]:
    is_known_by_path = layout.starter is Starter.SERVE and bool(disk.path)
    return {
        "name": disk.name,
        "title": disk.path if is_known_by_path else disk.name,
        "path": disk.path,
        "address": disk.address,
        "hardware": disk.hardware,
        "state": disk.state.name.lower(),
        "look": _appearance(disk),
        "trouble": _trouble(disk, layout, problem),
        "has_alarm": problem is not None and not disk.is_down,
        "used": round(disk.used * unhealed) if disk.state is NodeState.DEAD else disk.used,
        "total": None if disk.condition in CONDITIONS or not disk.has_reported else disk.used + disk.free,
        "tight": _tight(disk),
    }


def _tight(disk: Disk) -> dict[str, float] | None:
    """The free and the taken space of a nearly full disk, or None.  A disk that other programs have filled would look
    empty if only the share of dfs were drawn.
    """
    if not (disk.is_nearly_full and disk.is_working and disk.size):
        return None
    return {"free": disk.free, "taken": 1 - disk.free / disk.size}


def mirror(status: MirrorStatus) -> dict[str, Any]:
    return asdict(status) | {"progress": asdict(progress_of(status))}


def mirrors(health: Health) -> list[dict[str, Any]]:
    return [mirror(each) for each in health.mirrors]
