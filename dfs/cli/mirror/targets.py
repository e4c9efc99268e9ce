"""The flags that name a mirror's stored target, and `dfs mirror change`, which changes it."""

import argparse
import os
import re

from attrs import evolve

from dfs.cli import flags
from dfs.cli.admin.status import folder_title
from dfs.cli.command import Command, Parser
from dfs.cli.errors import UsageError
from dfs.cli.history import shared
from dfs.cli.mirror.clusters import name_flag, read_secret
from dfs.cli.output import printable
from dfs.client.api import Client
from dfs.client.backup import turns
from dfs.client.backup.stored_targets import MIN_RATE_LIMIT, Target
from dfs.client.errors import BadRequest
from dfs.client.sync.options import S3
from dfs.codec.text import pasted
from dfs.protocol.messages import RemovableState

FIELDS = ("endpoint_url", "access_key", "region", "machine", "keep", "limit", "interval")
"""The fields of a Target that have a flag of their name."""

CHANGE_EXAMPLES = """examples:
  dfs mirror change cloud --access-key KEY     a new key; it asks for the secret
  dfs mirror change cloud --leave-out camera   copy this bucket no more
  dfs mirror change cloud --now                copy the waiting changes at once
  dfs mirror change usb --to /mnt/usb          add a second disk, as usb-2
  dfs mirror change cloud --limit 20Mbit"""


def parse_bucket(text: str) -> str:
    """Parse a bucket's name for argparse.  ``/`` becomes "", for the files outside buckets."""
    return "" if text == "/" else shared.top(text)


def parse_rate(text: str) -> int:
    """Parse a rate such as 5MB or 40Mbit into bytes a second, for argparse."""
    bits = re.fullmatch(r"(.*?[kmg]?)bit", text := text.removesuffix("/s"), re.IGNORECASE)
    rate = flags.size(f"{bits[1]}B") // 8 if bits else flags.size(text)
    if rate < MIN_RATE_LIMIT:
        raise argparse.ArgumentTypeError(f"{text!r} is less than 10 kB a second; write it as in 5MB or 40Mbit")
    return rate


def _parse_limit(text: str) -> int:
    return 0 if text == "off" else parse_rate(text)


def _parse_address(text: str) -> str:
    if text.startswith(S3):
        return text
    if text.startswith(("/", "./", "../")):
        return os.path.abspath(text)
    raise argparse.ArgumentTypeError(f"{text!r} is neither {S3}BUCKET/PREFIX nor a folder such as /mnt/usb")


def acceptance_flags(parser: Parser) -> None:
    """Declare the flags by which the owner accepts a weaker backup."""
    add = parser.add_argument
    add("--no-encrypt", dest="encrypt", action="store_false", help="accept that whoever holds the target can read it")
    add("--no-history", dest="history", action="store_false", help="accept a target that loses overwritten files")


async def accept(client: Client, options: argparse.Namespace) -> None:
    """Record the flags of :func:`acceptance_flags`, if one was given."""
    if not (options.encrypt and options.history):
        await client.mirrors.accept(options.name, plain=not options.encrypt, no_history=not options.history)


def target_flags(parser: Parser) -> None:
    """Declare the flags of a stored target, and --leave-out."""
    text = "do not copy this bucket, or with / the files outside buckets; can be repeated"
    parser.add_argument("--leave-out", type=parse_bucket, action="append", default=[], metavar="BUCKET", help=text)
    acceptance_flags(parser)

    add = parser.add_argument_group("the target").add_argument
    add("--to", type=_parse_address, metavar="TARGET", help=f"{S3}BUCKET/PREFIX, or a folder such as /mnt/usb")
    add("--endpoint-url", metavar="URL", help="the S3 service (default: Amazon)")
    add("--access-key", type=pasted, metavar="KEY", help="its access key; the secret is asked for, or read from stdin")
    add("--region", help="its region, if it needs one")
    add("--machine", metavar="NAME", help="the machine that has the folder (default: this one)")
    add("--keep", type=flags.duration, metavar="TIME", help="how long replaced and deleted files stay (default: 30d)")
    add("--limit", type=_parse_limit, metavar="RATE", help="copy at most so much a second: 5MB, 40Mbit or off")
    add("--interval", type=flags.duration, metavar="TIME", help="between rounds (default: 30min while files change)")
    add("--take-over", action="store_true", help="use a target that holds the copy of another mirror")


def given_flags(options: argparse.Namespace) -> list[str]:
    """The flags of a target that were given, besides --to."""
    names = [name for name in FIELDS if getattr(options, name) is not None] + ["take_over"] * options.take_over
    return [f"--{name.replace('_', '-')}" for name in names]


def target_of(options: argparse.Namespace, former: Target) -> Target:
    """Change a target by the flags that were given."""
    given = {name: value for name in FIELDS if (value := getattr(options, name)) is not None}
    return evolve(former, address=options.to or former.address, secret_key=options.secret_key, **given)


async def check_buckets(client: Client, buckets: list[str]) -> None:
    """Raises DFSError if one of these buckets does not exist, because a wrong name would leave nothing out."""
    for bucket in filter(None, buckets):
        await shared.known_folder(client, bucket)


async def _change_target(client: Client, options: argparse.Namespace) -> tuple[str, ...]:
    former = await client.mirrors.target(options.name)
    if former is None and options.to is None:
        raise BadRequest(f"the mirror {options.name} has no stored target", "give it one with --to")
    if former is None or former.address.startswith(S3) != (options.to or former.address).startswith(S3):
        former = Target(options.to)
    target = target_of(options, former)
    return await client.mirrors.set_target(
        options.name,
        target,
        take_over=options.take_over,
        new_disk=bool(options.to),
        encrypt=options.encrypt,
        history=options.history,
    )


async def change(client: Client, options: argparse.Namespace) -> int:
    name = options.name
    await check_buckets(client, options.leave_out)
    before = (await client.mirrors.find(name)).details
    lines: list[str] = []
    if options.to or given_flags(options):
        lines += await _change_target(client, options)
        if (await client.mirrors.find(name)).details.edition != before.edition:  # else the disk is another mirror's
            lines.insert(0, f"changed the target of the mirror {name}")
    else:
        await accept(client, options)
    lines += [f"{name} stays unencrypted, and the status shows no problem for that"] * (not options.encrypt)
    if not (options.history or before.is_repository):
        lines.append(f"{name} may go on without history, and the status shows no problem for that")
    if options.leave_out or options.include:
        await client.mirrors.leave_out(name, options.leave_out, include=options.include)
    kept = "The files that were copied before stay at the target."
    lines += [f"{name} leaves out {folder_title(each)}. {kept}" for each in options.leave_out]
    lines += [f"{name} copies {folder_title(each)}" for each in options.include]
    if options.now:
        await client.mirrors.copy_now(name)

    details = (await client.mirrors.find(name)).details
    if (details.target, details.left_out) != (before.target, before.left_out):
        others = turns.others_at(await client.mirrors.records(), name, details.target)
        lines += [f"The other disk is not changed. For that, give the same flags to {each}." for each in others]
    if options.now:
        when = " once its disk is mounted" if details.disk is RemovableState.ABSENT else ""
        lines.append(f"{name} copies what is waiting{when}; `dfs mirror list` says `current` when it is done")
    return shared.report(options, "\n".join(map(printable, lines)), name=name, left_out=details.left_out)


def _change_flags(parser: Parser) -> None:
    parser.epilog = CHANGE_EXAMPLES
    name_flag(parser)
    target_flags(parser)
    text = "copy a bucket again that was left out"
    parser.add_argument("--include", type=parse_bucket, action="append", default=[], metavar="BUCKET", help=text)
    parser.add_argument("--now", action="store_true", help="end the pause between two rounds")


def _check_change(options: argparse.Namespace) -> None:
    accepts = not (options.encrypt and options.history)
    if not (options.to or accepts or given_flags(options) or options.leave_out or options.include or options.now):
        raise UsageError("nothing is to be changed", "give a flag, such as --access-key or --leave-out")
    if {*options.leave_out} & {*options.include}:
        raise UsageError("--leave-out and --include name the same bucket", "choose one")
    options.secret_key = read_secret(options)


CHANGE = Command(change, _change_flags, _check_change)
