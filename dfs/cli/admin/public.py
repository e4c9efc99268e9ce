"""`dfs public`: what anyone may do through the S3 gateway without a key."""

import argparse
import sys

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.errors import UsageError
from dfs.cli.output import print_json, printable, table
from dfs.client.admin.users import how_to_close, parse_rule
from dfs.client.api import Client
from dfs.client.folders import under
from dfs.protocol.messages import Right
from dfs.protocol.rights.rules import right_names


async def public(client: Client, options: argparse.Namespace) -> int:
    """Change one prefix if a flag asks for that, and show the rules that concern it."""
    prefix = options.prefix.removesuffix("*") if options.prefix.endswith("*") else under(options.prefix)
    if options.allow is not None or options.off:
        if "/" not in prefix or prefix.startswith("/"):
            raise UsageError("name a bucket or a folder in it", "as in `dfs public media/images --allow read`")
        rights = 0 if options.off else options.allow
        wider = await client.users.set_public(prefix, rights)
        if wider and not rights:
            warning = f"the rules of {prefix} are removed, but it lies within the public prefix {wider[0].prefix}"
            print(printable(f"dfs: {warning}; {how_to_close(wider[0])}"), file=sys.stderr)
        if rights & (Right.WRITE | Right.DELETE):
            warning = f"anyone who reaches a gateway can now change files in {printable(prefix)}"
            print(f"dfs: {warning}; consider a limit with `dfs quota set`", file=sys.stderr)
    rules = [
        rule for rule in await client.users.public() if prefix.startswith(rule.prefix) or rule.prefix.startswith(prefix)
    ]
    if options.json:
        for rule in rules:
            print_json({"prefix": rule.prefix, "rights": right_names(rule.rights)})
    elif rules:
        rows = [(printable(rule.prefix), ", ".join(right_names(rule.rights))) for rule in rules]
        print(table([("public", "anyone may"), *rows]))
    else:
        print(f"nothing in {printable(prefix)} is public" if prefix else "nothing is public")
    return 0


def _rights(text: str) -> int:
    words = [word.strip().upper() for word in text.split(",")]
    if not set(words) <= {"READ", "LIST", "WRITE", "DELETE", "ALL"}:
        raise argparse.ArgumentTypeError(f"{text!r} is not a list of read, list, write and delete")
    return parse_rule(f":{text}").rights


def _flags(parser: Parser) -> None:
    parser.add_argument(
        "prefix",
        nargs="?",
        default="",
        type=flags.prefix,
        help="a bucket, a folder, or the beginning of names followed by * (default: show all)",
    )
    change = parser.add_mutually_exclusive_group()
    change.add_argument(
        "--allow",
        type=_rights,
        metavar="RIGHTS",
        help="what anyone may do there: read, list, write or delete, separated by commas",
    )
    change.add_argument("--off", action="store_true", help="make it private again, with everything below it")


PUBLIC = Command(public, _flags)
