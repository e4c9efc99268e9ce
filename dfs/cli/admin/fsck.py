"""`dfs fsck`: which files are affected by what is missing or bad, and what to do next.

Exit codes: 0 all is whole, 1 copies are missing, 6 something is lost or not what was stored.
"""

import argparse
import shlex
import sys
from collections.abc import Mapping, Sequence
from typing import Any

from dfs.cli import flags
from dfs.cli.admin.erasing import erasing_lines
from dfs.cli.admin.status import cluster_flags, disk_line
from dfs.cli.command import Command, Parser
from dfs.cli.output import Bar, count, print_json, printable
from dfs.client.admin.check import Damage, Finding
from dfs.client.admin.fsck import CORRUPT, UNREADABLE, Report
from dfs.client.admin.status import bad_disks
from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.health import Advice
from dfs.health.advice import restore_lost
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.metadata_backups import BACKUP_NAME
from dfs.protocol.messages.mirrors import ALL_BUCKETS
from dfs.runtime.units import format_size

PARALLEL = 4

SHARED = (
    "next: shared bytes belong to deleted copies or former states of that file; no present file that was checked shows "
    "them\n      They count until that past has ended; see "
    "`dfs manual something-is-wrong files-cannot-be-read`"
)


async def fsck(client: Client, options: argparse.Namespace) -> int:
    """`dfs fsck`: print each finding as it is found, then the totals and what to do next."""

    bar = Bar("checked", sys.stderr, not options.json)
    unreadable: dict[int, Finding] = {}  # by file id

    def show(finding: Finding) -> None:
        bar.end()
        if finding.damage in UNREADABLE:
            unreadable[finding.file_id] = finding
        if options.json:
            print_json(document(finding))
        else:
            where = "" if finding.index is None else f"  chunk {finding.index}"
            node = f" on {finding.node}" if finding.node else ""
            past = f" (deleted or replaced, id {finding.file_id}{'; its bytes are shared' * finding.is_shared})"
            name = printable(finding.name) + past * (finding.is_past or finding.is_shared)
            print(f"{finding.damage.value}: {name}{where}{node}: {printable(finding.sentence)}")

    report = await client.check(
        options.prefix,
        show,
        deep=options.deep or options.repair,
        repair=options.repair,
        parallel=options.parallel or PARALLEL,
        progress=lambda report: bar.show(lambda: f"{count(report.files, 'file')}, {format_size(report.bytes)}"),
    )
    bar.end()
    disks = await _bad_disks(client)
    if options.json:
        print_json({"summary": summary(report) | {"disks": disks}})
    elif report.uncounted_disks:  # no advice to erase a file that may be sound
        print(*map(disk_line, disks), closing(report, options.prefix, options.repair), sep="\n")
    else:
        past = {file_id: finding.name for file_id, finding in unreadable.items() if finding.is_past}
        shared = [SHARED] * any(finding.is_shared for finding in unreadable.values())
        backups = {file_id for file_id, finding in unreadable.items() if finding.name == BACKUP_NAME}
        is_all_past = 0 < len(past.keys() | backups) == len(unreadable)
        last = closing(report, options.prefix, options.repair, is_all_past)
        others = past.keys() | backups
        present = [finding.name for file_id, finding in unreadable.items() if file_id not in others]
        todo = await _restoring(client, present, options)
        todo += await _erasing(client, past, options)
        todo += _replacing_backups(options) if backups else []
        print(*map(disk_line, disks), last, *shared, *todo, sep="\n")
    return report.exit_code


async def _restoring(client: Client, names: Sequence[str], options: argparse.Namespace) -> list[str]:
    """The lines with the command that restores these files, if a mirror has copied their buckets."""
    try:
        mirrors = await client.mirrors.list() if names else []
    except DFSError as error:
        print(f"dfs: the mirrors are not known: {error}", file=sys.stderr)
        return []
    folders = {ALL_BUCKETS, *map(top_folder, names)}
    lines = []
    for todo in restore_lost(each for each in mirrors if each.folder in folders):
        lines.append(f"next: restore the files that stay lost from the mirror\n      {todo.reason}")
        lines += [printable(f"          {line}") for line in todo.lines(cluster_flags(options))]
    return lines


def _replacing_backups(options: argparse.Namespace) -> list[str]:
    text = "a backup of the metadata cannot be read; it counts until there is a newer one"
    todo = Advice(text, commands=(("dfs", "meta", "backup"),))
    return [f"next: {text}", *(f"          {line}" for line in todo.lines(cluster_flags(options)))]


async def _erasing(client: Client, names: Mapping[int, str], options: argparse.Namespace) -> list[str]:
    try:
        return await erasing_lines(client, names, cluster_flags(options)) if names else []
    except DFSError as error:
        print(f"dfs: what keeps the deleted or replaced files is not known: {error}", file=sys.stderr)
        return []


async def _bad_disks(client: Client) -> list[dict[str, Any]]:
    """The disks that are not sound.  The findings stand also if the cluster has stopped answering by now."""
    try:
        return bad_disks((await client.status()).chunk_servers)
    except DFSError as error:
        print(f"dfs: the state of the disks is not known: {error}", file=sys.stderr)
        return []


def document(finding: Finding) -> dict[str, object]:
    """Build the --json document of one finding."""
    return {
        "name": finding.name,
        "file_id": finding.file_id,
        "index": finding.index,
        "damage": finding.damage.value,
        "node": finding.node or None,
        "message": finding.sentence,
        "past": finding.is_past,
        "shared": finding.is_shared,
    }


def summary(report: Report) -> dict[str, object]:
    """Build the --json document of the totals."""
    return {
        "files": report.files,
        "past_files": report.past,
        "chunks": report.chunks,
        "bytes": report.bytes,
        "replicas_read": report.replicas,
        "affected": report.affected,
        "uncounted_disks": report.uncounted_disks,
        "silent": dict(report.silent),
        "damages": {damage.value: report.damages[damage] for damage in Damage if report.damages[damage]},
    }


def closing(report: Report, prefix: str, repaired: bool, is_all_past: bool = False) -> str:
    """Format the last lines: what was checked, what was found, and what to do.

    :param is_all_past: only deleted or replaced files cannot be read, which no command finds by name.
    """
    past = f" ({report.past} deleted or replaced)" if report.past else ""
    looked = f"{count(report.files, 'file')}{past}, {count(report.chunks, 'chunk')}, {format_size(report.bytes)}"
    if report.replicas:
        looked += f", {report.replicas} replicas read"
    if report.silent and not report.damages:
        replicas = count(report.silent.total(), "replica")
        names = ", ".join(sorted(report.silent))
        return f"{looked}: no damage is known, but {replicas} on {names} cannot be reached now; see `dfs status`"
    if not report.damages:
        return f"{looked}: all whole"
    counted = ", ".join(f"{report.damages[damage]} {damage.value}" for damage in Damage if report.damages[damage])
    lines = [f"{looked}: {count(report.affected, 'file')} affected ({counted})"]
    if not is_all_past:
        lines.append(advice(report, prefix, repaired))
    elif report.damages[Damage.LOST]:
        lines.append("next: bring back a server that holds the lost chunks; `dfs status` shows which are dead")
    return "\n".join(lines)


def advice(report: Report, prefix: str, repaired: bool) -> str:
    """Return the next step for the worst kind of damage in the report."""
    damages = report.damages
    if report.uncounted_disks:
        return (
            "next: delete nothing, and run this again later; dfs is still counting the data on "
            f"{count(report.uncounted_disks, 'disk')}, where it may find the missing copies"
        )
    if damages[Damage.LOST]:
        return (
            "next: bring back a server that holds the lost chunks; `dfs stat NAME` lists those of a present file, and "
            "`dfs status` shows which are dead"
        )
    if damages[Damage.UNSOUND]:
        return (
            "next: bring back any missing disk first, because it may hold copies that a recovery has not seen; if the "
            "result is the same a minute later, restore the file from a backup; `dfs explain NAME` names the nodes "
            "that may have damaged bytes of it in quarantine"
        )
    if damages[Damage.CORRUPT] or damages[Damage.MISSING]:
        if repaired:
            return "next: the bad replicas were reported and are being replaced; run the same command again in a while"
        chosen = f" --prefix {shlex.quote(prefix)}" if prefix else ""
        return f"next: dfs fsck --repair{chosen}"
    if CORRUPT.intersection(damages):
        return "next: keep the metadata servers' folders as they are, and report this bug: the metadata is inconsistent"
    return "next: start the dead servers and replace failed disks; `dfs status` shows the progress of repairs"


def _fsck_flags(parser: Parser) -> None:
    parser.add_argument(
        "--prefix", default="", metavar="P", type=flags.prefix, help="check only files whose names begin with P"
    )
    parser.add_argument("--deep", action="store_true", help="read and verify every copy and shard")
    parser.add_argument(
        "--repair", action="store_true", help="like --deep, and have bad copies quarantined and replaced"
    )
    parser.add_argument(
        "--parallel", type=flags.at_least_one, metavar="N", help="how many copies to read at once (default 4)"
    )


FSCK = Command(fsck, _fsck_flags)
