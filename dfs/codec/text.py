"""Decodes the texts that people keep or type: keys, logins, secrets, settings, policies and certificates.

Such a file has passed through an editor, a shell or a password manager, often on another system.  Every reader of one
calls :func:`text_of`, and has a row in ``dfs/cli/test/test_saved_forms.py``.
"""

from typing import BinaryIO

import webencodings

UNREADABLE = "\ufffd"
"""Stands for bytes that are not UTF-8, in a text that may have notes."""

MAX_LINE = 64 << 10  # bytes that are read in search of one line


class NotText(UnicodeError):
    """A file has zero bytes, so it is damaged, or in UTF-32, or in UTF-16 without a byte-order mark."""

    def __init__(self) -> None:
        super().__init__("it has zero bytes, so it is not plain text: save it as UTF-8")


def text_of(content: bytes, *, has_notes: bool = False) -> str:
    """Decode a file, however an editor saved it: as UTF-8, or as UTF-16 with a byte-order mark, and with the line ends
    of any system.  Lines end in LF in the result.  Raises NotText or UnicodeDecodeError.

    :param has_notes: the file may have notes, and those may be in an older encoding such as Latin-1.  Such bytes then
        become UNREADABLE, and only NotText is raised.  The caller must refuse a value that holds UNREADABLE.
    """
    text: str = webencodings.decode(content, "utf-8", "replace" if has_notes else "strict")[0]
    if "\0" in text:
        raise NotText
    return text.lstrip("\ufeff").replace("\r\n", "\n").replace("\r", "\n")


def without_notes(text: str) -> str:
    """Remove the empty lines, the lines that begin with ``#``, and the spaces around the other lines."""
    lines = (line.strip() for line in text.split("\n"))
    return "\n".join(line for line in lines if line and not line.startswith("#"))


def read_line(stream: BinaryIO, *, has_notes: bool = False) -> str:
    """Read the first line that is not empty, without the spaces around it.  Returns "" if there is none.  It does not
    wait for the end of the stream, which may be a terminal.  Blocks; raises as :func:`text_of` does.

    :param has_notes: as for :func:`text_of`.  Lines that begin with ``#`` are passed over too.
    """
    content = b""
    while len(content) < MAX_LINE and (piece := stream.readline(MAX_LINE - len(content))):
        content += piece
        _, encoding = webencodings.decode(content, "utf-8")
        if len(content) % 2 and encoding.name != "utf-8":
            content += stream.read(1)  # the second byte of the line's end
        text = text_of(content, has_notes=has_notes)
        if text := without_notes(text) if has_notes else text.strip():
            return text.partition("\n")[0].strip()
    return ""


def pasted(text: str, keeps_spaces: bool = False) -> str:
    """Strip from a key or a secret what pasting adds around it: a byte-order mark, line ends and spaces.

    :param keeps_spaces: for a secret that exists already, because that may begin or end with a space.
    """
    text = text.strip("\ufeff\r\n")
    return text if keeps_spaces else text.strip().removeprefix("\ufeff")
