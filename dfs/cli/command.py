"""How a module declares a command.  :mod:`dfs.cli.table` names the declaration, and :mod:`dfs.cli.main` runs it.

::

    async def greet(client: Client, options: argparse.Namespace) -> int: ...

    def _flags(parser: Parser) -> None:
        parser.add_argument("name", help="whom to greet")

    GREET = Command(greet, _flags)
"""

import argparse
from collections.abc import Callable
from typing import Any, NamedTuple, NoReturn
lazy from difflib import get_close_matches

from dfs.cli.errors import UsageError

OTHER_FLAGS = {
    "--overwrite": "--force",
    "--replace": "--force",
    "--yes": "--force",
    "--update": "--skip-same",
    "--size-only": "--skip-same",
    "--all": "--recursive",
    "--dest": "--out",
    "--output": "--out",
    "--destination": "--out",
    "--source": "--file",
    "--path": "--file",
    "--host": "--meta",
    "--server": "--meta",
    "--watch": "`watch dfs status`",
    "-v": "--version",
    "--replicas": "--replication",
}
"""Flags of other tools, and their names here."""


class Parser(argparse.ArgumentParser):
    """An argument parser that raises UsageError for a mistake.  No flag may be abbreviated, so that a new flag never
    changes what a script means.
    """

    def __init__(self, **keywords: Any) -> None:
        super().__init__(**{"allow_abbrev": False, "formatter_class": argparse.RawDescriptionHelpFormatter, **keywords})
        self._takes_names = False

    def take_names(self, usage: str, examples: str = "") -> None:
        """Accept positional names anywhere among the flags.  They become ``options.names``."""
        self._takes_names = True
        self.usage = f"{self.prog} {usage}"
        if examples:
            self.description = f"{self.description}\n\n{examples}"

    def takes(self, flag: str) -> bool:
        return flag in self._option_string_actions

    def takes_value(self, flag: str) -> bool:
        return self._option_string_actions[flag].nargs != 0

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> tuple[Any, list[str]]:
        """Parse as argparse does, but take leftover arguments as plain names, or else raise UsageError."""
        words = list(args)
        after = []
        if self._takes_names and "--" in words:
            cut = words.index("--")
            after = words[cut + 1 :]
            words = words[:cut]
        options, rest = super().parse_known_args(words, namespace)
        flags = [word for word in rest if word.startswith("-") and word != "-"]
        if flags or (rest and not self._takes_names):
            self.unknown(flags[0] if flags else rest[0])
        if self._takes_names:
            options.names = rest + after
        return options, []

    def unknown(self, word: str) -> NoReturn:
        """Raise UsageError for an unknown flag or argument, with the flag that was probably meant."""
        if not word.startswith("-"):
            raise UsageError(f"unexpected argument {word!r}", f"see {self.prog} --help")
        flag = word.partition("=")[0]
        known = [name for name in self._option_string_actions if name.startswith("--")]
        near = OTHER_FLAGS.get(flag, "")
        if near not in known and not near.startswith("`"):
            near = next(iter(get_close_matches(flag, known, 1)), "")
        hint = f"did you mean {near}? " if near else ""
        raise UsageError(f"there is no flag {flag}", f"{hint}see {self.prog} --help")

    def error(self, message: str) -> NoReturn:
        hint = f"see {self.prog} --help"
        if message.endswith("expected one argument"):
            hint = f"if the value begins with a dash, write it as in --name=-x; {hint}"
        raise UsageError(message, hint)


class Command(NamedTuple):
    """The declaration of a command: its flags, its checks, and the function that runs it.

    :ivar run: returns the exit code.  It gets what its parameters name: ``options``, ``settings``, ``client``,
        ``monitor``, ``addresses`` (of the metadata servers), ``runtime``, ``reactor``, ``threads``, ``bar``, ``say``.
        A plain function, as opposed to a coroutine function, gets ``options`` only and runs without a reactor.
    :ivar flags: declares the command's flags.
    :ivar check: raises UsageError for flags that do not fit together.
    :ivar before: runs before the reactor exists, so it may fork or prompt.  If it returns an exit code, that is all.
    :ivar progress: the label of the progress line.  Without one, no progress is shown.
    :ivar if_interrupted: the hint that is printed after Ctrl-C.
    :ivar needs_cluster: false for a command that also runs while the cluster does not answer.
    :ivar waits_longer: some of its calls wait for longer than DFS_PATIENCE.
    """

    run: Callable[..., Any]
    flags: Callable[[Parser], None] | None = None
    check: Callable[[argparse.Namespace], None] | None = None
    before: Callable[[argparse.Namespace], int | None] | None = None
    progress: str = ""
    if_interrupted: str = ""
    needs_cluster: bool = True
    waits_longer: bool = False


class Action(NamedTuple):
    """A command below another, as `drain` is below `dfs node`.  Its name becomes ``options.action``."""

    name: str
    text: str
    command: Command
    short: str = ""
