"""Replaces small files atomically, and keeps a second copy of those that a folder cannot do without.

A file that is kept twice has the same bytes in NAME and NAME.copy, and a checksum of its own.  NAME counts whenever
it is sound: a release that knows no copy changes only that one.  The copy is renamed into place first, so after a crash
it is never the older one.

Everything here blocks and raises DiskError.  Only the holder of the folder's lock may write or mend.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress

from twisted.logger import Logger

from dfs.disk.errors import MEDIA_ERRORS, DiskError, DiskFull, NotFound, ReadOnly, SyncFailed
from dfs.disk.interfaces import IDisk

_log = Logger()

MAX_FILE = 1 << 20

type IsSound = Callable[[bytes], bool]


def both(name: str) -> tuple[str, str]:
    """The names or paths of the two copies of a file that is kept twice."""
    return name, f"{name}.copy"


def exists(disk: IDisk, path: str) -> bool:
    """Whether either copy of a file that is kept twice exists."""
    return any(map(disk.exists, both(path)))


def read_file(disk: IDisk, path: str) -> bytes:
    with closing(disk.open(path, writable=False)) as file:
        return file.pread(MAX_FILE, 0)


def read_either(disk: IDisk, path: str, is_sound: IsSound) -> bytes:
    """Read a file that is kept twice, and return the first valid copy.  If neither is valid a damaged one is returned,
    so that the caller's decoder says what is wrong.
    """
    damaged = []
    errors = []
    for each in both(path):
        try:
            if is_sound(content := read_file(disk, each)):
                return content
            damaged.append(content)
        except DiskError as error:
            if error.errno not in MEDIA_ERRORS and not isinstance(error, NotFound):
                raise
            errors.append(error)
    if damaged:
        return damaged[0]
    raise min(errors, key=lambda error: isinstance(error, NotFound))


def write_draft(disk: IDisk, path: str, content: bytes) -> None:
    """Write and sync NAME.new, which :func:`publish` then renames.  On a full disk a new draft is removed again.  An
    earlier one stays, because it may be the sign that a folder is half made.
    """
    is_new = not disk.exists(f"{path}.new")
    try:
        with closing(disk.open(f"{path}.new", create=True)) as file:
            file.truncate(0)
            file.pwrite([content], 0)
            file.sync()
    except DiskFull:
        if is_new:
            with suppress(DiskError):
                disk.unlink(f"{path}.new")
        raise


def write_both(disk: IDisk, path: str, content: bytes, has_draft: bool = False) -> None:
    """Durably replace both copies of a file that is kept twice.  After a crash each has its old or its new content.
    Both drafts are written before the first rename, so a full disk changes nothing.

    :param has_draft: that of the first copy is written already.
    """
    first, copy = both(path)
    for each in (copy,) if has_draft else (first, copy):
        write_draft(disk, each, content)
    for each in (copy, first):
        publish(disk, each)


def publish(disk: IDisk, path: str) -> None:
    """Durably rename the draft NAME.new to NAME."""
    disk.rename(f"{path}.new", path)
    disk.sync_folder(path.rpartition("/")[0])


def mend(disk: IDisk, path: str, content: bytes, is_secret: bool = False) -> None:
    """Rewrite each of a file's two copies that is missing, unreadable or differs from ``content``.  A full or read-only
    disk still serves what it holds, so only SyncFailed is raised.

    :param is_secret: what is replaced is erased.
    """
    for each in both(path):
        try:
            if read_file(disk, each) == content:
                continue
            _log.warn("{path} is damaged or outdated, and is written anew from its other copy", path=each)
        except DiskError as error:
            if each == path or not isinstance(error, NotFound):  # earlier releases made no copy
                _log.warn("{error}; it is written anew from its other copy", error=error)
        try:
            with erasing(disk, *[each] * is_secret):
                write_draft(disk, each, content)
                publish(disk, each)
        except SyncFailed:
            raise
        except DiskError as error:
            _log.warn("{path} may have only one sound copy until the next start: {error}", path=path, error=error)


@contextmanager
def erasing(disk: IDisk, *paths: str) -> Iterator[None]:
    """A context in which these files are replaced or deleted.  At its end their old content is overwritten with zeros,
    so that it does not linger in the disk's free space.

    A file that has another name too, such as a hard link in a backup, is left as it is.  So is one that can be removed
    but not written, because it is read-only or belongs to root.
    """
    with ExitStack() as stack:
        former = []
        for path in paths:
            with suppress(NotFound, ReadOnly):
                if disk.stat(path).links <= 1:
                    former.append(stack.enter_context(closing(disk.open(path))))
        yield
        for file in former:
            file.pwrite([bytes(file.size())], 0)
            file.sync()
