"""`dfs undo`, which makes a folder or a file as it was at an earlier time, and `dfs diff`, which lists what has changed
since.
"""

import argparse
from collections import Counter
from collections.abc import AsyncIterator, Collection
from contextlib import closing
from itertools import islice

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.confirm import confirm, yes_flag
from dfs.cli.errors import UsageError
from dfs.cli.files.past import TIMES, find_moment, partial_flag, scope_of, undo_line, undo_warning
from dfs.cli.files.tally import Tally, warn_of_short_undo
from dfs.cli.history.shared import report
from dfs.cli.output import Bar, count, print_json, printable
from dfs.client.api import Client
from dfs.client.errors import DFSError, FileNotFound
from dfs.client.folders import is_pattern, under
from dfs.client.past.times import show_time
from dfs.client.past.undo import Difference, DifferenceKind, Differences
from dfs.protocol.messages import FileInfo
from dfs.protocol.messages.history import Moment
from dfs.runtime.interfaces import Runtime

SHOWN = 20  # names, before `dfs undo` asks
STEPS = {
    DifferenceKind.DELETED: "restore",
    DifferenceKind.REPLACED: "revert",
    DifferenceKind.PROPERTIES: "reset",
    DifferenceKind.ADDED: "delete",
}
SUMS = {
    DifferenceKind.DELETED: "restore {} that had been deleted",
    DifferenceKind.REPLACED: "revert {} that had been replaced",
    DifferenceKind.PROPERTIES: "reset the properties of {}",
    DifferenceKind.ADDED: "delete {} that had been added",
}


async def _scope(client: Client, word: str, when: str) -> str:
    scope = await scope_of(client, word, when)
    if is_pattern(word) and scope not in (word, under(word)) and not word.endswith("/"):
        raise UsageError(f"{word!r} looks like a pattern", "name one file, or a folder with its / at the end")
    return word if word.strip("/") and word.endswith("/") else scope


async def _differences(client: Client, scope: str, before: Moment, after: Moment | None) -> AsyncIterator[Difference]:
    """Yield the changes of a file or folder between two moments; ``after`` is None for now.  Raises FileNotFound if
    neither moment has anything of this name.
    """
    is_folder = not scope or scope.endswith("/")
    none = True
    async for each in client.history.diff(scope, before, after, partial=True):
        if not is_folder and each.name != scope:
            return
        none = False
        yield each
    if none and scope and is_folder and not await client.folders.exists(scope):
        if not await client.at(before).folders.exists(scope):
            when = show_time(before.wall_ms)
            hint = "check the name, or choose a time before its deletion; `dfs trash list` shows what was deleted"
            raise FileNotFound(f"there is no {scope[:-1]!r} now, and none is kept from {when}", hint)


def _file(info: FileInfo | None) -> dict[str, int] | None:
    return {"file_id": info.file_id, "size": info.size} if info else None


async def diff(client: Client, options: argparse.Namespace) -> int:
    """`dfs diff`: list the files that differ between two times."""
    scope = await _scope(client, options.name, options.start)
    total = 0
    before = await find_moment(client, options, scope, options.start)
    after = None if options.to is None else await find_moment(client, options, scope, options.to)
    async for each in _differences(client, scope, before, after):
        total += 1
        line = f"{each.kind.value:<10}  {printable(each.name)}"
        kind = each.kind.value
        report(options, line, name=each.name, change=kind, before=_file(each.before), after=_file(each.after))
    if not options.json:
        end = show_time(after.wall_ms) if after else "now"
        print(f"{count(total, 'difference')} between {show_time(before.wall_ms)} and {end}")
    return 0


def _show_plan(steps: Differences, folders: Collection[str]) -> None:
    for each in islice(steps, SHOWN):
        print(f"  {STEPS[each.kind]:<7}  {printable(each.name)}")
    if len(steps) > SHOWN:
        print(f"  and {len(steps) - SHOWN} more; `dfs diff` shows them all")
    for folder in folders:
        print(f"  restore  the settings of {printable(folder)}, such as its quota, redundancy and expiry")


def _summary(kinds: Counter[DifferenceKind], folders: Collection[str]) -> str:
    parts = [SUMS[kind].format(count(kinds[kind], "file")) for kind in SUMS if kinds[kind]]
    if folders:
        parts.append(f"restore the settings of {count(len(folders), 'folder')}")
    return f"this will {', '.join(parts)}"


async def undo(client: Client, options: argparse.Namespace, runtime: Runtime, bar: Bar) -> int:
    """`dfs undo`: show what differs from an earlier time, ask, and restore that state.  It changes only what it has
    shown: a name that changes while it asks is reported and left alone.
    """
    if options.delete and options.partial:
        raise UsageError("with --partial, new files cannot be told from replaced ones", "leave --delete out")
    with closing(Differences()) as steps:
        return await _undo(client, options, runtime, bar, steps)


def _why_kept(deletes: bool, is_exact: bool) -> str:
    """Say why an undo has left files in place that its moment does not have, as the end of a line."""
    if deletes:
        return "that had been added since, because others could not be restored"
    if is_exact:
        return "that had been added since; --delete removes such files"
    return "of which no older version is left; `dfs diff` shows them as added"


async def _undo(client: Client, options: argparse.Namespace, runtime: Runtime, bar: Bar, steps: Differences) -> int:
    scope = await _scope(client, options.name, options.to)
    moment = await find_moment(client, options, scope, options.to)
    now = await client.history.moment(scope)

    kinds = Counter[DifferenceKind]()
    kept = 0
    async for each in _differences(client, scope, moment, None):
        if each.before or options.delete:
            steps.append(each)
            kinds[each.kind] += 1
        else:
            kept += 1

    title = f"{printable(scope) or 'everything'} as it was at {show_time(moment.wall_ms)}"
    removed = await client.history.removed_folders(scope, moment)
    if steps or removed:
        if not options.json:
            print(f"to make {title}:")
            _show_plan(steps, removed)
        await confirm(options, runtime, _summary(kinds, removed))

    tally = Tally(options.json, bar)
    done = 0

    def step_done(step: Difference, error: DFSError | None) -> None:
        nonlocal done
        done += 1
        bar.show(lambda: f"{done} of {len(steps)}")
        if error is not None:
            tally.failed(step.name, error)

    result = await client.history.undo(
        scope, moment, delete=options.delete, partial=True, differences=steps, settings=True, told=step_done
    )
    bar.end()

    kept += result.kept
    back = undo_line(options, scope, now, "--delete") if result.restored or result.deleted else None
    if back:
        warn_of_short_undo(await undo_warning(client), options.json)
    if options.json:
        sums = {"restored": result.restored, "deleted": result.deleted, "kept": kept, "failed": len(result.failed)}
        print_json({**sums, "settings": list(result.folders), "complete": moment.is_exact, "undo": back})
        return tally.code()

    failed = f", {len(result.failed)} failed" if result.failed else ""
    message = f"restored {count(result.restored, 'file')}, deleted {result.deleted}{failed}"
    print(message if steps or removed else f"there is nothing to restore for {title}")
    if not (steps or removed or kept) and moment.is_exact:
        print("  nothing has changed since then; if the damage is older, choose an earlier time")
    if kept:
        print(f"  kept {count(kept, 'file')} {_why_kept(options.delete, moment.is_exact)}")
    for folder in result.folders:
        was_public = folder in removed and removed[folder].was_public
        rest = ", except its public access; `dfs public` sets that again" if was_public else ""
        print(f"  restored the settings of {printable(folder)}{rest}")
    if back:
        print(f"  to undo this: {printable(back)}")
    return tally.code()


def _name_flag(parser: Parser) -> None:
    parser.add_argument("name", type=flags.prefix, help="a folder, a file, or / for everything")


def _undo_flags(parser: Parser) -> None:
    parser.epilog = """examples:
  dfs undo photos/ --to 10m                   as it was ten minutes ago
  dfs undo photos/a.jpg --to 2026-03-01       one file
  dfs undo photos/ --to before-import --delete    exactly as in a snapshot"""
    _name_flag(parser)
    parser.add_argument("--to", required=True, metavar="TIME", help=f"the time to go back to, {TIMES}")
    parser.add_argument("--delete", action="store_true", help="also delete the files that were added since")
    partial_flag(parser)
    yes_flag(parser)


def _diff_flags(parser: Parser) -> None:
    _name_flag(parser)
    parser.add_argument("--from", dest="start", required=True, metavar="TIME", help=f"the earlier time, {TIMES}")
    parser.add_argument("--to", metavar="TIME", help="the later time (default: now)")
    partial_flag(parser)


UNDO = Command(undo, _undo_flags, progress="undoing", if_interrupted="run it again with the time that it printed")
DIFF = Command(diff, _diff_flags)
