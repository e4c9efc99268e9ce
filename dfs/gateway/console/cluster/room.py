"""How much more fits on the disks, and when they will be full.  Pure."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import linear_regression

from dfs.gateway.console.cluster.layout import Layout
from dfs.protocol.messages import SpaceSample
from dfs.protocol.redundancy import Scheme, room_now

RATE_HOURS = 7 * 24
LEAST_HOURS = 24  # backups and clean-ups come once a day, so a shorter time says little


def room(layout: Layout, scheme: Scheme) -> int:
    """Bytes of large files that still fit.  They keep their copies while the disks are too few for the shards."""
    usable = [disk for disk in layout.in_state("alive") if disk.condition in ("sound", "")]
    return room_now(scheme, [(disk.host, disk.drive, disk.free) for disk in usable])


def used_space(layout: Layout, to_heal: int) -> int:
    """What healing will add is counted, so that a dead disk does not look like a clean-up."""
    return sum(disk.used for disk in layout.disks if disk.state != "dead") + to_heal


def growth_rate(samples: Sequence[SpaceSample]) -> float | None:
    """Bytes an hour, by the straight line that fits the last week best.  None if the samples span less than a day."""
    recent = [each for each in samples if samples[-1].hour - each.hour <= RATE_HOURS]
    if not recent or recent[-1].hour - recent[0].hour < LEAST_HOURS:
        return None
    return linear_regression([each.hour for each in recent], [each.used for each in recent]).slope
