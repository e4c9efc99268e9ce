"""The store of a folder as a server has it, for one test."""

from typing import Any

from dfs.disk.interfaces import IDisk
from dfs.disk.real import RealDisk
from dfs.kv.folder import StoreFolder


class OpenedStore:
    """Passes everything on to the store in use; its close gives the folder back."""

    def __init__(self, engine: str, path: str, disk: IDisk | None = None) -> None:
        self._folder = StoreFolder(disk or RealDisk(), path, engine)
        try:
            self.store: Any = self._folder.open()
        except BaseException:
            self._folder.close()
            raise

    def __getattr__(self, name: str) -> Any:
        return getattr(self.store, name)

    def close(self) -> None:
        self._folder.close()
