"""The *mark*: the file at the top of a directory that says that mirrors may write there, and how long the past is kept.

Only :func:`prepare` makes it.  A directory without it is an empty mount point or a foreign disk, and is never written
to.  So the disk may come back as any device.  Everything here blocks.
"""

import errno
import json
import posixpath
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

from attrs import asdict, frozen

from dfs.client.backup.disk import names
from dfs.client.backup.disk.drives import Drives, Held, nearest_owner, rights_hint
from dfs.client.errors import Unavailable
from dfs.disk.errors import DiskError, NotFound, ReadOnly
from dfs.protocol.messages.mirrors import MIRROR_STATE
from dfs.runtime.errors import CommandFailed, OtherUsersFolder

FORMAT = 1
REPOSITORY_FORMAT = 2  # dfs 0.8.0 leaves such a directory alone, even for a take-over
DEFAULT_KEEP = 30 * 86_400
MAX_MARK = 4096
FAT = ("vfat", "msdos")


class DiskAway(Unavailable):
    """The directory is not there: its disk was pulled, or another one has its place."""


class Unplugged(DiskAway):
    """The disk is not mounted where it belongs.  That is no fault of a disk that is meant to be away."""


@frozen
class Mark:
    """
    :ivar id: tells this directory from that of another disk.
    :ivar keep_seconds: replaced and deleted files stay for so long.  Only the days of use count.
    """

    id: str
    keep_seconds: int = DEFAULT_KEEP
    format: int = FORMAT


@contextmanager
def holding(drives: Drives, path: str) -> Iterator[Held]:
    held = drives.hold(path)
    try:
        yield held
    finally:
        held.release()


def read_mark(held: Held, title: str, from_cache: bool = False) -> Mark:
    """Read the mark, by default from the disk itself.  Raises DiskError, CommandFailed."""
    with closing(held.disk.open(f"{held.path}/{names.MARK}", writable=False)) as file:
        if not from_cache:
            file.distrust_cache()
        content = file.pread(MAX_MARK, 0)
    found = None
    with suppress(ValueError, RecursionError):
        found = json.loads(content)
    match found:
        case {"format": int(number)} if number > REPOSITORY_FORMAT:
            raise CommandFailed(f"{title} was written by a newer dfs", "upgrade dfs on this machine")
        case {"id": str(identity), "keep_seconds": int(seconds), **rest} if seconds > 0:
            return Mark(identity, seconds, REPOSITORY_FORMAT if rest.get("format") == REPOSITORY_FORMAT else FORMAT)
    return Mark("")  # it is damaged.  That must not stop a restore, and the next round writes it anew


def write_mark(held: Held, mark: Mark) -> None:
    """Raises DiskError."""
    incoming = f"{held.path}/{names.INCOMING}mark"
    with closing(held.disk.open(incoming, create=True)) as file:
        file.truncate(0)
        file.pwrite([json.dumps(asdict(mark)).encode()], 0)
        file.sync()
    held.disk.rename(incoming, f"{held.path}/{names.MARK}")
    held.disk.sync_folder(held.path)


def is_marked(drives: Drives, path: str) -> bool:
    try:
        with holding(drives, path) as held:
            return held.disk.exists(f"{held.path}/{names.MARK}")
    except NotFound:
        return False


def find_top(drives: Drives, path: str) -> str | None:
    """The nearest directory at or above a path that has a mark.  Raises DiskError if that cannot be told."""
    failure = None
    while path := path.rstrip("/"):
        try:
            if "\0" not in path and is_marked(drives, path):
                return path
        except DiskError as error:  # the rest of an address may be no name for the disk
            failure = failure or error
        path = posixpath.dirname(path)
    if failure is not None:
        raise failure
    return None


def prepare(drives: Drives, path: str, mark: Mark | None) -> bool:
    """Make a directory ready for a mirror, unless it is.  Returns whether it was ready.  Raises CommandFailed.

    The directory must be empty, or be missing from one that exists.

    :param mark: with None, only test that it could be made ready.
    """
    try:
        top = find_top(drives, path)
        if top is None:
            _mark_new(drives, path, mark)
        elif top == path:
            with holding(drives, path) as held:
                _try_to_write(held)
                read_mark(held, path)  # it may belong to the user of a former machine
    except ReadOnly as error:
        if error.errno != errno.EROFS and (owner := nearest_owner(drives.rightful_writer, path)):
            raise OtherUsersFolder(path, owner) from error
        raise CommandFailed(f"dfs may not write to {path}: {error.reason}", rights_hint(path, error)) from error
    except NotFound as error:
        raise CommandFailed(f"there is no folder {path}", "mount the disk, or check the path") from error
    except DiskError as error:
        raise CommandFailed(f"{path} cannot be used: {error.reason}", "check the disk") from error
    if top not in (None, path):
        raise CommandFailed(f"{path} lies within the backup in {top}", "give each mirror a folder of its own")
    return top is not None


def _check_mounted(drives: Drives, path: str) -> None:
    """Call this while a directory is held.  Its disk may have been unmounted just before."""
    if drives.lacks_its_disk(path):
        raise CommandFailed(f"no disk is mounted at {path}", "mount it, then try again")
    kind = drives.mount_of(path).kind
    if kind == "fuse.dfs":
        raise CommandFailed(f"{path} lies in a mount of dfs", "name the other cluster's folder as dfs:FOLDER")
    if kind in FAT:
        message = f"{path} is on FAT32, which holds no file of 4 GiB and only about 20,000 names in a folder"
        raise CommandFailed(message, "format the disk as ext4 or exFAT")


def _try_to_write(held: Held) -> None:
    held.disk.open(probe := f"{held.path}/{names.TEST}", create=True).close()
    held.disk.unlink(probe)


def _mark_new(drives: Drives, path: str, mark: Mark | None) -> None:
    parent, name = posixpath.split(path)
    with holding(drives, parent) as above:
        _check_mounted(drives, path)
        if not above.disk.exists(f"{above.path}/{name}"):
            if mark is None:
                return _try_to_write(above)
            above.disk.make_folders(f"{above.path}/{name}")

    with holding(drives, path) as held:
        _check_mounted(drives, path)
        found = held.disk.list_folder(held.path)
        has_lost_its_mark = names.INDEX in found or MIRROR_STATE in found
        if not has_lost_its_mark and not all(map(names.is_own, found)):
            raise CommandFailed(f"{path} has other files", f"name a new folder in it, such as {path}/backup")
        return _try_to_write(held) if mark is None else write_mark(held, mark)
