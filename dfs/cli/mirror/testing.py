"""`dfs mirror test`: tries a restore, and says what that has proved."""

import argparse
from collections.abc import Iterator

from attrs import asdict

from dfs.cli.command import Command, Parser
from dfs.cli.mirror.clusters import check_reading_flags, parse_place, reading_flags, setup_of
from dfs.cli.mirror.key_file import read_key
from dfs.cli.output import Bar, count, print_json, printable, show_time
from dfs.cli.sync import Printer
from dfs.client.backup.options import names_mirror
from dfs.client.backup.restore.trial import try_restore
from dfs.client.results import TrialResult
from dfs.protocol.messages import ALL_BUCKETS
from dfs.runtime.interfaces import Runtime
from dfs.runtime.settings import Settings
from dfs.runtime.units import format_size

EXAMPLES = """examples:
  dfs mirror test cloud --backup-key backup.key       a mirror of this cluster
  dfs mirror test /mnt/usb --backup-key backup.key    by its address, a target needs no cluster
  dfs mirror test s3://backup --backup-key backup.key --access-key KEY --endpoint-url https://s3.example.com"""


async def test(options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    key = read_key(options.backup_key) if options.backup_key else None
    setup = setup_of(options, settings, runtime, Printer(options.json, bar))
    result = await try_restore(setup, options.target, key)
    bar.end()
    if options.json:
        print_json(asdict(result) | {"passed": result.has_passed})
    else:
        print("\n".join(map(printable, _lines(result, key is not None))))
    return int(not result.has_passed)


def _lines(result: TrialResult, has_key: bool) -> Iterator[str]:
    is_whole = result.folder == ALL_BUCKETS
    time = "" if result.time_ms is None else f" as of {show_time(result.time_ms)}"
    what = count(result.buckets, "bucket") if is_whole else result.folder
    files = f"{count(result.files, 'file')} ({format_size(result.bytes)})"
    yield f"{result.target} holds {what}{time}, with {files}."
    yield f"It lacks at least {count(result.missing, 'file')}." if result.missing else "No recorded file is missing."

    if has_key:
        opened = ["the files"] * result.is_encrypted + [count(result.users or 0, "user")] * is_whole
        yield f"The backup key opens {' and '.join(opened)}."
    elif is_whole:
        yield "The backup key was not tried. A restore needs it, so add --backup-key FILE."

    long_files = count(result.read_in_part, "long file")
    in_part = f" The test read only the start of {long_files}." if result.read_in_part else ""
    sample = f"{count(result.read_files, 'file')} ({format_size(result.read_bytes)})"
    yield f"A random sample of {sample} was read without damage.{in_part}"

    if result.has_passed:
        yield "The test has passed. It has changed nothing."
    elif result.time_ms is None:
        yield "The test has failed: the mirror has not yet copied every bucket once."
    else:
        yield "The test has failed: a restore would not be complete. The errors above say why."


def _mirror_or_target(text: str) -> str:
    return text if names_mirror(text) else parse_place(text)


def _flags(parser: Parser) -> None:
    parser.epilog = EXAMPLES
    add = parser.add_argument
    add("target", metavar="mirror", type=_mirror_or_target, help="the name of a mirror, or the address of its target")
    add("--backup-key", metavar="FILE", help="the copy of the key that you keep in another place")
    reading_flags(parser)


TEST = Command(test, _flags, check_reading_flags, progress="test", needs_cluster=False)
