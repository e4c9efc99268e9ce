"""`dfs rebuild`: a new namespace from what chunk servers hold, when every metadata server is lost.

Exit codes: 0 every file is under its name; 1 something went under lost+found/, contradicts itself, or a server was not
asked; 6 a file is not whole and was not recovered.
"""

import argparse
import sys
from functools import partial
from typing import Any

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.connect import cluster_folder, cluster_key, is_served_disk, meta_addresses, open_client, read_cluster_file
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json, printable
from dfs.client.rebuild.rebuild import Rebuild, Report
from dfs.client.rebuild.rebuild import Settings as Wanted
from dfs.client.rebuild.recovery import Finding, Verdict
from dfs.protocol.security.logins import admin_login
from dfs.runtime.address import parse_addresses
from dfs.runtime.interfaces import Runtime
from dfs.runtime.options import META, PATIENCE
from dfs.runtime.settings import Settings
from dfs.runtime.units import format_size


async def rebuild(options: argparse.Namespace, settings: Settings, runtime: Runtime) -> int:
    """`dfs rebuild`: print a line for each file that is not simply recovered, then the totals and what to do next."""
    _, key = await runtime.threads.run(cluster_key, options)
    meta = meta_addresses(options, settings, META)
    is_served = not options.chunk_servers and is_served_disk(cluster_folder(options))
    wanted = Wanted(
        key,
        tuple(meta),
        await _registered(meta, key, settings, runtime) if is_served else chunk_addresses(options),
        options.dry_run,
        options.allow_missing,
        settings[PATIENCE],
    )

    def show(finding: Finding) -> None:
        if options.json:
            print_json(document(finding))
        else:
            for text in lines(finding):
                print(text)

    report = await Rebuild(runtime, wanted, show, partial(print, file=sys.stderr)).run()
    if options.json:
        print_json({"summary": summary(report, options.dry_run)})
    else:
        print(closing(report, options.dry_run))
    return report.exit_code


async def _registered(meta: list[str], key: bytes, settings: Settings, runtime: Runtime) -> tuple[str, ...]:
    """Ask the cluster for the addresses of its chunk servers.  Under `dfs serve` the metadata was restored first, so it
    knows the disks that have returned.
    """
    async with open_client(meta, settings, runtime, admin_login(key)) as client:
        return tuple(dict.fromkeys(node.address for node in await client.operator.nodes()))


def chunk_addresses(options: argparse.Namespace) -> tuple[str, ...]:
    """Return the addresses of --chunk-servers, or else those of the local cluster's chunk servers.  Raises
    CommandFailed.
    """
    if options.chunk_servers:
        return tuple(str(address) for address in parse_addresses(options.chunk_servers))
    layout = read_cluster_file(cluster_folder(options)) or {}
    found = tuple(str(node["address"]) for node in layout.get("node", []) if node.get("kind") == "chunk")
    if not found:
        raise CommandFailed("no chunk server is named", "list all of them with --chunk-servers host:port[,...]", 2)
    return found


def lines(finding: Finding) -> list[str]:
    """Format what the rebuild has found out about one file.  There are no lines if all is well."""
    found = []
    if finding.verdict not in (Verdict.RECOVERED, Verdict.KNOWN):
        found.append(f"{finding.verdict.value}: {printable(finding.name)}: {printable(finding.sentence)}")
    found += [f"contradiction: {printable(finding.name)}: {printable(each)}" for each in finding.contradictions]
    return found


def document(finding: Finding) -> dict[str, Any]:
    """Build the --json document of one file."""
    return {
        "verdict": finding.verdict.value,
        "name": finding.name,
        "file_id": finding.file_id,
        "size": finding.size,
        "message": finding.sentence or None,
        "contradictions": list(finding.contradictions),
    }


def summary(report: Report, dry_run: bool) -> dict[str, Any]:
    """Build the --json document of the totals."""
    return {
        "dry_run": dry_run,
        "files": {verdict.value: report.verdicts[verdict] for verdict in Verdict},
        "bytes": report.bytes,
        "chunks": report.chunks,
        "contradictions": report.contradictions,
        "unreadable": report.unreadable,
        "servers": report.servers,
        "absent": report.absent,
        "adopted": report.adopted,
    }


def closing(report: Report, dry_run: bool) -> str:
    """Format the last lines: what was found, and what to do."""
    verdicts = report.verdicts
    counted = ", ".join(f"{verdicts[verdict]} {verdict.value}" for verdict in Verdict if verdicts[verdict])
    asked = f"{len(report.servers)} chunk servers asked" + (f", {len(report.absent)} absent" if report.absent else "")
    text = [f"{counted or 'no file found'}; {format_size(report.bytes)} in {report.chunks} chunks; {asked}"]
    if report.unreadable:
        text.append(f"{report.unreadable} replicas have no readable footer and were left out")
    if dry_run:
        text.append("nothing was changed; next: run the same command without --dry-run")
        return "\n".join(text)
    if report.forks:
        text.append("the cluster keeps the state that it serves, and the fork has ended")
    if report.adopted:
        names = ", ".join(report.adopted)
        text.append(f"next: restart these chunk servers, which now belong to the new cluster: {names}")
    elif report.servers:
        text.append("restart the chunk servers one at a time when convenient; see `dfs manual by-hand`")
    if report.absent or verdicts[Verdict.INCOMPLETE]:
        text.append("when more chunk servers are back, run this again with all of them; recovered files stay")
    return "\n".join(text)


def _rebuild_flags(parser: Parser) -> None:
    parser.add_argument(
        "--chunk-servers", metavar="HOST:PORT[,...]", help="all chunk servers (default: those of the cluster in --dir)"
    )
    flags.key_file(parser)
    parser.add_argument("--dry-run", action="store_true", help="only show what would be recovered")
    parser.add_argument(
        "--allow-missing", action="store_true", help="continue even if some chunk servers do not answer"
    )


REBUILD = Command(rebuild, _rebuild_flags)
