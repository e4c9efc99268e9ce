"""`dfs user group`, which lists and changes groups, and `dfs user why`, which explains whether a request is allowed."""

import argparse
import shlex
from ipaddress import ip_address

from attrs import asdict

from dfs.cli.command import Command, Parser
from dfs.cli.errors import UsageError
from dfs.cli.output import print_json, printable, table
from dfs.client.api import Client
from dfs.client.iam.document import ARN
from dfs.protocol.messages import Facts

REFUSED = 7


async def group(client: Client, options: argparse.Namespace) -> int:
    users = client.users
    name = options.group
    if options.off:
        await users.remove_group(name)
        print_json({"group": name, "removed": True}) if options.json else print(f"removed the group {printable(name)}")
        return 0
    if options.remove or options.detach:
        present = await users.group(name)
        for word in {*options.remove}.difference(present.members) | {*options.detach}.difference(present.policies):
            raise UsageError(f"the group {name} does not have {word!r}", f"see `dfs user group {shlex.quote(name)}`")
    if _is_change(options):
        change = {"add": options.add, "drop": options.remove, "attach": options.policy, "detach": options.detach}
        await users.change_group(name, **change, disabled=options.disabled, create=bool(options.add or options.policy))
    found = [await users.group(name)] if name else await users.groups()
    rows: list[tuple[str, ...]] = [("group", "policies", "members")]
    for each in found:
        if options.json:
            print_json({"group": each.name} | {key: value for key, value in asdict(each).items() if key != "name"})
        shown = printable(each.name) + " (disabled)" * each.disabled
        rows.append((shown, printable(", ".join(each.policies)) or "none", ", ".join(each.members) or "none"))
    if not options.json:
        print(table(rows) if found else "there are no groups")
    return 0


def _is_change(options: argparse.Namespace) -> bool:
    return bool(options.add or options.remove or options.policy or options.detach or options.disabled is not None)


def _check_group(options: argparse.Namespace) -> None:
    if not options.group and (options.off or _is_change(options)):
        raise UsageError("name the group", "as in `dfs user group staff --add anna --policy readonly`")
    if options.off and _is_change(options):
        raise UsageError("--off removes the group, and takes no other change")


def _group_flags(parser: Parser) -> None:
    parser.add_argument("group", nargs="?", help="the group's name; without it, all are listed")
    for flag, metavar, text in (
        ("--add", "USER", "make this user a member"),
        ("--remove", "USER", "remove this user from the group"),
        ("--policy", "NAME", "attach a named policy"),
        ("--detach", "NAME", "take a named policy away"),
    ):
        parser.add_argument(flag, action="append", default=[], metavar=metavar, help=f"{text}; can be repeated")
    state = parser.add_mutually_exclusive_group()
    state.add_argument("--disable", dest="disabled", action="store_const", const=True, help="shut its members out")
    state.add_argument("--enable", dest="disabled", action="store_const", const=False, help="let them work again")
    parser.add_argument("--off", action="store_true", help="remove the group, once it has no members")


async def why(client: Client, options: argparse.Namespace) -> int:
    user, key = await client.users.whose(options.user)
    facts = Facts(str(options.address or ""), options.https, "", options.referer, options.user_agent)
    name = options.name.removeprefix("s3://").removeprefix(ARN)
    asking = client.users.why(options.request, name, user=user, key=key, facts=facts, delimiter=options.delimiter)
    decision = await asking
    if options.json:
        print_json({"allowed": decision.is_allowed, "reason": decision.reason})
    else:
        print(f"{'allowed' if decision.is_allowed else 'refused'}: {printable(decision.reason)}")
    return 0 if decision.is_allowed else REFUSED


def _check_why(options: argparse.Namespace) -> None:
    if not options.user:
        raise UsageError("name a user, an access key or guest")


def _why_flags(parser: Parser) -> None:
    add = parser.add_argument
    add("user", help="a user or an access key; guest for unsigned requests")
    add("request", metavar="action", help="an action such as s3:GetObject")
    add("name", help="BUCKET/KEY; for a listing BUCKET/PREFIX")
    add("--from", dest="address", type=ip_address, metavar="IP", help="the client's address (default: not known)")
    add("--https", action="store_true", help="the request comes by HTTPS")
    add("--delimiter", default="", help="that of a listing")
    add("--referer", default="", metavar="URL", help="the request's Referer")
    add("--user-agent", default="", metavar="TEXT", help="the request's User-Agent")


GROUP = Command(group, _group_flags, _check_group)
WHY = Command(why, _why_flags, _check_why)
