"""The rules by which the cluster's flat names become the entries of folders.  All are pure functions.

| the cluster has | the mount shows |
|---|---|
| a part of up to 1,024 bytes | that part.  A look-up also finds it by its other Unicode form |
| a part that is empty, ``.``, ``..`` or longer | a substitute, such as ``..~dfs-5ec1f7e7`` |
| a file with the name of a folder | the folder, and a substitute for the file |
| such a file without bytes | only the folder.  S3 tools mark folders so |
"""

import hashlib
import re
import stat as modes
import unicodedata
from collections.abc import Iterable
from typing import NamedTuple

from dfs.client.unix_properties import pair
from dfs.protocol.messages import FileInfo, FilePage
from dfs.protocol.values import LINK, SPECIAL, Properties

SPECIAL_TYPES = (modes.S_IFIFO, modes.S_IFSOCK, modes.S_IFCHR, modes.S_IFBLK)
MAX_NEW_PART = 255  # bytes of a part that the mount creates, as on Linux's own file systems
MAX_SHOWN_PART = 1024  # bytes of a part that FUSE can list
STEM_LENGTH = 48  # characters of a part that its substitute begins with

_SUBSTITUTE = re.compile(r"(.*)~dfs-[0-9a-f]{8}", re.DOTALL)


class FolderState(NamedTuple):
    """What the cluster knows of a folder.

    :ivar changed_ms: when its names last changed; 0 if the time of its marker holds.
    """

    marker: FileInfo | None
    changed_ms: int


class Name(NamedTuple):
    """An entry of a folder.

    :ivar part: what programs see.
    :ivar stored_part: what the cluster has instead, if ``part`` is a substitute.
    :ivar info: the version of a file.  ``state`` is that of a folder.  Both are None until they were asked for.
    """

    part: str
    type: int
    stored_part: str | None = None
    info: FileInfo | None = None
    state: FolderState | None = None

    @property
    def in_cluster(self) -> str:
        return self.part if self.stored_part is None else self.stored_part


def type_of(properties: Properties) -> int:
    """The ``st_mode`` file type of anything but a folder."""
    if not properties.own:
        return modes.S_IFREG
    if properties.get(LINK):
        return modes.S_IFLNK
    special = pair(properties.get(SPECIAL))
    return special[0] if special and special[0] in SPECIAL_TYPES else modes.S_IFREG


def spellings(part: str) -> list[str]:
    """The parts that a look-up of this one tries, in order: itself, and then its other Unicode forms."""
    if part.isascii():
        return [part]
    return list(dict.fromkeys([part, unicodedata.normalize("NFC", part), unicodedata.normalize("NFD", part)]))


def without_case(part: str) -> str:
    """The same for all parts that Windows takes for one name.  It compares letter by letter, so ß is not SS."""
    if part.isascii():
        return part.upper()
    letters = unicodedata.normalize("NFC", part)
    return "".join(upper if (upper := each.upper()).lower() == each else each for each in letters)


def substitute(stored_part: str, is_folder: bool) -> str:
    """The part that stands for one that cannot be shown.  It is the same on every mount."""
    digest = hashlib.sha256(f"{stored_part}{'/' * is_folder}".encode()).hexdigest()
    return f"{stored_part[:STEM_LENGTH]}~dfs-{digest[:8]}"


def stem_of(part: str) -> str | None:
    """The beginning of the stored part that a substitute stands for.  None if ``part`` has not the form of one."""
    found = _SUBSTITUTE.fullmatch(part)
    return found[1] if found else None


def _can_be_shown(part: str) -> bool:
    return part not in ("", ".", "..") and len(part.encode()) <= MAX_SHOWN_PART


def folder_entry(stored_part: str) -> Name:
    if _can_be_shown(stored_part):
        return Name(stored_part, modes.S_IFDIR)
    return Name(substitute(stored_part, True), modes.S_IFDIR, stored_part)


def file_entry(stored_part: str, info: FileInfo, is_beside_folder: bool) -> Name | None:
    """The entry of a file.  None for the marker of a folder, in either of its forms."""
    if not info.size and (is_beside_folder or not stored_part):
        return None
    kind = type_of(info.properties) if info.properties else modes.S_IFREG
    if _can_be_shown(stored_part) and not is_beside_folder:
        return Name(stored_part, kind, None, info)
    return Name(substitute(stored_part, False), kind, stored_part, info)


def gone_entry(stored_part: str, is_folder: bool) -> Name:
    """The entry of a name that has vanished while its folder was being listed."""
    kind = modes.S_IFDIR if is_folder else modes.S_IFREG
    return Name(stored_part if _can_be_shown(stored_part) else substitute(stored_part, is_folder), kind)


def state_of(folder: str, first: FilePage) -> FolderState | None:
    """A folder's state by the first page of its names.  None if there is no such folder.

    Older releases noted no changes.  Without a marker either, the time is that of the first file.
    """
    if not first.files:
        return None
    info = first.files[0]
    if info.name == folder:
        return FolderState(info, first.changed_ms)
    return FolderState(None, first.changed_ms or info.last_change_ms)


def last_of(page: FilePage) -> str:
    """The greatest name of a page, be it a file or a folder."""
    return max([*page.folders[-1:], *(info.name for info in page.files[-1:])], default="")


def undecided(page: FilePage) -> list[str]:
    """The folders that would have the name of a file in this page, but could come only in a later one."""
    last = last_of(page)
    return [f"{info.name}/" for info in page.files if f"{info.name}/" > last] if page.token else []


def entries(prefix: str, page: FilePage, later_folders: Iterable[str] = ()) -> list[Name]:
    """The entries of the folder ``prefix`` in a page of its level.

    :param later_folders: those of :func:`undecided` that exist.
    """
    folders = {*page.folders, *later_folders}
    files = (file_entry(info.name[len(prefix) :], info, f"{info.name}/" in folders) for info in page.files)
    return [*filter(None, files), *(folder_entry(name[len(prefix) : -1]) for name in page.folders)]
