"""Works out what an early purge of the trash would free, before any file is purged.

The counts of stored bytes are an upper bound for that: a window or a snapshot may take a file over, and an unfinished
upload may hold its content.  So the plan is a dry run of the purge itself, on the reference counts that really free
bytes.  It changes nothing.
"""

from collections import Counter
from typing import NamedTuple

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.files import past
from dfs.metaserver.leader.space import PADDING
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.records import FileRecord, FileState
from dfs.metaserver.tables.stored_bytes import targets_of_file, targets_of_row
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages.folders import top_folder

PAGE_FILES = 256
STEP_ROWS = 1024  # files and rows that one step reads; meanwhile no command is applied
MAX_PLANNED = 100_000  # files and reference counts that a plan remembers


class _Planned(NamedTuple):
    file_id: int
    on_disks: int  # freed by this file and those before it


class PurgePlan:
    """The files of the trash in the order in which they give way, and what their end frees: the drafts, and then the
    oldest.  Files that the history would take over are left out.

    :param folder: the top folder whose files may end.  None is all.
    :ivar freed: the bytes that all planned files free, each once.
    :ivar on_disks: the same with their copies.
    :ivar is_whole: the plan has reached the end of the trash.
    """

    def __init__(self, folder: str | None) -> None:
        self.freed = 0
        self.on_disks = 0
        self.is_whole = False
        self._folder = folder
        self._planned: list[_Planned] = []
        self._takes_drafts = True
        self._after = (0, 0)
        self._released = Counter[int]()  # references to contents and lists that others still hold
        self._ended: set[int] = set()  # planned files whose content others still hold
        self._rows: list[tuple[int, int]] = []  # ended lists, each with the next row to release

    @property
    def is_full(self) -> bool:
        return len(self._planned) + len(self._released) >= MAX_PLANNED

    def files_for(self, missing: int) -> list[int]:
        """The fewest first files that free ``missing`` bytes of the disks, or else all that the plan can free."""
        wanted = min(missing, self.on_disks)
        if wanted <= 0:
            return []
        last = next(number for number, each in enumerate(self._planned) if each.on_disks >= wanted)
        return [each.file_id for each in self._planned[: last + 1]]

    def extend(self, store: IKeyValueStore) -> None:
        """Plan a bounded step further."""
        state = Transaction.for_reading(store)
        rows_left = self._release_rows(state, STEP_ROWS)
        if not rows_left:
            return
        query = queries.drafts_in_trash if self._takes_drafts else queries.next_in_trash
        page = query(store, PAGE_FILES, self._after)
        for file_id, file in page:
            self._after = file.ends_ms, file_id
            is_its_turn = file.is_draft == self._takes_drafts and self._folder in (None, top_folder(file.name))
            if is_its_turn and not past.outlives_trash(state, file):
                self._end(state, file_id, file)
                if not (rows_left := self._release_rows(state, rows_left)):
                    return
        if len(page) < PAGE_FILES:
            self.is_whole = not self._takes_drafts
            self._takes_drafts = False
            self._after = (0, 0)

    def _end(self, state: Transaction, file_id: int, file: FileRecord) -> None:
        self._planned.append(_Planned(file_id, self.on_disks))
        if file.extents:
            for target in targets_of_file(file, state.part(file_id, 0)):
                self._release(state, target)
        elif self._released[file_id] < (state.number(schema.REFERENCES, file_id) or 0):
            self._ended.add(file_id)
        else:
            self._free(file_id, file)

    def _release_rows(self, state: Transaction, rows_left: int) -> int:
        """Release the rows of the ended lists.  Returns how many more rows this step may read."""
        while self._rows and rows_left:
            extents, number = self._rows.pop()
            if (row := state.extent(extents, number)) is not None:
                rows_left -= 1
                self._rows.append((extents, number + 1))
                for target in targets_of_row(row, state.part(extents, number)):
                    self._release(state, target)
        return rows_left

    def _release(self, state: Transaction, target: int) -> None:
        self._released[target] += 1
        if (content := state.file(target)) is None:
            if self._released[target] == state.extent_list(target).holders:
                del self._released[target]
                self._rows.append((target, 0))
        elif self._released[target] == state.number(schema.REFERENCES, target):
            if content.state is FileState.CONTENT or target in self._ended:
                self._free(target, content)

    def _free(self, file_id: int, content: FileRecord) -> None:
        self._released.pop(file_id, None)
        self._ended.discard(file_id)
        if content.size:
            self.freed += content.size + PADDING
            self.on_disks += content.size * content.replication
            self._planned[-1] = self._planned[-1]._replace(on_disks=self.on_disks)
