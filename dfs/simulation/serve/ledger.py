"""Checks that the product never erases the last piece of a file or the last log entry of a change.  Only a simulated
event may take those away.

The ledger reads the drives after each operation that may erase something, and before and after each event that takes
something.  It knows neither runs nor epochs, and nothing of how the product decides to erase.  A drive that has lost
its key, is retired, or that the owner was told to erase, holds nothing.

The product itself may let three things go:

- The pieces of a deleted file, after the time of the trash.  If a fork was open at the delete, that must have ended.
- An entry that an event has taken from other drives, and that is left in logs only.  No member knows that it was
  committed, so Raft may overwrite it.
- At a `dfs meta discard` of which status has warned, the entry of a change that is lost or given up already, or that
  the served state shows.  A file that a recovery has added is served under another entry.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import product

from dfs.protocol.audit_lines import Line
from dfs.protocol.redundancy import chunk_of
from dfs.protocol.values import LOST
from dfs.simulation.checks.audit import compare_audit, deed_of
from dfs.simulation.serve.changes import AUDITED_AS, RENAMED, Change, Kind, ServedState, StoredFile
from dfs.simulation.serve.drives import Drive
from dfs.simulation.serve.holdings import (
    DriveReader,
    Holdings,
    gives_chunk,
    gives_file,
    is_shut_out,
    record_of,
    together,
)
from dfs.simulation.world.host import World

type Found = Mapping[str, bytes | Exception]
"""Every listed name, with what reading it gave."""


class Ledger:
    """Tracks the acknowledged files and changes, and the drives that hold them.  It reports a violation when the
    product erases a last copy.

    :param drives: gives the drives that are plugged in anywhere, mounted or not.
    :param is_in_open_fork: tells whether a leader that has applied a change has an open fork.
    :ivar files: by the name of their upload.
    :ivar is_whole: nobody has typed `--recover` or served a drive that was put back, so there can be no fork.
    :ivar thinned: for a change, the latest event that took its entry from a drive.
    :ivar taken: for a file's id, the event after which the drives could not give one of its chunks any more.  Its
        upload may have been under way then.
    :ivar given_up: for a change, the command by which the owner chose a state without it.
    :ivar revocations: the user of each one that was asked for.  The owner asks again if one seems to have failed.
    :ivar unfinished_again: the uploads that a rollback has returned to the moment before their commit.
    """

    def __init__(
        self, world: World, drives: Callable[[], Iterable[Drive]], is_in_open_fork: Callable[[Change], bool]
    ) -> None:
        self.files: dict[str, StoredFile] = {}
        self.changes: list[Change] = []
        self.is_whole = True
        self.thinned: dict[Change, str] = {}
        self.taken: dict[int, str] = {}
        self.given_up: dict[Change, str] = {}
        self.revocations: list[str] = []
        self.unfinished_again: set[Change] = set()
        self.violations: list[str] = []
        self._world = world
        self._drives = drives
        self._is_in_open_fork = is_in_open_fork
        self._reader = DriveReader()
        self._held: dict[Drive, Holdings] = {}
        self._downloaded: Collection[StoredFile] = ()
        self._rolled_back: set[tuple[Drive, Change]] = set()  # a drive, and a change that its image is older than
        self._is_audit_due = False
        self._discardable: dict[tuple[Drive, Change], str] = {}  # with the event that may take that entry

    # ---- what the drives hold

    def holdings(self, drives: Iterable[Drive]) -> Holdings:
        """Return the pieces and log entries that these drives hold now."""
        return together(map(self._read, drives))

    def drives_of(self, disk: str) -> list[Drive]:
        """Return the drive of the disk with this name, and its clones."""
        return [drive for drive in self._drives() if (record := record_of(drive)) and record.name == disk]

    def _read(self, drive: Drive) -> Holdings:
        return Holdings() if is_shut_out(drive) else self._reader.read(drive, self.changes)

    def _read_all(self) -> dict[Drive, Holdings]:
        held = {}
        for drive in self._drives():
            drive.on_erasure = self._audit_soon
            held[drive] = self._read(drive)
        return held

    def acknowledge(self, change: Change) -> None:
        self._world.note(f"acknowledged: {change}")
        self.changes.append(change)
        self.audit()

    # ---- the rule

    def _audit_soon(self) -> None:
        """Schedule an audit for the next turn.  The erasing operation has not happened yet, and may be one of several
        that belong together.
        """
        if not self._is_audit_due:
            self._is_audit_due = True
            self._world.clock.callLater(0, self.audit)

    def audit(self) -> None:
        """Read all drives, and report each last copy that has gone since they were last read as the product's fault."""
        self._is_audit_due = False
        before = self._held
        self._held = self._read_all()
        self._blame(before, together(self._held.values()), "erased")

    def check_advice_to_erase(self, drive: Drive) -> None:
        """Check that the other drives have all that this one holds.  Call it when the owner was advised to erase this
        drive.
        """
        self.audit()
        others = together(held for each, held in self._held.items() if each is not drive)
        self._blame(self._held, others, "advised erasing")

    def _blame(self, before: Mapping[Drive, Holdings], left: Holdings, deed: str) -> None:
        applied_before = together(before.values()).applied
        for drive, held in before.items():
            how = f"shut out {drive.name} with" if is_shut_out(drive) else f"{deed}, on {drive.name},"
            for change in self.changes:
                is_gone = change in held.entries and change not in left.entries
                is_unknown_to_raft = change in self.thinned and change not in applied_before
                if is_gone and (drive, change) in self._discardable:
                    self.thinned[change] = self._discardable[drive, change]
                elif is_gone and not is_unknown_to_raft:
                    self._report(f"dfs {how} the last entry of {change}")

            gone = held.pieces - left.pieces
            if not gone:
                continue
            for file in self.files.values():
                chunks = {chunk_of(index) for file_id, index in gone if file_id == file.file_id}
                is_needed = not all(gives_chunk(left.pieces, file.file_id, chunk) for chunk in chunks)
                if is_needed and file in self._downloaded:
                    self.taken[file.file_id] = "the owner has downloaded it from a clone, and unplugged that"
                elif is_needed and not self._may_go(file):
                    self._report(f"dfs {how} a last piece of {file.name}")

    def _may_go(self, file: StoredFile) -> bool:
        if file.kept_until is None or self._world.clock.now < file.kept_until:
            return False
        if file.is_deleted_in_fork:
            deletes = (each for each in self.changes if each.file is file and each.kind is Kind.DELETE)
            return not any(map(self._is_in_open_fork, deletes))
        return True

    def _report(self, violation: str) -> None:
        self._world.note(f"VIOLATION {violation}")
        if violation not in self.violations:
            self.violations.append(violation)

    # ---- events

    @contextmanager
    def event(self, name: str) -> Iterator[None]:
        """Blame the named event, and not the product, for whatever leaves the drives in this block.  No virtual time
        may pass in it.
        """
        self.audit()
        yield
        self.excuse(name)

    @contextmanager
    def discarding(self, drive: Drive, event: str, state: ServedState) -> Iterator[None]:
        """Allow this drive to lose log entries while `dfs meta discard` runs, but only those without which the final
        check would still pass.

        :param state: what is served before the command.
        """
        self.audit()
        held = together(self._held.values())
        spare = (each for each in self.changes if each.is_shown_by(state) or self._may_be_missing(each, state, held))
        self._discardable = {(drive, change): event for change in spare}
        try:
            yield
            self.audit()
        finally:
            self._discardable = {}

    @contextmanager
    def unplugging(self, downloaded: Collection[StoredFile]) -> Iterator[None]:
        """Allow a clone that leaves in this block to take only the files that the owner has downloaded from it."""
        self.audit()
        self._downloaded = downloaded
        try:
            yield
            self.audit()
        finally:
            self._downloaded = ()

    def excuse(self, event: str) -> None:
        """Blame this event, and not the product, for whatever has gone since the drives were last read."""
        before = self._held
        self._held = self._read_all()
        for drive, held in before.items():
            now = self._held.get(drive, Holdings())
            for change in (held.entries - now.entries) | (held.applied - now.applied):
                self.thinned[change] = event

        left = together(self._held.values()).replicas
        for file_id, index in together(before.values()).replicas - left:
            if not gives_chunk(left, file_id, chunk_of(index)):
                self.taken[file_id] = event

    def note_rollback(self, drives: Iterable[Drive], acknowledged: int, is_remembered: bool) -> None:
        """Note that these drives went back to when so many changes were acknowledged.

        If that has happened to every drive with a piece or an entry of an upload, nothing shows that it was finished.

        :param is_remembered: the memory of a machine has noted further changes since then.
        """
        later = self.changes[acknowledged:]
        self._rolled_back.update(product(drives, later))
        if is_remembered:
            return
        for change in self.lost_uploads():
            assert change.file is not None
            holders = [drive for drive, held in self._held.items() if change.file.file_id in dict(held.pieces)]
            if holders and all((drive, change) in self._rolled_back for drive in holders):
                self.unfinished_again.add(change)

    def lost_changes(self) -> list[Change]:
        """The changes whose entry an event has taken, and that no drive held when they were last read."""
        entries = together(self._held.values()).entries
        return [change for change in self.thinned if change not in entries]

    def lost_uploads(self) -> list[Change]:
        return [change for change in self.lost_changes() if change.kind is Kind.UPLOAD]

    def end_trash(self) -> None:
        """Allow deleted files to be erased from now on, because full drives have ended the trash early."""
        for file in self.files.values():
            if file.may_be_deleted:
                file.kept_until = self._world.clock.now

    def end_forks(self) -> None:
        """Note that the owner has chosen a branch.  A fork that opens later does not protect what was deleted in an
        earlier one.
        """
        for file in self.files.values():
            file.is_deleted_in_fork = False

    # ---- the end

    def check_end(self, state: ServedState, found: Found) -> None:
        """Check that every acknowledged file and change is served, unless its loss is excused.  The cluster must be at
        rest, with all its drives mounted and no fork open.
        """
        self.audit()
        held = together(self._held.values())
        for name, content in found.items():
            self._check_file(name, content, held)

        for change in self.changes:
            if not change.is_shown_by(state) and not self._may_be_missing(change, state, held):
                where = "a drive holds it" if change in held.entries else "no drive holds its entry"
                self._report(f"{change} is not served, and {where}")

        ids = [file.file_id for file in self.files.values() if file.file_id]
        if len(set(ids)) < len(ids):
            self._report("a file id was issued twice")

    def check_audit_log(self, state: ServedState, lines: Iterable[Line], admits_gap: bool) -> None:
        """Check that the audit log has one line for each acknowledged change.  After a recovery, each listed file must
        have one, unless the log admits a gap.
        """
        users = {each.subject for each in self.changes if each.file is None}
        own = []
        for logged in lines:  # a file is known by the name of its upload
            line = logged | {"names": [name.removesuffix(RENAMED) for name in logged.get("names", ())]}
            action, subject = deed_of(line)
            is_known_subject = subject in self.files or subject in users
            if action in AUDITED_AS.values() and is_known_subject:
                own.append(line)

        # The changes that must have a line.
        is_exact = self.is_whole and not admits_gap
        if is_exact:
            applied = together(self._held.values()).applied
            required = [each for each in self.changes if each in applied or each not in self.thinned]
        elif admits_gap:
            required = []
        else:
            required = [each for each in self.changes if each.kind is Kind.UPLOAD and state.lists(each.subject)]

        # The actions that may have a line.
        possible = {(AUDITED_AS[kind], user) for user in users for kind in (Kind.NEW_KEY, Kind.REVOCATION)}
        for file in self.files.values():
            is_listed = state.lists(file.name)
            if is_listed or file.may_be_deleted or not is_exact:
                possible |= {(AUDITED_AS[Kind.UPLOAD], file.name), (AUDITED_AS[Kind.RENAME], file.name)}
            if file.may_be_deleted and not (is_listed and is_exact):
                possible.add((AUDITED_AS[Kind.DELETE], file.name))

        required_deeds = [(AUDITED_AS[each.kind], each.subject) for each in required]
        sent = [(AUDITED_AS[Kind.REVOCATION], user) for user in self.revocations]
        for violation in compare_audit(own, required_deeds, possible, sent):
            self._report(violation)

    def _check_file(self, name: str, content: bytes | Exception, held: Holdings) -> None:
        file = next((file for file in self.files.values() if file.name in name), None)
        if file is None:
            if not name.startswith(LOST):
                self._report(f"{name} is listed, but nobody has stored it")
        elif isinstance(content, Exception):
            if not self._has_lost_its_bytes(file, held):
                self._report(f"{name} cannot be read: {content}")
        elif content != file.content:
            self._report(f"{name} has other bytes than were stored")

    def _has_lost_its_bytes(self, file: StoredFile, held: Holdings) -> bool:
        """Whether too few pieces of the file are left on the drives, and an event or its deletion excuses that."""
        if not file.file_id:  # the ledger cannot tell its pieces
            return not self.is_whole
        return not gives_file(held.replicas, file) and (file.file_id in self.taken or self._may_go(file))

    def _may_be_missing(self, change: Change, state: ServedState, held: Holdings) -> bool:
        if change.kind is Kind.UPLOAD and change.file is not None:  # whichever state is chosen gets the other's files
            is_unfinished = change in self.unfinished_again and change not in held.entries
            return is_unfinished or self._has_lost_its_bytes(change.file, held)
        if change.kind is Kind.RENAME and not state.lists(change.subject):
            return True  # the check of its upload tells
        return change in self.given_up or (change in self.thinned and change not in held.applied)
