"""A key that the servers of `dfs serve` inherit."""

from __future__ import annotations

import os

from dfs.disk.real import memory_file
from dfs.protocol.security.keys import key_file_text


class KeyFile:
    """A key as a file in memory. The servers inherit it, so none of them depends on another's disk."""

    def __init__(self, content: bytes = b"") -> None:
        self._descriptor, self._key = memory_file("key"), b""
        os.write(self._descriptor, content)
        os.fchmod(self._descriptor, 0o600)
        self.path = f"/proc/self/fd/{self._descriptor}"

    def put(self, key: bytes) -> None:
        if key != self._key:
            self._key = key
            os.pwrite(self._descriptor, key_file_text(key).ljust(os.fstat(self._descriptor).st_size), 0)
