"""Every proof of a small scope is decided as the rule in doc/consistency.md says.

The truth is a state's whole list of entries.  The expected answers compare sets of changes, and use no code of dfs.
"""

from collections.abc import Iterator
from itertools import chain, combinations, product
from typing import get_args

from attrs import fields
from twisted.trial.unittest import SynchronousTestCase

from dfs.erasing import gate, proofs
from dfs.erasing.proofs import (
    BackupFiles,
    Cause,
    Copy,
    DiscardedFolder,
    DiskKey,
    DuplicatePiece,
    EmptySegment,
    LeaderStep,
    MemberFolder,
    Order,
    OrderedPiece,
    Place,
    Proof,
    RemovedRecords,
)
from dfs.erasing.rule import Verdict, decide
from dfs.protocol.errors import Forbidden
from dfs.protocol.lineage import Lineage, Run
from dfs.protocol.values import ChunkRef, FileId, Generation

History = str
"""The entries after a first run and a first change.  "c" is a change; "a" and "b" begin two different runs."""

type Case = tuple[Proof, bool]

HISTORIES = ["".join(steps) for length in range(3) for steps in product("abc", repeat=length)]
BOOLEANS = (False, True)


def lineage_of(history: History) -> Lineage:
    runs = [Run(1, index=1)]
    changes = 1
    for at, step in enumerate(history):
        if step == "c":
            changes += 1
        else:
            runs.append(Run(int(history[: at + 1], 16), index=3 + at, changes=changes))
    return Lineage(tuple(runs), 2 + len(history), changes)


LINEAGES = {history: lineage_of(history) for history in HISTORIES}
POSITIONS = {history: lineage.position() for history, lineage in LINEAGES.items()}


def changes_of(history: History) -> set[History]:
    """A change is known by all that came before it."""
    return {history[: at + 1] for at, step in enumerate(history) if step == "c"}


def has_all(served: History, *others: History | None) -> bool:
    """None stands for a state that cannot be read."""
    return all(other is not None and changes_of(other) <= changes_of(served) for other in others)


def ordered_pieces() -> Iterator[Case]:
    folders = [each for count in range(3) for each in combinations(HISTORIES, count)]
    for served, issuer, folder, is_forked in product(HISTORIES, HISTORIES, folders, BOOLEANS):
        positions = tuple(POSITIONS[each] for each in folder)
        is_same_run = served.rstrip("c") == issuer.rstrip("c")
        is_allowed = not is_forked and is_same_run and has_all(served, issuer, *folder)
        for cause in Cause if len(folder) < 2 else [Cause.FILE_ENDED]:
            yield OrderedPiece(Order(cause, POSITIONS[issuer]), POSITIONS[served], is_forked, positions), is_allowed


def local_erasures() -> Iterator[Case]:
    refs = [ChunkRef(FileId(file), index, Generation(age)) for file, index, age in product((1, 2), repeat=3)]
    here, *others = places = Place("1.seg", 4096), Place("1.seg", 8192), Place("2.seg", 4096)
    hashes = (None, b"one", b"other")
    for ref, place, own, sha256, listed in product(refs, places, hashes, hashes, (None, *places)):
        is_replaced = ref is refs[0] and place in others and sha256 is not None and own in (None, sha256)
        proof = DuplicatePiece(Copy(refs[0], here, own), Copy(ref, place, sha256), listed)
        yield proof, is_replaced and listed is not here
    for is_whole, count, listed_count in product(BOOLEANS, range(3), range(3)):
        yield EmptySegment(is_whole, count, listed_count), is_whole and count + listed_count == 0
    for is_whole, is_durable in product(BOOLEANS, BOOLEANS):
        yield RemovedRecords(is_whole, is_durable), is_whole and is_durable


def leader_steps() -> Iterator[Case]:
    for is_forked in BOOLEANS:
        yield LeaderStep(is_forked), not is_forked


def member_folders() -> Iterator[Case]:
    for served, logged in product(HISTORIES, [None, *HISTORIES]):
        lineage = None if logged is None else LINEAGES[logged]
        for has_entries, is_removed, is_forked in product(BOOLEANS, repeat=3):
            is_allowed = (is_removed or not has_entries) and has_all(served, logged) and not is_forked
            yield MemberFolder(has_entries, is_removed, lineage, LINEAGES[served], is_forked), is_allowed


def discarded_folders() -> Iterator[Case]:
    for served, own in product(HISTORIES, [None, *HISTORIES]):
        lineage = None if own is None else LINEAGES[own]
        for is_forked, is_given_up in product(BOOLEANS, repeat=2):
            is_allowed = (own is None or has_all(served, own) or is_given_up) and not is_forked
            yield DiscardedFolder(lineage, LINEAGES[served], is_forked, is_given_up), is_allowed


def disk_keys() -> Iterator[Case]:
    disks = [each for count in range(3) for each in product([None, *HISTORIES], repeat=count)]
    for served, members, has_chunks, is_refused in product(HISTORIES, disks, BOOLEANS, BOOLEANS):
        lineages = tuple(None if each is None else LINEAGES[each] for each in members)
        is_allowed = (is_refused or not has_chunks) and has_all(served, *members)
        yield DiskKey(has_chunks, is_refused, lineages, LINEAGES[served]), is_allowed


def backup_files() -> Iterator[Case]:
    for lacking, sole in product(range(3), repeat=2):
        yield BackupFiles(lacking, sole), lacking + sole == 0


def each_fact(proof: Proof) -> Iterator[tuple[str, tuple[object, ...]]]:
    """Yield the name of each field, with the values of all the others."""
    names = [each.name for each in fields(type(proof))]
    for name in names:
        yield name, tuple(getattr(proof, other) for other in names if other != name)


class RuleTests(SynchronousTestCase):
    def search(self, cases: Iterator[Case], *expected: str) -> None:
        """Check each case, and that together they reach exactly the verdicts whose names contain one of the words."""
        reached = set()
        for proof, is_allowed in cases:
            verdict = decide(proof)
            if verdict.is_allowed != is_allowed:
                self.fail(f"{verdict} for {proof}")
            reached.add(verdict)
        self.assertEqual(reached, {each for each in Verdict if any(word in each.name for word in expected)})

    def test_pieces(self) -> None:
        """S85: a piece goes on an order only if the served state has no fork, has all changes of the folder, and is
        still in the run that gave the order.  It goes without an order only if the same folder still holds it."""
        self.search(iter([*ordered_pieces(), *local_erasures()]), "PIECE_", "SEGMENT_", "RECORDS_")

    def test_leader_steps(self) -> None:
        """S85: a leader takes no step towards an erasure while a fork is open."""
        self.search(leader_steps(), "STEP_")

    def test_member_folders(self) -> None:
        """S85: a member's folder goes only if the member was removed or never used, its whole log is readable and
        contained in the served state, and no fork is open."""
        self.search(member_folders(), "MEMBER_")

    def test_discarded_folders(self) -> None:
        """S85: not even the owner's command erases a branch before the owner has chosen against it."""
        self.search(discarded_folders(), "DISCARD_")

    def test_disk_keys(self) -> None:
        """S85: a disk's key goes only if the disk was refused as removed, and no member's folder on it has more."""
        self.search(disk_keys(), "KEY_")

    def test_backup_files(self) -> None:
        """A file of a backup goes only if the snapshots that stay are whole, and stay so without it."""
        self.search(backup_files(), "BACKUP_")

    def test_every_proof_can_refuse(self) -> None:
        """S85: the cases above have each kind of proof, and for each of its facts two that differ only in that fact.
        The gate permits one and refuses the other.  So a new proof or fact fails here until it has such cases.
        """
        sources = (
            ordered_pieces,
            local_erasures,
            leader_steps,
            member_folders,
            discarded_folders,
            disk_keys,
            backup_files,
        )
        untested = {(kind, each.name) for kind in get_args(Proof) for each in fields(kind)}
        seen: dict[object, tuple[Proof, bool]] = {}
        for proof, is_allowed in chain.from_iterable(source() for source in sources):
            for name, others in each_fact(proof):
                if (type(proof), name) not in untested:
                    continue
                first, is_first_allowed = seen.setdefault((type(proof), name, others), (proof, is_allowed))
                if is_first_allowed != is_allowed:
                    permitted, refused = (proof, first) if is_allowed else (first, proof)
                    gate.permit(permitted)
                    self.assertRaises(Forbidden, gate.permit, refused)
                    untested.remove((type(proof), name))
        self.assertEqual(untested, set())

    def test_every_proof_is_listed(self) -> None:
        """A class in the module of proofs is one of them, or a part of one."""
        classes = {each for each in vars(proofs).values() if getattr(each, "__module__", "") == proofs.__name__}
        self.assertEqual(classes - {Cause, Order, Place, Copy}, set(get_args(Proof)))
