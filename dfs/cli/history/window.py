"""`dfs history`: what history a bucket keeps, and for how long."""

import argparse

from dfs.cli import flags
from dfs.cli.command import Action, Command, Parser
from dfs.cli.confirm import confirm, confirm_sentences, yes_flag
from dfs.cli.errors import UsageError
from dfs.cli.files.folders import past_document
from dfs.cli.files.past import TIMES
from dfs.cli.history import shared
from dfs.cli.history.locks import locking_document, locking_text
from dfs.cli.history.shared import known_folder, lock_text, report
from dfs.cli.history.snapshots import schedules_document, schedules_in_force_text, schedules_text
from dfs.cli.history.versions import STATES
from dfs.cli.output import count, printable, table
from dfs.cli.output import show_time as utc_time
from dfs.client import consequences
from dfs.client.admin.users import principal_of
from dfs.client.api import Client
from dfs.client.past.times import show_time
from dfs.protocol.messages import FolderInfo, HistorySettings, Right
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_duration, format_size

NO_RETENTION = "none; set one with `dfs history set --keep`"


async def show(client: Client, options: argparse.Namespace) -> int:
    """`dfs history show`: print how far back a bucket can be restored, its history settings, and the space that history
    takes.
    """
    return await _show(client, options, await known_folder(client, options.folder))


async def _show(client: Client, options: argparse.Namespace, info: FolderInfo) -> int:
    folder = options.folder
    if not folder:
        return _show_default(options, info.history)

    snapshots = await client.history.snapshots(folder)
    settings = info.settings
    past = info.past
    window = info.history.window_ms / 1000
    schedules = info.history.schedules
    is_window_inherited = bool(window) and settings.history.inherits_window
    are_schedules_inherited = bool(schedules) and settings.history.inherits_schedules
    since_ms = (await client.history.moment(folder)).exact_from_ms + 999
    rows: list[tuple[str, ...]] = [
        ("folder", printable(folder)),
        ("undo", f"to any time from {show_time(since_ms)} on"),
        ("retention", _retention_text(info)),
        ("snapshots", f"{len(snapshots)}; {schedules_in_force_text(info)}"),
        ("versioning", STATES[settings.versioning]),
        ("locks", locking_text(settings.locking)),
        ("feed", "on" if settings.history.feed else "off"),
    ]
    held: list[tuple[str, ...]] = [
        ("trash", f"{count(past.trashed, 'file')} (with former names of files), {format_size(past.trashed_bytes)}"),
        ("held", f"{count(past.held, 'file')}, {format_size(past.held_bytes)}, by the retention and the snapshots"),
        ("versions", f"{past.versions} older ones and delete markers, {format_size(past.version_space)}"),
    ]
    sees_all = (await principal_of(client.users)).may(Right.LIST, folder)
    rows += held if sees_all else [("held", "shown only to those who may list the whole folder")]
    return report(
        options,
        table(rows),
        folder=folder,
        complete_from=utc_time(since_ms),
        keep_seconds=window,
        snapshots=len(snapshots),
        schedules=schedules_document(schedules),
        inherited={"keep": is_window_inherited, "schedules": are_schedules_inherited},
        versioning=settings.versioning.name.lower(),
        locking=locking_document(settings.locking),
        feed=settings.history.feed,
        past=past_document(past) if sees_all else None,
    )


def _retention_text(info: FolderInfo) -> str:
    own = info.settings.history
    if own.is_window_off:
        return "off for this bucket; set one with `dfs history set --keep` or `--default`"
    if not info.history.window_ms:
        return NO_RETENTION
    return format_duration(info.history.window_ms / 1000) + shared.INHERITED * own.inherits_window


def _show_default(options: argparse.Namespace, default: HistorySettings) -> int:
    window = default.window_ms / 1000
    rows: list[tuple[str, ...]] = [
        ("default", "for every bucket without a setting of its own, and for the files outside buckets"),
        ("retention", format_duration(window) if window else NO_RETENTION),
        ("snapshots", schedules_text(default.schedules)),
    ]
    schedules = schedules_document(default.schedules)
    return report(options, table(rows), folder="/", keep_seconds=window, schedules=schedules)


async def change(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    """`dfs history set`: change how long a bucket keeps every change, and whether it has a feed.  Asks before it
    shortens that time.
    """
    folder = options.folder
    info = await known_folder(client, folder)
    keep = (info.default_history or HistorySettings()).window_ms / 1000 if options.default else options.keep
    if keep is not None and (erased := consequences.of_window(info, keep)):
        where = "" if folder else " That holds for every bucket that inherits it."
        await confirm_sentences(options, runtime, erased + where)

    if options.keep is not None or options.feed is not None:
        await client.history.configure(folder, keep=options.keep, feed=options.feed)
    if options.default:
        await client.history.use_default(folder, schedules=False)
    return await _show(client, options, await client.folders.info(folder))


async def drop(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    """`dfs history drop`: erase a bucket's history before a given time, after asking."""
    await known_folder(client, options.folder)
    folder = options.folder or "/"
    name = printable(options.folder) or "the files outside buckets"
    moment = await client.history.drop_moment(folder, options.before)
    before = show_time(moment.wall_ms)
    is_now = options.before == "now"
    older = [each for each in await client.history.snapshots(folder) if is_now or each.stamp < moment.stamp]
    lost = f"what was deleted or replaced in {name} before {before}, and {count(len(older), 'snapshot')}"
    await confirm(options, runtime, f"this erases for good {lost}{', and the older S3 versions' * options.versions}")
    locked = await client.history.drop(folder, "now" if is_now else moment, versions=options.versions)
    lines = [f"dropped the history of {name} before {before}"]
    for each in locked:
        reason = f"it belongs to the mirror {each.mirror}" if each.mirror else lock_text(each.lock)
        lines.append(f"  the snapshot {printable(each.label)} stays: {reason}")
    if size := (await client.folders.info(options.folder)).past.version_space:
        reason = "they are locked, or newer" if options.versions else "--versions erases them too"
        lines.append(f"  {format_size(size)} of older S3 versions stay: {reason}")
    labels = [each.label for each in locked]
    return report(options, "\n".join(lines), folder=folder, before=utc_time(moment.wall_ms), locked_snapshots=labels)


def _window(text: str) -> float:
    return 0.0 if text in ("0", "off") else flags.age(text)


def _set_flags(parser: Parser) -> None:
    shared.folder_or_default_flag(parser)
    window = parser.add_mutually_exclusive_group()
    window.add_argument("--keep", type=_window, metavar="AGE", help="keep every moment for this long, such as 30d")
    window.add_argument("--off", action="store_true", help="keep no history; with --feed, turn the feed off instead")
    window.add_argument("--default", action="store_true", help="inherit the retention of / again")
    parser.add_argument("--feed", action=argparse.BooleanOptionalAction, help="record the changes, for watchers")
    yes_flag(parser)


def _check_set(options: argparse.Namespace) -> None:
    shared.check_inheriting(options)
    if not options.folder and options.feed is not None:
        raise UsageError("the feed has no default", "name a bucket")
    if options.off and options.feed:
        options.feed = False
    elif options.off:
        options.keep = 0.0
    if options.keep is None and options.feed is None and not options.default:
        raise UsageError("say what to change", "as in `dfs history set photos/ --keep 30d`")


def _drop_flags(parser: Parser) -> None:
    shared.folder_or_outside_flag(parser)
    parser.add_argument("--before", required=True, metavar="TIME", help=f"now, or a time {TIMES}")
    parser.add_argument("--versions", action="store_true", help="also erase older S3 versions that are not locked")
    yes_flag(parser)


HISTORY = (
    Action(
        "show",
        "Show how far back a bucket can be restored, and the space that this takes.",
        Command(show, shared.folder_or_default_flag),
    ),
    Action(
        "set",
        "Set how long a bucket, or every bucket, keeps every change.",
        Command(change, _set_flags, check=_check_set),
    ),
    Action("drop", "Erase the older history of a bucket, to free its space.", Command(drop, _drop_flags)),
)
