"""The systemd unit of `dfs serve --install`: what it runs, and how a change is written into it.

The unit is the only record of the service's settings, and the owner may add to it: in the file itself, in drop-ins,
and in environment files.  So a change is an edit of the directives that it concerns, in whichever file they stand.
Environment files are only read, because other services may share them.

The files only tell where to edit.  What is in effect, before and after an edit, is asked of systemd
(:mod:`dfs.cli.serve.effect`).  So the methods of :class:`Unit` block, and may raise CommandFailed.
"""

import os
import re
import shlex
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import cached_property
from itertools import islice
from pathlib import PurePath
from typing import NamedTuple

from attrs import evolve, field, frozen

from dfs.cli.admin.install import quoted
from dfs.cli.errors import CommandFailed
from dfs.cli.serve import unit_syntax as syntax
from dfs.cli.serve.effect import Effect, drop_ins, effect_of, text_of
from dfs.cli.serve.unit_syntax import Directive, Word
from dfs.runtime.service_unit import SERVICE, UNIT_FILE

MAX_UNIT_NAME = 255
NOT_UTF8 = re.compile(r"[\ud800-\udfff\ufdd0-\ufdef\ufffe\uffff]")
"""Bytes of another encoding, and the noncharacters, which systemd refuses too."""

MARK = "# Written by `dfs serve --install`. Run that again to change it."
CLOCK_TIMEOUT = 60  # seconds; below the 90 that systemd gives to a start
AFTER = "After=local-fs.target network-online.target time-set.target\n"
VPN_UNITS = "tailscaled.service zerotier-one.service netbird.service nebula.service"
"""wg-quick is left out: its start waits without end for a name server, and dfs would wait with it."""

AFTER_VPN = f"# Stop before the VPN does, so that the other machines hear of a planned stop.\nAfter={VPN_UNITS}\n"
WAIT_FOR_CLOCK = (
    "# Once in a boot, wait for the clock.  After=time-sync.target would wait for ever on a machine without internet.\n"
    "ExecStartPre=-+/bin/sh -c '[ -e /run/dfs.waited ] && exit; touch /run/dfs.waited; "
    f"for _ in $$(seq {CLOCK_TIMEOUT}); do systemctl list-jobs | grep -q time-sync.target || break; sleep 1; done'\n"
)
RELOAD = """# Read the certificate again.  Not every system has /bin/kill.
ExecReload=/bin/sh -c 'kill -HUP $$MAINPID'
"""
RUNTIME_FOLDER = """# There the commands of all users learn which advertised address is this machine's.
RuntimeDirectory=dfs
"""
NOTIFY = """# dfs tells systemd when it serves.
NotifyAccess=all
"""
OUT_OF_MEMORY = """# dfs starts a killed server again, and tells of it.
OOMPolicy=continue
"""
NO_SANDBOX = "# No sandbox: it would disable set-ID programs, which `mail` needs in a command of `dfs notify`.\n"
MOUNTS = "# The mounts are waited for but not required, so that the service starts without a dead disk.\n"
TEMPLATE = f"""{MARK}
[Unit]
Description=dfs storage
{AFTER}Wants=network-online.target
{AFTER_VPN}
[Service]
{WAIT_FOR_CLOCK}ExecStart=/usr/bin/python3 -P -m dfs.cli.entry serve --existing
{RELOAD}{RUNTIME_FOLDER}{NOTIFY}Restart=on-failure
RestartSec=5
KillMode=mixed
TimeoutStopSec=60
LimitNOFILE=65536
{OUT_OF_MEMORY}{NO_SANDBOX}
[Install]
WantedBy=multi-user.target
"""
"""A unit without interpreter, user, disks and settings.  The first install is a change of this one."""

OUTDATED = {
    "After=local-fs.target network-online.target\n": AFTER,
    "After=local-fs.target network-online.target time-set.target time-sync.target\n": AFTER,
    "NoNewPrivileges=yes\n": "",
}
"""Lines that releases before 0.6.0 wrote, and what takes their place."""

DISK = "disk"
MIRROR = "mirror"


class Argument(NamedTuple):
    """A disk or a flag of `dfs serve`.

    :ivar name: DISK, or the flag without its dashes.
    :ivar value: None for a flag that takes none.
    """

    name: str
    value: str | None = None

    @property
    def text(self) -> str:
        if self.name == DISK:
            return str(self.value)
        return f"--{self.name}" if self.value is None else f"--{self.name}={self.value}"

    @property
    def subject(self) -> str:
        """What it sets, as --without names it.  An argument replaces those with the same subject."""
        if self.name == DISK:
            return os.path.realpath(str(self.value))
        if self.name == MIRROR:
            return f"{MIRROR}={next(iter(str(self.value).split()), '')}"
        return self.name


type TakesValue = Callable[[str], bool]
"""Tells whether a flag of `dfs serve`, such as ``--gateway``, is followed by a value."""


def subject_of(word: str) -> str:
    """Return the subject of a word of --without, or of a variable.  DFS_EXTERNAL_URL has that of --external-url."""
    if word.startswith("/"):
        return os.path.realpath(word)
    if word.startswith("DFS_"):
        return word.removeprefix("DFS_").lower().replace("_", "-")
    return word.removeprefix("--")


@frozen
class Change:
    """What the owner has named.

    :ivar without: the words of --without.  A folder is absolute.
    """

    arguments: tuple[Argument, ...] = ()
    variables: Mapping[str, str] = field(factory=dict)
    without: tuple[str, ...] = ()


@frozen
class Unit:
    """The files of the service.

    :ivar texts: by path: the unit's own file, and then its drop-ins in the order in which they apply.
    :ivar ask: tells what systemd makes of such texts.
    """

    texts: Mapping[str, str]
    takes_value: TakesValue = field(eq=False)
    ask: Callable[[Mapping[str, str]], Effect] = field(eq=False)

    # ---- what it runs

    @cached_property
    def effect(self) -> Effect:
        return self.ask(self.texts)

    def directives(self) -> list[Directive]:
        return [each for path, text in self.texts.items() for each in syntax.directives(path, text)]

    def _of_service(self, key: str) -> list[Directive]:
        return [each for each in self.directives() if (each.section, each.key) == ("Service", key)]

    def environment(self) -> Mapping[str, str]:
        """The variables that the service gets."""
        return self.effect.environment

    def arguments(self) -> list[Argument]:
        """The flags and disks that `dfs serve` gets."""
        texts = [text for word in self._arguments_as_read() for text in syntax.expanded(word, self.environment())]
        return [argument for argument, _ in self._grouped(texts)]

    def _command(self) -> tuple[Directive, list[Word], list[Word]]:
        """Return the last ExecStart, its words up to `serve`, and those after it."""
        for directive in self._of_service("ExecStart")[-1:]:
            words = syntax.words(directive.value)
            for index, word in enumerate(words, 1):
                if word.text == "serve":
                    return directive, words[:index], words[index:]
        raise _not_dfs_serve()

    def _arguments_as_read(self) -> list[Word]:
        """Return the words after `serve`, with the texts that systemd has read.  systemd shows them without quotes, so
        the file tells which blanks lie within a word.
        """
        words = self._command()[2]
        lengths = [word.text.count(" ") + 1 for word in words]
        pieces = iter(self.effect.command.split(" ")[-sum(lengths) - 1 :])
        if next(pieces) != "serve":
            raise _not_dfs_serve()
        pairs = zip(words, lengths, strict=True)
        return [Word(word.written, " ".join(islice(pieces, length))) for word, length in pairs]

    def _grouped(self, texts: list[str]) -> list[tuple[Argument, slice]]:
        """Return the arguments among these words, each with the place of its one or two words."""
        found = []
        index = 0
        while index < len(texts):
            text = "--verbose" if texts[index] == "-v" else texts[index]
            flag, equals, value = text.partition("=")
            length = 1
            if not text.startswith("--"):
                argument = Argument(DISK, text)
            elif not equals and self.takes_value(flag) and index + 1 < len(texts):
                argument = Argument(flag[2:], texts[index + 1])
                length = 2
            else:
                argument = Argument(flag[2:], value if equals else None)
            found.append((argument, slice(index, index + length)))
            index += length
        return found

    def settings(self) -> list[str]:
        """All that it sets, one text for each thing.  The mounts are left out, because they follow from the rest."""
        found = [shlex.join(word.text for word in self._command()[1])]
        found += [shlex.quote(each.text) for each in self.arguments()]
        found += [f"{name}={shlex.quote(value)}" for name, value in self.environment().items()]
        others = (each for each in self.directives() if each.key not in ("ExecStart", "Environment"))
        return found + [f"{each.key}={each.value}" for each in others if not _is_for_mounts(each)]

    # ---- changes

    def changed(self, change: Change) -> Unit:
        """Return the unit with this change, and with nothing else changed.  Raises CommandFailed if the change names
        something that is not there, or that stands where it cannot be edited.
        """
        for text in (*(each.text for each in change.arguments), *change.variables.values()):
            if NOT_UTF8.search(text):  # `systemctl show dfs` would fail
                raise CommandFailed(f"systemd cannot keep {text}, because it is not UTF-8", "give it another name", 2)

        gone = [subject for word in change.without for subject in self._meant_by(word)]
        named = [*(each.subject for each in change.arguments), *map(subject_of, change.variables)]
        if both := set(gone).intersection(named):
            raise CommandFailed(f"{min(both)} is both given and named by --without", "leave out one of them", 2)

        # A flag goes before the variable of its name.  So a new variable ends the flag, but not the other way round.
        unit = self._with_arguments(change.arguments, {*gone, *named})
        unit = unit._with_variables(change.variables, gone)
        unit._check_effect(change, gone)
        return unit._with_mounts(self._mounts())

    def _subjects(self) -> list[str]:
        """The subjects of its arguments and variables, but for --existing, which every service has."""
        arguments = (each.subject for each in self.arguments() if each.name != "existing")
        return [*arguments, *map(subject_of, self.environment())]

    def _meant_by(self, word: str) -> list[str]:
        """Return the subjects that a word of --without removes.  Raises CommandFailed if there is none."""
        wanted = subject_of(word)
        if found := [each for each in self._subjects() if each == wanted or each.startswith(f"{wanted}=")]:
            return found
        has = ", ".join(dict.fromkeys(self._subjects())) or "nothing yet"
        raise CommandFailed(f"the service has no {word}", f"it has: {has}", 2)

    def _with_arguments(self, new: Collection[Argument], replaced: Collection[str]) -> Unit:
        directive, program, _ = self._command()
        words = self._arguments_as_read()
        environment = self.environment()

        # A word that stands for several arguments or for none is kept as it is.
        expansions = (syntax.expanded(word, environment) for word in words)
        texts = [found[0] if len(found) == 1 else "--" for found in expansions]
        former = self._grouped(texts)
        is_kept = {each: each in new or each.subject not in replaced for each, _ in former}
        kept = [word for each, place in former if is_kept[each] for word in words[place]]

        present = self.arguments()
        added = [Word(quoted(each.text), each.text) for each in new if each not in present]
        if not added and kept == words:
            return self
        return self._replace(directive, syntax.joined("ExecStart", [*program, *kept, *added]))

    def _with_variables(self, new: Mapping[str, str], gone: Collection[str]) -> Unit:
        present = self.environment()
        added = {name: value for name, value in new.items() if present.get(name) != value}
        unit = self
        for directive in reversed(self._of_service("Environment")):  # from the end, so that the places stay right
            words = syntax.words(directive.value)
            names = (word.text.partition("=")[0] for word in words)
            pairs = zip(words, names, strict=True)
            kept = [word for word, name in pairs if name not in added and subject_of(name) not in gone]
            if kept != words:
                unit = unit._replace(directive, syntax.joined("Environment", kept))
        lines = (f"Environment={quoted(f'{name}={value}', is_argument=False)}\n" for name, value in added.items())
        return unit._add("Service", "".join(lines))

    def _check_effect(self, change: Change, gone: Collection[str]) -> None:
        """Raise CommandFailed if the service would not get the change, because something else goes before it."""
        environment = self.environment()
        flags = {each.subject: each for each in self.arguments()}
        failed = [each for each in gone if each in self._subjects()]
        failed += [each.subject for each in change.arguments if flags.get(each.subject) != each]
        for name, value in change.variables.items():
            if environment.get(name) != value or subject_of(name) in flags:
                failed.append(subject_of(name))

        for subject in failed:
            for path, variables in self.effect.environment_files.items():
                if names := [name for name in variables if subject_of(name) == subject]:
                    hint = "change it there, and run `sudo systemctl restart dfs`. Nothing was changed"
                    raise CommandFailed(f"{names[0]} is set in {path}, which dfs does not edit", hint, 2)
            hint = "`systemctl cat dfs` shows the service's files: change it there. Nothing was changed"
            raise CommandFailed(f"{subject} is set by a variable or a drop-in that dfs cannot edit", hint, 2)

    def _mounts(self) -> set[str]:
        """The mount units on the way to its disks, its certificate and its disk key."""
        with_path = (DISK, "metadata", "witness", "cert", "cert-key", "disk-key-file")
        paths = [str(each.value) for each in self.arguments() if each.name in with_path]
        paths += [value for name, value in self.environment().items() if subject_of(name) in with_path]
        return _mount_units(path for path in paths if path.startswith("/"))

    def _with_mounts(self, former: set[str]) -> Unit:
        """Have the unit wait for its mounts, and no longer for those of the ``former`` ones that it does not need."""
        own = (each for each in self.directives() if each.path == UNIT_FILE and _is_for_mounts(each))
        directive = next(own, None)
        listed = set(directive.value.split()) if directive else set()
        wanted = (listed - former) | self._mounts()
        if wanted == listed:
            return self
        line = syntax.joined("After", (Word(name, name) for name in sorted(wanted)))
        return self._replace(directive, line) if directive else self._add("Unit", MOUNTS + line)

    def with_interpreter(self, path: str) -> Unit:
        """Return the unit with this Python.  A command that the owner has written in another form stays."""
        directive, program, words = self._command()
        texts = [word.text for word in program]
        if texts[-4:-1] != ["-P", "-m", "dfs.cli.entry"] or len(texts) < 5 or texts[-5] == path:
            return self
        program[-5] = Word(quoted(path, is_argument=len(texts) > 5), path)
        return self._replace(directive, syntax.joined("ExecStart", [*program, *words]))

    def with_user(self, name: str) -> Unit:
        if not (found := self._of_service("User")):
            return self._add("Service", f"User={name}\n")
        return self if found[-1].value == name else self._replace(found[-1], f"User={name}\n")

    def upgraded(self) -> Unit:
        """Return the unit with what the release that wrote it did not have yet."""
        unit = self
        added = {"ExecReload": RELOAD, "RuntimeDirectory": RUNTIME_FOLDER, "NotifyAccess": NOTIFY}
        if NO_SANDBOX not in (text := self.texts[UNIT_FILE]) and not self._of_service("OOMPolicy"):  # before 0.6.0
            lines = (OUTDATED.get(line, line) for line in text.splitlines(keepends=True))
            unit = evolve(self, texts={**self.texts, UNIT_FILE: "".join(lines)})
            unit = unit._add("Service", "" if "/run/dfs.waited" in text else WAIT_FOR_CLOCK)
            added["OOMPolicy"] = OUT_OF_MEMORY + NO_SANDBOX
        unit = unit._add("Unit", "" if VPN_UNITS in text else AFTER_VPN)
        return unit._add("Service", "".join(lines for key, lines in added.items() if not self._of_service(key)))

    def _replace(self, directive: Directive, lines: str) -> Unit:
        text = self.texts[directive.path]
        text = text[: directive.start] + lines + text[directive.end :]
        return evolve(self, texts={**self.texts, directive.path: text})

    def _add(self, section: str, lines: str) -> Unit:
        """Add lines to the unit's own file, after the last directive of a section."""
        if not lines:
            return self
        text = self.texts[UNIT_FILE]
        found = [each for each in syntax.directives(UNIT_FILE, text) if each.section == section]
        end = found[-1].end if found else len(text)
        before = text[:end].removesuffix("\n") + ("\n" if found else f"\n[{section}]\n")
        return evolve(self, texts={**self.texts, UNIT_FILE: before + lines + text[end:]})


def difference(before: Unit, after: Unit) -> tuple[list[str], list[str]]:
    """Return the settings that a change removes, and those that it adds."""
    old, new = before.settings(), after.settings()
    return [each for each in old if each not in new], [each for each in new if each not in old]


def _is_for_mounts(directive: Directive) -> bool:
    is_order = (directive.section, directive.key) == ("Unit", "After")
    return is_order and all(name.endswith(".mount") for name in directive.value.split())


def _mount_units(paths: Iterable[str]) -> set[str]:
    """Return the names of systemd's mount units for every folder on the way to these paths, since a disk need not be
    mounted now.  See systemd-escape(1).
    """
    ends = [PurePath(each) for path in paths for each in (path, os.path.realpath(path))]
    folders = {os.fsencode(folder).strip(b"/") for end in ends for folder in (end, *end.parents)}
    escaped = (re.sub(rb"^\.|[^\w:./]", lambda found: rb"\x%02x" % found[0][0], each) for each in folders if each)
    names = (f"{each.decode().replace('/', '-')}.mount" for each in escaped)
    return {name for name in names if len(name) <= MAX_UNIT_NAME}


def _not_dfs_serve() -> CommandFailed:
    hint = "`systemctl cat dfs` shows its files: make the change there, or put `dfs serve` back into ExecStart"
    return CommandFailed(f"{SERVICE} was edited so that it does not start `dfs serve` itself", hint, 4)


def read(takes_value: TakesValue) -> tuple[Unit, bool]:
    """Read the service's files.  Returns them, and whether the service is installed.  If it is not, the unit's own file
    is the template, but drop-ins count.  Blocks.  Raises CommandFailed.
    """
    is_installed = os.path.lexists(UNIT_FILE)
    text = text_of(UNIT_FILE) if is_installed else TEMPLATE
    if MARK not in text:
        raise CommandFailed(f"{UNIT_FILE} exists, and was not written by this command", "move it away first", 4)
    texts = {UNIT_FILE: text} | {path: text_of(path) for path in drop_ins()}
    return Unit(texts, takes_value, effect_of), is_installed
