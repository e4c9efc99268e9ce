"""The interfaces through which all code reaches the operating system's files.

All calls block: they run on a thread of :class:`dfs.runtime.interfaces.IThreads`,
never on the reactor thread.  Paths are absolute ``str``.  Offsets and lengths
are bytes.  Nothing is durable until the ``sync`` that its docstring names.

Two providers: ``dfs.disk.real.RealDisk`` (the kernel) and
``dfs.simulation.world.disk.SimulatedDisk`` (which forgets what was not synced).
"""

from collections.abc import Sequence

from attrs import field, frozen
from zope.interface import Attribute, Interface


@frozen
class Space:
    """The size and free space of a file system, in bytes.

    :ivar free: what this process may use.  It is 0 if no inodes are left, because no new file fits then.
    :ivar for_root: what the file system reserves for root in addition, if this process is root.
    """

    total: int
    free: int
    has_inodes: bool = True
    for_root: int = 0

    @property
    def writable(self) -> int:
        """The bytes that can be written in an emergency: the free ones, and those reserved for root."""
        return self.free + self.for_root


@frozen
class FileStat:
    """The attributes of a file or folder.

    :ivar length: in bytes.
    :ivar modified: wall time in seconds.  It is for display and for noticing a changed local file, never for decisions
        between nodes.
    :ivar is_stream: it is a pipe, socket or device, which has no bytes at an offset and may block whoever opens it.
    :ivar modified_ns: the exact time, or 0 if the disk has none.
    :ivar mode: the permission bits, or 0 if the disk has none.
    :ivar device, inode: together they tell one folder from another.
    :ivar links: the count of the file's names.
    :ivar allocated: the bytes that it takes on the disk: fewer than its length if it has holes, more if space is
        reserved for it.
    """

    length: int
    modified: float
    is_folder: bool
    is_stream: bool = False
    modified_ns: int = 0
    mode: int = 0
    device: int = field(default=0, eq=False)
    inode: int = field(default=0, eq=False)
    links: int = field(default=1, eq=False)
    allocated: int = field(default=0, eq=False)


class IDiskFile(Interface):
    """An open file.  ``pread`` and ``pwrite`` of ranges that do not overlap may run on several threads at once.  Other
    calls must come one at a time, and nothing may run during ``truncate`` or ``close``.
    """

    path = Attribute("The absolute path it was opened with, a str.")

    def size() -> int:
        """The file's current length in bytes."""

    def pread(length: int, offset: int) -> bytes:
        """Read at most ``length`` bytes from ``offset``.  The result is shorter only at the end of the file."""

    def pwrite(pieces: Sequence[bytes | memoryview | bytearray], offset: int) -> int:
        """Write all pieces one after the other from ``offset``; return the bytes written.

        All of them are written or an error is raised; after an error any prefix may be there.
        Not durable before :meth:`sync`.
        """

    def allocate(length: int) -> None:
        """Reserve space up to ``length`` without changing the size; raise DiskFull at once if there is none."""

    def truncate(length: int) -> None:
        """Set the file's length, by cutting it or extending it with zeros.  Not durable before :meth:`sync`."""

    def punch_hole(length: int, offset: int) -> bool:
        """Give the space of whole pages within the file back to the file system.  The length stays, and the range
        reads as anything.  Returns False, and changes nothing, where that would not free the space.

        Not durable before :meth:`sync`, but any part of it may reach the disk before earlier writes do.  It may raise
        DiskFull, because a hole splits an extent.  Only dfs.erasing.unlink calls this.
        """

    def sync() -> None:
        """Make the file's bytes and length durable (fdatasync).  Its *name* needs :meth:`IDisk.sync_folder`.  Raises
        SyncFailed, which is final for this file.
        """

    def bypass_cache(bypasses: bool = True) -> None:
        """Hint that further writes will not be read soon, and need not stay in the page cache.  False takes the hint
        back.
        """

    def begin_writeback(length: int, offset: int) -> None:
        """Have the system begin to write a range to the disk, so that the next :meth:`sync` finds less to do.  Promises
        nothing and raises nothing: an error that it meets fails that :meth:`sync`."""

    def read_ahead(length: int, offset: int) -> None:
        """Have the system begin to read a range into the page cache.  Promises nothing and raises nothing."""

    def distrust_cache() -> None:
        """Make further reads of this open file bypass the page cache.  Call this before verifying that bytes are
        stored.  It does not bypass the drive's own cache.
        """

    def close() -> None:
        """Close the file.  Idempotent.  Syncs nothing."""


class IDiskLock(Interface):
    """An exclusive lock held until released or until the process ends."""

    def release() -> None:
        """Release the lock.  Idempotent."""


class IDisk(Interface):
    """A file system as one process sees it.  All errors are :mod:`dfs.disk.errors`."""

    def open(path: str, create: bool = False, exclusive: bool = False, writable: bool = True) -> IDiskFile:
        """Open a file.  ``create`` makes it where it is missing, ``exclusive`` demands that it was missing.

        A created file's name is durable only after ``sync_folder`` of its parent.
        """

    def stat(path: str) -> FileStat:
        """The attributes of a file or folder.  Raises NotFound."""

    def exists(path: str) -> bool:
        """Whether a file or a folder exists at this path."""

    def list_folder(path: str) -> list[str]:
        """The names (not paths) in a folder, sorted.  What a NAS or a desktop has left there is left out
        (:mod:`dfs.disk.clutter`), so this is not for the folders of a user's files."""

    def make_folders(*paths: str, private: bool = True) -> None:
        """Make the folders and their missing parents, and sync each parent that changed, once.  Fine if one exists:
        then its name is synced, since who made it may have been killed before (unless its parent is not ours to read).
        ``private``: for their owner alone; else with the permissions that new folders get here (the umask's)."""

    def rename(source: str, target: str) -> None:
        """Atomically replace ``target``.  Durable after ``sync_folder`` of the parent(s)."""

    def restore(path: str, modified_ns: int, mode: int) -> None:
        """Set a file's modification time and permissions.  A value of 0 leaves that one unchanged."""

    def unlink(path: str) -> None:
        """Remove a file's name.  Raises NotFound.  Durable after ``sync_folder``."""

    def remove_tree(path: str) -> None:
        """Remove a folder with everything in it; fine if it is missing.  Never follows links."""

    def sync_folder(path: str) -> None:
        """fsync the folder: names made, renamed and removed in it are durable.  Raises SyncFailed."""

    def space(path: str) -> Space:
        """Total and free bytes of the file system that holds ``path``."""

    def write_in_place(path: str) -> None:
        """Ask a file system that copies on write to overwrite the future files of this folder in place, so that they
        can change on a full disk.  Such files must carry checksums of their own.  Raises DiskError if a file system
        that could do it refuses."""

    def boot_id() -> str:
        """
        An id of this boot of the machine, usable in a file name.  When it changes, the kernel's cache has been lost.
        "" where the system does not tell.
        """

    def lock(path: str, private: bool = True) -> IDiskLock:
        """Take the exclusive lock file ``path`` (made if missing, ``private`` as in :meth:`make_folders`) without
        waiting.  Raises Locked."""


class ISharedSync(Interface):
    """A disk that may be able to sync many files for the price of one."""

    def sync_together(files: Sequence[IDiskFile]) -> bool:
        """
        Sync several files at once.  True means that each is durable, as after
        :meth:`IDiskFile.sync`.  After False the caller must sync each.  Raises SyncFailed.
        """

    def sync_folders_together(paths: Sequence[str]) -> bool:
        """Sync several folders at once.  After False the caller must call :meth:`IDisk.sync_folder` for each.
        Raises DiskError.
        """


class IWriteBack(Interface):
    """A disk that can write out many files in one sweep, so that their syncs find little to do."""

    def write_back(folder: str) -> None:
        """Write out the file system of a folder, if that is quick.  It promises nothing, and raises nothing."""


class ISharedMemory(Interface):
    """Memory that other processes of the same user can read."""

    address = Attribute("A str by which they find it.  Nobody can guess it.")

    view = Attribute("All of it, as a writable memoryview.  Only pages that were written take memory.")

    def close() -> None:
        """Withdraw the memory's address, so that no further process can map it.  It is freed with its last view, in any
        process.
        """


class ISharedCounter(Interface):
    """A value that shows other processes that something has changed."""

    address = Attribute("A str by which they find it.")

    def move() -> None:
        """Give it a value that it never had.  Any thread may call this, also after :meth:`close`."""

    def close() -> None:
        """End it."""


class ICounterReader(Interface):
    """Another process's :class:`ISharedCounter`."""

    def read() -> bytes | None:
        """Its present value.  None once it was closed, or its process has ended."""

    def close() -> None:
        """Stop reading it."""


class IMachine(Interface):
    """The resources that processes on one machine share for short-circuit I/O (doc/adr/short-circuit.md).  Only some
    disks can be adapted to this interface.  No call waits for a disk, so all may be made on the reactor thread.
    """

    def share_memory(length: int) -> ISharedMemory:
        """Create a region of shared memory.  Raises DiskError."""

    def map_memory(address: str) -> memoryview:
        """Map another process's shared memory, read-only.  The address may come from anybody.  Raises DiskError."""

    def share_counter() -> ISharedCounter:
        """Create a counter that the processes of all users can read.  Raises DiskError."""

    def open_counter(address: str) -> ICounterReader:
        """Open another process's counter.  The address may come from anybody.  Raises DiskError."""

    def disk_of(server: str) -> IDisk:
        """The disk through which the files of this local chunk server can be opened."""
