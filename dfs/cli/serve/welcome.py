"""What a start prints: how to use the cluster, how much fits, and what it survives. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence

from attrs import frozen

from dfs.protocol.redundancy import Scheme, best_scheme, is_weaker, machines_survived, room_now
from dfs.runtime.units import format_size

WORDS = {1: "one copy", 2: "two copies", 3: "three copies"}


@frozen
class Drive:
    """A live disk. Folders with one ``device`` on one machine fail together, and share their ``free`` bytes."""

    machine: str
    device: str
    free: int
    has_member: bool


def _machines(drives: Collection[Drive]) -> list[int]:
    return list(Counter(each.machine for each in drives).values())


def room(drives: Collection[Drive], scheme: Scheme) -> int:
    """The bytes of large files that fit."""
    return room_now(scheme, [(each.machine, each.device, each.free) for each in drives])


def survives(drives: Collection[Drive], scheme: Scheme, voters: int) -> str:
    """One sentence on what may be lost, for the bytes of files and for their names."""
    kept = f"Files have {f'the erasure code {scheme}' if scheme.is_coded else WORDS.get(scheme.pieces, scheme)}"
    devices = {(each.machine, each.device) for each in drives}
    seats = [each for each in drives if each.has_member]
    if len(drives) < scheme.pieces:
        return f"{kept} when all is well, but only {len(drives)} of {scheme.pieces} disks are there: see `dfs status`."
    if len(devices) == 1:
        return f"{kept} on one disk: if it fails, the files and their names are lost. A second disk prevents that."
    if not scheme.parity:
        return f"{kept}: if a disk fails, the files on it are lost."
    if len(devices) < len(drives):
        return f"{kept}, but some folders share a disk: if that one fails, files and their names may be lost."
    if len(seats) < 2:
        return f"{kept}, but their names are on one disk only: if it fails, `dfs rebuild` has to find them again."
    goes_on = "`dfs serve --recover` goes on"
    if 2 * (len(seats) - 1) > voters:
        goes_on = "nothing stops" if len(drives) > 2 else "reading goes on"
    both = f"{kept}: files and their names survive the loss of any one disk"
    spread = Counter(each.machine for each in seats)
    if len(spread) == 1 or not machines_survived(scheme, _machines(drives)):
        return f"{both} ({goes_on}), but not of {'this' if len(_machines(drives)) == 1 else 'a'} machine."
    if len(spread) > 2 and goes_on == "nothing stops":
        return f"{both} or machine once the data has spread, and nothing stops."
    return (
        f"{both} ({goes_on}) or machine once the data has spread "
        "(that may take `dfs serve --recover`, and cost the last changes)."
    )


def lines(urls: Sequence[str], where: str, drives: Collection[Drive], scheme: Scheme, voters: int) -> list[str]:
    """:param where: what names this cluster to the `dfs` command, with a space after it; "" if nothing has to."""
    machines = _machines(drives)
    disks = len({(each.machine, each.device) for each in drives})
    fits = f"{format_size(room(drives, scheme))} of files fit on {disks} disk{'s' * (disks != 1)}"
    fits += f" of {len(machines)} machines" if len(machines) > 1 else ""
    best = best_scheme(machines) if drives else scheme
    if best.is_coded and room(drives, best) > room(drives, scheme) > 0:
        less = ", which survives less" if is_weaker(best, scheme, machines) else ""
        fits += f" ({format_size(room(drives, best))} after `dfs {where}redundancy / {best}`{less})"
    return [
        f"S3       {'  and  '.join(urls)}",
        f'keys     eval "$(dfs {where}login --s3)"',
        f"console  {urls[0]}/_console/  (`dfs {where}console` signs you in)",
        f"room     {fits}",
        survives(drives, scheme, voters),
    ]
