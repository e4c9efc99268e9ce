"""Records the configuration of the snapshot that is being installed, so that a crash cannot lose it.

The state machine does not store the members.  Between its switch to a snapshot and the restart of the log, nothing else
on disk holds the snapshot's configuration, so this record is written *before* the switch.  It is the file ``incoming``,
in two copies (:mod:`dfs.raft.storage.mirrored_record`, kind 4), created with the first snapshot; big endian::

    offset size
       0     8   index of the snapshot's mark
       8     8   its term
      16     n   payload of the configuration as of the mark
"""

import struct

from dfs.disk.errors import DiskFull
from dfs.disk.interfaces import IDisk
from dfs.raft.core.types import SnapshotMark
from dfs.raft.storage.mirrored_record import MirroredRecord
from dfs.raft.storage.segment import NoSpace

FILE_NAME = "incoming"
KIND = 4
_HEAD = struct.Struct(">QQ")


class InstallingFile:
    """The file that records the mark and configuration of the last snapshot to be installed.  It may not exist yet.
    Every method blocks.
    """

    def __init__(self, disk: IDisk, folder: str) -> None:
        self._disk = disk
        self._folder = folder
        self._path = f"{folder}/{FILE_NAME}"
        self._record = MirroredRecord.open(disk, self._path, KIND) if disk.exists(self._path) else None

    def configuration(self, mark: SnapshotMark) -> bytes:
        """The encoded configuration that came with the snapshot at ``mark``, or b"" if that snapshot is not the
        recorded one.
        """
        if self._record is None:
            return b""
        found = SnapshotMark(*_HEAD.unpack_from(self._record.payload))
        return self._record.payload[_HEAD.size :] if found == mark else b""

    def write(self, mark: SnapshotMark, configuration: bytes) -> None:
        """Durably record the snapshot that is being installed.  Raises NoSpace with nothing changed."""
        payload = _HEAD.pack(mark.index, mark.term) + configuration
        if self._record is not None:
            self._record.write(payload)
            return
        try:
            MirroredRecord.create(self._disk, f"{self._path}.new", KIND, payload).close()
        except DiskFull as error:
            raise NoSpace(str(error)) from error
        self._disk.sync_folder(self._folder)
        self._disk.rename(f"{self._path}.new", self._path)
        self._disk.sync_folder(self._folder)
        self._record = MirroredRecord.open(self._disk, self._path, KIND)

    def close(self) -> None:
        """Close the file, if it exists."""
        if self._record is not None:
            self._record.close()
