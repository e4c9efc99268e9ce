"""The requests by which a mount keeps whole folders in memory, and learns what has changed (doc/adr/folder-cache.md).

Both need the right to list ``root``, and show what that listing would.
"""

from typing import Annotated

from dfs.codec.fields import U64, AtMost, Text
from dfs.codec.record import record
from dfs.protocol.limits import MAX_PAGE, Token
from dfs.protocol.messages.files import FileInfo
from dfs.protocol.values import Name

MAX_WATCHED_DEPTH = 32  # slashes in the name of a folder that an answer describes
MAX_MOVING = 128  # the two names of each folder that may be half moved


@record
class FolderEntry:
    """A folder of any depth.

    :ivar changed_ms: the wall time at which it last gained or lost a name; 0 if the time of its marker holds.
    """

    name: Name
    marker: FileInfo | None
    changed_ms: U64


@record
class ListTree:
    """List the files and folders in ``folder``, after ``token`` (b"" at first).  The leader answers with TreePage.

    :ivar is_deep: also list what is in its subfolders.
    """

    root: Name
    folder: Name
    token: Token
    is_deep: bool


@record
class TreePage:
    """A page of a tree.  ``token`` is b"" at the end.  ``folders`` has each folder that holds a name of the page.

    :ivar is_withheld: the page is empty, because the user may not list all of the folder, or a part is half moved.
    :ivar is_readable: the user may read every file below the folder.
    :ivar epoch: as in NamesChanged.  A client keeps only the pages of the epoch whose changes it follows.
    """

    files: Annotated[tuple[FileInfo, ...], AtMost(MAX_PAGE)] = ()
    folders: Annotated[tuple[FolderEntry, ...], AtMost(MAX_PAGE)] = ()
    token: Token = b""
    is_withheld: bool = False
    is_readable: bool = False
    epoch: U64 = 0


@record
class WatchNames:
    """Ask which names below ``root`` have changed since a former answer, whose ``epoch`` and ``position`` this repeats.
    Both are 0 at first.  The leader answers with NamesChanged.
    """

    root: Name
    epoch: U64
    position: U64


@record
class NamesChanged:
    """The present state of the changed names, and of all folders above them.

    :ivar epoch: it differs from the request's if the leader or the user's rights are others.
    :ivar is_lost: the changes are not known, so the client must forget all that it has kept.
    :ivar is_more: further changes follow after ``position``.
    :ivar gone: the files and folders that no longer exist.  The name of a folder ends with a slash.
    :ivar moving: the old and new names of the folders that are half moved.
    :ivar counter: the address of a counter in shared memory, or "".  It moves before any change is acknowledged.
    """

    epoch: U64
    position: U64
    is_lost: bool = False
    is_more: bool = False
    files: Annotated[tuple[FileInfo, ...], AtMost(MAX_PAGE)] = ()
    folders: Annotated[tuple[FolderEntry, ...], AtMost(MAX_PAGE)] = ()
    gone: Annotated[tuple[Name, ...], AtMost(MAX_PAGE)] = ()
    moving: Annotated[tuple[Name, ...], AtMost(MAX_MOVING)] = ()
    counter: Annotated[str, Text(255)] = ""
