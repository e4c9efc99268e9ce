"""`dfs redundancy`: show or set how the files of a folder are protected against lost disks."""

import argparse
import sys
from collections.abc import Sequence
from typing import Any

from attrs import asdict
from twisted.internet.interfaces import IReactorTime

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.errors import UsageError
from dfs.cli.files.folders import folder_named
from dfs.cli.output import count, print_json, printable, table
from dfs.client.api import Client
from dfs.health.layout import Layout
from dfs.health.survival import limits_of_promise, of_names, promise
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import Coding, FolderPolicy
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.redundancy import (
    DEFAULT_COPIES,
    Policy,
    Scheme,
    best_scheme,
    does_not_fit,
    is_weaker,
    machines_survived,
    policy_for,
)
from dfs.runtime.concurrency import pause
from dfs.runtime.interfaces import IThreads
from dfs.runtime.units import format_size

USUAL = Scheme.copies(DEFAULT_COPIES)
POLL_INTERVAL = 0.5  # seconds between two polls while it waits
STUCK_TIMEOUT = 60.0  # seconds with an obstacle and without progress after which it stops waiting


async def redundancy(client: Client, options: argparse.Namespace, reactor: IReactorTime, threads: IThreads) -> int:
    """`dfs redundancy`: set a bucket's scheme, or without a scheme show what is set."""
    folder = None if options.folder is None else folder_named(options.folder)
    if folder is not None and folder != top_folder(folder):
        raise UsageError("redundancy is set for buckets only", f"use {top_folder(folder.lstrip('/'))!r}, or /")

    coding = await client.folders.coding()
    layout = (await client.monitor.health(counts=False)).layout
    if folder is not None and options.scheme is not None:
        await _change(client, folder, coding.machines, layout, options, threads)
    elif options.yes or options.dry_run:
        raise UsageError("--yes and --dry-run need a folder and a scheme", "as in `dfs redundancy / 4+2 --dry-run`")

    waits = options.wait and not options.dry_run
    if waits:
        coding = await _wait(client, reactor)
    is_unfinished = waits and any(_left(coding))

    if options.scheme is None:
        found = _all(coding) if folder is None else [(folder, await client.folders.redundancy(folder))]
        _show(found, coding, layout, options)
    elif waits and not options.json:
        print(_progress(coding))
    elif is_unfinished:
        print(f"dfs: {_progress(coding)}", file=sys.stderr)
    return 5 if is_unfinished else 0


async def _confirm(consequence: str, action: str, options: argparse.Namespace, threads: IThreads) -> None:
    """Ask the user whether to go ahead.  Raises UsageError unless the user agrees."""
    if options.json or not sys.stdin.isatty():
        raise UsageError(f"{consequence}; nothing was changed", f"add --yes to {action}")
    if (await threads.run(input, f"{consequence}. {action.capitalize()}? [y/N] ")).strip().lower() not in ("y", "yes"):
        raise UsageError("nothing was changed")


async def _change(
    client: Client, folder: str, machines: Sequence[int], layout: Layout, options: argparse.Namespace, threads: IThreads
) -> None:
    former = _scheme((await client.folders.redundancy(folder)).policy)
    if options.scheme == "unset":
        default = (await client.folders.redundancy("")).policy if folder else None
        chosen = None
        scheme = default.scheme if default else None
    else:
        chosen = scheme = best_scheme(machines) if options.scheme == "auto" else Scheme.parse(options.scheme)
        policy_for(scheme, machines)

    name = printable(folder or "/")
    is_lower = scheme is not None and is_weaker(scheme, former, machines)
    plan = await client.folders.coding(folder, scheme)
    if scheme is not None and plan.excess_bytes and scheme.overhead > former.overhead:
        raise does_not_fit(scheme, plan.excess_bytes)
    must_ask = is_lower and not (options.yes or options.dry_run)
    if scheme is not None and must_ask:
        now = promise(former, machines, layout)
        then = promise(scheme, machines, layout)
        await _confirm(f"{name} survives {now} now, and {then} with {scheme}", "lower its redundancy", options, threads)
    if not options.dry_run:
        await client.folders.set_redundancy(folder, chosen)

    if options.json:
        outcome = {"lower": is_lower, "changed": not options.dry_run}
        warnings = {"excess_bytes": plan.excess_bytes, "advice": plan.advice}
        print_json(_document(folder, scheme, machines) | outcome | warnings | _names(layout))
    elif scheme is None:
        print(f"{name} {'would have' if options.dry_run else 'has'} no setting.")
        print(f"Stored files stay as they are, and new files get {USUAL}.")
    else:
        print(*_summary_lines(name, scheme, machines, layout, options.dry_run), sep="\n")
        if not (options.dry_run or options.wait):
            print("Stored files are converted in the background; `dfs redundancy` shows how far that is.")
        if plan.excess_bytes:
            print(f"About {format_size(plan.excess_bytes)} will stay as they are, because some disks are too small.")
        if plan.advice:
            print(f"{printable(plan.advice)}.")


def _summary_lines(name: str, scheme: Scheme, machines: Sequence[int], layout: Layout, is_dry: bool) -> list[str]:
    said = [
        f"{name} {'would be' if is_dry else 'is now'} stored as {scheme}: each byte takes {scheme.overhead:.2f} bytes "
        f"of disk, and the data survives {promise(scheme, machines, layout)}."
    ]
    if limits := limits_of_promise([scheme], layout):
        said.append(limits)
    if scheme.parity and sum(machines) == scheme.pieces:
        said.append("No disk is spare, so a lost disk is only repaired once you add another.")
    if len(machines) > 1 and not machines_survived(scheme, machines):
        said.append("While one machine is down, some files cannot be read.")
    return said


def _scheme(policy: Policy | None) -> Scheme:
    return USUAL if policy is None else policy.scheme


def _document(folder: str, scheme: Scheme | None, machines: Sequence[int]) -> dict[str, Any]:
    applied = scheme or USUAL
    return {
        "folder": folder or "/",
        "scheme": None if scheme is None else scheme.word,
        "overhead": round(applied.overhead, 3),
        "disks_survived": applied.parity,
        "machines_survived": machines_survived(applied, machines),
    }


def _names(layout: Layout) -> dict[str, Any]:
    return {"names_survive": asdict(of_names(layout))}


def _all(coding: Coding) -> list[tuple[str, FolderPolicy]]:
    found = {each.folder: each for each in (FolderPolicy("", None), *coding.policies)}
    return list(found.items())


def _show(
    found: Sequence[tuple[str, FolderPolicy]], coding: Coding, layout: Layout, options: argparse.Namespace
) -> None:
    machines = coding.machines
    if options.json:
        folders = [_document(name, each.policy.scheme if each.policy else None, machines) for name, each in found]
        progress = {"waiting_bytes": coding.waiting_bytes, "counting": coding.is_counting, "obstacle": coding.obstacle}
        progress |= {"exposed_bytes": coding.exposed_bytes, "healing_chunks": coding.healing.chunks}
        print_json({"folders": folders, "auto": best_scheme(machines).word, **progress, **_names(layout)})
        return
    rows: list[tuple[str, ...]] = [("folder", "scheme", "space", "survives")]
    for name, each in found:
        scheme = _scheme(each.policy)
        source = " (not set)" if each.policy is None else " (from /)" if each.folder != name else ""
        cost = f"{scheme.overhead:.2f}x"
        rows.append((printable(name or "/"), f"{scheme}{source}", cost, promise(scheme, machines, layout)))
    print(table(rows))
    if limits := limits_of_promise([_scheme(each.policy) for _, each in found], layout):
        print(limits)
    print("That holds once the stored files have these schemes; `dfs status` tells what they survive now.")
    best = best_scheme(machines)
    print(f"On {count(sum(machines), 'disk')} in {count(len(machines), 'machine')}, `auto` would choose {best}.")
    print(_progress(coding))


def _progress(coding: Coding) -> str:
    if not coding.waiting_bytes and (healing := coding.healing).chunks:
        said = f"Copies or shards of {count(healing.chunks, 'chunk')} are still to be made or removed"
        return f"{said}: {printable(healing.obstacle)}." if healing.obstacle else f"{said}."
    if not coding.waiting_bytes:
        return "Stored files are being looked at." if coding.is_counting else "No file waits for a conversion."
    said = f"{'At least ' if coding.is_counting else ''}{format_size(coding.waiting_bytes)} wait for their conversion"
    said = f"{said}: {printable(coding.obstacle)}." if coding.obstacle else f"{said}."
    exposed = f" Until then {format_size(coding.exposed_bytes)} survive fewer lost disks than their folder asks for."
    return said + exposed if coding.exposed_bytes else said


def _left(coding: Coding) -> tuple[int, int]:
    return coding.waiting_bytes, coding.healing.chunks


async def _wait(client: Client, reactor: IReactorTime) -> Coding:
    """Wait until every file is stored in its folder's scheme, or until an obstacle has stopped all progress for
    STUCK_TIMEOUT seconds.
    """
    left = (-1, -1)
    since = 0.0
    while True:
        coding = await client.folders.coding()
        if _left(coding) != left:
            left = _left(coding)
            since = reactor.seconds()
        is_done = not (any(left) or coding.is_counting or coding.healing.is_counting)
        if is_done or ((coding.obstacle or coding.healing.obstacle) and reactor.seconds() - since > STUCK_TIMEOUT):
            return coding
        await pause(reactor, POLL_INTERVAL)


def _scheme_word(text: str) -> str:
    try:
        if text not in ("auto", "unset"):
            Scheme.parse(text)
    except BadRequest as error:
        raise argparse.ArgumentTypeError("; ".join(filter(None, (error.message, error.hint)))) from None
    return text


def _flags(parser: Parser) -> None:
    parser.add_argument("folder", nargs="?", type=flags.prefix, help="a bucket, or / for the default of all")
    parser.add_argument(
        "scheme",
        nargs="?",
        type=_scheme_word,
        help="K+M for K data and M parity shards, N for N copies, or auto for the best that fits",
    )
    parser.add_argument("--off", action="store_true", help="follow the default again; the scheme `unset` does the same")
    parser.add_argument("--yes", action="store_true", help="do not ask, even if fewer lost disks are survived")
    parser.add_argument("--dry-run", action="store_true", help="only say what it would cost and survive")
    parser.add_argument("--wait", action="store_true", help="return when all files are stored as is set")


def _check(options: argparse.Namespace) -> None:
    if options.off:
        if options.folder is None or options.scheme is not None:
            raise UsageError("--off takes a folder and no scheme", "as in `dfs redundancy photos/ --off`")
        options.scheme = "unset"


REDUNDANCY = Command(redundancy, _flags, _check)
