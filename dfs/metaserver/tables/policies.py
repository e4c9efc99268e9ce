"""Decides which redundancy policy applies to the bytes of a file.

Usually it is that of the file's top folder.  But files of several folders can show the same bytes, after a copy or a
rename.  The table FOLLOWED then lists these folders, and the bytes follow the safest policy among them.

The list grows whenever a file of another folder is found to show the bytes.  It shrinks only when one file is left that
shows them, which the reference counts prove.  So bytes may be safer than needed for a while, but never less safe.
"""

from collections.abc import Iterator, Sequence
from itertools import islice

from attrs import evolve

from dfs.metaserver.tables import extents, schema
from dfs.metaserver.tables.records import MAX_FOLLOWED, FileRecord, FileState
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages import FolderPolicy
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.redundancy import DEFAULT_COPIES, Policy, Scheme

USUAL_POLICY = Policy(Scheme.copies(DEFAULT_COPIES), DEFAULT_COPIES)
"""What a folder without a policy gives its new files."""


def _safety(policy: Policy | None) -> tuple[int, int]:
    """
    A sort key by which safer policies are greater.  With equal parity, fewer pieces are safer: they can be spread over
    as many machines.
    """
    scheme = (policy or USUAL_POLICY).scheme
    return scheme.parity, -scheme.data


def _safest(policies: Sequence[Policy]) -> Policy:
    """Combine redundancy policies: the safest scheme, with the strictest per-machine limit among the policies that have
    at least as many pieces.  A limit that was set for fewer pieces might be impossible to keep.
    """
    safest = max(policies, key=_safety)
    limit = min(each.per_machine for each in policies if each.scheme.pieces >= safest.scheme.pieces)
    return safest if limit == safest.per_machine else evolve(safest, per_machine=limit)


class Policies:
    """Looks up redundancy policies for one read or one command, during which none changes."""

    def __init__(self, state: Transaction) -> None:
        self._state = state
        self._known: dict[str, FolderPolicy] = {}

    def of_folder(self, folder: str) -> FolderPolicy:
        """The policy of a top folder, or else the default."""
        if folder not in self._known:
            policy = self._state.folder(folder).settings.policy
            self._known[folder] = self.of_folder("") if folder and policy is None else FolderPolicy(folder, policy)
        return self._known[folder]

    def of_file(self, file_id: int, file: FileRecord) -> Policy | None:
        """The policy that applies to a file, or None if its chunks stay as they are."""
        policy = self._followed(file_id, file)
        rebuild = self._state.get(schema.REBUILD)
        if policy is None or rebuild is None or not rebuild.keeps_redundancy or file_id > rebuild.file_id:
            return policy
        return None if policy.scheme.parity < scheme_of(self._state, file_id, file).parity else policy

    def _followed(self, file_id: int, file: FileRecord) -> Policy | None:
        if (record := self._state.get(schema.FOLLOWED, file_id)) is None:
            return self.of_folder(top_folder(file.name)).policy
        folders = [folder for folder in record.folders if self._exists(folder)] or record.folders
        policies = [self.of_folder(folder).policy for folder in folders]
        if None in policies:  # such a folder is content with whatever survives as much as its new files
            present = scheme_of(self._state, file_id, file)
            kept = Policy(present, present.pieces) if present.parity >= USUAL_POLICY.scheme.parity else USUAL_POLICY
            known = list(filter(None, policies))
            if kept is not USUAL_POLICY and all(_safety(kept) > _safety(each) for each in known):
                return None
            return _safest([*known, kept])
        return _safest(list(filter(None, policies)))

    def after_showing(self, file: FileRecord, content_id: int) -> tuple[str, ...] | None:
        """The new list of folders whose policies some content must follow, given that ``file`` shows it.  None if the
        list does not change.

        :param file: a composed file, or the content's own record.
        """
        state = self._state
        folder = top_folder(file.name)
        content = state.file(content_id)
        if content is None or self.is_fleeting(file):
            return None
        record = state.get(schema.FOLLOWED, content_id)
        own = top_folder(content.name)
        if record is None and self.of_folder(folder) == self.of_folder(own):
            return None
        folders = (own,) if record is None else record.folders
        new = (folder,) if self.shows_alone(file, content_id, content) else self.joined(folders, folder)
        return None if new == folders else new

    def joined(self, folders: tuple[str, ...], folder: str) -> tuple[str, ...]:
        """``folders`` with ``folder`` added.  At the limit, the folder with the weakest policy is left out."""
        if folder in folders:
            return folders
        found = [*folders, folder]
        if len(found) > MAX_FOLLOWED:
            found.remove(min(reversed(found), key=lambda each: _safety(self.of_folder(each).policy)))
        return tuple(found)

    def shows_alone(self, file: FileRecord, content_id: int, content: FileRecord) -> bool:
        """Whether ``file`` is the only file that shows the content, apart from a short-lived stand-in of its own."""
        state = self._state
        references = state.number(schema.REFERENCES, content_id) or 0
        stand_in = state.file(file.past.stand_in) if file.past.stand_in else None
        fleeting = stand_in.extents if stand_in is not None and self.is_fleeting(stand_in) else 0
        if not file.extents:
            return references == (state.extent_list(fleeting).holders == 1 if fleeting else 0)
        if state.extent_list(file.extents).has_branches:  # other trees may have the list that refers to the content
            return False
        holders = state.extent_list(file.extents).holders - (fleeting == file.extents)
        return content.state is FileState.CONTENT and references == holders == 1

    def is_fleeting(self, file: FileRecord) -> bool:
        """Whether a record is a short-lived stand-in: only the former name of a renamed file, which will end with its
        time in the trash.
        """
        if file.state is not FileState.TRASHED or not file.past.is_stand_in:
            return False
        return not (self._state.folder(file.name).snapshots or self._state.history(file.name).window_ms)

    def _exists(self, folder: str) -> bool:
        return self._state.has(schema.FOLDERS, folder) or self._state.first(schema.NAMES, folder) is not None


def contents(state: Transaction, file: FileRecord, first_row: int, limit: int) -> Iterator[int]:
    """The ids of the content that some pieces of a composed file show.  That of a hole is HOLE."""
    for row in islice(extents.pieces_from(state.get, file.extents, first_row), limit):
        if row.end - row.length >= file.size:
            return
        yield row.content


def scheme_of(state: Transaction, file_id: int, file: FileRecord) -> Scheme:
    """How the first bytes of a file are stored."""
    if file.extents:
        content_id = next(filter(None, contents(state, file, 0, 3)), file_id)  # a hole is not stored
        file_id = content_id
        file = state.file(content_id) or file
    chunk = state.chunk(file_id, 0)
    return (chunk and chunk.scheme) or Scheme.copies(file.replication)
