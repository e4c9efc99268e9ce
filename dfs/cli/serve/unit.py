"""The systemd unit of `dfs serve --install`: what it runs, and how a change is written into it.

The unit is the only record of the service's settings, and the owner may add to it: in the file itself, in drop-ins,
and in environment files.  So a change is an edit of the directives that it concerns, in whichever file they stand.
Environment files are only read, because other services may share them.  Only :func:`read` touches the disk.
"""

from __future__ import annotations

import glob
import os
import re
import shlex
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path, PurePath
from typing import NamedTuple

from attrs import evolve, field, frozen

from dfs.cli.admin.install import quoted
from dfs.cli.errors import CommandFailed
from dfs.cli.serve import unit_syntax as syntax
from dfs.cli.serve.unit_syntax import Directive, Word
from dfs.runtime.service_unit import SERVICE, UNIT_FILE

MAX_UNIT_NAME = 255
DROP_IN_FOLDERS = tuple(f"{root}/systemd/system/{SERVICE}.d" for root in ("/usr/lib", "/usr/local/lib", "/run", "/etc"))
"""Of two drop-ins with one name, that in the later folder counts."""

MARK = "# Written by `dfs serve --install`. Run that again to change it."
CLOCK_TIMEOUT = 60  # seconds; below the 90 that systemd gives to a start
AFTER = "After=local-fs.target network-online.target time-set.target\n"
WAIT_FOR_CLOCK = (
    "# Once in a boot, wait for the clock.  After=time-sync.target would wait for ever on a machine without internet.\n"
    "ExecStartPre=-+/bin/sh -c '[ -e /run/dfs.waited ] && exit; touch /run/dfs.waited; "
    f"for _ in $$(seq {CLOCK_TIMEOUT}); do systemctl list-jobs | grep -q time-sync.target || break; sleep 1; done'\n"
)
RELOAD = """# Read the certificate again.  Not every system has /bin/kill.
ExecReload=/bin/sh -c 'kill -HUP $$MAINPID'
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

[Service]
{WAIT_FOR_CLOCK}ExecStart=python -P -m dfs.cli.entry serve --existing
{RELOAD}Restart=on-failure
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


TakesValue = Callable[[str], bool]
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
    :ivar environment_files: the variables of each, by path and in that order.
    """

    texts: Mapping[str, str]
    takes_value: TakesValue = field(eq=False)
    environment_files: Mapping[str, Mapping[str, str]] = field(factory=dict)

    # ---- what it runs

    def directives(self) -> list[Directive]:
        return [each for path, text in self.texts.items() for each in syntax.directives(path, text)]

    def in_effect(self, key: str) -> list[Directive]:
        """The directives with this key.  An empty one cancels those before it."""
        found: list[Directive] = []
        for each in self.directives():
            if each.key == key:
                found = [*found, each] if each.value else []
        return found

    def value(self, key: str) -> str:
        """The value of a directive that has only one, or ""."""
        return next((each.value for each in reversed(self.in_effect(key))), "")

    def environment(self) -> dict[str, str]:
        """The variables that the service gets.  Those of environment files go before those of the unit."""
        words = (word for each in self.in_effect("Environment") for word in syntax.words(each.value))
        found = dict(word.text.partition("=")[::2] for word in words)
        for variables in self.environment_files.values():
            found |= variables
        return found

    def arguments(self) -> list[Argument]:
        """The flags and disks that `dfs serve` gets."""
        environment = self.environment()
        texts = [text for word in self._command()[2] for text in syntax.expanded(word, environment)]
        return [argument for argument, _ in self._grouped(texts)]

    def _command(self) -> tuple[Directive, list[Word], list[Word]]:
        """Return the directive that starts the service, its words up to `serve`, and those after it."""
        for directive in self.in_effect("ExecStart"):
            words = syntax.words(directive.value)
            for index, word in enumerate(words, 1):
                if word.text == "serve":
                    return directive, words[:index], words[index:]
        hint = "`systemctl cat dfs` shows its files: make the change there, or put `dfs serve` back into ExecStart"
        raise CommandFailed(f"{SERVICE} was edited so that it does not start `dfs serve` itself", hint, 4)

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
        directive, program, words = self._command()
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
        for directive in reversed(self.in_effect("Environment")):  # from the end, so that the places stay right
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
            for path, variables in self.environment_files.items():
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
        if not (found := self.in_effect("User")):
            return self._add("Service", f"User={name}\n")
        return self if found[-1].value == name else self._replace(found[-1], f"User={name}\n")

    def upgraded(self) -> Unit:
        """Return the unit with what the release that wrote it did not have yet."""
        unit = self
        added = {"ExecReload": RELOAD}
        if NO_SANDBOX not in (text := self.texts[UNIT_FILE]) and not self.in_effect("OOMPolicy"):  # before 0.6.0
            lines = (OUTDATED.get(line, line) for line in text.splitlines(keepends=True))
            unit = evolve(self, texts={**self.texts, UNIT_FILE: "".join(lines)})
            unit = unit._add("Service", "" if "/run/dfs.waited" in text else WAIT_FOR_CLOCK)
            added["OOMPolicy"] = OUT_OF_MEMORY + NO_SANDBOX
        keys = {each.key for each in self.directives()}
        return unit._add("Service", "".join(lines for key, lines in added.items() if key not in keys))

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
    return directive.key == "After" and all(name.endswith(".mount") for name in directive.value.split())


def _mount_units(paths: Iterable[str]) -> set[str]:
    """Return the names of systemd's mount units for every folder on the way to these paths, since a disk need not be
    mounted now.  See systemd-escape(1).
    """
    ends = [PurePath(each) for path in paths for each in (path, os.path.realpath(path))]
    folders = {os.fsencode(folder).strip(b"/") for end in ends for folder in (end, *end.parents)}
    escaped = (re.sub(rb"^\.|[^\w:./]", lambda found: rb"\x%02x" % found[0][0], each) for each in folders if each)
    names = (f"{each.decode().replace('/', '-')}.mount" for each in escaped)
    return {name for name in names if len(name) <= MAX_UNIT_NAME}


def blank(takes_value: TakesValue) -> Unit:
    return Unit({UNIT_FILE: TEMPLATE}, takes_value)


def read(takes_value: TakesValue) -> tuple[Unit, bool]:
    """Read the service's files.  Returns them, and whether the service is installed.  If it is not, the unit's own file
    is the template, but drop-ins count.  Blocks.  Raises CommandFailed.
    """
    is_installed = os.path.lexists(UNIT_FILE)
    text = _text_of(UNIT_FILE) if is_installed else TEMPLATE
    if MARK not in text:
        raise CommandFailed(f"{UNIT_FILE} exists, and was not written by this command", "move it away first", 4)
    drop_ins = {path.name: str(path) for folder in DROP_IN_FOLDERS for path in Path(folder).glob("*.conf")}
    unit = Unit({UNIT_FILE: text} | {path: _text_of(path) for _, path in sorted(drop_ins.items())}, takes_value)

    patterns = (each.value.removeprefix("-").replace("%%", "%") for each in unit.in_effect("EnvironmentFile"))
    paths = (path for pattern in patterns for path in sorted(glob.glob(pattern)))
    return evolve(unit, environment_files={path: syntax.variables(_text_of(path)) for path in paths}), is_installed


def _text_of(path: str) -> str:
    try:
        return Path(path).read_text(encoding="utf-8", errors="surrogateescape")
    except OSError as error:
        raise CommandFailed(f"cannot read {path}: {error.strerror}") from error
