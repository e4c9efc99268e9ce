"""Checks a metadata server's data folder, and words each fatal error as one message that says what to do.

The data folder is opened once and closed again before twistd forks, while the user can still be told: a folder of
another server or cluster, damage, a second process, a store of another engine.  The same code opens it for good a
moment later.  A new folder is not founded here.
"""

from contextlib import closing

from twisted.internet.error import CannotListenError
from twisted.python.failure import Failure

from dfs.disk import failed_sync
from dfs.disk.errors import DiskError, Locked, ReadOnly, SyncFailed
from dfs.disk.interfaces import IDisk, IDiskLock
from dfs.disk.preallocation import make_folder_for_reserves
from dfs.kv.errors import MarkerLost, StoreCorrupt, StoreError, StoreFailed
from dfs.metaserver.apply.table import NotUnderstood
from dfs.metaserver.cluster import ballast
from dfs.metaserver.cluster.store_growth import convert_at_start
from dfs.metaserver.config import MetaConfig
from dfs.metaserver.damaged_tables import TablesLost, open_machine
from dfs.raft.core import OtherHistory
from dfs.raft.errors import RaftError, StorageCorrupt, StorageFailed, WrongCluster
from dfs.raft.storage.identity import Identity, check_identity, check_members
from dfs.raft.storage.segment import NoSpace
from dfs.raft.storage.storage import open_storage
from dfs.runtime.daemon import UnusableFolder
from dfs.runtime.disk_names import disk_of
from dfs.runtime.errors import SettingError
from dfs.runtime.supervisor import ExitCause


class Removed(Exception):
    """Stops a member that was removed from the cluster."""


class OtherFolder(Exception):
    """Stops a member that the others know by another data folder."""


class FolderGone(Exception):
    """The folder was unmounted, moved or deleted while the server ran."""


NO_COPY = (
    "no other member has the tables, and nothing was deleted. `dfs serve` makes them anew from their backup, or asks "
    "for `dfs serve --recover` if that may lose changes; without `dfs serve`, see `dfs manual by-hand messages`"
)
REPLACING = "`dfs manual by-hand remove-or-replace-a-metadata-server`"
OTHERS_GO_ON = f"any other members go on without it; see {REPLACING}"
REBOOT = "check the disk; unless you replace that, reboot the machine before this server can start again"

#: First match wins: the class, and what to do about it.
ADVICE: tuple[tuple[type[BaseException], str], ...] = (
    (Removed, "its folder cannot be used again; to rejoin, give it a new name and an empty folder"),
    (OtherFolder, f"mount its disk and start it again; if the folder is lost, see {REPLACING}"),
    (OtherHistory, "the other members were put back to an older state; keep its folder, and see `dfs status`"),
    (FolderGone, f"mount its disk and start the server again; if the folder is lost, see {REPLACING}"),
    (CannotListenError, "stop the program that uses the port, or with twistd choose another --listen"),
    (Locked, "stop it, or choose another folder"),
    (ReadOnly, "make the folder writable for this user, or choose another one"),
    (
        WrongCluster,
        "check that this is the right disk, and with twistd check --key-file, --node-id, --peers and --data",
    ),
    (NoSpace, "free some room on its disk"),
    (StorageCorrupt, OTHERS_GO_ON),
    (StorageFailed, "check the disk, then start the server again; a majority has what it acknowledged"),
    (MarkerLost, OTHERS_GO_ON),
    (TablesLost, NO_COPY),
    (StoreCorrupt, "check the disk; its next start replaces the tables, or says what to do"),
    (StoreFailed, "check the disk, then start the server again; a majority has what it acknowledged"),
    (StoreError, "see `dfs manual by-hand messages`"),
    (DiskError, "check the disk and the folder's permissions, then start the server again"),
    (NotUnderstood, "upgrade this server to the version of the others"),
)


def is_foreseen(failure: Failure) -> bool:
    """Whether a failure is of an expected kind, which needs no traceback in the log."""
    return any(isinstance(failure.value, cls) for cls, _ in ADVICE)


def _is_failed_sync(error: BaseException | None) -> bool:
    """Whether a failed sync caused this error.  Its mark refuses every start until a reboot."""
    return error is not None and (isinstance(error, SyncFailed) or _is_failed_sync(error.__cause__))


def exit_cause(error: BaseException | None) -> ExitCause:
    """Classify a fatal error for the server's supervisor."""
    if _is_failed_sync(error):  # a reboot may cure it
        return ExitCause.OTHER
    match error:
        case Removed():
            return ExitCause.WAS_REMOVED
        case OtherHistory():
            return ExitCause.OTHER_HISTORY
        case StorageCorrupt() | MarkerLost():
            return ExitCause.DAMAGED_FOLDER
    return ExitCause.OTHER


def fatal_message(node: str, folder: str, failure: Failure, happens: str = "stops") -> str:
    """The message that explains a fatal error, for the log and standard error."""
    error = failure.value
    reason = (str(error) or type(error).__name__).rstrip(".")
    if isinstance(error, Locked):
        reason = f"{folder} is in use by another process"
    if failed_sync.STEM in reason:  # the refusal names the mark, and says what to do
        return f"{node} {happens}: {reason}"
    if _is_failed_sync(error):
        return f"{node} {happens}: {reason}; {REBOOT}"
    is_of_disk = isinstance(error, (FolderGone, StorageFailed, StoreFailed, DiskError))
    if disk_of(node) and is_of_disk and not isinstance(error, (Locked, ReadOnly)):
        return f"{node} {happens}: {reason}; check its disk, and leave `dfs serve` running"
    for cls, advice in ADVICE:
        if isinstance(error, cls):
            return f"{node} {happens}: {reason}; {advice}"
    return f"{node} {happens}: {type(error).__name__}: {reason}; its log has the traceback, its data is in {folder}"


def lock_folder(disk: IDisk, folder: str) -> IDiskLock:
    """Create the data folder if it is new, and lock it against other processes.  On a full disk, release the ballast
    for the start.  Blocks; raises DiskError.
    """
    make_folder_for_reserves(disk, folder)
    lock = disk.lock(f"{folder}/LOCK")
    try:
        ballast.before_start(disk, folder)
    except DiskError:
        lock.release()
        raise
    return lock


def check_folder(config: MetaConfig, disk: IDisk) -> None:
    """Raise SettingError with advice if the server could not open its data folder.  Blocks."""
    try:
        _check_foreign(disk, config.folder)
        lock = lock_folder(disk, config.folder)
        try:
            if disk.exists(f"{config.folder}/raft/identity"):
                _check_log(config, disk)
            if disk.exists(f"{config.folder}/tables"):
                with closing(open_machine(config, disk)) as machine:
                    convert_at_start(config, machine)
        finally:
            lock.release()
    except (DiskError, RaftError, StoreError) as error:
        message = fatal_message(config.node, config.folder, Failure(), "cannot start")
        raise UnusableFolder(message, exit_cause(error)) from None


def _check_foreign(disk: IDisk, folder: str) -> None:
    """
    Refuse a folder with foreign files, such as a chunk server's folder or a home directory.  Raises SettingError,
    DiskError.
    """
    names = set(disk.list_folder(folder)) - {"LOCK"} if disk.exists(folder) else set()
    if names and not names & {"raft", "tables"}:
        raise SettingError(
            f"{folder} is not empty ({min(names)}) and is not a metadata server's folder: choose an empty folder"
        )


def _check_log(config: MetaConfig, disk: IDisk) -> None:
    founder = Identity(config.node, config.cluster_id, bytes(16), config.raft().founding_payload())
    storage = open_storage(disk, f"{config.folder}/raft", founder)
    try:
        check_identity(storage.identity, config.node, config.cluster_id)
        check_members(storage.identity, config.peers, storage.membership_changed or config.join)
    finally:
        storage.close()
