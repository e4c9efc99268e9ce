"""`dfs notify`: who is told when a problem begins and when it ends."""

from __future__ import annotations

import argparse

from dfs.cli.command import Action, Command, Parser
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.output import print_json, printable, table
from dfs.client.admin.notify import NO_SENDER
from dfs.client.api import Client
from dfs.client.errors import BadRequest
from dfs.protocol.messages import Notifications

ADD_ONE = "add one with `dfs notify add URL`"


async def add(client: Client, options: argparse.Namespace) -> int:
    target = options.url or options.run or options.heartbeat or ""
    try:
        await client.notify.add(target, command=options.run is not None, heartbeat=options.heartbeat is not None)
    except BadRequest as error:
        raise UsageError(error.message, error.hint or "see dfs notify add --help") from error
    _show(await client.notify.list(), options)
    if not options.json:
        print("`dfs notify test` sends a test")
    return 0


async def remove(client: Client, options: argparse.Namespace) -> int:
    for number, delivery in enumerate((await client.notify.list()).deliveries, 1):
        if options.target in (str(number), delivery.target.text):
            await client.notify.remove(delivery.target)
            return await list_targets(client, options)
    raise CommandFailed(f"there is no target {options.target!r}", "`dfs notify list` shows them with their numbers", 3)


async def list_targets(client: Client, options: argparse.Namespace) -> int:
    _show(await client.notify.list(), options)
    return 0


async def send_test(client: Client, options: argparse.Namespace) -> int:
    found = await client.notify.test()
    if not found.deliveries:
        raise CommandFailed("there is no target to test", ADD_ONE, 3)
    _show(found, options, "delivered")
    return 1 if any(each.failure for each in found.deliveries) else 0


def _show(found: Notifications, options: argparse.Namespace, success: str = "no failure") -> None:
    targets = [
        {
            "number": number,
            "kind": each.target.kind,
            "target": each.target.text,
            "failure": each.failure or None,
        }
        for number, each in enumerate(found.deliveries, 1)
    ]
    if options.json:
        print_json({"targets": targets, "sender": found.sender})
    elif not targets:
        print(f"nobody is notified of problems; {ADD_ONE}")
    else:
        rows = [
            (str(each["number"]), str(each["kind"]), printable(str(each["target"])), _state(each["failure"], success))
            for each in targets
        ]
        print(table([("", "kind", "target", "last attempt"), *rows]))
        print(f"sent by the gateway {found.sender}" if found.sender else NO_SENDER)


def _state(failure: object, success: str) -> str:
    return f"FAILED: {printable(str(failure))}" if failure else success


def _add_flags(parser: Parser) -> None:
    target = parser.add_mutually_exclusive_group(required=True)
    target.add_argument("url", nargs="?", help="a webhook that takes JSON by POST, as ntfy, Slack and Discord do")
    target.add_argument(
        "--command",
        dest="run",
        metavar="COMMAND",
        help="a shell command that the gateway runs, with the message on its standard input",
    )
    target.add_argument(
        "--heartbeat",
        metavar="URL",
        help="call this URL every minute while all is well, for a service such as healthchecks",
    )


def _remove_flags(parser: Parser) -> None:
    parser.add_argument("target", help="its number in `dfs notify list`, or its URL or command")


NOTIFY = (
    Action("add", "Notify a webhook, or run a command, when a problem begins and ends.", Command(add, _add_flags)),
    Action("list", "Show the targets, and whether the last attempt to notify each failed.", Command(list_targets)),
    Action("test", "Send a test to every target. The exit code is 1 if one fails.", Command(send_test)),
    Action("remove", "Stop notifying a target.", Command(remove, _remove_flags)),
)
