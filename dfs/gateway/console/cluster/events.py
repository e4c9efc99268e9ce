"""Summarises the latest events of the disks in a few short messages.  Pure."""

from collections.abc import Sequence

from dfs.health.layout import MAX_NAMED, Layout
from dfs.health.words import count, listed
from dfs.protocol.messages import Event, EventKind
from dfs.runtime.units import format_size

MAX_EVENTS = 6
EVENTS = {
    EventKind.JOINED: "{disks} joined",
    EventKind.DEAD: "{disks} died",
    EventKind.RETURNED: "{disks} came back",
    EventKind.DRAINING: "{disks} began to drain",
    EventKind.UNDRAINED: "{disks} stopped draining",
    EventKind.DRAINED: "{disks} finished draining",
    EventKind.MAINTENANCE: "{disks} began maintenance",
    EventKind.MAINTENANCE_ENDED: "{disks} ended maintenance",
    EventKind.REMOVED: "{disks} left the cluster",
    EventKind.COPIED: "Copied {size}",
    EventKind.SET_ASIDE: "Repair of {size} postponed ({reason})",
    EventKind.REPLICA_LOST: "{disks} lost a copy",
}


def lately(events: Sequence[Event], layout: Layout) -> list[tuple[int, str]]:
    """The wall time and the message of the latest events, the newest first.  Events of one kind that follow within a
    minute are merged.
    """
    runs: list[list[Event]] = []
    for event in events:
        if runs and runs[-1][-1].kind is event.kind and event.wall_ms - runs[-1][-1].wall_ms < 60_000:
            runs[-1].append(event)
        elif event.kind in EVENTS:
            runs.append([event])
    return [(run[-1].wall_ms, _message(run, layout)) for run in reversed(runs[-MAX_EVENTS:])]


def _message(run: Sequence[Event], layout: Layout) -> str:
    nodes = {event.node for event in run}
    known = [disk for disk in layout.disks if disk.name in nodes]
    names = layout.names(known)
    if gone := len(nodes) - len(known):  # their paths are no longer known, and no page shows their ids
        names.append(count(gone, f"former {layout.noun}"))
    disks = listed(names) if len(names) <= MAX_NAMED else f"{len(nodes)} {layout.noun}s"
    size = format_size(sum(event.bytes for event in run))
    return EVENTS[run[0].kind].format(disks=disks, size=size, reason=run[-1].detail)
