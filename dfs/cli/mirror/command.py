"""`dfs mirror`: its actions and their flags."""

from __future__ import annotations

import argparse
import re

from attrs import asdict

from dfs.cli import flags
from dfs.cli.command import Action, Command, Parser
from dfs.cli.commands.status import mirror_line
from dfs.cli.confirm import yes_flag
from dfs.cli.errors import UsageError
from dfs.cli.history import shared
from dfs.cli.mirror import check, recover, run
from dfs.cli.output import print_json, printable
from dfs.cli.sync.command import BUCKET, S3, S3_FLAGS, SCHEME, service_flags
from dfs.client.api import Client
from dfs.client.folders import under
from dfs.client.mirrors import ALARM_AFTER
from dfs.protocol.messages.mirrors import RESTORED

INTERVAL = 10.0
AGAIN = "run the same command again to continue"
EXAMPLES = """examples:
  dfs mirror run NAME s3://backup/photos --profile offsite   to a bucket
  dfs mirror run NAME dfs:photos --from first.login          typed at the second site
  dfs mirror run NAME dfs:photos --to second.login           typed at the first site"""


async def add(client: Client, options: argparse.Namespace) -> int:
    await shared.known_folder(client, options.folder)
    await client.mirrors.add(options.name, options.folder, user=options.user, alarm_after=options.alarm_after)
    text = f"added the mirror {options.name} of {printable(options.folder)}; `dfs mirror run` does the copying"
    return shared.report(options, text, name=options.name, folder=options.folder)


async def show(client: Client, options: argparse.Namespace) -> int:
    mirrors = [asdict(each) for each in await client.mirrors.list()]
    if options.json:
        for each in mirrors:
            print_json(each)
    else:
        print("\n".join(map(mirror_line, mirrors)) or "there is no mirror; `dfs mirror add` adds one")
    return 0


async def remove(client: Client, options: argparse.Namespace) -> int:
    await client.mirrors.remove(options.name)
    return shared.report(options, f"removed the mirror {options.name}; its target keeps its files", name=options.name)


async def confirm(client: Client, options: argparse.Namespace) -> int:
    is_restored = (await client.mirrors.find(options.name)).mirror.doubted == RESTORED
    await client.mirrors.confirm(options.name, always=options.always)
    if is_restored:
        return shared.report(options, f"the mirror {options.name} begins anew with a first round", name=options.name)
    what = "all deletes from now on" if options.always else "the deletes in its next round"
    return shared.report(options, f"the mirror {options.name} carries out {what}", name=options.name)


def _name(text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9][\w.-]{0,63}", text, re.ASCII):
        raise argparse.ArgumentTypeError(f"{text!r} cannot name a mirror; use up to 64 letters, digits, _, . and -")
    return text


def _folder(text: str) -> str:
    """As ``dfs:FOLDER/``."""
    prefix = under(flags.prefix(text.removeprefix(SCHEME)))
    if not text.startswith(SCHEME) or any(part in ("", ".", "..") for part in prefix[:-1].split("/")):
        raise argparse.ArgumentTypeError(f"{text!r} is not a folder of a cluster; write it as in {SCHEME}photos")
    return SCHEME + prefix


def _place(text: str) -> str:
    if text.startswith(SCHEME):
        return _folder(text)
    if not text.startswith(S3) or not BUCKET.fullmatch(text.removeprefix(S3)):
        raise argparse.ArgumentTypeError(f"{text!r} is neither {S3}BUCKET/PREFIX nor {SCHEME}FOLDER")
    return text


def _rate(text: str) -> int:
    """Bytes a second."""
    bits = re.fullmatch(r"(.*?[kmg]?)bit", text := text.removesuffix("/s"), re.IGNORECASE)
    rate = flags.size(f"{bits[1]}B") // 8 if bits else flags.size(text)
    if rate < 10_000:
        raise argparse.ArgumentTypeError(f"{text!r} is less than 10 kB a second; write it as in 5MB or 40Mbit")
    return rate


def _name_flag(parser: Parser) -> None:
    parser.add_argument("name", type=_name, help="the name of the mirror")


def _add_flags(parser: Parser) -> None:
    _name_flag(parser)
    shared.folder_flag(parser)
    parser.add_argument("--user", default="", help="who may run it besides admins; needs read and list on the folder")
    parser.add_argument(
        "--alarm-after", type=flags.duration, default=ALARM_AFTER, metavar="TIME",
        help="raise an alarm when it is further behind than this (default: 15min)",
    )  # fmt: skip


def _confirm_flags(parser: Parser) -> None:
    _name_flag(parser)
    parser.add_argument("--always", action="store_true", help="never hold deletes back again, as for a spool folder")


def _transfer_flags(parser: Parser, source: str) -> None:
    parser.add_argument("--from", dest="source_login", metavar="FILE", help=f"a file with a login for {source}")
    parser.add_argument("--parallel", type=flags.at_least_one, metavar="N", help="how many files to transfer at once")
    parser.set_defaults(replication=None, checksum=False, target_login=None)
    service_flags(parser)


def _target_flags(parser: Parser) -> None:
    _name_flag(parser)
    parser.add_argument("target", type=_place, help=f"where the copy is: {S3}BUCKET/PREFIX or {SCHEME}FOLDER")
    parser.add_argument("--to", dest="target_login", metavar="FILE", help="a file with a login for the target cluster")
    _transfer_flags(parser, "the cluster that has the mirror")


def _run_flags(parser: Parser) -> None:
    parser.epilog = EXAMPLES
    _target_flags(parser)
    add = parser.add_argument
    add("--limit", type=_rate, metavar="RATE", help="copy at most so much a second, such as 5MB or 40Mbit")
    add("--interval", type=flags.duration, default=INTERVAL, metavar="TIME", help="between rounds (default: 10s)")
    add("--once", action="store_true", help="bring the target up to date, then end")
    add("--take-over", action="store_true", help="with --once: use a target that is another mirror's, or was promoted")


def _check_flags(parser: Parser) -> None:
    _target_flags(parser)
    add = parser.add_argument
    add("--quick", dest="checksum", action="store_false", help="compare digests and properties, but read no bytes")
    add("--repair", action="store_true", help="copy what is missing or different; nothing is deleted")
    parser.set_defaults(checksum=True)


def _promote_flags(parser: Parser) -> None:
    parser.add_argument("folder", type=_folder, help=f"the copy in this cluster, as {SCHEME}FOLDER")
    parser.add_argument("--keep-newer", action="store_true", help="keep what changed after the last finished round")
    yes_flag(parser)


def _restore_flags(parser: Parser) -> None:
    parser.add_argument("target", metavar="copy", type=_place, help="the target of the former mirror")
    parser.add_argument("folder", type=_folder, help=f"the folder of this cluster that gets it, as {SCHEME}FOLDER")
    parser.add_argument("-f", "--force", action="store_true", help="replace files that differ from the copy")
    _transfer_flags(parser, "the cluster that has the copy")


def _check_sides(options: argparse.Namespace) -> None:
    if options.target.startswith(S3):
        if options.target_login or (options.action == "restore" and options.source_login):
            raise UsageError("a bucket takes no dfs login", "choose its service with --profile or --endpoint-url")
    elif given := [name for name in S3_FLAGS if getattr(options, name)]:
        raise UsageError(f"--{given[0].replace('_', '-')} needs a place that begins with {S3}", "")
    elif not (options.source_login or options.target_login):
        flag = "--from FILE" if options.action == "restore" else "--from FILE or --to FILE"
        raise UsageError("two clusters are needed", f"give a login for the other one with {flag}")
    if options.action == "run" and options.take_over and not options.once:
        raise UsageError("--take-over works only with --once", "a service must never take over by itself")


MIRROR = (
    Action("add", "Add a mirror of a top folder.", Command(add, _add_flags)),
    Action("list", "Show the mirrors, and how far behind each is.", Command(show), "ls"),
    Action("remove", "Remove a mirror. Its target keeps its files.", Command(remove, _name_flag), "rm"),
    Action(
        "run", "Copy the folder to a target, and keep it current.",
        Command(run.run, _run_flags, _check_sides, progress="mirror", if_interrupted=AGAIN, needs_cluster=False),
    ),
    Action(
        "check", "Read the folder and its copy, and list what differs.",
        Command(check.check, _check_flags, _check_sides, progress="check"),
    ),
    Action("confirm", "Let a mirror carry out the deletes that it holds back.", Command(confirm, _confirm_flags)),
    Action("promote", "Use a copy in this cluster in place of its source.", Command(recover.promote, _promote_flags)),
    Action(
        "restore", "Fetch a copy into a folder of this cluster.",
        Command(recover.restore, _restore_flags, _check_sides, progress="restore", if_interrupted=AGAIN),
    ),
)  # fmt: skip
