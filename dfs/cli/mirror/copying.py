"""`dfs mirror run`, `check` and `prune`: the actions that keep a copy current."""

import argparse
import sys
from collections.abc import Sequence
from functools import partial

from attrs import asdict

from dfs.cli import flags
from dfs.cli.admin.status import folder_title
from dfs.cli.command import Command, Parser
from dfs.cli.confirm import confirm, yes_flag
from dfs.cli.errors import UsageError
from dfs.cli.mirror.clusters import AGAIN, check_sides, name_flag, parse_place, setup_of, transfer_flags
from dfs.cli.mirror.targets import acceptance_flags, parse_bucket, parse_rate
from dfs.cli.output import Bar, count, show_time
from dfs.cli.sync import Printer
from dfs.client.backup import check as checking
from dfs.client.backup import prune as pruning
from dfs.client.backup.options import (
    MirrorOptions,
    is_directory,
)
from dfs.client.backup.rounds.leftovers import PRUNE_HINT
from dfs.client.backup.stored import run_mirror
from dfs.client.backup.stored_targets import MIN_KEEP
from dfs.client.errors import DFSError
from dfs.client.results import Mismatch, RoundResult
from dfs.client.sync.options import S3, SCHEME
from dfs.health.words import without_figures
from dfs.runtime.interfaces import Runtime
from dfs.runtime.memory import use_one_arena
from dfs.runtime.settings import Settings
from dfs.runtime.units import format_size

MAX_REPORTED = 10_000
EXAMPLES = """examples:
  dfs mirror run NAME                                        to its stored target, without `dfs serve`
  dfs mirror run NAME s3://backup --profile P --no-encrypt   to a bucket; only a stored target is encrypted
  dfs mirror run NAME dfs:photos --from first.login          typed at the second site
  dfs mirror run NAME dfs:photos --to second.login           typed at the first site"""


class Journal(Printer):
    """Prints the progress of a running mirror: a line for each round that did something, and each problem once.

    :param reports_all: also the rounds in which nothing changed.
    """

    def __init__(self, as_json: bool, bar: Bar, reports_all: bool) -> None:
        super().__init__(as_json, bar)
        self._reports_all = reports_all
        self._problem = ""
        self._reported: set[str] = set()

    def failed(self, name: str, error: DFSError) -> None:
        if name not in self._reported:
            if len(self._reported) == MAX_REPORTED:
                self._reported.clear()
            self._reported.add(name)
            self.warn(f"{name}: {error.message}", "", error.exit_code)

    def problem(self, error: DFSError, hint: str) -> None:
        if (subject := without_figures(error.message)) != self._problem:
            self._problem = subject
            self.warn(error.message, hint, error.exit_code)

    def round_ended(self, result: RoundResult) -> None:
        if result.finished:
            self._problem = ""
        if self._reports_all or result.compared_all or result.files or result.deleted:
            parts = [f"copied {count(result.files, 'file')} ({format_size(result.bytes)})"]
            parts += [f"{result.deleted} deleted"] * bool(result.deleted)
            parts += [f"{result.refused} refused"] * bool(result.refused) + ["not finished"] * (not result.finished)
            sums = {name: value for name, value in asdict(result).items() if name not in ("folder", "time_ms")}
            time = show_time(result.time_ms)
            title = folder_title(result.folder)
            self.say(f"{title} as of {time}: {', '.join(parts)}", time=time, folder=result.folder, **sums)
            sys.stdout.flush()


class _Differences(Printer):
    def differs(self, found: Mismatch) -> None:
        self.say(f"{found.kind:<9}  {found.name}", name=found.name, difference=found.kind)


def mirror_options(options: argparse.Namespace) -> MirrorOptions:
    return MirrorOptions(
        options.name,
        options.target,
        options.limit,
        options.interval,
        options.once,
        options.take_over,
        options.encrypt,
        options.history,
    )


async def run(options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    use_one_arena()  # or each thread keeps the memory of the packs that it has made
    setup = setup_of(options, settings, runtime, Journal(options.json, bar, options.once))
    return int(not (await run_mirror(setup, mirror_options(options))).is_complete)


async def check(options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    printer = _Differences(options.json, bar)
    setup = setup_of(options, settings, runtime, printer)
    result = await checking.check(setup, options.name, options.target, options.repair)
    if result.extra:
        printer.warn(f"the target has {count(result.extra, 'name')} that the source lacks", PRUNE_HINT)
    sums = asdict(result)
    printer.say(", ".join(f"{number} {kind}" for kind, number in sums.items() if number or kind == "same"), **sums)
    return int(not result.is_equal)


async def prune(options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    printer = _Differences(options.json, bar)
    setup = setup_of(options, settings, runtime, printer)
    ask = partial(confirm, options, runtime)
    done = await pruning.prune(setup, options.name, options.target, ask, options.bucket, options.force)
    text = f"deleted {count(done.deleted, 'file')} at the target"
    if done.freed:
        text += f", and erased {format_size(done.freed)} of its past"
    printer.say(text + (f"; it still has {done.left} that the source lacks" if done.left else ""), **asdict(done))
    return int(done.left > 0)


def _target_flags(parser: Parser) -> None:
    name_flag(parser)
    text = f"where the copy is: {S3}BUCKET/PREFIX, {SCHEME}FOLDER or /mnt/usb (default: the stored target)"
    parser.add_argument("target", nargs="?", type=parse_place, help=text)
    parser.add_argument("--to", dest="target_login", metavar="FILE", help="a file with a login for the target cluster")
    transfer_flags(parser, "the cluster that has the mirror")


def _run_flags(parser: Parser) -> None:
    parser.epilog = EXAMPLES
    _target_flags(parser)
    add = parser.add_argument
    add("--limit", type=parse_rate, metavar="RATE", help="copy at most so much a second, such as 5MB or 40Mbit")
    add(
        "--interval",
        type=flags.duration,
        metavar="TIME",
        help="between rounds (default: a change is copied within 10s, but rounds begin 30min apart)",
    )
    add("--keep", type=flags.duration, metavar="TIME", help="how long a folder such as /mnt/usb keeps replaced files")
    add("--once", action="store_true", help="bring the target up to date, then exit")
    add("--take-over", action="store_true", help="with --once: use a target that is another mirror's, or was promoted")
    acceptance_flags(parser)


def _check_flags(parser: Parser) -> None:
    _target_flags(parser)
    add = parser.add_argument
    add("--quick", dest="checksum", action="store_false", help="compare digests and properties, but read no bytes")
    add("--repair", action="store_true", help="copy what is missing or different; nothing is deleted")
    parser.set_defaults(checksum=True)


def _prune_flags(parser: Parser) -> None:
    _target_flags(parser)
    parser.add_argument("--bucket", type=parse_bucket, help="of a mirror of all buckets: only in this one")
    parser.add_argument(
        "-f", "--force", action="store_true", help="also most of a bucket's copy, and the oldest past of a full disk"
    )
    yes_flag(parser)


def _check_clusters(options: argparse.Namespace) -> None:
    options.target = options.target or ""
    check_sides(options, "--from FILE or --to FILE")
    if options.action == "run":
        mirror_options(options)
        if options.keep is not None and not (is_directory(options.target) and options.keep >= MIN_KEEP):
            raise UsageError(
                "--keep needs a folder as the target, and at least 1d", "`dfs mirror change` changes a stored one"
            )


def parse_run(words: Sequence[str]) -> argparse.Namespace:
    """The options of `dfs mirror run` with these words, for a mirror that `dfs serve` runs.  Raises UsageError."""
    parser = Parser(prog="dfs mirror run", parents=[flags.common(None)])
    _run_flags(parser)
    options = parser.parse_args(words, argparse.Namespace(action="run", needs_cluster=False))
    _check_clusters(options)
    return options


RUN = Command(run, _run_flags, _check_clusters, progress="mirror", if_interrupted=AGAIN, needs_cluster=False)
CHECK = Command(check, _check_flags, _check_clusters, progress="check")
PRUNE = Command(prune, _prune_flags, _check_clusters, progress="prune", if_interrupted=AGAIN)
