"""Watches and writes one folder that was named on the command line as a disk.

Only the folder's own thread touches it, so a disk that hangs delays nothing else. The rest of `dfs serve` reads
:attr:`Disk.contents`, sets :attr:`Disk.record`, and never waits for the disk.
"""

import errno
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from itertools import chain, count

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk
from dfs.disk.keys import DiskKeys
from dfs.disk.overlay import OverlayDisk
from dfs.erasing.proofs import DiscardedFolder, DiskKey, MemberFolder
from dfs.erasing.rule import Verdict
from dfs.erasing.unlink import erase_disk_key, erase_member_folder, finish_erasing
from dfs.metaserver import lineage_file
from dfs.metaserver.cluster import ballast
from dfs.metaserver.lineage_file import NOTHING, MemberLineage
from dfs.runtime.disk_names import CHUNKS, METADATA
from dfs.runtime.interfaces import Runtime
from dfs.serve import namesakes
from dfs.serve import record as records
from dfs.serve.contents import SET_ASIDE, WATCHED_ENTRIES, FolderContents, how_to_create, read_folder
from dfs.serve.record import RECORD_FILES, DiskRecord
from dfs.serve.system import ISystem, LockedFolder

READ_INTERVAL = 1.0
CHECK_INTERVAL = 1.4  # every third calm poll, as for a read, whose interval counts from its end
HANGS_AFTER = 10.0  # seconds without an answer
IN_USE = "is in use by another `dfs serve`"
LEFT_LOCKED = "is still locked by a `dfs serve` that has ended but hangs on it: check the disk and its cable"


def _unused_name(names: Collection[str]) -> str:
    """Return a free name for a member's folder that is set aside, so that folders of earlier recoveries stay."""
    candidates = chain([SET_ASIDE], (f"{SET_ASIDE}.{number}" for number in count(2)))
    return next(name for name in candidates if name not in names)


def _length_of(files: IDisk, path: str) -> int:
    """The bytes that a folder takes, as far as it can be read.  Blocks."""
    try:
        stat = files.stat(path)
        if not stat.is_folder:
            return stat.allocated or stat.length
        return sum(_length_of(files, f"{path}/{name}") for name in files.list_folder(path))
    except DiskError:  # the figure is only shown
        return 0


class Disk:
    """One named folder.  It reads the folder regularly, and writes the disk's record, in a thread of its own.

    :ivar contents: the result of the latest read, None before the first.
    :ivar changes: counts the reads that found something new.
    :ivar record: what the disk should say, None while it is not in use.
    :ivar saved: what it is known to say. Servers run as this says.
    :ivar mended: the damaged files that were last written anew.
    :ivar failure: why the last attempt to lock or write it failed.
    :ivar is_read_only: that attempt has found its file system mounted read-only.
    :ivar lineages: of its folders of metadata, by name; None where that is not known.  That of its member is as it was
        when the disk was found, or when :meth:`read_log` was last obeyed.
    :ivar lengths: the bytes of its folders that are set aside, by name.
    :ivar is_log_read: the member's log has been read since the member last ran.
    :ivar in_use_since: the time at which the disk was last taken into use.  Before that it could be unmounted.
    """

    def __init__(
        self,
        path: str,
        system: ISystem,
        runtime: Runtime,
        secrets: Callable[[], Mapping[str, bytes]],
        keys: DiskKeys | None = None,
    ) -> None:
        self.path = path
        self._system = system
        self._keys = keys
        self.contents: FolderContents | None = None
        self.changes = 0
        self.record: DiskRecord | None = None
        self.saved: DiskRecord | None = None
        self.failure = ""
        self.is_read_only = False
        self.mended: tuple[str, ...] = ()
        self.lineages: dict[str, MemberLineage | None] = {}
        self.is_log_read = False
        self.in_use_since = 0.0
        self._wants_log = False
        self.lengths: dict[str, int] = {}
        self._unwanted: dict[str, MemberFolder] = {}
        self._key_proof: DiskKey | None = None
        self.executor = runtime.threads.serial_executor(f"disk {path}")
        self._runtime = runtime
        self._secrets = secrets
        self._saved_secrets: Mapping[str, bytes] = {}
        self._folder: LockedFolder | None = None  # while the disk is in use; only the executor uses it
        self._inode: tuple[int, int] | None = None
        self._had_record = False  # when it was taken into use
        self._busy_since: float | None = None
        self._next_read = 0.0
        self._next_check = 0.0
        self._fingerprint: object = None  # taken before the folder is read
        self._last_seen = 0.0

    @property
    def is_present(self) -> bool:
        """Whether the disk is in use and was there when its folder was last read."""
        seen = self.contents
        return self.saved is not None and seen is not None and seen.record is not None and seen.inode == self._inode

    @property
    def is_being_renamed(self) -> bool:
        """Whether the disk has got a new name, and its chunk server's folder still has the former one."""
        identity = self.contents.identity if self.contents else None
        return self.record is not None and namesakes.is_unfinished(identity, self.record.name)

    @property
    def is_busy(self) -> bool:
        """Whether the disk's thread is reading or writing, so that :attr:`contents` may be older than
        :attr:`record`."""
        return self._busy_since is not None

    @property
    def away_for(self) -> float:
        """Seconds since a disk in use was last present, or was taken into use."""
        return float(self._runtime.reactor.seconds() - self._last_seen)

    @property
    def hangs(self) -> bool:
        return self._busy_since is not None and self._runtime.reactor.seconds() - self._busy_since > HANGS_AFTER

    @property
    def problem(self) -> str:
        """The disk's trouble, as the end of a message that begins with its path; "" if it has none."""
        if self.hangs:
            return "does not answer: check the disk and its cable"
        return (self.contents.problem if self.contents else "") or self.failure

    @property
    def member_lineage(self) -> MemberLineage | None:
        """The lineage of this disk's metadata member, or None if it is not known.  It is empty if the member has no
        folder.
        """
        is_empty = self.contents is not None and self.contents.record is not None and not self.contents.has_metadata
        return NOTHING if is_empty else self.lineages.get(METADATA)

    @property
    def is_reading_log(self) -> bool:
        """Whether the disk's thread reads the member's log, or is about to.  It holds the log's lock meanwhile, so the
        member could not start.
        """
        return self._wants_log and self.is_present and not self.hangs

    def read_log(self) -> bool:
        """Ask the disk's thread to read the log of the stopped member, which completes its lineage.  Returns True once
        that is done, or if the disk is gone or hangs.
        """
        self._wants_log = not self.is_log_read
        return self.is_log_read or not self.is_present or bool(self.hangs)

    def discard(self, name: str, proof: MemberFolder) -> None:
        """Ask the disk's thread to delete a member's folder that is set aside, if the proof allows that.  Does not
        wait.
        """
        self._unwanted[name] = proof

    async def erase(self, name: str, prove: Callable[[MemberLineage | None], DiscardedFolder]) -> Verdict:
        """Delete a member's folder that is set aside, if the proof allows that, and return the verdict.  Raises
        DiskError.

        :param prove: gets the folder's lineage, which is read anew, in the disk's thread.
        """
        verdict: Verdict = await self.executor.run(self._erase, name, prove)
        self._next_read = 0.0
        return verdict

    def _erase(self, name: str, prove: Callable[[MemberLineage | None], DiscardedFolder]) -> Verdict:
        folder = self._folder
        if folder is None or not folder.files.exists(f"{folder.root}/{name}"):
            raise DiskError(f"{self.path}/{name}", "it has gone just now", errno.ENOENT)
        path = f"{folder.root}/{name}"
        proof = prove(lineage_file.read_member(folder.files, path))
        return erase_member_folder(folder.files, path, proof)

    def retire(self, proof: DiskKey) -> None:
        """Mark the disk as removed, and erase its secrets if the proof allows that."""
        assert self.record is not None
        self.record = evolve(self.record, is_retired=True)
        self._key_proof = proof

    def use(self, record: DiskRecord) -> None:
        """Take the disk into use.  The next poll locks the folder and saves this record in it."""
        self.record = record
        self._had_record = self.contents is not None and self.contents.record is not None
        self.in_use_since = self._last_seen = self._runtime.reactor.seconds()

    def release(self) -> None:
        """Stop using the disk, so that it can be unmounted."""
        self.record = self.saved = self.contents = None
        self.failure = ""
        self.is_read_only = False
        self.lineages = {}
        self.is_log_read = False
        self._wants_log = False
        self._unwanted.clear()
        self._key_proof = None
        self.executor.run(self._close).addErrback(self._unexpected)  # type: ignore[unused-awaitable]

    def poll(self) -> None:
        """Start the disk's next work in its thread: save the record if it has changed, is damaged or could not be
        saved last time, and read the folder if that is due.
        """
        now = self._runtime.reactor.seconds()
        is_unsaved = self.record is not None and (self.record, self._secrets()) != (self.saved, self._saved_secrets)
        has_log_to_read = self._wants_log and self.is_present
        has_record_to_save = is_unsaved and not self.failure
        is_asked = has_log_to_read or self._unwanted or has_record_to_save
        if self._busy_since is None and (now >= self._next_read or is_asked):
            self._busy_since = now
            is_damaged = self.is_present and self.contents is not None and bool(self.contents.damaged)
            has_failed = self.is_present and bool(self.failure)
            must_save = is_unsaved or is_damaged or has_failed or self.is_being_renamed
            polling = Deferred.fromCoroutine(self._poll(must_save))
            polling.addErrback(self._unexpected)  # type: ignore[unused-awaitable]

    def poll_for_changes(self) -> None:
        """A cheaper :meth:`poll` for an idle machine with nothing to write: it reads the folder only if its fingerprint
        has changed.
        """
        now = self._runtime.reactor.seconds()
        if self._busy_since is None and now >= self._next_check:
            self._busy_since = now
            self._next_check = now + CHECK_INTERVAL
            checking = Deferred.fromCoroutine(self._check())
            checking.addErrback(self._unexpected)  # type: ignore[unused-awaitable]

    async def _check(self) -> None:
        fingerprint = await self.executor.run(self._system.fingerprint, self.path, WATCHED_ENTRIES)
        if fingerprint is None or fingerprint != self._fingerprint:
            await self._poll(is_unsaved=False)
            self._fingerprint = fingerprint
            return

        self._busy_since = None
        if self.is_present:
            self._last_seen = self._runtime.reactor.seconds()

    async def _poll(self, is_unsaved: bool) -> None:
        record = self.record
        secrets = self._secrets() if is_unsaved else {}
        before = self.contents
        failure = None  # None if nothing is saved, and "" if the save succeeds
        try:
            if is_unsaved and before and record:
                failure = await self._save(before, record, secrets)
            while self._unwanted:
                name, proof = self._unwanted.popitem()
                await self.executor.run(self._delete, name, self.lineages.pop(name, None), proof)

            seen = await self.executor.run(read_folder, self._system, self.path, self._runtime, self._keys)
            is_new = before is None or before.inode != seen.inode or not before.record
            await self._read_lineages(seen, is_new)
            self.contents = seen
            if before is None or not seen.is_like(before):
                self.changes += 1
        finally:
            self._busy_since = None
            self._next_read = self._runtime.reactor.seconds() + READ_INTERVAL

        if failure is not None and before is not None and self.record is not None:
            self.failure = failure
            if not failure:
                self.saved = record
                self._saved_secrets = secrets
                self.mended = before.damaged or self.mended
            elif self.saved is None and failure not in (IN_USE, LEFT_LOCKED):
                self.saved = before.record  # a full or read-only disk still serves what it holds
        if self.is_present:
            self._last_seen = self._runtime.reactor.seconds()

    async def _read_lineages(self, seen: FolderContents, is_new: bool) -> None:
        """Bring :attr:`lineages` and :attr:`lengths` up to date with the members' folders on this disk.  Each log is
        read at most once, unless its member runs.  A disk that is not in use stays as it is.
        """
        if seen.folder is None or seen.record is None:
            return
        files = seen.folder.files
        root = seen.folder.root
        is_locked = seen.inode == self._inode

        names = {*seen.set_aside, *([METADATA] if seen.has_metadata else [])}
        found = {} if is_new else {name: each for name, each in self.lineages.items() if name in names}
        if is_new and seen.has_metadata and not is_locked:
            lineage = await self.executor.run(lineage_file.read_file, files, f"{root}/{METADATA}")
            found[METADATA] = lineage and MemberLineage(lineage, lineage)

        reads_log = self._wants_log
        lengths = {name: length for name, length in self.lengths.items() if name in found}
        for name in sorted(names):
            if name == METADATA:
                must_read = reads_log
            else:  # a folder that is set aside is read once
                must_read = is_locked and name not in found
            if not must_read:
                continue
            view = files if is_locked else OverlayDisk(files)  # without the lock, nothing may be written
            found[name] = await self.executor.run(lineage_file.read_member, view, f"{root}/{name}")
            if name != METADATA:
                lengths[name] = await self.executor.run(_length_of, files, f"{root}/{name}")

        self.lengths = lengths
        self.lineages = found
        self.is_log_read = (self.is_log_read and not is_new) or reads_log
        if reads_log:  # only now, so that this read also answers whoever has asked during it
            self._wants_log = False

    def _delete(self, name: str, proven: MemberLineage | None, proof: MemberFolder) -> None:
        """Delete a folder that is set aside, if it still has the ``proven`` lineage.  It is read again, because the
        owner may have put another folder there.
        """
        folder = self._folder
        if folder is None or proven is None:
            return
        path = f"{folder.root}/{name}"
        with suppress(DiskError):  # it is found again, and then tried again
            if lineage_file.read_member(folder.files, path) == proven:
                erase_member_folder(folder.files, path, proof)

    async def _save(self, seen: FolderContents, record: DiskRecord, secrets: Mapping[str, bytes]) -> str:
        """Write the record and the secrets in the disk's thread.  Returns why that failed, or ""."""
        try:
            await self.executor.run(self._write, seen, record, secrets, self._key_proof)
        except DiskError as error:
            self.is_read_only = error.errno == errno.EROFS
            if error.errno == errno.EAGAIN:
                return LEFT_LOCKED if await self.executor.run(self._system.is_left_locked, seen.folder) else IN_USE
            if error.errno == errno.EACCES and seen.inode is None:
                return f"cannot be created: {how_to_create(seen.path)}"
            return f"cannot be written: {error.reason}"
        self.is_read_only = False
        return ""

    def _write(
        self, seen: FolderContents, record: DiskRecord, secrets: Mapping[str, bytes], key_proof: DiskKey | None
    ) -> None:
        if self._folder is None:
            folder = self._folder = self._lock(seen)
        else:
            folder = self._folder

        # A read that failed, or that saw another folder at the path, says nothing about the folder that is locked.
        is_seen_valid = seen.record is not None and seen.inode == self._inode
        former = seen.record if is_seen_valid else self.saved
        had_member = former is not None and bool(former.member)
        if record.member and not had_member:
            self._set_member_aside(folder)  # what a crash left of an earlier member

        if record.is_retired and key_proof is not None:
            erase_disk_key(folder.files, records.secret_paths(folder.root, secrets), key_proof)
        records.write_files(folder.files, folder.root, record, {} if record.is_retired else secrets)
        if not record.member:
            self._set_member_aside(folder)
        if namesakes.is_unfinished(seen.identity, record.name):
            namesakes.finish(folder.files, f"{folder.root}/{CHUNKS}", record.name, self._keys, self._runtime.entropy)

    def _set_member_aside(self, folder: LockedFolder) -> None:
        files = folder.files
        path = f"{folder.root}/{METADATA}"
        finish_erasing(files, folder.root)
        if files.exists(path):
            with suppress(NotFound):
                files.unlink(f"{path}/{ballast.NAME}")
            files.rename(path, f"{folder.root}/{_unused_name(files.list_folder(folder.root))}")
            files.sync_folder(folder.root)

    def _lock(self, seen: FolderContents) -> LockedFolder:
        if seen.folder is None:
            raise DiskError(seen.path, "it could not be read just now", errno.ESTALE)
        is_no_new_disk = self._had_record or self.saved is not None
        if seen.record is None and is_no_new_disk:  # another folder is at its path, perhaps the mount point
            raise DiskError(seen.path, "it has gone just now", errno.ESTALE)
        folder = self._system.lock(seen.folder)
        try:
            if seen.record is None and not set(folder.files.list_folder(folder.root)).isdisjoint(RECORD_FILES):
                raise DiskError(seen.path, IN_USE, errno.EAGAIN)
        except DiskError:
            folder.close()
            raise
        self._inode = folder.inode
        self.failure = ""  # a refused lock is over, even if the write that follows hangs
        return folder

    def _close(self) -> None:
        if self._folder is not None:
            self._folder.close()
        self._folder = self._inode = None

    def _unexpected(self, failure: object) -> None:
        self.failure = f"failed unexpectedly: {getattr(failure, 'value', failure)!r}"
