"""`dfs notify`: manage the webhooks and commands that are notified of problems, and those that get the events of
buckets.
"""

import argparse
import shlex
import sys
from functools import partial

from dfs.cli import flags
from dfs.cli.command import Action, Command, Parser
from dfs.cli.confirm import add_or_replace, yes_flag
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.output import print_json, printable, table
from dfs.client.admin.notify import NO_SENDER
from dfs.client.api import Client
from dfs.client.errors import BadRequest
from dfs.client.event_rules import SHORT_NAMES, arn_of, events_from_words, words_of
from dfs.client.events.sender import MAX_BACKOFF
from dfs.codec.text import read_line
from dfs.protocol.messages import Delivery, EventRule, Notifications, NotifyTarget
from dfs.runtime.interfaces import Runtime

ADD_ONE = "add a webhook with `dfs notify add URL`"


async def add(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    target = options.url or options.run or options.heartbeat or ""
    kind = {"command": options.run is not None, "heartbeat": options.heartbeat is not None}
    adding = partial(client.notify.add, target, **kind, name=options.name or "", token=options.token or "")
    try:
        await add_or_replace(options, runtime, adding)
    except BadRequest as error:
        raise UsageError(error.message, error.hint or "see dfs notify add --help") from error
    _show(await client.notify.list(), options)
    if options.name and not options.json:
        print(f"to send events to this target, run `dfs notify events BUCKET --to {shlex.quote(options.name)}`")
        print(f"in S3 clients, the ARN of this target is {arn_of(options.name)}")
    elif not options.json:
        print("`dfs notify test` sends a test")
    return 0


async def remove(client: Client, options: argparse.Namespace) -> int:
    await client.notify.remove((await _find(client, options.target)).target)
    return await list_targets(client, options)


async def skip(client: Client, options: argparse.Namespace) -> int:
    delivery = await _find(client, options.target)
    if delivery.stuck is None:
        hint = "`dfs notify list` names an event that its target does not take"
        raise CommandFailed(f"no event is stuck at the target {options.target!r}", hint, 3)
    await client.notify.skip(delivery.target.name, delivery.stuck)
    if options.json:
        print_json({"target": delivery.target.name, "skipped": delivery.stuck.name})
    else:
        name = printable(delivery.stuck.name)
        print(f"{delivery.target.name} will not get the event of {name}; later ones follow within {MAX_BACKOFF:g} s")
    return 0


async def _find(client: Client, typed: str) -> Delivery:
    """The target of this number, name, URL or command."""
    for number, delivery in enumerate((await client.notify.list()).deliveries, 1):
        if typed in (str(number), delivery.target.text, delivery.target.name or None):
            return delivery
    raise CommandFailed(f"there is no target {typed!r}", "`dfs notify list` shows them with their numbers", 3)


async def list_targets(client: Client, options: argparse.Namespace) -> int:
    _show(await client.notify.list(), options)
    return 0


async def send_test(client: Client, options: argparse.Namespace) -> int:
    found = await client.notify.test()
    if not found.deliveries:
        raise CommandFailed("there is no target to test", ADD_ONE, 3)
    _show(found, options, "delivered")
    return 1 if any(each.failure for each in found.deliveries) else 0


async def send(client: Client, options: argparse.Namespace) -> int:
    """`dfs notify send`: pass a message on.  Success is silent, because smartd and cron report any output."""
    deliveries = await client.notify.send(options.message)
    if not deliveries:
        raise CommandFailed("nobody is notified of problems", ADD_ONE, 3)
    if failures := [f"{each.target.label}: {each.failure}" for each in deliveries if each.failure]:
        raise CommandFailed(f"the message did not reach {'; '.join(failures)}", "the gateway keeps trying")
    if options.json:
        print_json({"delivered": len(deliveries)})
    return 0


async def events(client: Client, options: argparse.Namespace) -> int:
    rules = former = await client.notify.rules(options.bucket)
    if options.off:
        rules = tuple(rule for rule in rules if options.to not in (None, rule.target))
    elif options.to is not None:
        wanted = events_from_words((options.on or "put,delete").split(","))
        rules = (*rules, EventRule(options.to, wanted, options.prefix or "", options.suffix or ""))
    if rules != former:
        await client.notify.set_rules(options.bucket, rules)
        rules = await client.notify.rules(options.bucket)
    if options.json:
        shown = [{"target": r.target, "events": r.events, "prefix": r.prefix, "suffix": r.suffix} for r in rules]
        print_json({"bucket": options.bucket.removesuffix("/"), "rules": shown})
    elif rules:
        rows = [(rule.target, ",".join(words_of(rule)), f"{rule.prefix}*{rule.suffix}") for rule in rules]
        print(table([("target", "events", "keys"), *(tuple(map(printable, row)) for row in rows)]))
    else:
        print(f"no target gets the events of {printable(options.bucket)}; --to NAME adds a rule")
    return 0


def _show(found: Notifications, options: argparse.Namespace, success: str = "no failure") -> None:
    targets = [
        {
            "number": number,
            "kind": each.target.kind,
            "target": each.target.text,
            "name": each.target.name or None,
            "failure": each.failure or None,
            "stuck": each.stuck and each.stuck.name,
            "skipped": each.skipped and each.skipped.name,
        }
        for number, each in enumerate(found.deliveries, 1)
    ]
    if options.json:
        print_json({"targets": targets, "sender": found.sender})
    elif not targets:
        print(f"nobody is notified of problems; {ADD_ONE}")
    else:
        rows = [
            (str(number), each.target.kind, printable(_shown(each.target)), _state(each, success))
            for number, each in enumerate(found.deliveries, 1)
        ]
        print(table([("", "kind", "target", "last attempt"), *rows]))
        print(f"sent by the gateway {found.sender}" if found.sender else NO_SENDER)
        for number, delivery in enumerate(found.deliveries, 1):
            _show_events(number, delivery)


def _show_events(number: int, delivery: Delivery) -> None:
    target = delivery.target.name
    if delivery.skipped:
        print(f"{target} never got the event of {printable(delivery.skipped.name)}, which was passed over")
    if delivery.stuck:
        print(f"{target} has not taken the event of {printable(delivery.stuck.name)}; later ones of that bucket wait")
        wanted = target if target[0].isalpha() else str(number)  # another name may look like a number or a flag
        print(f"fix the receiver, or pass over this event with `dfs notify skip {shlex.quote(wanted)}`")


def _shown(target: NotifyTarget) -> str:
    return f"{target.name}: {target.text}" if target.name else target.text


def _state(delivery: Delivery, success: str) -> str:
    """Format the outcome of the last delivery to a target.  A target of events never shows ``success``, because a test
    sends it nothing.
    """
    if delivery.failure:
        return f"FAILED: {printable(delivery.failure)}"
    return "no failure" if delivery.target.name else success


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
    parser.add_argument("--name", help="the URL gets no problems, but the events of the buckets whose rules name it so")
    parser.add_argument("--token", help="the bearer token for those events; - reads it from stdin")
    yes_flag(parser)


def _read_token(options: argparse.Namespace) -> None:
    if options.name == "":
        raise UsageError("--name needs a name", "see dfs notify add --help")
    if options.token == "-":
        try:
            options.token = read_line(sys.stdin.buffer)
        except UnicodeError:
            raise UsageError("the token on stdin is not UTF-8", "save it as that") from None
        if not options.token:
            raise UsageError("no token was read from stdin", "for a target without one, leave out --token")


def _events_flags(parser: Parser) -> None:
    parser.epilog = """examples:
  dfs notify events photos                            show the rules
  dfs notify events photos --to app --suffix .jpg     add one"""
    parser.add_argument("bucket", type=flags.prefix, help="the name of a bucket")
    parser.add_argument("--to", metavar="NAME", help="add a rule for the target of this name")
    parser.add_argument(
        "--on", metavar="EVENTS", help=f"of {','.join(SHORT_NAMES)}, or S3's names (default: put,delete)"
    )
    parser.add_argument("--prefix", help="only keys that begin so, without the bucket's name")
    parser.add_argument("--suffix", help="only keys that end so")
    parser.add_argument("--off", action="store_true", help="remove all rules, or with --to those of that target")


def _check_events(options: argparse.Namespace) -> None:
    if not options.bucket.strip("/") or "/" in options.bucket.removesuffix("/"):
        raise UsageError("only a bucket has rules", "name the bucket alone, and give the folder with --prefix")
    if (options.on or options.prefix or options.suffix) and (options.off or options.to is None):
        raise UsageError("--on, --prefix and --suffix describe a new rule", "use them with --to, and without --off")


def _send_flags(parser: Parser) -> None:
    parser.add_argument("message", help="the text; more than 2 KiB is cut")


def _check_send(options: argparse.Namespace) -> None:
    if not options.message.strip():
        raise UsageError("the message is empty", "as in `dfs notify send 'the UPS runs on battery'`")


def _target_flags(parser: Parser) -> None:
    parser.add_argument("target", help="its number in `dfs notify list`, or its name, URL or command")


NOTIFY = (
    Action(
        "add",
        "Notify a webhook, or run a command, when a problem begins and ends. With --name, add a target of events.",
        Command(add, _add_flags, before=_read_token),
    ),
    Action(
        "events",
        "Show or change which events of a bucket go to which target.",
        Command(events, _events_flags, check=_check_events),
    ),
    Action("list", "Show the targets, and whether the last attempt to notify each failed.", Command(list_targets)),
    Action("test", "Send a test to every target. The exit code is 1 if one fails.", Command(send_test)),
    Action(
        "send",
        "Send a message of your own, such as a warning of smartd. The exit code is 1 if a target fails.",
        Command(send, _send_flags, check=_check_send),
    ),
    Action("skip", "Pass over the event that a target does not take.", Command(skip, _target_flags)),
    Action("remove", "Stop notifying a target.", Command(remove, _target_flags)),
)
