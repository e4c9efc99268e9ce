"""A file that is changed in memory and stored by edits, as the mount does it."""

from itertools import pairwise
from typing import NamedTuple

from dfs.client.base import BaseClient
from dfs.client.parts.edits import Edit, Shared
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import Properties


class Change(NamedTuple):
    start: int
    end: int
    is_hole: bool


class EditedFile:
    """``content`` is what the file has with all changes, and ``info`` is its stored version."""

    def __init__(self, files: BaseClient, info: FileInfo, content: bytes) -> None:
        self.files = files
        self.info = info
        self.content = bytearray(content)
        self._changes: list[Change] = []

    @classmethod
    async def upload(cls, files: BaseClient, name: str, content: bytes, chunk_size: int | None = None) -> EditedFile:
        await files.upload(content, name, chunk_size=chunk_size)
        return cls(files, await files.stat(name), content)

    def write(self, start: int, data: bytes) -> None:
        self.truncate(max(len(self.content), start + len(data)))
        self.content[start : start + len(data)] = data
        self._changes.append(Change(start, start + len(data), False))

    def punch(self, start: int, length: int) -> None:
        end = min(start + length, len(self.content))
        self.content[start:end] = bytes(end - start)
        self._changes.append(Change(start, end, True))

    def truncate(self, size: int) -> None:
        if size > len(self.content):
            self._changes.append(Change(len(self.content), size, True))
            self.content += bytes(size - len(self.content))
        del self.content[size:]

    async def store(self) -> FileInfo:
        size = len(self.content)
        edges = sorted({0, size, *(min(edge, size) for each in self._changes for edge in each[:2])})
        shared = []
        holes = []
        for start, end in pairwise(edges):
            last = next((each for each in reversed(self._changes) if each.start <= start < each.end), None)
            if last is None:
                shared.append(Shared(start, end, self.info, start))
            elif last.is_hole:
                holes.append((start, end))

        async def source(start: int, end: int) -> bytes:
            return bytes(self.content[start:end])

        edit = Edit(self.info.name, self.info.file_id, size, shared, source, Properties(), holes=holes)
        self.info = await self.files.store_edit(edit)
        self._changes.clear()
        return self.info
