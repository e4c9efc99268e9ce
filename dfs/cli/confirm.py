"""Asking before a step that cannot be undone."""

import argparse
import sys
from collections.abc import Awaitable, Callable

from dfs.cli.command import Parser
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.output import printable
from dfs.client.errors import FileExists
from dfs.runtime.interfaces import Runtime


def yes_flag(parser: Parser) -> None:
    parser.add_argument("-y", "--yes", action="store_true", help="do not ask")


async def confirm(options: argparse.Namespace, runtime: Runtime, consequence: str) -> None:
    """Ask the user whether to go ahead, unless --yes was given, and return if so.  Raises UsageError where nobody can
    be asked, and CommandFailed for a no.
    """
    if options.yes:
        return
    if options.json or not sys.stdin.isatty():
        sys.stdout.flush()  # in a log, the plan stands before its refusal
        raise UsageError(f"{consequence}; nothing was changed", "dfs cannot ask you here, so add --yes to go ahead")
    if not await says_yes(f"dfs: {consequence}. Go ahead?", runtime):
        raise CommandFailed("nothing was changed")


async def confirm_sentences(options: argparse.Namespace, runtime: Runtime, sentences: str) -> None:
    """As :func:`confirm`, for what dfs.client.consequences has found.  With "" nothing is asked."""
    if sentences:
        await confirm(options, runtime, printable(sentences[0].lower() + sentences[1:].removesuffix(".")))


async def add_or_replace[T](options: argparse.Namespace, runtime: Runtime, add: Callable[..., Awaitable[T]]) -> T:
    """Add something that has a name.  If something else has that name, :func:`confirm` comes before it is replaced.

    :param add: takes ``replace``, and without it raises FileExists.
    """
    try:
        return await add(replace=options.yes)
    except FileExists as taken:
        consequence = f"{printable(taken.message)}, and this replaces it"
    await confirm(options, runtime, consequence)
    return await add(replace=True)


async def says_yes(question: str, runtime: Runtime) -> bool:
    """Ask the user at the terminal.  Every answer but a yes is a no."""
    sys.stdout.flush()
    print(f"{question} [y/N] ", end="", file=sys.stderr, flush=True)
    return (await runtime.threads.run(sys.stdin.readline)).strip().lower() in ("y", "yes")
