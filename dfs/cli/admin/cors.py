"""`dfs cors`: which web pages may use a bucket from a browser."""

import argparse

from attrs import asdict

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.output import print_json, printable, table
from dfs.client.api import Client
from dfs.client.s3_formats.cors import OPEN_CORS, BadCorsRule, allowing


async def cors(client: Client, options: argparse.Namespace) -> int:
    """Replace the rules if a flag asks for that, and show them."""
    if options.allow or options.off:
        await client.folders.set_cors(options.bucket, allowing(options.allow or ()))
    rules = await client.folders.cors(options.bucket)
    bucket = printable(options.bucket)
    if options.json:
        for rule in rules:
            print_json(asdict(rule))
    elif rules == OPEN_CORS:
        print(f"pages of every site may use {bucket}; what is not public still needs a key or a signed link")
    elif rules:
        lists = [(rule.origins, rule.methods, rule.headers) for rule in rules]
        rows = [tuple(printable(", ".join(each)) or "-" for each in row) for row in lists]
        print(table([("pages of", "may send", "with the headers"), *rows]))
    else:
        print(f"no page of another site may use {bucket}")
    return 0


def _origins(text: str) -> list[str]:
    try:
        allowing(origins := [word.strip() for word in text.split(",")])
    except BadCorsRule as error:
        raise argparse.ArgumentTypeError(f"{error.message}: {error.hint}") from None
    return origins


def _flags(parser: Parser) -> None:
    parser.add_argument("bucket", type=flags.prefix, help="the bucket; without a flag, its rules are shown")
    change = parser.add_mutually_exclusive_group()
    change.add_argument(
        "--allow",
        type=_origins,
        action="extend",
        metavar="ORIGINS",
        help="replace the rules: allow these sites, such as https://app.example.org, separated by commas; '*' is all",
    )
    change.add_argument("--off", action="store_true", help="remove all rules")


CORS = Command(cors, _flags)
