"""Files in memory that the servers of `dfs serve` inherit, so that none of them depends on another's disk."""

import os

from dfs.disk.shared_memory import memory_file
from dfs.protocol.security.keys import key_file_text


class InheritedFile:
    """A file in memory that forked processes inherit.  Make it before the first fork. ``path`` then names it in every
    process.
    """

    def __init__(self, content: bytes = b"") -> None:
        self._descriptor = memory_file("dfs")
        os.fchmod(self._descriptor, 0o600)
        self.path = f"/proc/self/fd/{self._descriptor}"
        self.write(content)

    def write(self, content: bytes) -> None:
        """Replace the content.  Blanks cover the rest of a longer former content, so that a reader never finds the file
        cut.
        """
        os.pwrite(self._descriptor, content.ljust(os.fstat(self._descriptor).st_size), 0)


class KeyFile:
    """The cluster's key as an inherited file in memory.  See :class:`dfs.serve.launching.IKeyFile`."""

    def __init__(self) -> None:
        self._file = InheritedFile()
        self._key = b""
        self.path = self._file.path

    def put(self, key: bytes) -> None:
        if key != self._key:
            self._key = key
            self._file.write(key_file_text(key))
