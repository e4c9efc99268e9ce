"""Compares a backup of the metadata with the state hash of its tables.  It takes long, so it runs on a thread."""

from typing import cast

from dfs.kv.interfaces import Batch, IKeyValueStore
from dfs.kv.state_hash import MODULUS, sum_of_hashes
from dfs.kv.stream import SnapshotLoader
from dfs.protocol import messages as m
from dfs.protocol.metadata_backup_file import BackupReader


class BackupCheck:
    """Reads a backup as a restore does, into a store that only adds up the hashes.  Raises ValueError."""

    def __init__(self, opened: m.TablesOpened) -> None:
        self._wanted = opened.state_hash
        self._reader = BackupReader(lambda head: opened.key)
        self._loader = SnapshotLoader(lambda: cast(IKeyValueStore, self))
        self._total = self.length = 0

    def receive(self, piece: bytearray) -> None:
        for block in self._reader.receive(piece):
            self.length += len(block)
            self._loader.receive(block)

    def finish(self) -> None:
        self._loader.finish()
        if (self._total % MODULUS).to_bytes(32) != self._wanted:
            raise ValueError("its records do not have the state hash of the tables")

    def apply(self, batch: Batch) -> None:
        self._total += sum_of_hashes((key, value or b"") for key, value in batch.changes.items())

    def sync(self) -> None:
        """Do nothing: this store keeps no records."""

    def close(self) -> None:
        """Do nothing: this store has no open files."""
