"""Every command, flag and variable that a message names exists, and each flag is taken by the program that its reader
runs.  The messages are found in the source.
"""

import ast
import re
import shlex
from functools import cache

from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver import tap as chunk_tap
from dfs.cli.command import Command
from dfs.cli.errors import UsageError
from dfs.cli.flags import common, parser_of
from dfs.cli.minio_command import translate
from dfs.cli.parse import _choose, _top_menu
from dfs.cli.serve.command import VARIABLES
from dfs.cli.table import ROWS, load
from dfs.gateway import tap as gateway_tap
from dfs.gateway.notify import delivery
from dfs.gateway.notify.notifier import TEST
from dfs.metaserver import tap as meta_tap
from dfs.runtime import options
from dfs.runtime.settings import Setting
from dfs.test.marks import slow
from dfs.test.pieces import ROOT

VALUE = "VALUE"
"""Stands for what a message computes."""

COMMAND = re.compile(r"`(?:sudo )?(dfs [^`]*)`")
NAMED_COMMAND = re.compile(rf"\b(?:dfs}}?|{VALUE}) (?=([a-z][a-z-]*))")  # the path of dfs may be computed
FLAG = re.compile(r"(?<![\w-])--[a-z][a-z0-9-]*[a-z0-9](?![\w-])")
VARIABLE = re.compile(r"\bDFS_[A-Z0-9_]*[A-Z0-9]\b")
OF_OTHER_PROGRAMS = {
    "twistd": ("--pidfile", "--logfile"),
    "useradd": ("--system", "--home-dir", "--shell"),
    "systemctl": ("--now",),
    "restic": ("--repo", "--no-lock"),
}

SERVE = "serve", "minio"
"""`dfs serve`, and the container with MinIO's command."""

READERS = {
    # Only those who start a server by hand get these.
    "chunkserver/tap": ("dfs-chunk",),
    "metaserver/options": ("dfs-meta",),
    "gateway/tap": ("dfs-gateway",),
    "runtime/daemon": ("dfs-meta", "dfs-chunk", "dfs-gateway"),
    "cli/admin/install": ("init|dfs-meta|dfs-chunk|dfs-gateway",),  # it also writes the units of all three
    # Servers answer commands with these.
    "metaserver/access/own_keys": ("user",),
    "metaserver/apply/cluster/users": ("user",),
    "metaserver/apply/files/uploads": ("upload",),
    "metaserver/apply/files/": ("upload", "copy", "rename", "compose"),
    "metaserver/requests/mirror_targets": ("mirror",),
    "metaserver/requests/nodes": ("node",),
    "gateway/console/sign_on": ("login",),
    "gateway/console/hints": ("mirror",),  # the words of that command's hints, which a form replaces
    "protocol/messages/space": ("trash|history",),
    "protocol/security/backup_keys": ("mirror",),
    # Whoever starts the server gets these, by hand or not.
    "metaserver/requests/at_rest": (*SERVE, "dfs-meta", "dfs-chunk"),
    "metaserver/requests/metrics": (*SERVE, "dfs-gateway"),
    "metaserver/apply/cluster/nodes": (*SERVE, "dfs-chunk"),
    "metaserver/requests/chunk_servers": (*SERVE, "dfs-chunk"),
    "metaserver/": (*SERVE, "dfs-meta"),
    "protocol/connection/hello": (*SERVE, "dfs-meta"),
    "chunkserver/": (*SERVE, "dfs-chunk"),
    "gateway/": (*SERVE, "dfs-gateway"),
    "client/importing/proxies": (*SERVE, "dfs-gateway"),
    "health/": SERVE,
    "serve/": SERVE,
    "cli/serve/": SERVE,
    # The client's errors, by the commands that print them.
    "client/admin/keys": ("key",),
    "client/rebuild/replica_lists": ("rebuild",),
    "client/download/": ("download",),
    "client/small/write_files": ("download",),
    "client/many_files/trees": ("download",),
    "client/upload/": ("upload",),
    "client/many_files/walk": ("upload",),
    "client/past/history": ("undo",),
    "client/oidc/": ("sso",),
    "client/importing/": ("import",),
    "client/backup/": ("mirror",),
    "client/sync/": ("sync|mirror|import",),
    "client/": ("dfs",),
    "cli/": ("dfs",),
    "protocol/connecting/": ("dfs",),
    "runtime/errors": ("dfs",),
    "": (*SERVE, "dfs-meta", "dfs-chunk"),
}
"""The programs that are run by those who read a module's messages.  The first row whose path fits counts.

Each of the programs must take the flags that a message advises, unless the message names the program that it means.
``a|b`` is one of two commands, and ``dfs`` is any.  A module that defines commands is read by their users.
"""

PLUGINS = {"dfs-meta": meta_tap, "dfs-chunk": chunk_tap, "dfs-gateway": gateway_tap}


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
def flags_of(program):
    """The flags that a program of READERS takes, as its real parser says."""
    if "|" in program:
        return set().union(*map(flags_of, program.split("|")))
    if program in PLUGINS:
        return {f"--{name.rstrip('=')}" for name in PLUGINS[program].Options().longOpt}
    if program in OF_OTHER_PROGRAMS:
        return set(OF_OTHER_PROGRAMS[program])
    if program == "minio":
        return set(filter(minio_takes, flags_of("serve")))
    if program == "dfs":
        return set(_top_menu()._option_string_actions).union(*(flags_of(row.name) for row in ROWS))
    rows = [row for row in ROWS if program in (row.name, row.short)]
    return {flag for row in rows for parser in parsers_below(row) for flag in parser._option_string_actions}


def minio_takes(flag):
    try:
        return bool(translate([flag, "9000"]).flags)
    except UsageError:
        return False


def readers_of(path):
    module = path.removeprefix("dfs/").rpartition(".")[0]
    if commands := [row.name for row in ROWS if f"cli.{row.place}".startswith(f"{module.replace('/', '.')}:")]:
        return ("|".join(commands),)
    return next(programs for prefix, programs in READERS.items() if module.startswith(prefix))


def fault_of_flag(flag, text, path):
    """Why somebody who reads this text could not use the flag, or ""."""
    readers = readers_of(path)
    named = NAMED_COMMAND.findall(text) + [name for name in OF_OTHER_PROGRAMS if name in text]
    if "twistd" in text:
        named += [name for name in PLUGINS if name in text] or [name for name in readers if name in PLUGINS]
    if meant := [program for program in named if flag in flags_of(program)]:
        readers = SERVE if meant == ["serve"] and "minio" in readers else ()
    refusing = [program for program in readers if flag not in flags_of(program)]
    return f"{flag} is not taken by {', '.join(refusing)}" if refusing else ""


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


def faults_of(text, path):
    faults = [fault for line in COMMAND.findall(text) if (fault := fault_of_command(line))]
    if " " in text:  # a flag by itself is declared, or given to another program
        outside = re.sub(r"`[^`]*`", lambda code: code[0] if code[0].startswith("`--") else "", text)
        faults += [fault for flag in FLAG.findall(outside) if (fault := fault_of_flag(flag, text, path))]
        faults += [f"nothing reads {name}" for name in VARIABLE.findall(text) if name not in known_variables()]
    return faults


class NamedCommandTests(SynchronousTestCase):
    @slow
    def test_product(self):
        """No message or advice of the product names what does not exist, or a flag that its reader cannot use."""
        texts = product_texts()
        self.assertGreater(sum(len(COMMAND.findall(text)) for _, text in texts), 300)
        self.assertEqual([f"{path}: {fault}" for path, text in texts for fault in faults_of(text, path)], [])

    @slow
    def test_faults_are_seen(self):
        """A wrong command, action, flag or variable is found in a message, an f-string and the words of advice."""
        for source, fault in (
            ('fail("run `dfs heal`")', "there is no command `dfs heal`"),
            ('fail(f"run `dfs --dir {disk} meta erase {folder}`")', "erase"),
            ('Advice(commands=(("dfs", "retire", name, "--recover"),))', "takes no --recover"),
            ('fail("start it with --no-such-flag")', "--no-such-flag is not taken"),
            ('fail(f"raise DFS_NO_SUCH to {size}")', "nothing reads DFS_NO_SUCH"),
        ):
            (found,) = (each for text in texts_in(source) for each in faults_of(text, "dfs/cli/run.py"))
            self.assertIn(fault, found)

    def test_flag_of_another_program(self):
        """A flag that exists is a fault where some reader's program lacks it, unless the message says whose it is."""
        for path, text, faults in (
            (
                "chunkserver/server.py",
                "add --disk-is-encrypted yes",
                ["--disk-is-encrypted is not taken by serve, minio"],
            ),
            ("chunkserver/server.py", "with twistd, choose another --data", []),
            ("chunkserver/server.py", "with twistd, add --peers", ["--peers is not taken by dfs-chunk"]),
            ("gateway/origin.py", "add --any-folder", ["--any-folder is not taken by dfs-gateway"]),
            ("serve/machine.py", "start `dfs serve` with --json", ["--json is not taken by minio"]),
            ("cli/files/ends.py", "add --recursive", ["--recursive is not taken by head|tail"]),
        ):
            self.assertEqual(faults_of(text, f"dfs/{path}"), faults)
