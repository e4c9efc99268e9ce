"""Checks each page that Berkeley DB reads, before the engine sees it.

The engine skips the checksum of a page that begins with zeros, because it takes that for a page which was never
written.  A scan then ends at such a page without an error, and a search circles on it for ever.  The engine also reads
an unreadable sector 100 times, which may take a disk many minutes.

libdb lets a program replace its ``pread``.  Ours compares the number that each page carries with its place in the file.
For a wrong or unreadable page it hands over one of an unknown type, on which the engine fails at once.  A wrong
checksum would do that too, but the engine would log it and never open the tables again, even after a passing error.

Recovery does read pages that were never written, so it gets them as they are.
"""

import ctypes
import os
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from struct import pack

from dfs.disk.errors import MEDIA_ERRORS

TABLES = "tables.db"
PAGE = 4096

_NUMBER_AT = 8
_TYPE_AT = 25
_UNKNOWN_TYPE = 0xFF
_CHECKSUM = _UNKNOWN_TYPE * pow(33, PAGE - 1 - _TYPE_AT, 1 << 32) % (1 << 32)  # the engine's: 33 * sum + byte
_REFUSED = pack(f"={_TYPE_AT}xB2xI", _UNKNOWN_TYPE, _CHECKSUM).ljust(PAGE, b"\x00")
_ARGUMENTS = ctypes.c_int, ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int64
_Read = ctypes.CFUNCTYPE(ctypes.c_ssize_t, *_ARGUMENTS, use_errno=True)

_libc = ctypes.CDLL(None)
_pread = _Read(("pread64" if hasattr(_libc, "pread64") else "pread", _libc))
_recoveries: dict[int, list[int]] = {}  # by thread: the last wrong page that it has read


def _read(descriptor: int, buffer: int, length: int, offset: int) -> int:
    found: int = _pread(descriptor, buffer, length, offset)
    if length != PAGE:
        return found
    if found == PAGE:
        number = ctypes.string_at(buffer + _NUMBER_AT, 4)
        if offset // PAGE in (int.from_bytes(number, "little"), int.from_bytes(number, "big")):
            return found
    elif found >= 0 or ctypes.get_errno() not in MEDIA_ERRORS:
        return found
    if os.path.basename(os.path.realpath(f"/proc/self/fd/{descriptor}")) != TABLES:
        return found
    if found == PAGE and (wrong := _recoveries.get(threading.get_ident())) is not None:
        wrong[:] = [offset // PAGE]
        return found
    ctypes.memmove(buffer, _REFUSED, PAGE)
    return PAGE


def install() -> bool:
    """Install the page check in libdb, for the whole process.  Returns whether this build of libdb allows it.
    ``berkeleydb`` must be loaded.
    """
    modules = [module for name, module in list(sys.modules.items()) if name.startswith("berkeleydb.")]
    paths = (getattr(module, "__file__", None) for module in modules)
    for path in (path for path in paths if path and path.endswith(".so")):
        if replace := getattr(ctypes.CDLL(path), "db_env_set_func_pread", None):
            callback = _Read(_read)
            ctypes.pythonapi.Py_IncRef(ctypes.py_object(callback))  # the engine may read while the interpreter ends
            return bool(replace(callback) == 0)
    return False


@contextmanager
def recovery() -> Iterator[list[int]]:
    """A context in which this thread may read pages that fail the check, as the engine's recovery must.  It gives a
    list that then holds the number of the last such page, which may also be in the engine's cache.
    """
    wrong = _recoveries[threading.get_ident()] = []
    try:
        yield wrong
    finally:
        del _recoveries[threading.get_ident()]
