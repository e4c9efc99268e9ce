"""Access to history for the commands on files: the flag --at, and the printed command that undoes a change."""

import argparse
import shlex
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from datetime import UTC, datetime
from itertools import takewhile

from dfs.cli.command import Parser
from dfs.cli.errors import UsageError
from dfs.cli.files.find import is_file, is_folder
from dfs.cli.files.tally import DELETED, Tally, warn_of_short_undo
from dfs.cli.output import print_error, printable
from dfs.client.api import Client
from dfs.client.errors import BadTime, DFSError, HistoryGone, PermissionDenied
from dfs.client.folders import fixed_part, is_pattern, under
from dfs.client.past.times import show_time
from dfs.health.words import trash_warning
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.history import Moment
from dfs.runtime.concurrency import next_or

TIMES = "such as 10m, yesterday, 2026-03-01T12:00, or the label of a snapshot"


def partial_flag(parser: Parser) -> None:
    """Declare the flag --partial."""
    parser.add_argument("--partial", action="store_true", help="accept a time of which some files are no longer kept")


def at_flags(parser: Parser) -> None:
    """Declare the flags --at and --partial."""
    parser.add_argument("--at", metavar="TIME", help=f"use the files as they were at this time, {TIMES}")
    partial_flag(parser)


async def scope_of(client: Client, word: str, when: str) -> str:
    """Work out what an argument means at the time ``when``: a folder with its ``/``, "" for everything, or a file,
    which may have been deleted.  A word that names nothing, and looks like a pattern, stands for the folder that holds
    its matches.
    """
    if not word.strip("/"):
        return ""
    is_named = not word.endswith("/") and await _is_or_was_file(client, word)
    if (is_named or is_pattern(word)) and await _was_only_folder(client, word, when):
        return under(word)
    if is_named:
        return word
    return fixed_part(word) if is_pattern(word) and not await is_folder(client, word) else under(word)


async def _is_or_was_file(client: Client, name: str) -> bool:
    with suppress(PermissionDenied):
        return await is_file(client, name) or await next_or(client.history.former(name), None) is not None
    return False


async def _was_only_folder(client: Client, word: str, when: str) -> bool:
    """Whether a folder had this name at that time, and no file did."""
    try:
        past = client.at(await client.history.moment(under(word), when, partial=True))
    except BadTime, PermissionDenied:  # the caller reports these when it looks for the moment itself
        return False
    return await is_folder(past, word) and (word.endswith("/") or not await is_file(past, word))


def shared_folder(names: Sequence[str]) -> str:
    """The deepest folder that holds all these names."""
    levels = zip(*(name.split("/")[:-1] for name in names), strict=False)
    return "".join(f"{parts[0]}/" for parts in takewhile(lambda parts: len(set(parts)) == 1, levels))


async def find_moment(client: Client, options: argparse.Namespace, name: str, when: str) -> Moment:
    """Resolve the time ``when`` to a moment in the history of this name.  It warns if --partial made it accept a moment
    that is not complete.
    """
    moment = await client.history.moment(name, when, partial=options.partial)
    if not moment.is_exact:
        since = show_time(moment.exact_from_ms + 999)
        print_error(0, f"some files that were deleted or replaced before {since} are no longer there", "", options.json)
    return moment


async def as_of(client: Client, options: argparse.Namespace, names: Sequence[str], is_quiet: bool = False) -> Client:
    """Return a client that reads these names as they were at the time of --at, or the same client without that flag.
    It prints how it understood the time, on stderr.
    """
    if options.at is None:
        if options.partial:
            raise UsageError("--partial works only with --at", "add --at TIME, or leave --partial out")
        return client
    scopes = [await scope_of(client, top_folder(name) or name, options.at) for name in names]
    folders = {top_folder(scope) or scope for scope in scopes}
    are_files_outside_buckets = all(each and "/" not in each for each in folders)  # they have one past
    folder = min(folders, default="") if len(folders) == 1 or are_files_outside_buckets else ""
    if is_quiet:
        return client.at(await client.history.moment(folder, options.at, partial=True))
    moment = await find_moment(client, options, folder, options.at)
    if not options.json:
        print(f"dfs: as of {show_time(moment.wall_ms)}", file=sys.stderr)
    return client.at(moment)


def undo_line(options: argparse.Namespace, name: str, moment: Moment, *more: str) -> str:
    """Return the `dfs undo` command that goes back to this moment.  The time has milliseconds, so nothing just before
    it is lost.
    """
    time = datetime.fromtimestamp(moment.wall_ms // 1000, UTC).replace(microsecond=moment.wall_ms % 1000 * 1000)
    words = ["--to", time.astimezone().isoformat(timespec="milliseconds"), *more]
    words += [f"--{flag}={getattr(options, flag)}" for flag in ("meta", "dir", "config") if getattr(options, flag)]
    return shlex.join(["dfs", "undo", *([*words, "--", name] if name.startswith("-") else [name or "/", *words])])


async def undo_warning(client: Client) -> str:
    """Return a warning if the trash may erase deleted files early, or else ""."""
    with suppress(DFSError):  # the answer only adds a warning
        return trash_warning((await client.monitor.overview()).trash)
    return ""


@asynccontextmanager
async def undoable(client: Client, options: argparse.Namespace, name: str, tally: Tally) -> AsyncIterator[None]:
    """Wrap a change of a file or folder, and give ``tally`` the command that undoes it, if the cluster can do that."""
    moment = None
    with suppress(DFSError):  # a user may delete without the right to read it
        moment = await client.history.moment(name)
    warning = await undo_warning(client) if moment else ""  # an interrupted command cannot wait for an answer
    try:
        yield
    except BaseException:
        if moment and (tally.counts["files"] or tally.counts[DELETED]) and not options.json:
            print(f"dfs: to undo what was done: {printable(undo_line(options, name, moment))}", file=sys.stderr)
            warn_of_short_undo(warning, options.json)
        raise
    if moment and (tally.counts["files"] or tally.counts[DELETED]):
        with suppress(DFSError):  # the change is done, whether or not the way back is known
            trash = (await client.monitor.overview()).trash
            try:
                await client.at(moment).folders.exists(name)
            except HistoryGone:  # the cluster keeps no trash, or it has begun to end early
                if trash.cut or trash.threat is not None:
                    tally.undo = undo_line(options, name, moment, "--partial")
                    tally.undo_warning = "the trash ends early, and may have erased some of the former files already"
            else:
                tally.undo = undo_line(options, name, moment)
                tally.undo_warning = trash_warning(trash)
