"""Parses the command line into a command and its options, and builds the help of `dfs` itself."""

import argparse
import shlex
from collections.abc import Iterable, Sequence
lazy from difflib import get_close_matches

from dfs import __version__
from dfs.cli.command import Action, Command, Parser
from dfs.cli.errors import UsageError
from dfs.cli.flags import common, parser_of
from dfs.cli.table import ENDINGS, EVERYDAY, GROUPS, OTHER_COMMANDS, ROWS, Row, load

SUMMARY = "Storage for files that must not be lost. Begin with `dfs serve ./data`."
EPILOGUE = """`dfs COMMAND --help` lists the flags of a command. --off removes a setting.

exit codes: 0 done, 1 failed, 2 usage, 3 not found, 4 already exists, 5 cluster unavailable or disks full,
6 corrupt, 7 permission denied, 130 interrupted"""
MORE = "More: `dfs --help all`, `dfs COMMAND --help`, and `dfs manual`."


def overview(commands: Iterable[Row | Action]) -> str:
    """Format a list of commands for the help, one line each."""
    shown = [(f"{each.short}, {each.name}" if each.short else each.name, each.text) for each in commands]
    return "\n".join(f"  {names:<17} {text}" for names, text in shown)


def short_help() -> str:
    """Return the text of `dfs --help`, which lists the everyday commands."""
    texts = {row.short or row.name: row.text for row in ROWS}
    groups = (
        "\n".join([f"{title}:", *(f"  {name:<11} {texts[name]}" for name in names.split())])
        for title, names in EVERYDAY.items()
    )
    return "\n\n".join([f"usage: dfs [flags] COMMAND ...\n\n{SUMMARY}", *groups, MORE])


def _menu(prog: str, text: str, commands: str, default: object, add_help: bool = True) -> Parser:
    """A parser for the flags before the name of a command, and that name."""
    usage = f"{prog} [flags] COMMAND ..."
    description = f"{text}\n\n{commands}"
    parser = Parser(prog=prog, usage=usage, description=description, parents=[common(default)], add_help=add_help)
    parser.add_argument("words", nargs=argparse.PARSER, help=argparse.SUPPRESS).required = False
    return parser


def _top_menu() -> Parser:
    """The parser of `dfs` itself.  Its help is that of `dfs --help all`."""
    commands = "\n\n".join(f"{title}:\n{overview(group)}" for title, group in GROUPS.items())
    top = _menu("dfs", SUMMARY, commands, None, add_help=False)
    top.epilog = EPILOGUE
    top.add_argument("-h", "--help", nargs="?", const="", metavar="all", help="list the everyday commands, or all")
    top.add_argument("-V", "--version", action="version", version=f"dfs {__version__}")
    return top


def _needs_action(prog: str, actions: Iterable[Row | Action], message: str) -> UsageError:
    return UsageError(message, f"begin with one of: {', '.join(each.name for each in actions)}; see {prog} --help")


def _choose(prog: str, name: str, commands: Sequence[Row | Action]) -> Row | Action:
    """The command of this name.  Raises UsageError with the one that was probably meant."""
    known = {word: command for command in commands for word in (command.name, command.short) if word}
    if name in known:
        return known[name]
    near = get_close_matches(name, known, 1)
    there = [f"`{prog} {shlex.quote(near[0])}`"] if near else []
    if prog == "dfs" and name in OTHER_COMMANDS:
        there = [OTHER_COMMANDS[name]]
    elif prog == "dfs cluster" and name in ("start", "stop"):
        there = [f"`{prog} {'up' if name == 'start' else 'down'}`"]
    elif prog != "dfs" and name in ("ls", "ps"):
        there = [f"`{prog} {'list' if 'list' in known else 'status'}`"]
    elif prog != "dfs" and not there:
        raise _needs_action(prog, commands, f"there is no command `{prog} {shlex.quote(name)}`")
    hint = f"did you mean {there[0]}? " if there else ""
    raise UsageError(
        f"there is no command `{prog} {shlex.quote(name)}`", f"{hint}{prog} --help{' all' * (prog == 'dfs')} lists them"
    )


def _refuse_off(prog: str, name: str, words: Sequence[str]) -> None:
    """Raise UsageError if --off was given to a command that does not take it, with the line that was probably meant."""
    if "--off" in words and name in ENDINGS:
        raise UsageError(f"`{prog}` takes no --off", f"did you mean {ENDINGS[name]}?")


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    """Parse the command line, and return the options.  Their ``chosen`` is the Command to run.  Raises UsageError, or
    SystemExit(0) after --help and --version.
    """
    top = _top_menu()
    options = top.parse_args(arguments)
    words = options.__dict__.pop("words") or []
    if (topic := options.__dict__.pop("help")) is not None:
        words = ["help", *topic.split(), *words]
    if words[:1] == ["version"]:
        top.parse_args(["--version"])
    if words in (["help"], ["help", "all"]):
        print(top.format_help().rstrip() if "all" in words else short_help())
        top.exit()
    if words[:1] == ["help"]:
        words = [*words[1:], "--help"]
    if not words:
        raise UsageError("name a command", "dfs --help lists them")

    # Go down from the command through its actions, as in `dfs node drain`.
    entry = _choose("dfs", words[0], ROWS)
    options.typed = words[0]
    options.command = entry.name
    prog = f"dfs {words[0]}"
    while not isinstance(command := load(entry), Command):
        if not any(action.name in words for action in command):
            _refuse_off(prog, options.command, words)
        _menu(prog, entry.text, overview(command), argparse.SUPPRESS).parse_args(words[1:], options)
        words = options.__dict__.pop("words") or []
        if not words:
            raise _needs_action(prog, command, f"`{prog}` needs an action")
        entry = _choose(prog, words[0], command)
        options.action = entry.name
        prog = f"{prog} {entry.name}"

    begins_with_count = len(words) > 1 and words[1][:1] == "-" and words[1][1:].isdigit()
    if entry.name in ("head", "tail") and begins_with_count:
        words[1] = f"-n{words[1][1:]}"  # as in `head -5`
    parser = parser_of(prog, entry.text, command)
    if not parser.takes("--off") and "--" not in words:
        _refuse_off(prog, options.command, words)
    parser.parse_args(words[1:], options)

    options.chosen = command
    options.needs_cluster = command.needs_cluster
    if command.check is not None:
        try:
            command.check(options)
        except UsageError as error:
            hint = "" if error.hint == UsageError("").hint else error.hint  # the default names the general help
            raise UsageError(str(error), "; ".join(filter(None, (hint, f"see {prog} --help")))) from None
    return options
