"""The one interface to the operating system's files.

All calls block: they run on a thread of :class:`dfs.runtime.interfaces.IThreads`,
never on the reactor thread.  Paths are absolute ``str``.  Offsets and lengths
are bytes.  Nothing is durable until the ``sync`` that its docstring names.

Two providers: ``dfs.disk.real.RealDisk`` (the kernel) and
``dfs.simulation.world.disk.SimulatedDisk`` (which forgets what was not synced).
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import field, frozen
from zope.interface import Attribute, Interface


@frozen
class Space:
    """Bytes of the file system that holds a path; ``free`` is what we may use: 0 without inodes, for then it takes no
    new file.  ``for_root`` is what the file system keeps for root besides, if this process is root."""

    total: int
    free: int
    has_inodes: bool = True
    for_root: int = 0

    @property
    def writable(self) -> int:
        """The bytes that can be written in an emergency."""
        return self.free + self.for_root


@frozen
class FileStat:
    """``length`` in bytes, ``modified`` as wall time in seconds (for display and
    for noticing a changed local file; never for decisions between nodes).  ``is_stream``: a pipe, socket or device,
    which has no bytes at an offset and may keep whoever opens it waiting.  ``modified_ns`` is exact; ``mode`` are the
    permission bits; both are 0 where the disk has none.  ``device`` and ``inode`` together tell one folder from
    another.  ``links`` counts the names of a file.  ``allocated`` are the bytes that it takes on the disk: fewer than
    its length if it has holes, more if space is reserved for it."""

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
    """An open file.  ``pread`` and ``pwrite`` of ranges that do not overlap may run on several threads at once; of all
    else, and of anything beside ``truncate`` or ``close``, there is one at a time."""

    path = Attribute("The absolute path it was opened with, a str.")

    def size() -> int:
        """Length in bytes now."""

    def pread(length: int, offset: int) -> bytes:
        """At most ``length`` bytes from ``offset``; short only at the end of the file."""

    def pwrite(pieces: Sequence[bytes | memoryview | bytearray], offset: int) -> int:
        """Write all pieces one after the other from ``offset``; return the bytes written.

        All of them are written or an error is raised; after an error any prefix may be there.
        Not durable before :meth:`sync`.
        """

    def allocate(length: int) -> None:
        """Reserve space up to ``length`` without changing the size; raise DiskFull at once if there is none."""

    def truncate(length: int) -> None:
        """Cut or extend with zeros.  Not durable before :meth:`sync`."""

    def punch_hole(length: int, offset: int) -> bool:
        """Give the space of whole pages within the file back to the file system.  The length stays, and the range
        reads as anything.  Returns False, and changes nothing, where that would not free the space.

        Not durable before :meth:`sync`, but any part of it may reach the disk before earlier writes do.  It may raise
        DiskFull, because a hole splits an extent.  Only dfs.erasing.unlink calls this.
        """

    def sync() -> None:
        """fdatasync: when it returns, bytes and length are durable (the *name* is not:
        see :meth:`IDisk.sync_folder`).  Raises SyncFailed, which is final for this file."""

    def bypass_cache(bypasses: bool = True) -> None:
        """A hint: what is written from now on will not be read soon, so it need not stay in the system's memory.
        False takes the hint back."""

    def begin_writeback(length: int, offset: int) -> None:
        """Have the system begin to write a range to the disk, so that the next :meth:`sync` finds less to do.  Promises
        nothing and raises nothing: an error that it meets fails that :meth:`sync`."""

    def distrust_cache() -> None:
        """From now on :meth:`pread` of this open file reads the disk, and not the system's copy in memory.  Whatever
        proves that bytes are stored calls this first.  A disk has a memory of its own, which this does not reach."""

    def close() -> None:
        """Release the file; idempotent.  Syncs nothing."""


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
        """True for a file or a folder."""

    def list_folder(path: str) -> list[str]:
        """Names (not paths) in sorted order."""

    def make_folders(*paths: str, private: bool = True) -> None:
        """Make the folders and their missing parents, and sync each parent that changed, once.  Fine if one exists:
        then its name is synced, since who made it may have been killed before (unless its parent is not ours to read).
        ``private``: for their owner alone; else with the permissions that new folders get here (the umask's)."""

    def rename(source: str, target: str) -> None:
        """Atomically replace ``target``.  Durable after ``sync_folder`` of the parent(s)."""

    def restore(path: str, modified_ns: int, mode: int) -> None:
        """Give a file the time of its last change and the permissions that it had elsewhere; 0 leaves them alone."""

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
        Sync several files of one file system at once.  True means that each is durable, as after
        :meth:`IDiskFile.sync`.  After False the caller must sync each.  Raises SyncFailed.
        """

    def sync_folders_together(paths: Sequence[str]) -> bool:
        """Like :meth:`sync_together`, in place of :meth:`IDisk.sync_folder`.  Raises DiskError."""


class ISharedMemory(Interface):
    """Memory that other processes of the same user can read."""

    address = Attribute("A str by which they find it.  Nobody can guess it.")

    view = Attribute("All of it, as a writable memoryview.  Only pages that were written take memory.")

    def close() -> None:
        """Nobody finds it any more.  It ends with the last view of it, in whichever process."""


class IMachine(Interface):
    """What the processes of one machine can share (doc/adr/short-circuit.md).  A disk can be adapted to it, or cannot.
    No call waits for a disk, so all may be made on the reactor thread."""

    def share_memory(length: int) -> ISharedMemory:
        """Create a region of shared memory.  Raises DiskError."""

    def map_memory(address: str) -> memoryview:
        """A read-only view of shared memory.  The address may come from anybody.  Raises DiskError."""

    def disk_of(server: str) -> IDisk:
        """The file system in which the paths of this chunk server lie."""
