"""Formats each disk's errors, damaged copies, last scrub and sync time for `dfs status`."""

from datetime import UTC, datetime
from typing import Any

from dfs.cli.output import printable, show_time, table
from dfs.health import Health
from dfs.health.layout import Disk
from dfs.runtime.units import format_sync_time

HEADS = ("disk", "errors", "damaged copies", "counted since", "last scrub ended", "sync time")


def stats_lines(health: Health) -> list[str]:
    """Format the table of `dfs status -v` after an empty line.  There is none unless a disk has reported its counts."""
    disks = health.layout.in_owners_order(health.layout.disks)
    if not any(disk.stats for disk in disks):
        return []
    return ["", table([HEADS, *(_row(health, disk) for disk in disks)])]


def _row(health: Health, disk: Disk) -> tuple[str, ...]:
    name = printable(health.layout.disk_name(disk))
    stats = disk.stats
    if stats is None:
        return name, "-", "-", "-", "-", "-"

    damaged = f"{stats.damaged}, repaired" if health.repaired(disk) else str(stats.damaged)
    scrub = "not yet" if stats.scrub_ended_ms is None else _local_time(stats.scrub_ended_ms)
    sync_time = "-" if disk.sync_time is None else format_sync_time(disk.sync_time) + ", slow" * disk.is_slow
    return name, str(stats.errors), damaged, _local_time(stats.since_ms), scrub, sync_time


def _local_time(milliseconds: int) -> str:
    return datetime.fromtimestamp(milliseconds / 1000, UTC).astimezone().strftime("%Y-%m-%d %H:%M")


def disks_document(health: Health) -> list[dict[str, Any]]:
    """The field ``health.disks`` of ``--json``.  What is not known is null."""
    return [_document(health, disk) for disk in health.layout.in_owners_order(health.layout.disks)]


def _document(health: Health, disk: Disk) -> dict[str, Any]:
    stats = disk.stats
    has_space = disk.has_reported and not disk.is_lost
    scrub_ended_ms = stats.scrub_ended_ms if stats else None
    return {
        "server": disk.name,
        "machine": health.layout.machine_name(disk.host),
        "path": disk.path or None,
        "model": disk.model or None,
        "serial": disk.serial or None,
        "size": disk.size or None,
        "used": disk.used if has_space else None,
        "free": disk.free if has_space else None,
        "errors": stats.errors if stats else None,
        "damaged": stats.damaged if stats else None,
        "repaired": health.repaired(disk),
        "counted_since": show_time(stats.since_ms) if stats else None,
        "scrub_ended": None if scrub_ended_ms is None else show_time(scrub_ended_ms),
        "sync_seconds": disk.sync_time,
        "slow": disk.is_slow,
    }
