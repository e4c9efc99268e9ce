"""`dfs watch`: print the changes of a folder, or post them to a webhook as S3 events.

Nothing is queued here.  The feed in the cluster is the queue, and the position moves on only after an event was
delivered, so each arrives in order and at least once.
"""

import argparse
import json
import os
import re
import sys
from urllib.parse import urlsplit

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.output import print_error, print_json, printable, show_time
from dfs.client.api import Client
from dfs.client.errors import Unavailable
from dfs.client.events.documents import s3_record
from dfs.client.events.sender import FIRST_BACKOFF, MAX_BACKOFF
from dfs.client.folders import under
from dfs.client.watch import FileEvent, batches
from dfs.codec.text import NotText, read_line
from dfs.disk.errors import DiskError
from dfs.disk.real import RealDisk
from dfs.gateway.notify.delivery import Webhook
from dfs.protocol.errors import HistoryGone
from dfs.protocol.messages.history import Cause, ChangeKind
from dfs.protocol.security.keys import replace_file
from dfs.runtime.concurrency import pause
from dfs.runtime.interfaces import Runtime


class PositionFile:
    """The file in which `dfs watch` saves its position in a feed, and which feed that is.  Its methods block, and raise
    CommandFailed.
    """

    def __init__(self, path: str, cluster: str, folder: str) -> None:
        self._path = os.path.abspath(path)
        self._feed = {"cluster": cluster, "folder": folder}

    def read(self) -> int | None:
        """Return the saved position, or None if there is no file yet."""
        hint = "choose another --position-file"
        try:
            with open(self._path, "rb") as file:
                saved = json.loads(file.read(1 << 16))
            if not saved.items() >= self._feed.items():
                raise CommandFailed(f"{self._path} belongs to another folder or cluster", hint, 2)
            return int(saved["position"])
        except FileNotFoundError:
            return None
        except OSError as error:
            raise CommandFailed(f"cannot read {self._path}: {error.strerror}", hint) from error
        except ValueError, KeyError, TypeError, AttributeError:
            raise CommandFailed(f"{self._path} was not written by `dfs watch`", hint, 2) from None

    def write(self, position: int) -> None:
        """Save a position, by replacing the file in one step."""
        try:
            replace_file(RealDisk(), self._path, json.dumps({**self._feed, "position": position}).encode())
        except DiskError as error:
            raise CommandFailed(f"cannot write {error}", "choose another --position-file") from error


async def watch(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    """`dfs watch`: follow a folder's feed of changes, and print or post each.  It outlasts an outage of the cluster or
    of the webhook, unless ``--once`` is given.
    """
    folder = under(options.folder)
    after = options.after
    saved = None
    if options.position_file:
        saved = PositionFile(options.position_file, (await client.status()).cluster_id.hex(), folder)
        found = await runtime.threads.run(saved.read)
        after = found if after is None else after
    webhook = Webhook(options.webhook) if options.webhook else None
    while True:
        try:
            async for events, position in batches(client.history, runtime.reactor, folder, after, not options.once):
                for event in events:
                    await (_deliver(event, webhook, options, runtime) if webhook else _show(event, options, runtime))
                after = position
                if saved:
                    await runtime.threads.run(saved.write, position)
            return 0
        except HistoryGone as error:
            anew = f"delete {options.position_file}" if saved else "leave --after out"
            message = f"changes of {folder!r} were missed, because its feed no longer reaches back to {after}"
            raise HistoryGone(message, f"{anew} to go on from now, and look at the whole folder once") from error
        except Unavailable as error:
            if options.once:
                raise
            print_error(0, error.message, "trying again; no change is missed", options.json)
            await pause(runtime.reactor, FIRST_BACKOFF)


async def _show(event: FileEvent, options: argparse.Namespace, runtime: Runtime) -> None:
    kind = event.kind.name.lower()
    time = show_time(event.time_ms)
    if options.json:
        print_json({"event": kind, "name": event.name, "size": event.size, "time": time, "position": event.position})
    else:
        print(f"{time}  {kind:<7}  {printable(event.name)}")
    await runtime.threads.run(sys.stdout.flush)  # the reader of a pipe may be slow


async def _deliver(event: FileEvent, webhook: Webhook, options: argparse.Namespace, runtime: Runtime) -> None:
    """Post one event to the webhook, and retry with backoff until it is accepted.  The address may hold a secret, so it
    is never printed.
    """
    if not event.name.partition("/")[2]:  # the marker of the bucket is not an object
        return
    if event.kind is ChangeKind.ERASED:  # the name has what it had, and a receiver would take the file for deleted
        return
    if event.cause in (Cause.PROPERTIES, Cause.TAGS, Cause.NO_TAGS):  # a receiver that tags would be called for ever
        return
    name = "ObjectCreated:Put" if event.kind is ChangeKind.PUT else "ObjectRemoved:Delete"
    document = {"Records": [s3_record(event, name, "dfs-watch")]}
    delay = FIRST_BACKOFF
    reported = ""
    while reason := (await runtime.threads.run(webhook.post, [document]))[1]:
        message = f"the webhook did not take the event of {event.name!r}: {reason}"
        if options.once:
            raise CommandFailed(message, "run the same command again when it is back", 5)
        if reason != reported:
            print_error(0, message, "trying again until it does", options.json)
        await pause(runtime.reactor, delay)
        delay = min(2 * delay, MAX_BACKOFF)
        reported = reason
    if reported:
        print_error(0, "the webhook takes events again", "", options.json)


def _flags(parser: Parser) -> None:
    parser.epilog = """examples:
  dfs watch photos/                    print changes until Ctrl-C
  dfs watch photos/ --webhook http://app:8080/events --position-file photos.position"""
    parser.add_argument("folder", type=flags.prefix, help="a folder whose bucket has a feed (see dfs history set)")
    parser.add_argument("--after", type=flags.not_negative, metavar="POSITION", help="begin after this position")
    parser.add_argument(
        "--position-file", type=flags.local_path, metavar="PATH", help="keep the position here, and continue from it"
    )
    parser.add_argument("--webhook", metavar="URL", help="post S3 events there; - reads the URL from stdin")
    parser.add_argument("--once", action="store_true", help="stop at the end of the feed instead of waiting for more")


def _check(options: argparse.Namespace) -> None:
    if not options.folder or options.folder.startswith("/"):
        raise UsageError("name a folder, without a / in front", "each bucket has a feed of its own")
    if options.once and options.after is None and not options.position_file:
        raise UsageError("--once needs a place to begin", "add --after or --position-file")


def _read_address(options: argparse.Namespace) -> None:
    if options.webhook == "-":
        try:
            options.webhook = read_line(sys.stdin.buffer, has_notes=True)
        except NotText as error:
            raise UsageError(f"cannot read the address on stdin: {error}", "") from None
    if options.webhook is not None:
        try:
            url = urlsplit(options.webhook)
            is_valid = url.scheme in ("http", "https") and url.hostname and url.port != 0
        except ValueError:
            is_valid = False
        if not is_valid or not re.fullmatch(r"[!-~]+", options.webhook):
            raise UsageError("--webhook needs a URL that begins with http:// or https://", "see dfs watch --help")


WATCH = Command(watch, _flags, check=_check, before=_read_address)
