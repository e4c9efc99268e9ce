"""Copies a local file to an SMB share with the calls that Windows makes: ``python windows_copy.py FILE URL``.

It sets the size first, gives each call a deadline, and ignores the result of the close.  It prints the name of the call
that has failed, or nothing.  smbclient cannot set a size, so this calls its library.
"""

import ctypes
import os
import sys
import time
from pathlib import Path

DEADLINE = 60  # seconds for which Windows waits for an answer
PIECE = 1 << 20

_NO_LOGIN = ctypes.CFUNCTYPE(None)(lambda: None)  # the URL has it


class CallFailed(Exception):
    """Its text is the name of the call.  The library has no true errno for all of them."""


def _checked(call: str, result: int) -> int:
    if result < 0:
        raise CallFailed(call)
    return result


def copy(source: Path, url: str) -> None:
    """Raises CallFailed."""
    library = ctypes.CDLL("libsmbclient.so.0")
    library.smbc_set_context.restype = ctypes.c_void_p
    library.smbc_write.restype = ctypes.c_ssize_t
    _checked("init", library.smbc_init(_NO_LOGIN, 0))
    library.smbc_setTimeout(ctypes.c_void_p(library.smbc_set_context(None)), DEADLINE * 1000)

    file = _checked("open", library.smbc_open(url.encode(), os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o644))
    try:
        _checked("truncate", library.smbc_ftruncate(file, ctypes.c_int64(source.stat().st_size)))
        with source.open("rb") as original:
            while piece := original.read(PIECE):
                _checked("write", library.smbc_write(file, piece, ctypes.c_size_t(len(piece))))
    finally:
        began = time.monotonic()
        library.smbc_close(file)
    if time.monotonic() - began >= DEADLINE:
        raise CallFailed("close")


if __name__ == "__main__":
    try:
        copy(Path(sys.argv[1]), sys.argv[2])
    except CallFailed as error:
        sys.stdout.write(str(error))
