"""The state of an open file and of its handles.  dfs.mount.files changes it."""

from attrs import Factory, define

from dfs.client.errors import LocalFileError
from dfs.client.remote_file import RemoteFile
from dfs.mount.early_upload import EarlyUpload
from dfs.mount.inodes import Inode
from dfs.mount.local_copy import CopyFolder, LocalCopy
from dfs.mount.pace import Pace
from dfs.protocol.values import Draft, StoreReason
from dfs.runtime.locks import Lock


class Unwanted(LocalFileError):
    """A store has stopped before its commit, because the file is being removed."""


@define(eq=False)
class OpenFile:
    """The state that all open handles of one inode share.  The flags describe the changes since the file was last
    stored.

    :ivar stored: the size of the stored version.
    :ivar checked_at: when its name was last seen to be that of a regular file, by the reactor's clock.
    :ivar early_from: the offset from which an early upload may begin.  None after one has failed.
    :ivar writers: the processes that changed it; ``thread`` is the thread that did so last.
    :ivar drafters: the processes that wrote the stored version, if that is a draft of this open file.
    :ivar changers: how many handles have changed it so far.  ``stored_changers`` is that number at the last store.
    :ivar pace: None while there is nothing to store unasked.
    :ivar is_refused: the user was told that an unasked store was refused.
    :ivar is_emptied: O_TRUNC is the only change.
    :ivar is_nameless: its name was gone already at its ``open``.  If its first change empties it, it is a new file.
    :ivar error: the number with which it failed for good.
    :ivar losses: how many appends were given up.
    :ivar fence: the changes were made under the locks of this holder, and are stored only while it has them.
    """

    inode: Inode
    stored: int
    checked_at: float
    handles: set[Handle] = Factory(set)
    copy: LocalCopy | None = None
    early: EarlyUpload | None = None
    early_from: int | None = 0
    writers: set[int] = Factory(set)
    thread: int | None = None
    drafters: set[int] = Factory(set)
    changers: int = 0
    stored_changers: int = 0
    pace: Pace | None = None
    is_refused: bool = False
    is_appended: bool = True
    is_emptied: bool = False
    is_nameless: bool = False
    error: int = 0
    losses: int = 0
    fence: int = 0

    @property
    def authors(self) -> set[int]:
        """The processes whose ``close`` makes an ordinary version of the file."""
        return self.writers or self.drafters

    @property
    def is_blank(self) -> bool:
        """Whether its only change is that ``open`` has created or emptied it."""
        inode = self.inode
        return inode.is_dirty and not inode.size and (self.is_emptied or not inode.version)

    @property
    def unsent(self) -> int:
        """The changed bytes that the cluster does not have yet."""
        if self.copy is None or not self.inode.is_dirty or self.inode.is_removed:
            return 0
        return self.copy.changed_length - (self.early.sent - self.early.start if self.early else 0)

    @property
    def is_freed(self) -> bool:
        """Whether its early upload is the only copy of some written bytes."""
        return self.copy is not None and self.copy.is_freed

    def local_copy(self, folder: CopyFolder) -> LocalCopy:
        """Its local copy.  If it has none, that is made in this folder."""
        if self.copy is None:
            self.copy = LocalCopy(folder, self.inode.name, self.stored)
        return self.copy

    def draft(self, reason: StoreReason) -> Draft | None:
        """How the next store is marked.  After the first change through another ``open`` it supersedes no draft, so
        that the past keeps the state from before that.
        """
        continues = bool(self.drafters) and self.changers == self.stored_changers
        return Draft(reason, continues) if continues or reason is not StoreReason.CLOSED else None

    def check_wanted(self) -> None:
        """Raises Unwanted if the file is being removed.  A commit is never cancelled: it might arrive all the same.

        An upload with freed bytes goes on until the name is gone, because the removal may fail.
        """
        if self.inode.is_removed or (self.inode.dentry.removals and not self.is_freed):
            raise Unwanted(f"{self.inode.name!r} is being removed")


@define(eq=False)
class Handle:
    """
    The handle of one ``open`` call, with its own read-ahead.

    :ivar is_direct: its reads and writes go past the kernel's cache.
    :ivar is_synced: it was opened with O_SYNC or O_DSYNC.
    :ivar losses: those of the file that this handle was told of.
    """

    file: OpenFile
    reads: bool
    writes: bool
    is_direct: bool
    reader: RemoteFile | None
    losses: int
    is_synced: bool = False
    has_changed: bool = False
    lock: Lock = Factory(Lock)

    @property
    def is_idle(self) -> bool:
        """Whether its ``close`` has nothing to store, and can end no lock."""
        file = self.file
        inode = file.inode
        is_stored = inode.version and not (inode.is_dirty or file.drafters or file.error or file.copy or file.early)
        return bool(is_stored and not (self.writes or inode.dentry.was_locked or inode.dentry.lock.locked))

    def for_change(self) -> OpenFile:
        """Note that the file is about to be changed through this handle, and return it."""
        self.file.changers += not self.has_changed
        self.has_changed = True
        return self.file
