"""`dfs sync`: its flags, and what it prints.  dfs.client.sync does the work."""

import argparse
import sys
from contextlib import nullcontext

from attrs import evolve

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.files.past import as_of, at_flags, undoable
from dfs.cli.files.tally import DELETED, Tally, at_once
from dfs.cli.output import Bar, count, print_error, print_json, printable
from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.client.many_files.many import Ended
from dfs.client.many_files.walk import Skipped
from dfs.client.progress import Progress
from dfs.client.results import Mismatch
from dfs.client.sync import sides
from dfs.client.sync.observer import SyncObserver
from dfs.client.sync.options import FAR_AT_ONCE, SyncOptions, TransferOptions
from dfs.runtime.interfaces import Runtime
from dfs.runtime.options import CHUNK_SIZE, PARALLEL, PATIENCE, REPLICATION
from dfs.runtime.settings import Settings

ACTIONS = {"missing": "add", "different": "update", "extra": "delete"}


class Printer(SyncObserver):
    """Prints failures and warnings at once, and keeps the sums in ``tally``."""

    def __init__(self, as_json: bool, bar: Bar) -> None:
        self.as_json = as_json
        self.bar = bar
        self.tally = Tally(as_json, bar)
        self.differences = 0

    def say(self, text: str, **document: object) -> None:
        self.bar.end()
        if self.as_json:
            print_json(document)
        else:
            print(printable(text))

    def compared(self, number: int) -> None:
        self.bar.show(lambda: f"comparing: {count(number, 'name')}")

    def differs(self, found: Mismatch) -> None:
        self.differences += 1
        action = ACTIONS[found.kind]
        self.say(f"would {action} {found.name}", action=action, name=found.name, size=found.size)

    def progress(self, progress: Progress) -> None:
        self.bar(progress)

    def ended(self, end: Ended) -> None:
        self.tally.ended(end)

    def deleted(self, path: str) -> None:
        self.tally.counts[DELETED] += 1

    def failed(self, name: str, error: DFSError) -> None:
        self.tally.failed(name, error)

    def skipped(self, path: Skipped) -> None:
        self.tally.skipped(path)

    def warn(self, message: str, hint: str = "", code: int = 0) -> None:
        self.bar.end()
        print_error(code, message, hint, self.as_json)


def transfer_options(options: argparse.Namespace, settings: Settings | None = None) -> TransferOptions:
    """Build the options of a transfer from the flags, and from ``settings`` if they are given."""
    given = TransferOptions(
        min_copies=options.replication or 0,
        checksum=options.checksum,
        endpoint_url=options.endpoint_url,
        profile=options.profile,
        ignore_etags=options.ignore_etags,
    )
    if settings is None:
        return given
    files = at_once(options, settings)
    return evolve(
        given,
        parallel=settings[PARALLEL] and files,
        small_files=options.parallel or max(files, FAR_AT_ONCE),
        replication=settings.chosen(REPLICATION),
        chunk_size=settings[CHUNK_SIZE],
        patience=settings[PATIENCE],
    )


def _sync_options(options: argparse.Namespace, settings: Settings | None = None) -> SyncOptions:
    return SyncOptions(
        options.source,
        options.target,
        options.delete,
        options.dry_run,
        tuple(options.exclude),
        options.at is not None,
        options.partial,
        evolve(transfer_options(options, settings), sync=not options.no_sync),
    )


def _check(options: argparse.Namespace) -> None:
    _sync_options(options)


async def sync(client: Client, options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    """`dfs sync`: give the target the contents of the source, and print the totals."""
    wanted = _sync_options(options, settings)
    printer = Printer(options.json, bar)
    tally = printer.tally
    tally.counts[DELETED] = 0
    client = await as_of(client, options, [wanted.prefix])
    deletes_stored = wanted.delete and not wanted.fetches and not wanted.dry_run
    async with undoable(client, options, wanted.prefix, tally) if deletes_stored else nullcontext():
        url = await sides.sync(client, wanted, runtime, printer)
    bar.end()
    if wanted.dry_run and not (printer.differences or tally.code() or options.json):
        print("nothing would change", file=sys.stderr)  # scripts take an empty stdout for that
    named = (f"{side} at {url}" if url and side == wanted.other else side for side in (wanted.source, wanted.target))
    return tally.code() if wanted.dry_run else tally.finish(printable(" to ".join(named)))


def _sync_flags(parser: Parser) -> None:
    parser.epilog = """examples:
  dfs sync photos dfs:photos            store what is new or changed
  dfs sync dfs:photos photos --delete   fetch it, and remove what the cluster lacks
  dfs sync dfs: s3://backup/home        copy the whole cluster into a bucket
  dfs sync s3:// dfs: --profile minio   copy every bucket of an S3 service"""
    parser.add_argument("source", metavar="FROM", help="a local folder, dfs:FOLDER or s3://BUCKET/PREFIX")
    parser.add_argument(
        "target", metavar="TO", help="the place that gets the same contents; one of the two is dfs:FOLDER"
    )
    parser.add_argument("--delete", action="store_true", help="remove from TO what FROM lacks")
    parser.add_argument("-n", "--dry-run", action="store_true", help="show what differs; nothing is changed")
    parser.add_argument("-c", "--checksum", action="store_true", help="compare bytes even where size and time agree")
    parser.add_argument(
        "--exclude", action="append", default=[], metavar="PATTERN", help="leave alone what matches, such as '*.tmp'"
    )
    parser.add_argument(
        "--no-sync", action="store_true", help="do not wait for the local disk; a power cut may damage fetched files"
    )
    flags.replication(parser)
    parser.add_argument(
        "--parallel", type=flags.at_least_one, metavar="N", help="how many chunks or small files to transfer at once"
    )
    at_flags(parser)
    service_flags(parser)


def service_flags(parser: Parser) -> None:
    """Declare the flags that choose an S3 service."""
    s3 = parser.add_argument_group("with s3://")
    s3.add_argument("--endpoint-url", metavar="URL", help="the S3 service (AWS_ENDPOINT_URL; default: Amazon)")
    s3.add_argument("--profile", metavar="NAME", help="take keys and endpoint from this AWS profile (AWS_PROFILE)")
    s3.add_argument("--ignore-etags", action="store_true", help="do not compare fetched objects with their ETags")


SYNC = Command(
    sync, _sync_flags, check=_check, progress="sync", if_interrupted="run the same command again to continue"
)
