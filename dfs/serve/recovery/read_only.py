"""`dfs serve --read-only`: serve what some disks hold, and change nothing on them.

The newest member's folder is copied to a private temporary folder, and the copy becomes the only voter.  The chunk
servers keep the writes of their start in memory (:mod:`dfs.disk.overlay`).  All servers get ports that the cluster does
not know, and no lock is taken.  So the cluster may run beside them, and no second history arises on its disks.
"""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress

from attrs import evolve, frozen

from dfs.client.api import ClientOptions, connect
from dfs.client.errors import DFSError
from dfs.disk import failed_sync
from dfs.disk.errors import DiskError, DiskFull, NotFound
from dfs.disk.interfaces import IDisk
from dfs.disk.overlay import OverlayDisk
from dfs.health import Health
from dfs.kv.engines import AUTO
from dfs.kv.errors import StoreError
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.config import open_tables
from dfs.metaserver.damaged_tables import can_be_opened, was_damaged
from dfs.metaserver.lineage_file import read_file, read_member
from dfs.protocol.lineage import Lineage
from dfs.protocol.security.logins import Login, admin_login
from dfs.protocol.security.ring import Ring
from dfs.protocol.values import NodeState
from dfs.raft.config import FEATURE_LEVEL
from dfs.raft.core.types import HardState, SnapshotMark
from dfs.raft.errors import RaftError, StorageCorrupt
from dfs.raft.membership import Configuration, encode_configuration
from dfs.raft.storage.identity import Identity
from dfs.raft.storage.storage import Write, open_storage
from dfs.raft.survivor import LogEnd, go_on_alone, log_end
from dfs.runtime.address import Address
from dfs.runtime.concurrency import pause
from dfs.runtime.disk_names import CHUNKS, METADATA, member_name
from dfs.runtime.errors import CommandFailed, DeadlineExceeded
from dfs.runtime.interfaces import Runtime
from dfs.runtime.timeout import deadline
from dfs.serve import namesakes, network
from dfs.serve.contents import FolderContents, read_folder
from dfs.serve.disk import HANGS_AFTER
from dfs.serve.folder_trouble import Cause, Trouble
from dfs.serve.launching import STOP_TIMEOUT, IKeyFile, ILauncher, Start
from dfs.serve.machine import ServeOptions
from dfs.serve.record import DiskRecord
from dfs.serve.recovery.bases import choose_base
from dfs.serve.servers import GATEWAY, GatewayAddresses
from dfs.serve.system import Folder, ISystem

POLL_INTERVAL = 0.1
COPY_LENGTH = 1 << 20
MAX_TRIES = 20
"""To copy a member that runs."""

COUNT_TIMEOUT = 30.0
"""Seconds after which a start is announced although a disk is still being opened, or the leader still counts."""


@frozen
class NamedDisk:
    """A disk that `dfs serve --read-only` serves.

    :ivar is_plain: see FolderContents.
    :ivar folder_name: of its member, or of the folder that --from names.
    """

    path: str
    folder: Folder
    record: DiskRecord
    is_plain: bool
    folder_name: str = METADATA

    @property
    def member_folder(self) -> str:
        return f"{self.folder.root}/{self.folder_name}"


@frozen
class Member:
    disk: NamedDisk
    end: LogEnd
    is_sound: bool
    lineage: Lineage | None


def newest_first(members: Sequence[Member]) -> list[Member]:
    """Sort members in the order in which they are tried: those with sound tables first, and among them the newest."""
    left = sorted(members, key=lambda each: (each.end.term, each.end.index), reverse=True)
    found = []
    while left:
        found.append(left.pop(choose_base([each.lineage for each in left], Lineage()).index))
    return sorted(found, key=lambda each: not each.is_sound)


def inspect(disk: NamedDisk) -> Member:
    """Read the end of the log and the lineage of a disk's member, which may be running.  Blocks.  Raises RaftError,
    DiskError.
    """
    for _ in range(MAX_TRIES - 1):
        with suppress(StorageCorrupt, NotFound):  # a log that is being written may look so
            return _inspect(disk)
    return _inspect(disk)


def _inspect(disk: NamedDisk) -> Member:
    files = disk.folder.files
    folder = disk.member_folder
    end = log_end(OverlayDisk(files), f"{folder}/raft")
    member = read_member(OverlayDisk(files), folder)
    return Member(disk, end, not was_damaged(files, folder), member.logged if member else None)


def _is_cut_short(disk: NamedDisk, end: SnapshotMark) -> bool:
    """Whether tables with this end had reached further at their last sync.  Blocks."""
    synced = read_file(OverlayDisk(disk.folder.files), disk.member_folder)
    return synced is not None and synced.index > end.index


# ---- the copy


def copy_member(
    disk: NamedDisk, scratch: IDisk, target: str, name: str, is_stopping: Callable[[], bool], has_log: bool = True
) -> None:
    """Copy a disk's member to ``target``, and make the copy the only voter, under this name.  Blocks.  Raises
    RaftError, DiskError, StoreError.

    The original may run.  The log is copied after the tables, so it has all that they lack.

    :param has_log: False to give the copy a new log, which begins where its tables end.
    """
    _copy_tables(disk, scratch, target, is_stopping)
    if not has_log:
        _begin_log(scratch, target, name, bytes.fromhex(disk.record.cluster))
        return
    for left in reversed(range(MAX_TRIES)):
        try:
            scratch.remove_tree(f"{target}/raft")
            found = dict(_versions(disk.folder.files, disk.member_folder, "raft"))
            for path in sorted(found, key=lambda path: ("/log-" in path, path)):
                _copy_file(disk, scratch, target, path, is_stopping)
            go_on_alone(scratch, f"{target}/raft", name, b"")
            return
        except StorageCorrupt, NotFound:
            if not left or is_stopping():
                raise


def tables_end(disk: NamedDisk, scratch: IDisk, target: str, is_stopping: Callable[[], bool]) -> SnapshotMark:
    """Return the last entry that a disk's tables have applied.  They are copied to ``target`` for that, because opening
    them writes.  Blocks.  Raises DiskError, StoreError.
    """
    if not can_be_opened(disk.folder.files, disk.member_folder):
        raise DiskError(f"{disk.member_folder}/tables", "they are missing or damaged")
    _copy_tables(disk, scratch, target, is_stopping)
    end = _applied(scratch, target, bytes.fromhex(disk.record.cluster))
    if not end.index:
        raise DiskError(f"{disk.member_folder}/tables", "they are empty")
    return end


def _copy_tables(disk: NamedDisk, scratch: IDisk, target: str, is_stopping: Callable[[], bool]) -> None:
    """Replace ``target`` by a folder with a copy of the tables.  The copy is what a kill would have left at one moment,
    because a pass has found no file changed.
    """
    scratch.remove_tree(target)
    copied: dict[str, tuple[int, float, int]] = {}
    for _ in range(MAX_TRIES):
        with suppress(NotFound):
            if (found := dict(_versions(disk.folder.files, disk.member_folder, "tables"))) == copied:
                return
            for path in copied.keys() - found.keys():
                scratch.unlink(f"{target}/{path}")
                del copied[path]
            for path in [path for path, version in found.items() if copied.get(path) != version]:
                _copy_file(disk, scratch, target, path, is_stopping)
                copied[path] = found[path]
    raise DiskError(f"{disk.member_folder}/tables", "they are missing, or change faster than they can be copied")


def _copy_file(disk: NamedDisk, scratch: IDisk, target: str, path: str, is_stopping: Callable[[], bool]) -> None:
    scratch.make_folders(f"{target}/{path}".rpartition("/")[0])
    with closing(disk.folder.files.open(f"{disk.member_folder}/{path}", writable=False)) as old:
        with closing(scratch.open(f"{target}/{path}", create=True)) as new:
            new.truncate(0)
            while not is_stopping() and (piece := old.pread(COPY_LENGTH, offset := new.size())):
                new.pwrite([piece], offset)


def _applied(scratch: IDisk, target: str, cluster: bytes) -> SnapshotMark:
    with closing(open_tables(scratch, f"{target}/tables", AUTO)) as tables:
        return MetadataMachine(tables, cluster).applied()


def _begin_log(scratch: IDisk, target: str, name: str, cluster: bytes) -> None:
    mark = _applied(scratch, target, cluster)
    alone = encode_configuration(Configuration((name,), cluster=cluster, level=FEATURE_LEVEL))
    incarnation = bytes(16)  # no other member ever meets this one
    with closing(open_storage(scratch, f"{target}/raft", Identity(name, cluster, incarnation, b""))) as log:
        log.write(Write(HardState(mark.term), mark, reset_configuration=alone))
    go_on_alone(scratch, f"{target}/raft", name, b"")


def _versions(files: IDisk, root: str, folder: str) -> Iterator[tuple[str, tuple[int, float, int]]]:
    """Yield each file below a folder with its length and modification time, which change when it is written."""
    for name in files.list_folder(f"{root}/{folder}"):
        found = files.stat(f"{root}/{folder}/{name}")
        if found.is_folder:
            yield from _versions(files, root, f"{folder}/{name}")
        elif not name.startswith(failed_sync.STEM):
            yield f"{folder}/{name}", (found.length, found.modified, found.modified_ns)


def _no_space(target: str) -> CommandFailed:
    message = f"there is no space for a copy of the metadata in {target}"
    return CommandFailed(message, "set TMPDIR to a folder with more")


# ---- the servers


class ReadOnlyCluster:
    """Runs a copied member, read-only chunk servers and a gateway.  No server is restarted.  If the member or the
    gateway ends, all end.

    :ivar disks: those that are served.
    :ivar source: the path of the disk whose metadata is served.
    :param signals: gets an element when it is time to stop.
    """

    def __init__(
        self,
        options: ServeOptions,
        system: ISystem,
        launcher: ILauncher,
        runtime: Runtime,
        signals: Sequence[int],
        log: Callable[[str], None],
    ) -> None:
        self.disks: list[NamedDisk] = []
        self.source = ""
        self._options = options
        self._system = system
        self._launcher = launcher
        self._runtime = runtime
        self._signals = signals
        self._log = log
        self._host = options.address or network.LOOPBACK
        self._key = b""
        self._key_path = ""
        self._meta = ""
        self._starts: list[Start] = []  # the member is the first

    @property
    def login(self) -> Login:
        return evolve(admin_login(self._key), meta=(self._meta,))

    async def find_disks(self) -> None:
        """Read the named folders, and find the disks to serve and the cluster's key.  Raises CommandFailed."""
        found = await self._with_disk_of_base([await self._read_folder(path) for path in self._options.folders])
        messages = []
        for seen in found:
            if seen.folder is None or seen.record is None or seen.record.is_retired:
                messages.append(f"{seen.path} {seen.problem or 'is no disk of a cluster'}")
            elif clone := next((each for each in self.disks if each.record.name == seen.record.name), None):
                messages.append(f"{seen.path} holds the same disk as {clone.path}")
                first = next(each for each in found if each.path == clone.path)
                if namesakes.are_different(first.identity, seen.identity):
                    message = f"{clone.path} and {seen.path} are different disks with the same name"
                    raise CommandFailed(message, "name one of them at a time; each may have files of its own", 2)
                if clone.path != seen.path:
                    raise CommandFailed(messages[-1], "name only the one that you want to read", 2)
            else:
                self.disks.append(NamedDisk(seen.path, seen.folder, seen.record, seen.is_plain))

        for other in (each for each in self.disks if each.record.cluster != self.disks[0].record.cluster):
            message = f"{self.disks[0].path} and {other.path} belong to different clusters"
            raise CommandFailed(message, "name the disks of one cluster", 2)

        keys = [seen.key for seen in found if seen.key]
        if not keys:
            messages += [Trouble(Cause.NO_KEY).message(each.path) for each in self.disks]
            raise CommandFailed("; ".join(messages), "", 2)
        self._key = max(keys, key=lambda key: Ring.decode(key).version)
        for message in messages:
            self._log(message)

    async def _with_disk_of_base(self, named: list[FolderContents]) -> list[FolderContents]:
        """Add the disk that --from lies on to the ``named`` ones.  It need not be on the command line, and replaces its
        clone.
        """
        base = self._options.base
        for path in (base, os.path.dirname(base)) if base else ():
            own = next((seen for seen in named if seen.path == path), None) or await self._read_folder(path)
            if (record := own.record) is not None:
                disk = record.cluster, record.name
                others = (each for each in named if not each.record or (each.record.cluster, each.record.name) != disk)
                return [own, *others]
        return named

    async def _read_folder(self, path: str) -> FolderContents:
        runtime = self._runtime
        work = runtime.threads.serial_executor(f"disk {path}").run(
            read_folder, self._system, path, runtime, self._options.disk_keys
        )
        try:
            seen: FolderContents = await deadline(work, HANGS_AFTER, runtime.reactor)
        except DeadlineExceeded:
            return FolderContents(path, problem="does not answer")

        if seen.record and seen.identity and namesakes.is_unfinished(seen.identity, seen.record.name):
            # Its renaming cannot be finished here, and its chunk server starts only under the former name.
            return evolve(seen, record=evolve(seen.record, name=seen.identity.node))
        return seen

    async def start_member(self, scratch: IDisk, folder: str, key_file: IKeyFile) -> None:
        """Copy the newest usable member into this folder, and start a metadata server on the copy.  Raises
        CommandFailed, LauncherGone.
        """
        key_file.put(self._key)
        self._key_path = key_file.path
        members = []
        for disk in self._with_metadata():
            try:
                members.append(await self._runtime.threads.run(inspect, disk))
            except (RaftError, DiskError) as error:
                self._log(f"the metadata on {disk.path} cannot be used: {error}")
        for member in newest_first(members):
            if await self._serves(member.disk, scratch, folder, has_log=True):
                return
        if await self._serves_tables_alone(scratch, folder) or self._signals:
            return

        if self._options.base:
            hint = "give --from a sound `metadata` folder, or leave --from out"
            raise CommandFailed(f"{self._options.base} holds no metadata that can be served", hint, 3)
        hint = "name a disk with a sound `metadata` folder too; only --recover loads a backup, and it writes"
        raise CommandFailed("none of these disks has metadata that can be served", hint, 3)

    async def _serves_tables_alone(self, scratch: IDisk, folder: str) -> bool:
        """Try each disk's tables without their log, and return whether any are served.  Tables that were cut short
        open as an earlier state, so those that reach furthest come first.
        """
        run = self._runtime.threads.run
        target = f"{folder}/{METADATA}"
        ends = []
        for disk in self._with_metadata():
            try:
                ends.append((await run(tables_end, disk, scratch, target, lambda: bool(self._signals)), disk))
            except DiskFull as error:
                raise _no_space(target) from error
            except (DiskError, StoreError) as error:
                if not self._signals:
                    self._log(f"the tables on {disk.path} cannot be used by themselves: {error}")

        for end, disk in sorted(ends, key=lambda each: (each[0].term, each[0].index), reverse=True):
            if not self._signals and await self._serves(disk, scratch, folder, has_log=False):
                loss = "so the latest changes may be missing"
                if await run(_is_cut_short, disk, end):
                    loss = "and its tables lack later changes"
                self._log(f"the metadata on {disk.path} is served without its log, {loss}")
                return True
        return False

    def _with_metadata(self) -> list[NamedDisk]:
        """Return the disks whose metadata may be served: that of --from, or all with a member.  Raises
        CommandFailed."""
        if not (base := self._options.base):
            return [each for each in self.disks if each.record.member]
        for disk in self.disks:
            if disk.path in (base, os.path.dirname(base)):
                return [disk if disk.path == base else evolve(disk, folder_name=os.path.basename(base))]
        raise CommandFailed(f"{base} is on none of these disks", "name its disk too", 2)

    async def _serves(self, disk: NamedDisk, scratch: IDisk, folder: str, has_log: bool) -> bool:
        """Try this disk's member.  Logs why it cannot be used, and then returns False."""
        why = await self._try(disk, scratch, f"{folder}/{METADATA}", has_log)
        if why and not self._signals:
            self._log(f"the metadata on {disk.path} cannot be used: {why}")
            return False
        self.source = self._options.base or disk.path
        return True

    async def _try(self, disk: NamedDisk, scratch: IDisk, target: str, has_log: bool) -> str:
        """Copy this disk's member and start it.  Returns why that failed, or ""."""
        name = member_name(disk.record.name, disk.record.member_number + 1)
        try:
            await self._runtime.threads.run(
                copy_member, disk, scratch, target, name, lambda: bool(self._signals), has_log
            )
        except DiskFull as error:
            raise _no_space(target) from error
        except (RaftError, DiskError, StoreError) as error:
            return str(error)
        address = network.free_address(self._host)
        self._meta = str(address)
        flags = f"--peers={name}={address}", "--join", "--invitations", "--store=auto"
        member = self._start(name, "dfs-meta", target, address, flags)
        self._starts = [member]
        while not (member.has_ended or self._signals):
            health = await self._health()
            if health and health.is_read_only and health.healing is not None:
                break
            await self._pause()
        return member.exit_message if member.has_ended else ""

    def _start(self, name: str, plugin: str, folder: str, address: Address, flags: Sequence[str]) -> Start:
        own = f"--node-id={name}", f"--data={folder}", f"--listen={network.endpoint(address)}", f"--advertise={address}"
        return self._launcher.start(name, plugin, (*own, f"--key-file={self._key_path}", "--read-only", *flags))

    async def serve(self, gateway_addresses: GatewayAddresses, host: str, announce: Callable[[Health], None]) -> None:
        """Start the chunk servers and the gateway, announce the start, and serve until a signal comes.  Raises
        CommandFailed, LauncherGone.

        :param host: the address under which others reach the gateway.
        """
        meta = f"--meta={self._meta}"
        seconds = self._runtime.reactor.seconds
        for disk in (each for each in self.disks if each.record.has_chunks and not self._signals):
            flags = meta, "--short-circuit=off", *(["--disk-key-file="] if disk.is_plain else [])
            address = network.free_address(self._host)
            self._starts.append(self._start(disk.record.name, "dfs-chunk", f"{disk.path}/{CHUNKS}", address, flags))

        end = seconds() + COUNT_TIMEOUT
        while not self._signals and seconds() < end and not self._is_counted(await self._health()):
            await self._watch()

        flags = f"--key-file={self._key_path}", meta, f"--advertise={host}", "--read-only", *gateway_addresses.arguments
        self._starts.append(self._launcher.start(GATEWAY, "dfs-s3", flags))

        health = None
        while not self._signals:
            health = await self._health()
            if health and await self._has_gateway():
                break
            await self._watch()
        if not self._signals and health is not None:
            announce(health)
        while not self._signals:
            await self._watch(5 * POLL_INTERVAL)

    def _is_counted(self, health: Health | None) -> bool:
        if health is None or health.census is None or health.counted_ago:
            return False
        alive = {disk.name for disk in health.layout.disks if disk.state is not NodeState.DEAD}
        return alive.issuperset(each.name for each in self._starts[1:]) and health.layout.has_all_reports

    async def _health(self) -> Health | None:
        options = ClientOptions(patience=1.0, short_circuit=False, login=self.login)
        with suppress(DFSError):
            async with connect([self._meta], runtime=self._runtime, options=options) as client:
                return await client.monitor.health()
        return None

    async def _has_gateway(self) -> bool:
        with suppress(DFSError):
            async with connect([self._meta], runtime=self._runtime, options=ClientOptions(login=self.login)) as client:
                return bool(await client.monitor.gateways())
        return False

    async def _pause(self, seconds: float = POLL_INTERVAL) -> None:
        await pause(self._runtime.reactor, seconds)
        self._launcher.poll()

    async def _watch(self, seconds: float = POLL_INTERVAL) -> None:
        """Pause, and then check for servers that have ended.  Raises CommandFailed if the member or the gateway has."""
        await self._pause(seconds)
        for start in [each for each in self._starts if each.has_ended and not self._signals]:
            if start is self._starts[0] or start.name == GATEWAY:
                raise CommandFailed(f"{start.name} has ended: {start.exit_message}")
            self._log(f"{start.name} is not served: {start.exit_message}")
            self._starts.remove(start)

    async def stop(self) -> None:
        """Stop the servers: the gateway first, and the member last.  Raises LauncherGone."""
        end = self._runtime.reactor.seconds() + STOP_TIMEOUT
        for start in reversed(self._starts):
            if not start.has_ended:
                self._launcher.stop(start)
            while not start.has_ended and self._runtime.reactor.seconds() < end:
                await self._pause(POLL_INTERVAL / 5)
