"""What a transaction remembers between its reads."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.codec.compile import Malformed
from dfs.kv.interfaces import Batch
from dfs.kv.memory import MemoryStore
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.overlay import Overlay
from dfs.metaserver.tables.records import Head
from dfs.metaserver.tables.transaction import Transaction


class FolderTests(SynchronousTestCase):
    def test_failed_read(self) -> None:
        """A folder whose record cannot be read fails each time.  It never gets the settings of the one before it."""
        store = MemoryStore()
        store.apply(Batch({schema.FOLDERS.key("damaged/"): b"\xff"}))
        state = Transaction(Overlay(store), Head(bytes(16)))
        state.folder("sound/file")
        for _ in range(2):
            self.assertRaises(Malformed, state.folder, "damaged/file")
