"""`dfs import`: its flags, and what it prints.  dfs.client.importing does the work."""

import argparse
from functools import partial

from attrs import asdict, evolve

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.confirm import confirm, yes_flag
from dfs.cli.files.tally import DELETED
from dfs.cli.output import Bar, print_json
from dfs.cli.sync import Printer, transfer_options
from dfs.client.api import Client
from dfs.client.importing.abandon import abandon_move
from dfs.client.importing.options import ImportObserver, ImportOptions
from dfs.client.importing.run import run_import
from dfs.client.results import ImportResult, Mismatch
from dfs.health.words import count, listed
from dfs.runtime.errors import UsageError
from dfs.runtime.interfaces import Runtime
from dfs.runtime.settings import Settings
from dfs.runtime.units import format_size

MAX_NAMED = 20  # differences; --json has all
DIFFERENCES = {"missing": "is not here yet", "different": "differs", "extra": "is no longer at the source"}


class ImportPrinter(Printer, ImportObserver):
    def __init__(self, as_json: bool, bar: Bar) -> None:
        super().__init__(as_json, bar)
        self.omissions: list[str] = []

    def report(self, message: str) -> None:
        self.say(message, note=message)

    def left_out(self, message: str) -> None:
        self.omissions.append(message)

    def updated(self, name: str) -> None:
        self.tally.counts["updated"] += 1

    def differs(self, found: Mismatch) -> None:
        self.tally.counts["named"] += 1
        if self.as_json or self.tally.counts["named"] <= MAX_NAMED:
            self.say(f"{found.name} {DIFFERENCES[found.kind]}", difference=found.kind, name=found.name)


def _summary(result: ImportResult, failed: int, dry_run: bool) -> list[str]:
    lines = ["Left out:", *(f"  {each}" for each in result.left_out)] if result.left_out else []
    if dry_run:
        return [*lines, "This was a dry run. Nothing was changed."]
    copied = f"{count(result.copied, 'version')} with {format_size(result.bytes)}"
    lines.append(f"Copied {copied}, updated {result.updated:,}, deleted {result.deleted:,}.")
    if result.erased or result.locked:
        locked = f" {result.locked:,} stay there too, because of locks." if result.locked else ""
        lines.append(f"Erased {count(result.erased, 'version')} at the source.{locked}")
    others = {"expired by a lifecycle rule": result.expired, "only in dfs": result.own, "differing": result.differing}
    found = [f"{count(result.same, 'version')} equal", *(f"{n:,} {text}" for text, n in others.items() if n)]
    lines.append(f"Compared {count(result.buckets, 'bucket')}: {', '.join(found)}.")
    if failed:
        return [*lines, f"The import is not complete: see the {count(failed, 'error')} above."]
    if result.differing:
        return [*lines, "The import is not complete. If the source is in use, stop its writers and run this again."]
    but = ", but for what is left out" if result.left_out else ""
    if result.may_hide:
        return [*lines, f"dfs has all that MinIO lists{but}. MinIO does not list an object a/b behind an object a."]
    return [*lines, f"The import is complete{but}."]


def _options(options: argparse.Namespace, settings: Settings | None = None) -> ImportOptions:
    transfer = transfer_options(options, settings)
    return ImportOptions(
        options.url,
        tuple(options.bucket),
        options.dry_run,
        options.delete,
        options.force,
        transfer,
        options.move,
        options.reclaimable,
        options.decrypt,
    )


def _check(options: argparse.Namespace) -> None:
    given = _options(options)
    if options.abandon and (options.parallel or given != _plain(options)):
        raise UsageError("--abandon copies nothing", "give it no other flag than --bucket and --yes")


def _plain(options: argparse.Namespace) -> ImportOptions:
    """Return the options that the address and the buckets give without any other flag."""
    return ImportOptions(options.url, tuple(options.bucket))


async def _abandon(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    buckets = await abandon_move(client, _plain(options), partial(confirm, options, runtime))
    if options.json:
        print_json({"abandoned": buckets})
    else:
        print(f"The move of {listed(buckets)} is abandoned. The objects that dfs has stay.")
    return 0


async def run(client: Client, options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    if options.abandon:
        return await _abandon(client, options, runtime)

    printer = ImportPrinter(options.json, bar)
    ask = partial(confirm, options, runtime)
    compared = await run_import(client, _options(options, settings), runtime, printer, ask)
    tally = printer.tally
    counts = printer.tally.counts
    result = evolve(
        compared,
        copied=counts["files"],
        bytes=tally.bytes,
        updated=counts["updated"],
        deleted=counts[DELETED],
        left_out=tuple(printer.omissions),
    )
    if options.json:
        printer.say("", **asdict(result), failed=counts["failed"], complete=not (counts["failed"] or result.differing))
    else:
        for line in _summary(result, counts["failed"], options.dry_run):
            printer.say(line)
    return tally.code() or int(bool(result.differing) and not options.dry_run)


def _flags(parser: Parser) -> None:
    parser.epilog = """examples:
  export AWS_ACCESS_KEY_ID=... AWS_SECRET_ACCESS_KEY=...   the root keys of MinIO
  dfs import http://old-nas:9000 --dry-run                 show the plan
  dfs import http://old-nas:9000                           copy; typed again, it brings what changed
  dfs import http://localhost:9000 --move --bucket photos  without space for a second copy

The exit code is 0 only if the comparison at the end finds every version that the source lists."""
    parser.set_defaults(replication=None, endpoint_url=None)
    parser.add_argument("url", metavar="URL", help="MinIO, or another S3 service")
    parser.add_argument("-n", "--dry-run", action="store_true", help="show the plan; nothing is changed")
    parser.add_argument(
        "--bucket", action="append", default=[], metavar="NAME", help="only this bucket, and no users; may be repeated"
    )
    parser.add_argument("--move", action="store_true", help="erase each object in MinIO once dfs has proven its copy")
    parser.add_argument(
        "--reclaimable",
        type=flags.size,
        metavar="SIZE",
        help="with --move: what these buckets take on all of MinIO's drives, if they are compressed",
    )
    parser.add_argument(
        "--abandon", action="store_true", help="give up an unfinished move whose MinIO is gone; no object changes"
    )
    yes_flag(parser)
    parser.add_argument("--delete", action="store_true", help="follow the source even if it has deleted very much")
    parser.add_argument("--force", action="store_true", help="replace objects and settings that were changed in dfs")
    parser.add_argument("--decrypt", action="store_true", help="store encrypted buckets on disks without encryption")
    parser.add_argument("-c", "--checksum", action="store_true", help="at the end, compare all bytes of both sides")
    parser.add_argument("--parallel", type=flags.at_least_one, metavar="N", help="how many objects to copy at once")
    parser.add_argument("--profile", metavar="NAME", help="take the keys from this AWS profile (AWS_PROFILE)")
    parser.add_argument("--ignore-etags", action="store_true", help="do not compare fetched objects with their ETags")


IMPORT = Command(run, _flags, check=_check, progress="import", if_interrupted="run the same command again to continue")
