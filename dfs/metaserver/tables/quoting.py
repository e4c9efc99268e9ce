"""Quotes names in the error messages that the state machine stores, with the same bytes at every member, whatever
Python it runs.

``repr`` asks the Unicode tables of its Python which letters can be printed, and these grow with each version: two
members would remember two answers to one command, and the hashes of their states would part.  The letters that
are escaped here were chosen once.  Any other is written as it is, known to this Python or not.
"""

import re

_HIDDEN = re.compile(
    "["
    "\\x00-\\x1f\\x7f-\\xa0\\xad\\\\"  # controls, the hard space, the soft hyphen, the escape itself
    "\u0600-\u0605\u061c\u06dd\u070f\u0890\u0891\u08e2\u1680\u180e"  # marks of single scripts
    "\u2000-\u200f\u2028-\u202f\u205f-\u206f\u3000\ufeff\ufff9-\ufffb"  # spaces, ends of lines, directions
    "\ud800-\uf8ff"  # surrogates and private use
    "\U000110bd\U000110cd\U00013430-\U0001343f\U0001bca0-\U0001bca3\U0001d173-\U0001d17a\U000e0000-\U0010ffff"
    "]"
)


def quoted(name: str) -> str:
    """Quote a name like ``repr``, but independently of Python's Unicode version."""
    mark = '"' if "'" in name and '"' not in name else "'"
    body = _HIDDEN.sub(lambda found: found[0].encode("unicode_escape").decode("ascii"), name)
    return mark + (body.replace("'", "\\'") if mark == "'" else body) + mark
