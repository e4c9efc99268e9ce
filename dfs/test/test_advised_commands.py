"""Each path or name in a command that dfs advises is quoted for the shell, so that the command works as it is printed.

The source is searched for commands in f-strings and in templates for ``format``.  A value in one must come from
``shlex``, directly or by a variable of the same function.  A number says so by the format ``:d``.
"""

import ast
import re
from pathlib import Path
from string import Formatter

from twisted.trial.unittest import SynchronousTestCase

import dfs
from dfs.cli.table import ROWS
from dfs.test.marks import slow

PACKAGE = Path(dfs.__file__).parent
NOT_FOR_USERS = {"test", "simulation", "security"}
QUOTING = {"shlex.quote", "shlex.join", "quote", "shell_word"}
PROGRAMS = "twistd|export|sudo|chown|chmod|mkdir|rm|mv|cp|scp|ssh|umount|systemctl|journalctl"
BARE_COMMAND = re.compile(rf"(^\s*|:\s+)(dfs (--|({'|'.join(row.name for row in ROWS)}) )|({PROGRAMS}) )[^;,]*$")
FINISHED = re.compile(r"(\b|_)(command|flags?|prog|typed|word)$")
"""The names of values that are parts of a command already.  Those are checked where they are made."""


def is_argument(before):
    """Whether a value that follows this text is an argument of a command."""
    line = before.rpartition("\n")[2]
    last = line.rpartition("`")[2]
    return bool(last) if line.count("`") % 2 else bool(BARE_COMMAND.search(last))


def is_quoted(value, variables):
    match value:
        case ast.Constant():
            return True
        case ast.Call(func=ast.Name(id="printable"), args=[inner]):
            return is_quoted(inner, variables)
        case ast.Call(func=function):
            return ast.unparse(function) in QUOTING
        case ast.IfExp(body=one, orelse=other):
            return is_quoted(one, variables) and is_quoted(other, variables)
        case ast.JoinedStr(values=parts):
            return all(is_quoted(part, variables) for part in parts)
        case ast.FormattedValue(value=inner, format_spec=spec):
            return (spec is not None and ast.unparse(spec) == "f'd'") or is_quoted(inner, variables)
        case ast.Name(id=name) if name in variables:
            others = {each: values for each, values in variables.items() if each != name}
            return all(is_quoted(each, others) for each in variables[name])
    text = ast.unparse(value)
    return text.rpartition(".")[2].isupper() or bool(FINISHED.search(text))


def pieces(node, templates):
    """The texts and values of an f-string, or of a template that is being filled, in their order."""
    match node:
        case ast.JoinedStr(values=parts):
            yield from (part.value if isinstance(part, ast.Constant) else part for part in parts)
        case ast.Call(func=ast.Attribute(value=ast.Name(id=name), attr="format"), keywords=keywords):
            given = {each.arg: each.value for each in keywords}
            for text, field, _, _ in Formatter().parse(templates.get(name, "")):
                yield text
                if field in given:
                    yield given[field]


def assignments(nodes):
    """Each name that is assigned by one of these nodes, with the value."""
    for node in nodes:
        match node:
            case ast.Assign(targets=[ast.Name(id=name)], value=value):
                yield name, value


def templates_of(tree):
    return {name: value.value for name, value in assignments(tree.body) if isinstance(value, ast.Constant)}


def unquoted(tree, templates):
    """The values in a module that are arguments of an advised command, and are not quoted."""
    for statement in tree.body:
        for scope in statement.body if isinstance(statement, ast.ClassDef) else [statement]:
            nodes = list(ast.walk(scope))
            variables = {}
            for name, value in assignments(nodes):
                variables.setdefault(name, []).append(value)

            for node in nodes:
                before = ""
                for piece in pieces(node, templates):
                    if not isinstance(piece, str) and is_argument(before) and not is_quoted(piece, variables):
                        yield piece.value if isinstance(piece, ast.FormattedValue) else piece
                    before += piece if isinstance(piece, str) else "VALUE"


def offenders():
    paths = [path for path in PACKAGE.rglob("*.py") if NOT_FOR_USERS.isdisjoint(path.relative_to(PACKAGE).parts)]
    trees = {path: ast.parse(path.read_bytes()) for path in sorted(paths)}
    imported = {name: text for tree in trees.values() for name, text in templates_of(tree).items()}
    for path, tree in trees.items():
        for value in unquoted(tree, imported | templates_of(tree)):
            yield path, value


class QuotingTests(SynchronousTestCase):
    def test_search(self):
        """The search finds the usual forms of advice, and leaves plain sentences alone."""
        for source, expected in (
            ('f"run `dfs ls {path}` on {host}"', ["path"]),
            ('f"next: dfs fsck --prefix {path}"', ["path"]),
            ('HINT = "run `dfs ls {path}`"\nHINT.format(path=folder)', ["folder"]),
            ('def hint():\n    where = f"--dir {path}"\n    return f"`dfs ls {where}`"', ["where"]),
            ('f"run `dfs ls {shlex.quote(path)} --limit {count:d}`"', []),
            ('f"dfs cannot read {path}"', []),
        ):
            tree = ast.parse(source)
            self.assertEqual([ast.unparse(each) for each in unquoted(tree, templates_of(tree))], expected, source)

    @slow
    def test_source(self):
        """No advised command has a value without quotes."""
        self.assertEqual([f"{path}:{value.lineno}: {ast.unparse(value)}" for path, value in offenders()], [])
