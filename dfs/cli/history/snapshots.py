"""`dfs snapshot`: create, list, delete and schedule the snapshots of a bucket."""

import argparse
import time
from collections.abc import Sequence
from typing import Any

from dfs.cli import flags
from dfs.cli.command import Action, Command, Parser
from dfs.cli.confirm import confirm_sentences, yes_flag
from dfs.cli.errors import UsageError
from dfs.cli.history import shared
from dfs.cli.history.shared import known_folder, lock_document, lock_text, report
from dfs.cli.output import print_json, printable, table
from dfs.cli.output import show_time as utc_time
from dfs.client import consequences
from dfs.client.api import Client
from dfs.client.errors import FileNotFound
from dfs.client.past.history import milliseconds
from dfs.client.past.times import show_time
from dfs.protocol.messages.folders import FolderInfo, HistorySettings, Schedule
from dfs.protocol.messages.history import MAX_SNAPSHOTS, Snapshot
from dfs.protocol.values import Lock
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_duration

MAX_SCHEDULES = 4


def schedules_text(schedules: Sequence[Schedule]) -> str:
    said = [
        f"one every {format_duration(each.every_ms / 1000)}{' after a round of the mirror' * each.after_rounds}, "
        f"the last {each.count} are kept"
        for each in schedules
    ]
    return "; ".join(said) or "no schedule"


def schedules_in_force_text(info: FolderInfo) -> str:
    """Format a bucket's schedules, and say if they are inherited."""
    schedules = info.history.schedules
    is_inherited = bool(schedules) and info.settings.history.inherits_schedules
    return schedules_text(schedules) + shared.INHERITED * is_inherited


def schedules_document(schedules: Sequence[Schedule]) -> list[dict[str, float]]:
    return [
        {"every_seconds": each.every_ms / 1000, "count": each.count}
        | ({"after_rounds": True} if each.after_rounds else {})
        for each in schedules
    ]


def _document(snapshot: Snapshot) -> dict[str, Any]:
    found = {"label": snapshot.label, "time": utc_time(snapshot.wall_ms), "lock": lock_document(snapshot.lock)}
    return found | ({"mirror": snapshot.mirror} if snapshot.mirror else {})


async def create(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    await known_folder(client, options.folder)
    retention = await shared.retention_of(options, runtime)
    lock = Lock(retention.mode, retention.until_ms) if retention else None
    label = options.label or time.strftime("snap-%Y%m%d-%H%M%S", time.gmtime(runtime.wall_time()))
    made = await client.history.create_snapshot(options.folder, label, at=options.at, lock=lock)
    message = f"the snapshot {printable(label)} keeps {printable(options.folder)} as of {show_time(made.wall_ms)}"
    return report(options, message + (f"; locked: {lock_text(made.lock)}" if lock else ""), **_document(made))


async def show(client: Client, options: argparse.Namespace) -> int:
    info = await known_folder(client, options.folder)
    snapshots = await client.history.snapshots(options.folder)
    if options.json:
        for each in snapshots:
            print_json(_document(each))
        return 0
    rows = [(printable(each.label), show_time(each.wall_ms), lock_text(each.lock)) for each in snapshots]
    if rows:
        print(table([("label", "time", "lock"), *rows]))
    else:
        is_admin = (await client.users.whoami()).user.admin
        print(f"{printable(options.folder or '/')} has no snapshot{'' if is_admin else ' that you may see'}")
    if info.history.schedules:
        print(f"schedule: {schedules_in_force_text(info)}")
    return 0


async def delete(client: Client, options: argparse.Namespace) -> int:
    await client.history.delete_snapshot(options.folder or "/", options.label, bypass=options.bypass)
    return report(options, f"deleted the snapshot {printable(options.label)}", label=options.label)


async def schedule(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    """`dfs snapshot schedule`: change the schedules of a bucket, or the default.  Asks before it erases snapshots."""
    folder = options.folder
    info = await known_folder(client, folder)
    former = info.history.schedules
    default = (info.default_history or HistorySettings()).schedules
    schedules = default if options.default else _changed(former, options)
    await confirm_sentences(options, runtime, await consequences.of_schedules(client, folder, schedules))

    if options.default:
        await client.history.use_default(folder, keep=False)
    else:
        await client.history.configure(folder, schedules=schedules)
    whose = printable(folder) or "every bucket without a schedule of its own, and of the files outside buckets"
    message = f"snapshots of {whose}: {schedules_text(schedules)}{shared.INHERITED * options.default}"
    return report(options, message, folder=folder or "/", schedules=schedules_document(schedules))


def _changed(former: Sequence[Schedule], options: argparse.Namespace) -> tuple[Schedule, ...]:
    """The schedules after the change that --every, --count and --off ask for.  Raises FileNotFound, UsageError."""
    folder = options.folder or "/"
    every_ms = milliseconds(options.every or 0)
    schedules = [each for each in former if options.every is not None and each.every_ms != every_ms]
    if options.off and options.every is not None and len(schedules) == len(former):
        raise FileNotFound(f"{folder!r} has no such schedule", f"it has: {schedules_text(former)}")
    if options.count:
        schedules.append(Schedule(every_ms, options.count, options.after_rounds))
    if len(schedules) > MAX_SCHEDULES:
        raise UsageError(f"a folder has at most {MAX_SCHEDULES} schedules", "remove one with --every PERIOD --off")
    return tuple(sorted(schedules, key=lambda each: each.every_ms))


def _count(text: str) -> int:
    if (number := flags.at_least_one(text)) > MAX_SNAPSHOTS:
        raise argparse.ArgumentTypeError(f"a folder has at most {MAX_SNAPSHOTS} snapshots")
    return number


def _create_flags(parser: Parser) -> None:
    shared.folder_flag(parser)
    parser.add_argument("label", nargs="?", type=shared.label, help="its name (default: snap- and the time)")
    parser.add_argument("--at", metavar="TIME", help="keep an earlier moment, such as 10m, while it is still complete")
    shared.retention_flags(parser)
    yes_flag(parser)


def _delete_flags(parser: Parser) -> None:
    shared.folder_or_outside_flag(parser)
    parser.add_argument("label", type=shared.label, help="the snapshot")
    shared.bypass_flag(parser)


def _schedule_flags(parser: Parser) -> None:
    shared.folder_or_default_flag(parser)
    parser.add_argument("--every", type=flags.age, metavar="PERIOD", help="such as 15min, 1h or 1d")
    change = parser.add_mutually_exclusive_group(required=True)
    change.add_argument("--count", type=_count, metavar="N", help="keep the newest N of these snapshots")
    change.add_argument("--off", action="store_true", help="remove all schedules, or that of --every; snapshots stay")
    change.add_argument("--default", action="store_true", help="inherit the schedules of / again")
    parser.add_argument(
        "--after-rounds", action="store_true", help="in a mirror's copy: take each when a round has been finished"
    )
    yes_flag(parser)


def _check_schedule(options: argparse.Namespace) -> None:
    shared.check_inheriting(options)
    if options.default and (options.every is not None or options.after_rounds):
        raise UsageError("--default takes all schedules from /", "leave out --every and --after-rounds")
    if options.count and options.every is None:
        raise UsageError("--count needs --every", "as in --every 1d --count 7")


SNAPSHOT = (
    Action("create", "Keep a bucket as it is now. Nothing is copied.", Command(create, _create_flags)),
    Action("list", "List the snapshots and schedules of a bucket.", Command(show, shared.folder_or_outside_flag)),
    Action("delete", "Delete a snapshot, and the files that only it holds.", Command(delete, _delete_flags)),
    Action(
        "schedule",
        "Take snapshots of a bucket, or of every bucket, regularly.",
        Command(schedule, _schedule_flags, _check_schedule),
    ),
)
