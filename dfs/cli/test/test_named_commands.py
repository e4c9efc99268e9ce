"""Every command, flag and variable that a message names exists.  The messages are found in the source."""

import ast
import re
import shlex
from functools import cache

from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver import tap as chunk_tap
from dfs.cli.command import Command
from dfs.cli.errors import UsageError
from dfs.cli.flags import common, parser_of
from dfs.cli.parse import _choose, _top_menu
from dfs.cli.serve.command import VARIABLES
from dfs.cli.table import ROWS, load
from dfs.gateway import tap as gateway_tap
from dfs.gateway.notify import delivery
from dfs.gateway.notify.notifier import TEST
from dfs.metaserver import tap as meta_tap
from dfs.runtime import options
from dfs.runtime.settings import Setting
from dfs.test.pieces import ROOT

VALUE = "VALUE"
"""Stands for what a message computes."""

COMMAND = re.compile(r"`(?:sudo )?(dfs [^`]*)`")
FLAG = re.compile(r"(?<![\w-])--[a-z][a-z0-9-]*[a-z0-9](?![\w-])")
VARIABLE = re.compile(r"\bDFS_[A-Z0-9_]*[A-Z0-9]\b")
OF_OTHER_PROGRAMS = {
    "twistd": ("--pidfile", "--logfile"),
    "useradd": ("--system", "--home-dir", "--shell"),
    "systemctl": ("--now",),
}


def text_of(node):
    """What a node of the syntax tree prints, or "".  The words of an advised command are written as in a message."""
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        return node.value
    if isinstance(node, ast.JoinedStr):
        return "".join(part.value if isinstance(part, ast.Constant) else VALUE for part in node.values)
    if isinstance(node, ast.Tuple | ast.List) and len(node.elts) > 1 and text_of(node.elts[0]) == "dfs":
        return f"`{shlex.join(text_of(word) or VALUE for word in node.elts)}`"
    return ""


def texts_in(source):
    """The strings of a module, without docstrings.  A part of an f-string does not count by itself."""
    todo = [ast.parse(source)]
    while todo:
        node = todo.pop()
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            continue
        if text := text_of(node):
            yield text
        if isinstance(node, ast.JoinedStr):
            todo += [part.value for part in node.values if isinstance(part, ast.FormattedValue)]
        else:
            todo += ast.iter_child_nodes(node)


@cache
def product_texts():
    """Each with its file.  The console's scripts and the alerts are taken line by line."""
    found = []
    for path in sorted((ROOT / "dfs").rglob("*")):
        if path.suffix in (".py", ".js", ".yml") and not {"test", "simulation"} & set(path.relative_to(ROOT).parts):
            source = path.read_text("utf-8")
            if re.search(r"""`dfs |["']dfs["']|--[a-z]|DFS_""", source):
                is_python = path.suffix == ".py"
                texts = texts_in(source) if is_python else (line for line in source.splitlines() if "dfs " in line)
                found += [(str(path.relative_to(ROOT)), text) for text in texts]
    return found


def parsers_below(entry):
    command = load(entry)
    if isinstance(command, Command):
        return [parser_of("dfs", "", command)]
    return [parser for action in command for parser in parsers_below(action)]


@cache
def known_flags():
    parsers = [_top_menu(), *(parser for row in ROWS for parser in parsers_below(row))]
    daemons = [tap.Options() for tap in (meta_tap, chunk_tap, gateway_tap)]
    flags = {flag for parser in parsers for flag in parser._option_string_actions}
    flags |= {f"--{name.rstrip('=')}" for daemon in daemons for name in daemon.longOpt}
    return flags.union(*OF_OTHER_PROGRAMS.values())


@cache
def known_variables():
    """The settings, and the names that the source looks up.  Such a name is a string by itself."""
    settings = {value.name for value in vars(options).values() if isinstance(value, Setting)}
    looked_up = {text for _, text in product_texts() if VARIABLE.fullmatch(text)}
    of_serve = {f"DFS_{name.upper()}" for name in VARIABLES}
    of_notices = {f"DFS_NOTICE_{name.upper()}" for name in delivery.document(TEST, "", "", 0.0)}
    return settings | looked_up | of_serve | of_notices


def fault_of_command(line):
    """Why the real parsers would refuse a line, or "".  A message may leave arguments out, and use placeholders."""
    words = line.partition(" | ")[0].split()[1:]
    while words and words[0] != "--json" and common().takes(words[0]):
        del words[:2]

    entry = None
    choices = ROWS
    while not isinstance(choices, Command) and words and re.fullmatch(r"[a-z][a-z-]*", words[0]):
        try:
            entry = _choose("dfs", words.pop(0), choices)
        except UsageError as error:
            return str(error)
        choices = load(entry)
    if words and VALUE in words[0] and not isinstance(choices, Command):
        return ""  # the command is computed

    parsers = parsers_below(entry) if entry else [_top_menu()]
    flags = re.findall(r"(?<= )(--?[a-z][a-z0-9-]*)(?=[ =]|$)", re.sub(r"'[^']*'", "", " ".join(["", *words])))
    unknown = [flag for flag in flags if not any(parser.takes(flag) for parser in parsers)]
    return f"`{line}` takes no {unknown[0]}" if unknown else ""


def faults_of(text):
    faults = [fault for line in COMMAND.findall(text) if (fault := fault_of_command(line))]
    if " " in text:  # a flag by itself is declared, or given to another program
        outside = re.sub(r"`[^`]*`", lambda code: code[0] if code[0].startswith("`--") else "", text)
        faults += [f"there is no flag {flag}" for flag in FLAG.findall(outside) if flag not in known_flags()]
        faults += [f"nothing reads {name}" for name in VARIABLE.findall(text) if name not in known_variables()]
    return faults


class NamedCommandTests(SynchronousTestCase):
    def test_product(self):
        """No message or advice of the product names what does not exist."""
        texts = product_texts()
        self.assertGreater(sum(len(COMMAND.findall(text)) for _, text in texts), 300)
        self.assertEqual([f"{path}: {fault}" for path, text in texts for fault in faults_of(text)], [])

    def test_faults_are_seen(self):
        """A wrong command, action, flag or variable is found in a message, an f-string and the words of advice."""
        for source, fault in (
            ('fail("run `dfs heal`")', "there is no command `dfs heal`"),
            ('fail(f"run `dfs --dir {disk} meta erase {folder}`")', "erase"),
            ('Advice(commands=(("dfs", "retire", name, "--recover"),))', "takes no --recover"),
            ('fail("start it with --no-such-flag")', "there is no flag --no-such-flag"),
            ('fail(f"raise DFS_NO_SUCH to {size}")', "nothing reads DFS_NO_SUCH"),
        ):
            (found,) = (each for text in texts_in(source) for each in faults_of(text))
            self.assertIn(fault, found)
