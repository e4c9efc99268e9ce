"""Write doc/reference/commands.md, the reference of the `dfs` command, from its parsers: `make docs` runs this."""

import argparse
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from dfs.cli.command import Action, Command
from dfs.cli.flags import common, parser_of
from dfs.cli.parse import EPILOGUE
from dfs.cli.table import GROUPS, Row, load

PAGE = Path(__file__).parents[1] / "doc" / "reference" / "commands.md"
HEAD = """# Commands

Every command of `dfs`. `dfs --help` lists the everyday ones, `dfs --help all` all of them, and `dfs COMMAND --help`
prints what this page says of one. `man dfs` has the same text. `make docs` generates both from the code.
"""


def cell(text: str) -> str:
    """Escape text for a cell of a Markdown table.  Within backticks only the bar is escaped."""
    parts = re.split(r"(`[^`]*`)", text.replace("%%", "%"))
    escaped = (part if part.startswith("`") else re.sub(r"([*<])", r"\\\1", part) for part in parts)
    return "".join(escaped).replace("|", r"\|")


def value(argument: argparse.Action) -> str:
    """Return the placeholder for an argument's value, such as ``[FOLDER]``."""
    word = str(argument.metavar or "|".join(map(str, argument.choices or ())) or argument.dest.upper())
    return {"?": f"[{word}]", "+": f"{word}...", "*": f"[{word}...]"}.get(str(argument.nargs), word)


def spelling(argument: argparse.Action) -> str:
    """Return an argument as it is typed: a flag with the placeholder of its value, or that placeholder alone."""
    return " ".join(filter(None, (", ".join(argument.option_strings), value(argument) if argument.nargs != 0 else "")))


def table(arguments: Iterable[argparse.Action]) -> Iterator[str]:
    """Yield the Markdown table of these arguments, or nothing if there are none."""
    if rows := [f"| {cell(f'`{spelling(each)}`')} | {cell(each.help or '')} |" for each in arguments]:
        yield "\n".join(["| argument | meaning |", "|---|---|", *rows])


class Described(NamedTuple):
    """What the reference and the man page say of one command.

    :ivar usage: the usage line and the examples, or "" if the command has neither arguments nor examples.
    :ivar arguments: without the flags that every command has.
    """

    prog: str
    summary: str
    usage: str = ""
    arguments: Sequence[argparse.Action] = ()


def described(above: str, entry: Row | Action) -> Iterator[Described]:
    """Yield the description of a command, and then those of its subcommands."""
    prog = f"{above} {entry.short or entry.name}"
    summary = entry.text + (f" It is also called `{above} {entry.name}`." if entry.short else "")
    command = load(entry)
    if not isinstance(command, Command):
        yield Described(prog, summary)
        for action in command:
            yield from described(prog, action)
        return

    parser = parser_of(prog, "", command)
    shared = {"help", *(each.dest for each in common()._actions)}
    own = [each for each in parser._actions if each.dest not in shared and each.help != argparse.SUPPRESS]
    needed = [spelling(each) for each in own if each.required or not each.option_strings]
    usage = parser.usage or " ".join([prog, *["[flags]"] * (len(needed) < len(own)), *needed])
    notes = [text.strip("\n") for text in (parser.description, parser.epilog) if text]
    yield Described(prog, summary, "\n\n".join([usage, *notes]) if own or notes else "", own)


def section(row: Row) -> Iterator[str]:
    """Yield the paragraphs that describe a command and its subcommands."""
    for command in described("dfs", row):
        yield f"{'#' * (len(command.prog.split()) + 1)} {command.prog}"
        yield command.summary
        if command.usage:
            yield f"```\n{command.usage}\n```"
        yield from table(command.arguments)


def page() -> str:
    """Return the text of doc/reference/commands.md."""
    paragraphs = [HEAD.strip()]
    for title, rows in GROUPS.items():
        names = (row.short or row.name for row in rows)
        paragraphs.append(f"**{title.capitalize()}:** " + ", ".join(f"[{name}](#dfs-{name})" for name in names))
    paragraphs += ["## Flags of every command", "They may stand before or after the name of the command."]
    paragraphs += [*table(common()._actions), " ".join(EPILOGUE.split()).capitalize() + "."]
    for title, rows in GROUPS.items():
        paragraphs += [f"## {title.capitalize()}", *(text for row in rows for text in section(row))]
    return "\n\n".join(paragraphs) + "\n"


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
