"""Opens or bootstraps a member's folder, checks its identity, and reconciles its log with the state machine.

After a crash the state machine may be behind the log, and then replays it.  It may also be ahead of the log, if a
snapshot was installed and the log was not yet restarted.  The snapshot is recorded before the switch, so a state
machine that is ahead without such a record means that the log or the tables were replaced.

No crash leaves the state machine behind the *start* of the log, because the log is compacted only up to what is durable
in the tables.  If it is, the tables were lost.  The member then votes and stores entries while it waits for a snapshot,
unless it is the only voter.  A new log beside existing tables is refused, because the member could vote twice.
"""

from attrs import frozen
from twisted.logger import Logger

from dfs.disk.interfaces import IDisk
from dfs.raft.codec import CodecError
from dfs.raft.config import NodeConfig
from dfs.raft.core import CoreHalted, RaftCore
from dfs.raft.core.types import Configuration, LogView, SnapshotMark
from dfs.raft.errors import StorageCorrupt
from dfs.raft.interfaces import IStateMachine
from dfs.raft.membership import decode_configuration
from dfs.raft.storage.identity import FILE_NAME as IDENTITY_NAME
from dfs.raft.storage.identity import Identity, check_identity, check_members
from dfs.raft.storage.storage import LogStorage, open_storage
from dfs.runtime.interfaces import ISerialExecutor, Runtime

_log = Logger()


@frozen
class OpenedMember:
    """A member's state as it was found on disk at the start.  ``durable_index`` is that of the state machine.

    :ivar base: the configuration as of the log's boundary.
    :ivar installed: the one that the snapshot brought which the state machine is at, where the log does not reach.
    """

    storage: LogStorage
    view: LogView
    applied: SnapshotMark
    durable_index: int
    base: Configuration
    installed: Configuration | None = None

    def core(self, config: NodeConfig, runtime: Runtime) -> RaftCore:
        """
        Build the Raft core from the stored state.  Raises StorageCorrupt where what is on disk contradicts itself.
        """
        try:
            return RaftCore(
                config.core_config(),
                self.storage.hard_state,
                self.view,
                runtime.random,
                configuration=self.base,
                applied=self.applied,
                installed=self.installed,
                commit=self.storage.commit_index,
            )
        except (CoreHalted, CodecError) as error:
            raise _contradiction(str(error)) from error


async def open_member(
    config: NodeConfig,
    runtime: Runtime,
    disk: IDisk,
    folder: str,
    machine: IStateMachine,
    log_executor: ISerialExecutor,
    apply_executor: ISerialExecutor,
) -> OpenedMember:
    """Open a member's folder, or create its log if it is new.  Raises WrongCluster, StorageCorrupt, StorageFailed or
    Locked, and then leaves nothing open.
    """
    applied: SnapshotMark = await apply_executor.run(machine.applied)
    if applied.index and not await log_executor.run(disk.exists, f"{folder}/{IDENTITY_NAME}"):
        raise StorageCorrupt(
            f"{folder} holds no log, but the tables beside it end at entry {applied.index}: the log and its votes were "
            "lost. This member must not vote again under its name; see `dfs manual by-hand` to replace it."
        )
    cluster = config.cluster_id or config.founding().cluster
    founder = Identity(config.node, cluster, runtime.entropy(16), config.founding_payload())
    storage: LogStorage = await log_executor.run(
        open_storage,
        disk,
        folder,
        founder,
        config.segment_length,
        config.spare_length,
    )
    storage.is_slight = machine.is_slight
    storage.machine_reserved = lambda: machine.reserved
    try:
        check_identity(storage.identity, config.node, config.cluster_id)
        check_members(storage.identity, config.members, storage.membership_changed or config.join)
        durable: int = await apply_executor.run(machine.durable_index)
        return _opened(storage, await log_executor.run(storage.view), applied, durable)
    except Exception:
        await log_executor.run(storage.close)
        raise


def _opened(storage: LogStorage, view: LogView, applied: SnapshotMark, durable: int) -> OpenedMember:
    try:
        base = _base(storage)
        opened = OpenedMember(storage, view, applied, durable, base, _installed(storage, view, applied))
    except CodecError as error:
        raise _contradiction(str(error)) from error
    if applied.index < view.boundary.index:
        last = decode_configuration(view.configurations[-1].payload) if view.configurations else base
        if last.voters == (storage.identity.node,):
            raise StorageCorrupt(
                f"the state machine ends at entry {applied.index}, before the log begins ({view.boundary.index}): its "
                "store was lost, and there is no other voter to fetch it from. Restore the store from a backup."
            )
        _log.error(
            "the tables end at entry {applied}, before the log begins ({base}): this member waits for a snapshot",
            applied=applied.index,
            base=view.boundary.index,
        )
    return opened


def _base(storage: LogStorage) -> Configuration:
    """The configuration at the start of the log: the one stored there, else the founders', else an empty one for a
    member that has just joined.
    """
    payload = storage.configuration or storage.identity.configuration
    return decode_configuration(payload) if payload else Configuration((), cluster=storage.identity.cluster_id)


def _installed(storage: LogStorage, view: LogView, applied: SnapshotMark) -> Configuration | None:
    """The configuration of an installed snapshot that the log does not cover yet, as after a crash.  None if the log
    covers the state machine.
    """
    if applied.index <= view.boundary.index or _term(view, applied.index) == applied.term:
        return None
    payload = storage.brought_by(applied)
    if not payload:
        raise _contradiction(
            f"the state machine is at entry {applied.index}/{applied.term}, which the log does not hold and no "
            "snapshot brought"
        )
    return decode_configuration(payload)


def _term(view: LogView, index: int) -> int | None:
    """The term of an entry after the boundary."""
    if index > view.last_index:
        return None
    return [term for first, term in ((view.boundary.index, view.boundary.term), *view.runs) if first <= index][-1]


def _contradiction(reason: str) -> StorageCorrupt:
    return StorageCorrupt(f"this member's data on disk contradicts itself: {reason}. Keep the folder for inspection.")
