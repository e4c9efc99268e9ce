"""Write doc/reference/dfs.1, the man page of the `dfs` command, from its parsers: `make docs` runs this."""

import argparse
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from command_reference import Described, described, spelling
from dfs.cli.flags import common
from dfs.cli.parse import EPILOGUE, SUMMARY
from dfs.cli.table import GROUPS

PAGE = Path(__file__).parents[1] / "doc" / "reference" / "dfs.1"
HEAD = r""".\" `make docs` generates this page from the table of commands.
.TH DFS 1 "" dfs "User Commands"
.nh
.ad l
.SH NAME
dfs \- a distributed file system and S3 server
.SH SYNOPSIS
.B dfs
[\fIflags\fR] \fICOMMAND\fR ..."""
SEE_ALSO = (
    "`dfs manual` lists the pages of the manual. `dfs manual configuration` has the environment variables, and "
    "`dfs manual something-is-wrong` the steps for a failure."
)


def roff(text: str) -> str:
    """Escape text for roff, so that flags and quotes can be copied from the page.  What is in backticks gets bold."""
    text = text.replace("%%", "%").replace("\\", r"\e")
    for plain, escaped in (("-", r"\-"), ("'", r"\(aq"), ("~", r"\(ti"), ("^", r"\(ha")):
        text = text.replace(plain, escaped)
    text = re.sub(r"`([^`]*)`", r"\\fB\1\\fR", text)
    return re.sub(r"(?m)^\.", r"\\&.", text)


def item(term: str, meaning: str) -> str:
    """Return an entry of a list: a bold term, and its meaning below."""
    return f".TP\n\\fB{roff(term)}\\fR\n{roff(meaning)}"


def items(arguments: Iterable[argparse.Action]) -> Iterator[str]:
    """Yield an entry for each argument."""
    for argument in arguments:
        yield item(spelling(argument), argument.help or "")


def subsection(command: Described) -> Iterator[str]:
    """Yield the lines that describe one command."""
    yield f'.SS "{roff(command.prog)}"'
    yield roff(command.summary)
    if command.usage:
        yield ".PP\n.nf\n" + roff(command.usage).replace("\n\n", "\n.sp\n") + "\n.fi"
    yield from items(command.arguments)


def page() -> str:
    """Return the text of doc/reference/dfs.1."""
    advice, _, codes = " ".join(EPILOGUE.split()).partition(" exit codes: ")
    lines = [HEAD, ".SH DESCRIPTION", roff(SUMMARY), roff(advice)]
    lines += [".SH OPTIONS", "These flags may stand before or after the name of any command."]
    lines += items(common()._actions)
    for title, rows in GROUPS.items():
        lines.append(f'.SH "{title.upper()}"')
        lines += [line for row in rows for command in described("dfs", row) for line in subsection(command)]
    lines.append('.SH "EXIT STATUS"')
    lines += [item(*each.split(" ", 1)) for each in codes.split(", ")]
    lines += ['.SH "SEE ALSO"', roff(SEE_ALSO)]
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
