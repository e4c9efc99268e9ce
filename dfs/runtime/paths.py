"""Checks that a path which a user typed is a local one."""

import os
import re

from dfs.runtime.errors import UsageError


def check_local(path: str) -> None:
    """Refuse a path that looks remote, such as ``host:dir`` or a URL, so that it never becomes a local folder.  Raises
    UsageError.

    A time of day, as in ``log-10:30``, is no host, and neither is a plain ``name:`` that exists here already.
    """
    first = path.partition("/")[0]
    is_remote = re.match(r"[A-Za-z][\w+.-]*://|[\w.-]+@[\w.\[-]*:|\[[\da-fA-F:.]+\]:|\d+(\.\d+){3}:", path)
    if is_remote or (re.match(r"\w[\w.-]*(?!(?<=\d):\d\d):", first) and not os.path.lexists(first)):
        hint = f"if you mean a path of this machine, write ./{path}"
        raise UsageError(f"{path!r} looks like a place on another machine, but a local path is needed here", hint)
