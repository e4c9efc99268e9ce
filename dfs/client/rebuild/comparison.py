"""Compares the files in the metadata with the replicas in the chunk servers' indexes.  No footer is read."""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

from attrs import frozen

from dfs.client.rebuild.replica_lists import IndexRow, ReplicaLists, missing_chunks, position
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import FileInfo, Survey, SurveyPage
from dfs.protocol.redundancy import chunk_of
from dfs.protocol.values import LOST
from dfs.runtime.concurrency import next_or

PAGE_SIZE = 500

type Ask = Callable[[object], Awaitable[object]]


@frozen
class RecordedFile:
    """A file that the metadata has, with the generations of its chunks.

    :ivar is_past: it was deleted or replaced, and only the trash or the history keeps it.
    :ivar generations: the generation of each of its chunks, by index.
    """

    info: FileInfo
    is_past: bool
    generations: dict[int, int]


@frozen
class ComparedFile:
    """A file id that the metadata has, or that replicas have, or both."""

    file_id: int
    recorded: RecordedFile | None
    rows: Sequence[IndexRow]

    @property
    def is_gone(self) -> bool:
        """Whether the metadata has the file, and the chunk servers lack one of its chunks."""
        return self.recorded is not None and bool(missing_chunks(self.recorded.generations, self.rows))

    @property
    def needs_footers(self) -> bool:
        """Whether the footers of its replicas may tell more than the metadata knows."""
        if not self.rows or self.recorded is None:
            return bool(self.rows)
        if self.recorded.info.name.startswith(f"{LOST}/{self.file_id:016x}"):
            return True  # it may be a part or a recipe, of a rebuild that was cut short
        generations = self.recorded.generations
        return any(generations.get(chunk_of(row.index), row.generation) != row.generation for row in self.rows)


async def compared_files(ask: Ask, lists: ReplicaLists, ids: range) -> AsyncIterator[ComparedFile]:
    """Yield each file id in ``ids`` that the metadata or a chunk server has, in order.  Raises DFSError.

    :param ask: sends a request to the leader.
    """
    recorded_files = _recorded_files(ask, ids)
    recorded = await next_or(recorded_files, None)
    async for file_id, rows in lists.indexed_files(ids):
        while recorded is not None and recorded.info.file_id < file_id:
            yield ComparedFile(recorded.info.file_id, recorded, ())
            recorded = await next_or(recorded_files, None)
        if recorded is not None and recorded.info.file_id == file_id:
            yield ComparedFile(file_id, recorded, rows)
            recorded = await next_or(recorded_files, None)
        else:
            yield ComparedFile(file_id, None, rows)

    while recorded is not None:
        yield ComparedFile(recorded.info.file_id, recorded, ())
        recorded = await next_or(recorded_files, None)


async def _recorded_files(ask: Ask, ids: range) -> AsyncIterator[RecordedFile]:
    """Yield the metadata's files with these ids.  A long file spans several pages of the survey, but is yielded
    once."""
    after = (position(ids.start, 0) - 1).to_bytes(12) if ids.start else b""
    current = None
    while True:
        page = await ask(Survey(after, PAGE_SIZE))
        if not isinstance(page, SurveyPage):
            raise BadRequest("the metadata does not list its files")
        files = [file for file in page.files if file.info.file_id < ids.stop]
        for file in files:
            if current is None or current.info.file_id != file.info.file_id:
                if current is not None:
                    yield current
                current = RecordedFile(file.info, file.is_past, {})
            current.generations.update((chunk.index, chunk.generation) for chunk in file.chunks)
        if not page.next or len(files) < len(page.files):
            break
        after = page.next

    if current is not None:
        yield current
