"""`dfs`: from the words of the command line to an exit code.  Each command imports what it needs when it is typed."""

from __future__ import annotations

import argparse
import io
import os
import sys
from collections.abc import Sequence
from contextlib import nullcontext
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Any

from dfs.cli.errors import UsageError
from dfs.cli.options import all_commands, parse

if TYPE_CHECKING:
    from dfs.cli.output import Bar
    from dfs.client.api import Client
    from dfs.runtime.interfaces import Runtime
    from dfs.runtime.settings import Settings


PLAIN = {
    "list": "files.namespace:list_files",
    "delete": "files.namespace:delete",
    "rename": "files.namespace:rename",
    "copy": "files.namespace:rename",
    "stat": "files.namespace:stat",
    "mkdir": "files.folders:make",
    "rmdir": "files.folders:remove",
    "du": "files.folders:disk_usage",
    "tree": "files.folders:tree",
    "quota": "files.folders:quota",
    "expire": "files.folders:expire",
    "fsck": "commands.fsck:fsck",
    "explain": "commands.explain:explain",
    "compose": "files.compose:compose",
    "set": "files.set:set_properties",
    "trash": "files.trash:trash",
    "user": "commands.user:user",
    "protect": "commands.user:protect",
    "meta": "commands.meta:meta",
}
"""The commands that take a client and their options, and where they are below dfs.cli."""

IF_INTERRUPTED = {
    "upload": "the same command again goes on where this one stopped, unless it reads a pipe",
    "download": "the same command again goes on where this one stopped",
    "sync": "the same command again goes on where this one stopped",
    "cluster up": "servers that were started run on: `dfs cluster status` shows them, `dfs cluster down` stops them",
}


def say(text: str) -> None:
    """A line for people, at once."""
    print(text, flush=True)


def make_bar(options: argparse.Namespace) -> Bar:
    """A progress line for transfers on a terminal."""
    from dfs.cli.output import Bar

    label = {"upload": "sending", "download": "fetching", "sync": "copying"}.get(options.command, "")
    shared = getattr(options, "out", None) == "-" and sys.stdout.isatty()  # the file itself goes to the terminal
    return Bar(label, sys.stderr, bool(label) and not options.json and not shared)


async def with_client(
    client: Client, options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar
) -> int:
    """The commands that need a client."""
    command = options.command
    if command in ("upload", "download", "cat"):
        from dfs.cli.files import download, upload

        transfer = {"upload": upload.upload, "download": download.download, "cat": download.cat}[command]
        return await transfer(client, options, settings, bar, runtime.threads)
    if command in PLAIN:
        return int(await resolve_name(f"dfs.cli.{PLAIN[command]}")(client, options))
    if command in ("head", "tail"):
        from dfs.cli.files.ends import show

        return await show(client, options, runtime, bar)
    if command == "sync":
        from dfs.cli.files.sync import sync

        return await sync(client, options, settings, runtime, bar)
    if command == "mount":
        from dfs.cli.files.mount import mount

        return await mount(client, options, settings, runtime)
    if command == "whatif":
        from dfs.cli.commands.whatif import whatif

        return await whatif(client, options, settings)
    if command == "node":
        from dfs.cli.commands.node import node

        return await node(client, options, runtime.reactor)
    if command == "bench":
        from dfs.cli.bench.command import bench

        return await bench(client, options, settings, runtime)
    from dfs.cli.commands.rebalance import events, rebalance

    return await events(client, options, runtime) if command == "events" else await rebalance(client, options)


async def without_client(options: argparse.Namespace, settings: Settings, reactor: Any) -> int | None:
    """The commands that need none; None for the others."""
    from dfs.runtime.real import real_runtime

    if options.command == "cluster":
        from dfs.cli.cluster.change import ACTIONS

        return await ACTIONS[options.action](options, real_runtime(reactor), say)
    if options.command == "metrics" and options.template:
        from dfs.cli.commands.metrics import print_template

        return print_template(options.template)
    if options.command == "init":
        from dfs.cli.commands.init import init

        return await init(options, real_runtime(reactor), say)
    if options.command in ("login", "logout"):
        from dfs.cli.commands.login import login, logout

        return await {"login": login, "logout": logout}[options.command](options, settings, real_runtime(reactor))
    if options.command == "store":
        from dfs.cli.commands.store import STORE_ACTIONS

        return await STORE_ACTIONS[options.action](options, real_runtime(reactor), say)
    if options.command == "key":
        from dfs.cli.cluster.key import key

        return await key(options, settings, real_runtime(reactor))
    if options.command == "rebuild":
        from dfs.cli.commands.rebuild import rebuild

        return await rebuild(options, settings, real_runtime(reactor))
    return None


async def run(options: argparse.Namespace, settings: Settings, reactor: Any, bar: Bar) -> int:
    """One command; its exit code."""
    code = await without_client(options, settings, reactor)
    if code is not None:
        return code
    from dfs.cli.connect import folder_login, meta_addresses
    from dfs.runtime.options import META
    from dfs.runtime.real import real_runtime

    runtime = real_runtime(reactor)
    addresses = meta_addresses(options, settings, META)
    login = folder_login(options, addresses)
    if options.command == "status":
        from dfs.cli.commands.status import show_status

        return await show_status(runtime, addresses, options.json, login)
    from dfs.cli.connect import open_client
    from dfs.cli.waiting import explained
    from dfs.runtime.options import PATIENCE

    client = open_client(addresses, settings, runtime, login)
    if options.command in ("metrics", "top", "console"):  # they go on while the cluster is away
        from dfs.cli.commands.console import console
        from dfs.cli.commands.metrics import metrics
        from dfs.cli.commands.top import top

        try:
            if options.command == "console":
                return await console(client, addresses, runtime, options)
            return await {"metrics": metrics, "top": top}[options.command](client.monitor, reactor, options)
        finally:
            await client.close()
    with explained(reactor, client.obstacle, settings[PATIENCE], bar.end) if not options.json else nullcontext():
        async with client:
            return await with_client(client, options, settings, runtime, bar)


def simulate(options: argparse.Namespace) -> int:
    """Without any reactor: time is virtual there."""
    from dfs.cli.commands.sim import sim
    from dfs.cli.run import exit_code_of, flush
    from dfs.simulation.runs.workers import WorkerFailed

    try:
        return sim(options)
    except (UsageError, KeyboardInterrupt, WorkerFailed, OSError) as error:
        return exit_code_of(error, options.json)
    finally:
        flush()


def main(arguments: Sequence[str] | None = None) -> int:
    """The console script."""
    words = sys.argv[1:] if arguments is None else arguments
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")  # a name that the terminal's encoding lacks is no failure
    if words[:1] == ["complete"]:
        from dfs.cli.commands.completion import complete

        return complete(words[1:])
    if not words:
        print(f"dfs: name a command\n\n{all_commands()}", file=sys.stderr)
        return 2
    try:
        options = parse(words)
    except UsageError as error:
        from dfs.cli.output import print_error

        print_error(2, str(error), error.hint, "--json" in words)
        return 2
    if options.command == "completion":
        from dfs.cli.commands.completion import completion

        return completion(options)
    from dfs.cli.connect import settings_of
    from dfs.cli.run import exit_code_of, run_command

    if options.command == "sim":
        return simulate(options)
    bar = make_bar(options)
    try:
        settings = settings_of(options)
        if options.command == "login":  # before the reactor takes Ctrl-C over
            options.login = resolve_name("dfs.cli.commands.login:new_login")(options)
    except (Exception, KeyboardInterrupt) as error:  # noqa: BLE001 - turned into a sentence and an exit code
        return exit_code_of(error, options.json)
    hint = IF_INTERRUPTED.get(f"{options.command} {getattr(options, 'action', '')}".rstrip(), "")
    if getattr(options, "append", False):  # said again it is added again
        hint = "the bytes may be there already: look at the size with `dfs stat` before you append them again"
    if options.command == "mount" and not options.foreground:
        from dfs.cli.files.mount import fork

        options.parent = fork()
    code = run_command(
        lambda reactor: run(options, settings, reactor, bar),
        options.json,
        bar.end,
        hint,
    )
    if code:
        os._exit(code)  # a thread may still wait for stdin: the interpreter, ending in order, would abort for that
    return code


if __name__ == "__main__":
    sys.exit(main())
