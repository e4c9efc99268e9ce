"""A file for fsspec's ``blockcache::``, which puts a cache of its own into the file that it opens."""

from typing import Any

from fsspec.spec import AbstractBufferedFile

from dfs.client.blocking import BlockingFile


class BlockFile(AbstractBufferedFile):  # type: ignore[misc]
    """An fsspec buffered file that reads its ranges from ``file``, and so always from the same version."""

    def __init__(self, fs: Any, path: str, file: BlockingFile, block_size: int | None) -> None:
        self._file = file
        super().__init__(fs, path, "rb", block_size or "default", cache_type="none", size=file.size)

    def _fetch_range(self, start: int, end: int) -> bytes:
        return self._file.read(start, max(0, end - start))

    def close(self) -> None:
        super().close()
        self._file.close()
