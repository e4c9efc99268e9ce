"""What a start prints: how to use the cluster, how much fits, and what it survives. Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from attrs import frozen

from dfs.runtime.units import format_size

WORDS = {1: "one copy", 2: "two copies", 3: "three copies"}


@frozen
class Drive:
    """A live disk. Folders with one ``device`` on one machine fail together, and share their ``free`` bytes."""

    machine: str
    device: str
    free: int
    has_member: bool


def room(drives: Collection[Drive], copies: int) -> int:
    """How many bytes of files fit, if no folder gets two copies of anything."""
    sharing = [sum((other.machine, other.device) == (each.machine, each.device) for other in drives) for each in drives]
    free = sorted((each.free // count for each, count in zip(drives, sharing, strict=True)), reverse=True)
    return min(sum(free[large:]) // (copies - large) for large in range(copies)) if len(free) >= copies else 0


def survives(drives: Collection[Drive], copies: int, voters: int) -> str:
    """One sentence on what may be lost, for the bytes of files and for their names."""
    kept = f"Files have {WORDS.get(copies, f'{copies} copies')}"
    devices = {(each.machine, each.device) for each in drives}
    machines = {each.machine for each in drives}
    seats = [each for each in drives if each.has_member]
    if len(devices) == 1:
        return (
            f"{kept} on one disk: if it fails, the files and their names are lost. Name a second disk to prevent that."
        )
    if copies == 1:
        return f"{kept}: if a disk fails, the files on it are lost."
    if len(devices) < len(drives):
        return f"{kept}, but some folders share a disk: if that one fails, files and their names may be lost."
    if len(seats) < 2:
        return f"{kept}, but their names are on one disk only: if it fails, `dfs rebuild` has to find them again."
    goes_on = "nothing stops" if 2 * (len(seats) - 1) > voters and copies > 2 else "`dfs serve --recover` goes on"
    if 2 * (len(seats) - 1) > voters and copies == 2:
        goes_on = "reading goes on"
    if len(machines) == 1 or len({each.machine for each in seats}) == 1:
        return f"{kept}: files and their names survive the loss of any one disk ({goes_on}), but not of this machine."
    if len({each.machine for each in seats}) > 2 and goes_on == "nothing stops":
        return f"{kept}: files and their names survive the loss of any one disk or machine, and nothing stops."
    return (
        f"{kept}: files and their names survive the loss of any one disk ({goes_on}) or machine "
        "(which may take `dfs serve --recover`, and cost the last changes)."
    )


def lines(urls: Sequence[str], where: str, drives: Collection[Drive], copies: int, voters: int) -> list[str]:
    """:param where: what names this cluster to the `dfs` command, with a space after it; "" if nothing has to."""
    machines = len({each.machine for each in drives})
    disks = len({(each.machine, each.device) for each in drives})
    on = f"{disks} disk{'s' * (disks != 1)}" + (f" of {machines} machines" if machines > 1 else "")
    return [
        f"S3       {'  and  '.join(urls)}",
        f'keys     eval "$(dfs {where}login --s3)"',
        f"console  {urls[0]}/_console/  (`dfs {where}console` signs you in)",
        f"room     {format_size(room(drives, copies))} of files fit on {on}",
        survives(drives, copies, voters),
    ]
