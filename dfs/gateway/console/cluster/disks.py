"""The rows of the Disks page: each disk's model, space, errors, damaged copies, last scrub and sync time.  Pure.

They are the facts of `dfs status -v`.  What is not known is None, and never 0.
"""

from typing import Any

from dfs.gateway.console.cluster import picture
from dfs.health import Health
from dfs.health.layout import Disk
from dfs.runtime.units import format_sync_time


def rows(health: Health) -> list[dict[str, Any]]:
    """The JSON for each disk, machine by machine."""
    disks = {disk.name: disk for disk in health.layout.disks}
    return [
        _row(health, disks[drawn["name"]], drawn) for machine in picture.machines(health) for drawn in machine["disks"]
    ]


def _row(health: Health, disk: Disk, drawn: dict[str, Any]) -> dict[str, Any]:
    """:param drawn: the disk in the picture of the Safety page.  Both pages give it the same name and state."""
    has_space = drawn["total"] is not None and not disk.is_lost
    return {
        "name": disk.name,
        "title": drawn["title"],
        "machine": health.layout.machine_name(disk.host),
        "hardware": disk.hardware,
        "trouble": drawn["trouble"],
        "is_alarming": disk.is_lost or drawn["has_alarm"],
        "reason": disk.reason,
        "space": {"used": disk.used, "free": disk.free, "is_tight": disk.is_nearly_full} if has_space else None,
        "stats": _stats(health, disk),
        "sync": None if disk.sync_time is None else {"time": format_sync_time(disk.sync_time), "is_slow": disk.is_slow},
    }


def _stats(health: Health, disk: Disk) -> dict[str, Any] | None:
    stats = disk.stats
    if stats is None:
        return None
    return {
        "since": stats.since_ms,
        "errors": stats.errors,
        "damaged": stats.damaged,
        "repaired": health.repaired(disk),
        "scrub_ended": stats.scrub_ended_ms,
    }
