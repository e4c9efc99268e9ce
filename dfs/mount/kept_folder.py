"""All entries of one folder, in memory.  dfs.mount.folder_cache keeps them right."""

from collections.abc import Collection
from functools import cached_property

from dfs.mount import names
from dfs.mount.names import FolderState, Name
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import length_of

ENTRY_BYTES = 700  # of memory for an entry, besides its texts


def _bytes_of(part: str, info: FileInfo | None) -> int:
    return ENTRY_BYTES + 2 * len(part) + (len(info.name) + length_of(info.properties) if info else 0)


class KeptFolder:
    """The files and subfolders of a folder, by the last parts of their names in the cluster.

    :ivar state: None while the cluster has no such folder.
    :ivar is_readable: the user may read every file below it.
    :ivar is_kept: it is in the cache, and so learns of changes.
    :ivar size: about how many bytes of memory it takes.
    :ivar version: a new object after each change of its entries.
    """

    def __init__(self, name: str, is_readable: bool) -> None:
        self.name = name
        self.is_readable = is_readable
        self.is_kept = False
        self.state: FolderState | None = None
        self.files: dict[str, FileInfo] = {}
        self.folders: dict[str, FolderState] = {}
        self.size = ENTRY_BYTES + len(name)
        self.version = object()
        self._by_case: dict[str, list[str]] | None = None

    def set_state(self, state: FolderState | None) -> None:
        """Set the folder's marker and time.  A marker with bytes is also a file without a name of its own."""
        self.state = state
        self.set_file("", state.marker if state and state.marker and state.marker.size else None)

    def set_file(self, part: str, info: FileInfo | None) -> None:
        former = self.files.get(part)
        if former is not None:
            self.size -= _bytes_of(part, former)
        if info is not None:
            self.files[part] = info
            self.size += _bytes_of(part, info)
        elif former is not None:
            del self.files[part]
        if former is not info:
            self._changed(part, is_other_name=former is None or info is None)

    def set_folder(self, part: str, state: FolderState | None) -> None:
        former = self.folders.get(part)
        if former is not None:
            self.size -= _bytes_of(part, former.marker)
        if state is not None:
            self.folders[part] = state
            self.size += _bytes_of(part, state.marker)
        elif former is not None:
            del self.folders[part]
        if _identity(former) != _identity(state):  # a listing does not show a folder's time
            self._changed(part, is_other_name=former is None or state is None)

    def _changed(self, part: str, is_other_name: bool) -> None:
        self.version = object()
        if not is_other_name:
            return
        vars(self).pop("sorted_parts", None)
        if self._by_case is not None:
            key = names.without_case(part)
            same = [each for each in self._by_case.pop(key, ()) if each != part]
            if same := same + [part] * (part in self.files or part in self.folders):
                self._by_case[key] = same

    @cached_property
    def sorted_parts(self) -> tuple[list[str], list[str]]:
        """The parts of the files, and those of the folders.  The lists are never changed."""
        return sorted(self.files), sorted(self.folders)

    def parts_without(self, hidden: Collection[str]) -> tuple[list[str], list[str]]:
        """Like ``sorted_parts``, for a listing: without these entries, and without empty files that mark folders."""
        files, folders = self.sorted_parts
        beside_folders = self.files.keys() & self.folders.keys()
        hidden_files = {part for part in beside_folders if not self.files[part].size} | {*hidden} - beside_folders
        if not hidden_files.isdisjoint(self.files):
            files = [part for part in files if part not in hidden_files]
        if not self.folders.keys().isdisjoint(hidden):
            folders = [part for part in folders if part not in hidden]
        return files, folders

    def file_entry(self, stored_part: str) -> Name | None:
        info = self.files.get(stored_part)
        return None if info is None else names.file_entry(stored_part, info, stored_part in self.folders)

    def folder_entry(self, stored_part: str) -> Name | None:
        state = self.folders.get(stored_part)
        return None if state is None else names.folder_entry(stored_part)._replace(state=state)

    def find(self, part: str) -> Name | None:
        """The entry that programs see under this name."""
        found = self.folder_entry(part) or self.file_entry(part)
        if found is not None and found.part == part:
            return found
        stem = names.stem_of(part)
        if stem is None:
            return None
        folders = (self.folder_entry(each) for each in self.folders if each.startswith(stem))
        files = (self.file_entry(each) for each in self.files if each.startswith(stem))
        return next((name for name in (*folders, *files) if name is not None and name.part == part), None)

    def in_any_case(self, part: str) -> list[str]:
        """The parts that are equal to this one but for their case."""
        if self._by_case is None:
            self._by_case = {}
            for each in self.files.keys() | self.folders.keys():
                self._by_case.setdefault(names.without_case(each), []).append(each)
        return sorted(self._by_case.get(names.without_case(part), ()))


def _identity(state: FolderState | None) -> int | None:
    """What a subfolder's ``st_ino`` comes from."""
    if state is None:
        return None
    return state.marker.file_id if state.marker else 0
