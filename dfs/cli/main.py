"""`dfs`: from the words of the command line to an exit code.  Only what the typed command needs is imported."""

import argparse
import gc
import io
import os
import sys
from collections.abc import Sequence
from contextlib import AsyncExitStack
from inspect import iscoroutinefunction, signature
from typing import Any

from dfs.cli.command import Command
from dfs.cli.errors import UsageError
from dfs.cli.parse import parse, short_help
from dfs.cli.terminal import guarded
lazy from dfs.cli.complete import complete
lazy from dfs.cli.connect import folder_login, meta_addresses, naming_other_clusters, open_client, settings_of
lazy from dfs.cli.mirror.clusters import reads_copy
lazy from dfs.cli.output import Bar, print_error
lazy from dfs.cli.run import exit_code_of, flush, run_command
lazy from dfs.cli.sudo import use_backup_folder
lazy from dfs.cli.waiting import explained
lazy from dfs.runtime.errors import OtherUsersFolder
lazy from dfs.runtime.interfaces import Runtime
lazy from dfs.runtime.options import META, PATIENCE
lazy from dfs.runtime.real import real_runtime
lazy from dfs.runtime.settings import Settings


def say(text: str) -> None:
    """Print a line for people at once."""
    print(text, flush=True)


def make_bar(options: argparse.Namespace) -> Bar:
    """Make the command's progress line.  It is drawn only on a terminal, and not with --json."""
    label = options.chosen.progress
    shared = getattr(options, "out", None) == "-" and sys.stdout.isatty()  # the file itself goes to the terminal
    return Bar(label, sys.stderr, bool(label) and not options.json and not shared)


async def call(options: argparse.Namespace, **offered: Any) -> int:
    """Run the chosen command with those of the offered arguments that its parameters name."""
    command: Command = options.chosen
    offered["options"] = options
    return int(await command.run(**{name: offered[name] for name in signature(command.run).parameters}))


async def run(options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    """Run the chosen command.  The cluster is looked for only if the command asks for it."""
    wanted = signature(options.chosen.run).parameters.keys()
    offered: dict[str, Any] = {"runtime": runtime, "reactor": runtime.reactor, "threads": runtime.threads}
    async with AsyncExitStack() as stack:
        if wanted & {"addresses", "client", "monitor"}:
            addresses = offered["addresses"] = meta_addresses(options, settings, META)
            stack.enter_context(naming_other_clusters(addresses))
        if wanted & {"client", "monitor"}:
            client = open_client(addresses, settings, runtime, folder_login(options, addresses))
            offered.update(client=client, monitor=client.monitor)
            if not options.needs_cluster:
                stack.push_async_callback(client.close)
            else:
                if not options.json:
                    timeout = None if options.chosen.waits_longer else settings[PATIENCE]
                    stack.enter_context(explained(runtime.reactor, client.obstacle, timeout, bar.end))
                await stack.enter_async_context(client)
        try:
            return await call(options, settings=settings, bar=bar, say=say, **offered)
        except OtherUsersFolder as error:
            bar.end()
            use_backup_folder(error, reads_copy(options))


def main(arguments: Sequence[str] | None = None) -> int:
    """Parse the command line, run the chosen command, and return its exit code."""
    words = sys.argv[1:] if arguments is None else arguments
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")  # a name that the terminal's encoding lacks is no failure
    if words[:1] == ["complete"]:
        return complete(words[1:])
    if not words:
        print(f"dfs: name a command\n\n{short_help()}", file=sys.stderr)
        return 2
    try:
        try:
            options = parse(words)
        finally:
            sys.stdout.flush()  # the help, if that was asked for
    except OSError as error:
        failure = exit_code_of(error, "--json" in words)
        flush()
        return failure
    except UsageError as error:
        print_error(2, str(error), error.hint, "--json" in words)
        return 2
    sys.stdout, sys.stderr = guarded(sys.stdout), guarded(sys.stderr)  # after the help, which may have colours
    if not gc.isenabled():  # see dfs.cli.entry
        gc.freeze()
        gc.enable()
    command: Command = options.chosen
    try:
        if iscoroutinefunction(command.run):
            settings = settings_of(options)
            code = command.before(options) if command.before else None
        else:
            code = int(command.run(options))
        if code is not None:
            sys.stdout.flush()
            return code
    except (Exception, KeyboardInterrupt) as error:  # noqa: BLE001 - turned into a message and an exit code
        code = exit_code_of(error, options.json)
        flush()
        return code
    bar = make_bar(options)
    hint = command.if_interrupted
    if getattr(options, "append", False):  # a repeated append appends again
        hint = "the bytes may have been appended already; check the size with `dfs stat` before you try again"
    code = run_command(lambda reactor: run(options, settings, real_runtime(reactor), bar), options.json, bar.end, hint)
    if code:
        os._exit(code)  # a thread may still wait for stdin: the interpreter, ending in order, would abort for that
    return code


if __name__ == "__main__":
    sys.exit(main())
