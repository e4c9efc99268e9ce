"""`dfs complete WORD...`: what the scripts of `dfs completion` ask at each press of the Tab key.

Words are commands, flags, their values, and one level of the names in the cluster, as far as it was typed.  Where there
is nothing to say the shell offers the files of this machine.
"""

import argparse
import sys
from collections.abc import Sequence
from typing import Any, NamedTuple

from dfs.cli.command import Action, Command, Parser
from dfs.cli.flags import common, parser_of
from dfs.cli.table import ROWS, Row, load
lazy from dfs.cli.connect import meta_addresses, open_client, settings_of
lazy from dfs.cli.errors import CommandFailed, UsageError
lazy from dfs.cli.run import run_command
lazy from dfs.client.api import Client
lazy from dfs.client.errors import DFSError
lazy from dfs.runtime.errors import SettingError
lazy from dfs.runtime.options import META
lazy from dfs.runtime.real import real_runtime

MAX_COMPLETIONS = 200
"""Names of the cluster that are offered."""

COMPLETION_TIMEOUT = 1.0
"""Seconds that a key press waits for the cluster."""

REMOTE = ("download", "list", "cat", "rename", "copy", "delete", "stat", "head", "tail", "compose")
"""Commands whose plain names are those of the cluster."""

REMOTE_FLAGS = ("--name", "--prefix", "--to")


class Question(NamedTuple):
    """The possible completions at the cursor: ``words``, and with ``remote`` also the names of files in the cluster."""

    words: list[str]
    remote: bool = False


def question(before: Sequence[str], typed: str) -> Question:
    """Work out the possible completions of the partial word ``typed``, which follows the words ``before``.  Pure."""
    commands: Sequence[Row | Action] = ROWS
    parser = Parser(add_help=True, parents=[common()])
    command = ""
    value_of = None

    # Follow the words so far, to find the command and whether a flag still waits for its value.
    for word in before:
        if value_of is not None:  # this word is the value of a flag
            value_of = None
        elif word.startswith("-"):
            action = parser._option_string_actions.get(word)
            value_of = action if action is not None and action.nargs != 0 else None
        elif commands:
            chosen = next((each for each in commands if word in (each.name, each.short)), None)
            if chosen is None:
                return Question([])
            command = command or chosen.name
            found = load(chosen)
            if isinstance(found, Command):
                commands = ()
                parser = parser_of("dfs", chosen.text, found)
            else:
                commands = found
    if value_of is not None:
        is_remote = command in REMOTE and value_of.option_strings[-1] in REMOTE_FLAGS
        return Question([*(value_of.choices or ())], is_remote)
    if typed.startswith("-"):
        return Question([flag for flag in parser._option_string_actions if flag.startswith("--")])
    if commands:
        return Question([each.short or each.name for each in commands])
    choices = [choice for action in parser._get_positional_actions() for choice in action.choices or ()]
    return Question(choices, command in REMOTE)


def complete(words: Sequence[str]) -> int:
    """`dfs complete WORD...`: print the completions of the last word, one a line."""
    *before, typed = [word for word in words if word != "="] or [""]  # bash splits --name=x at its =
    asked = question(before, typed)
    found = [word for word in asked.words if word.startswith(typed)]
    if asked.remote:
        found += remote_names(before, typed)
    sys.stdout.write("".join(f"{word}\n" for word in found if word.isprintable()))
    return 0


def remote_names(before: Sequence[str], typed: str) -> list[str]:
    """Ask the cluster for the names that begin with ``typed``.  Returns none if it does not answer at once."""
    try:
        options, _ = argparse.ArgumentParser.parse_known_args(common(None), [*before])
    except UsageError:
        return []
    options.patience = COMPLETION_TIMEOUT
    options.needs_cluster = True
    found: list[str] = []

    async def ask(reactor: Any) -> int:
        try:
            settings = settings_of(options)
            async with open_client(meta_addresses(options, settings, META), settings, real_runtime(reactor)) as client:
                await collect(client, typed, found)
        except CommandFailed, DFSError, SettingError:
            return 1
        return 0

    run_command(ask, False, lambda: None)
    return found


async def collect(client: Client, typed: str, found: list[str]) -> None:
    """Append the files and folders that begin with ``typed`` to ``found``, one level deep and up to MAX_COMPLETIONS."""
    async for entry in client.level(typed):
        found.append(entry.name)
        if len(found) == MAX_COMPLETIONS:
            return
