"""Replication and erasure coding: how a chunk is protected against lost disks.  Metadata servers and clients judge a
chunk by the same rules.

A chunk is stored as whole copies, or as the shards of an erasure code (dfs.codec.erasure).  A shard is stored like any
chunk, under the file id and generation of its chunk and an index of its own:

=====  ==========================================
bits   meaning
=====  ==========================================
31     1
8-30   the index of the chunk
4-7    ``k``, the number of data shards
0-3    the position of the shard, data first
=====  ==========================================

So an index always means the same bytes, and two schemes can exist side by side while one replaces the other.
"""

import re
from bisect import bisect_left
from collections import Counter
from collections.abc import Collection, Hashable, Sequence
from itertools import accumulate

from attrs import evolve, frozen

from dfs.codec.fields import U8
from dfs.codec.record import record
from dfs.protocol.errors import BadRequest
from dfs.protocol.values import (
    CHUNK_SIZE,
    MAX_NAME,
    MAX_REPLICATION,
    MIN_CHUNK_SIZE,
    PIECE,
    CopiesChosenBy,
    Description,
    FileSpec,
    Label,
)
from dfs.runtime.units import format_size

FIRST_SHARD = 1 << 31  # the lowest index of a shard
MAX_CODED_CHUNKS = 1 << 23  # the chunks of a file from this index on keep copies
MAX_DATA = 12
MAX_PARITY = 4
DEFAULT_COPIES = 3
SHARD_LABEL_OVERHEAD = 1024  # bytes that the label of a shard may need besides the file's name
PACKING_EFFICIENCY = 0.95  # placement is a draw, and reaches from 86 to 100 % of what perfect packing would
NO_LESS = 0.9  # a cluster that holds this part of what it held before holds no less, within the error of the estimate
LARGE_CODED_CHUNK = 32 << 20  # see doc/adr/large-chunks.md


@frozen
class Scheme:
    """A redundancy scheme: a number of copies, or an erasure code.  A chunk is stored as ``data + parity`` pieces on
    different disks, and any ``data`` of them give its bytes.  With ``data`` 1 each piece is a whole copy.
    """

    data: U8
    parity: U8

    @classmethod
    def copies(cls, count: int) -> Scheme:
        return cls(1, count - 1)

    @classmethod
    def parse(cls, text: str) -> Scheme:
        """Parse an erasure code such as ``4+2``, or a number of copies such as ``3``.  Raises BadRequest."""
        found = re.fullmatch(r"([0-9]{1,3})(?:\+([0-9]{1,3}))?", text)
        if found is None:
            raise BadRequest(f"{text!r} is not a scheme", "give K+M such as 4+2, a number of copies, or auto")
        scheme = cls.copies(int(found[1])) if found[2] is None else cls(int(found[1]), int(found[2]))
        scheme.check()
        return scheme

    def check(self) -> None:
        """Check that dfs supports this scheme.  Raises BadRequest."""
        if self.data == 1 and not 1 <= self.pieces <= MAX_REPLICATION:
            raise BadRequest(f"the number of copies must be from 1 to {MAX_REPLICATION}, not {self.pieces}")
        if self.data != 1 and not (self.data <= MAX_DATA and 1 <= self.parity <= min(self.data, MAX_PARITY)):
            hint = f"K must be from 2 to {MAX_DATA}, and M from 1 to {MAX_PARITY} and not above K"
            raise BadRequest(f"{self.data}+{self.parity} is not a possible scheme", hint)

    def __str__(self) -> str:
        return f"{self.data}+{self.parity}" if self.is_coded else f"{self.pieces} cop{'ies' if self.parity else 'y'}"

    @property
    def word(self) -> str:
        """The scheme in the syntax that :meth:`parse` reads."""
        return str(self) if self.is_coded else str(self.pieces)

    @property
    def is_coded(self) -> bool:
        return self.data > 1

    @property
    def pieces(self) -> int:
        return self.data + self.parity

    @property
    def overhead(self) -> float:
        """Bytes on disk for each byte of a file."""
        return self.pieces / self.data

    @property
    def written_copies(self) -> int:
        """How many copies a writer stores, and how many a chunk keeps that is too small to be coded."""
        return max(DEFAULT_COPIES, self.parity + 1) if self.is_coded else self.pieces

    def tolerance(self, live: int) -> int:
        """How many more pieces may be lost while ``live`` are left.  It is negative if the chunk cannot be read."""
        return live - self.data

    def is_whole(self, live: int) -> bool:
        return live >= self.pieces

    def indexes(self, chunk: int) -> tuple[int, ...]:
        """The index under which each piece of a chunk is stored, by position."""
        if not self.is_coded:
            return (chunk,) * self.pieces
        first = FIRST_SHARD | chunk << 8 | self.data << 4
        return tuple(range(first, first + self.pieces))


@frozen
class Policy:
    """The redundancy that is set for a folder.

    :ivar per_machine: a chunk is only converted if no machine gets more of its pieces than this.  See also
        :func:`limit_with_space`.
    :ivar automatic: `dfs serve` chose it, and may choose again when the cluster grows.
    """

    scheme: Scheme
    per_machine: U8
    automatic: bool = False


def follows_policy(copies: int, spec: FileSpec | None) -> bool:
    """Whether a file's redundancy follows its folder's policy, and not the number of copies that its writer asked for.
    Where it is not recorded who chose them, two or three copies are taken for a default, and any other number for the
    writer's wish.
    """
    chosen_by = spec.copies if spec else CopiesChosenBy.UNKNOWN
    return chosen_by is CopiesChosenBy.FOLDER or (chosen_by is CopiesChosenBy.UNKNOWN and 2 <= copies <= DEFAULT_COPIES)


# ---- shards


def is_shard(index: int) -> bool:
    return index >= FIRST_SHARD


def chunk_of(index: int) -> int:
    """The index of the chunk that a shard belongs to.  The index of a chunk is returned as it is."""
    return (index - FIRST_SHARD) >> 8 if is_shard(index) else index


def data_of(index: int) -> int:
    """How many pieces like the one with this index are needed to read the chunk: ``k`` for a shard, 1 for a copy."""
    return index >> 4 & 15 if is_shard(index) else 1


def is_piece_of(index: int, chunk: int) -> bool:
    """Whether the index is that of the chunk itself, or of a possible shard of it."""
    return chunk_of(index) == chunk and (index == chunk or data_of(index) > 1)


def position_of(index: int) -> int:
    return index & 15 if is_shard(index) else 0


def piece_length(index: int, chunk_length: int) -> int:
    return -(-chunk_length // data_of(index))


def piece_name(index: int) -> str:
    """The name of a chunk or shard in messages, such as "shard 2 of chunk 0"."""
    return f"shard {position_of(index)} of chunk {chunk_of(index)}" if is_shard(index) else f"chunk {index}"


def can_be_coded(index: int, length: int, name: str) -> bool:
    """Whether a chunk may be erasure-coded, by its index, its length and its file's name.  Small chunks keep their
    copies, because shards would save little and cost many records.
    """
    return length > PIECE and index < MAX_CODED_CHUNKS and len(name.encode()) + SHARD_LABEL_OVERHEAD <= MAX_NAME


@record
class ShardLabel:
    """The facts about its chunk that each shard stores, so that lost metadata can be rebuilt from shards alone.

    :ivar description: that of the chunk's copies, None if they had none.
    """

    parity: int
    length: int
    sha256: bytes
    description: Description | None

    def encode(self) -> Description:
        """Encode this as a replica's description, whose name becomes ``rs1.M.LENGTH.SHA256``, NUL and the former name.
        Raises BadRequest.
        """
        said = self.description or Description(Label("", None, MIN_CHUNK_SIZE, DEFAULT_COPIES), False, 0)
        name = f"rs1.{self.parity}.{self.length}.{self.sha256.hex()}\0{said.label.name}"
        if len(name.encode()) > MAX_NAME:
            raise BadRequest("the name under which the file was written is too long for the label of a shard")
        return evolve(said, label=evolve(said.label, name=name))

    @classmethod
    def decode(cls, said: Description | None) -> ShardLabel | None:
        """Parse a replica's description.  Returns None if the replica is not a shard."""
        found = re.match(r"rs1\.([0-9]+)\.([0-9]+)\.([0-9a-f]{64})\0", said.label.name) if said else None
        if said is None or found is None:
            return None
        name = said.label.name[found.end() :]
        inner = evolve(said, label=evolve(said.label, name=name)) if name else None
        return cls(int(found[1]), int(found[2]), bytes.fromhex(found[3]), inner)


# ---- what fits a cluster; ``machines`` is the number of disks of each machine


def crowding(scheme: Scheme, machines: Sequence[int]) -> int | None:
    """The most pieces of a chunk that one machine gets if they are spread evenly.  None if there are too few disks."""
    limits = range(1, scheme.pieces + 1)
    return next(
        (per_machine for per_machine in limits if sum(min(per_machine, disks) for disks in machines) >= scheme.pieces),
        None,
    )


def losses_survived(scheme: Scheme, pieces: Collection[int]) -> int:
    """How many failure domains a chunk can lose, whichever they are, given the number of its pieces in each."""
    left = sum(pieces)
    for count, lost in enumerate(sorted(pieces, reverse=True)):
        left -= lost
        if left < scheme.data:
            return count
    return 0


def machines_survived(scheme: Scheme, machines: Sequence[int]) -> int:
    """How many machines may be lost, whichever they are, if the pieces are spread evenly."""
    per_machine = crowding(scheme, machines) or scheme.pieces
    lost = 0
    for count, disks in enumerate(sorted(machines, reverse=True)):
        lost += min(per_machine, disks)
        if lost > scheme.parity:
            return count
    return 0


def drives_survived(scheme: Scheme, machines: Sequence[int], drives: Sequence[int]) -> int:
    """How many physical disks may be lost, whichever they are.  ``drives`` is the number of chunk servers on each.

    Placement does not know that servers share a disk, so each of them may hold a piece of the same chunk."""
    per_machine = crowding(scheme, machines) or scheme.pieces
    lost = 0
    for count, servers in enumerate(sorted(drives, reverse=True)):
        lost += min(per_machine, servers)
        if lost > scheme.parity:
            return count
    return max(0, len(drives) - 1)


def best_scheme(machines: Sequence[int]) -> Scheme:
    """The scheme that ``auto`` chooses: the cheapest of the usual ones that survives a lost machine, if there are
    several machines.
    """
    for scheme in (Scheme(4, 2), Scheme(3, 2), Scheme(2, 2), Scheme(2, 1)):
        per_machine = crowding(scheme, machines)
        if per_machine is not None and (len(machines) == 1 or per_machine <= scheme.parity):
            return scheme
    return Scheme.copies(max(1, min(DEFAULT_COPIES, sum(machines))))


def safe_scheme(machines: Sequence[int]) -> Scheme:
    """The best scheme if it survives as many lost disks and machines as copies would, and else copies."""
    best = best_scheme(machines)
    copies = Scheme.copies(max(1, min(DEFAULT_COPIES, sum(machines))))
    return copies if is_weaker(best, copies, machines) else best


def affordable_scheme(sizes: Sequence[Sequence[int]]) -> Scheme:
    """The :func:`safe_scheme`, unless the cluster would hold less with it than without its smaller machines.

    The machines count as if they had joined from the largest to the smallest.  Each changes the scheme only if the
    cluster holds no less afterwards.  But a second copy is worth its space, even if the cluster then holds less.

    :param sizes: the bytes of each disk of each machine.
    """
    ordered = sorted(sizes, key=sum, reverse=True)
    chosen = safe_scheme([len(ordered[0])])
    for count in range(2, len(ordered) + 1):
        better = safe_scheme([len(disks) for disks in ordered[:count]])
        held = capacity_for(chosen, ordered[: count - 1], chosen.pieces)
        if capacity_for(better, ordered[:count], better.pieces) >= NO_LESS * held:
            chosen = better
        elif not chosen.parity:
            chosen = Scheme.copies(2)
    return chosen


def limit_with_space(policy: Policy, machines: Sequence[int]) -> int:
    """The most pieces of a chunk that one machine may get now.  That is more than the policy says only if the disks
    with free space are enough for the scheme, but not within its limit.

    :param machines: the number of disks on each that are not known to be full.
    """
    return max(policy.per_machine, crowding(policy.scheme, machines) or 0)


def is_weaker(scheme: Scheme, other: Scheme, machines: Sequence[int]) -> bool:
    """Whether ``scheme`` survives fewer lost disks or machines than ``other``."""
    return scheme.parity < other.parity or machines_survived(scheme, machines) < machines_survived(other, machines)


def policy_for(scheme: Scheme, machines: Sequence[int], automatic: bool = False) -> Policy:
    """
    The policy for a scheme on these machines.  Raises BadRequest if the cluster is too small, and names schemes that
    fit.
    """
    per_machine = crowding(scheme, machines)
    disks = sum(machines)
    if per_machine is None:
        coded = [f"{min(disks - m, MAX_DATA)}+{m}" for m in (2, 1) if disks - m >= 2]
        fitting = ", ".join([*coded, f"up to {Scheme.copies(min(disks, MAX_REPLICATION))}"])
        hint = f"these fit: {fitting}" if disks else "start chunk servers first"
        raise BadRequest(f"{scheme} would need {scheme.pieces} disks, and the cluster has {disks} in service", hint)
    return Policy(scheme, max(per_machine, scheme.parity), automatic)


def capacity_for(scheme: Scheme, free: Sequence[Sequence[int]], per_machine: int | None = None) -> int:
    """The bytes of large files that fit, given the free bytes of each disk of each machine.

    No disk takes two pieces of a chunk, so a disk that is much larger than the others cannot be filled.

    :param per_machine: the most pieces on one machine.  By default, shards have the limit of :func:`policy_for`.
    """
    if (least := crowding(scheme, [len(disks) for disks in free])) is None:
        return 0
    usual = max(least, scheme.parity) if scheme.is_coded else scheme.pieces
    limit = usual if per_machine is None else per_machine
    machines = [(disks, [0, *accumulate(disks)]) for disks in map(sorted, free)]

    def is_too_much(each: int) -> bool:
        """Whether all pieces of one position cannot take so many bytes."""
        taken = 0
        for disks, sums in machines:
            smaller = bisect_left(disks, each)
            taken += min(limit * each, sums[smaller] + each * (len(disks) - smaller))
        return taken < scheme.pieces * each

    best = bisect_left(range(sum(map(sum, free)) // scheme.pieces + 1), True, key=is_too_much) - 1
    return int(PACKING_EFFICIENCY * scheme.data * best)


def current_capacity(scheme: Scheme, disks: Collection[tuple[str, Hashable, int]]) -> int:
    """The bytes of files that still fit, as users are shown them.  New files get copies while the disks are too few for
    the scheme.  A machine takes any number of pieces once the others are full.

    :param disks: machine, device and free bytes of each working disk.  Disks on one device share their free bytes.
    """
    sharing = Counter((machine, device) for machine, device, _ in disks)
    machines: dict[str, list[int]] = {}
    for machine, device, free in disks:
        machines.setdefault(machine, []).append(free // sharing[machine, device])
    scheme = scheme_on(scheme, len(disks))
    return capacity_for(scheme, list(machines.values()), scheme.pieces)


def scheme_on(scheme: Scheme, disks: int) -> Scheme:
    """The scheme that new files get with so many disks: ``scheme`` itself, or copies if the disks are too few for
    it."""
    return scheme if disks >= scheme.pieces else Scheme.copies(max(1, min(scheme.written_copies, disks)))


def capacity_until_full(scheme: Scheme, disks: Collection[tuple[str, Hashable, int]], quorum: int) -> tuple[int, int]:
    """Estimate the bytes that fit until uploads are refused, and how many of them would survive the loss of a machine.

    The disks fill in stages.  After each, too few have space for its scheme, and the next has fewer copies.

    :param disks: as for :func:`current_capacity`.
    """
    sharing = Counter((machine, device) for machine, device, _ in disks)
    free = [(machine, length // sharing[machine, device]) for machine, device, length in disks if length]
    in_all = safe = 0
    for _ in range(scheme.pieces):
        if not free or len(free) < min(quorum, len(disks)):
            break

        scheme = scheme_on(scheme, len(free))
        machines: dict[str, list[int]] = {}
        for machine, length in free:
            machines.setdefault(machine, []).append(length)
        stage = capacity_for(scheme, list(machines.values()), scheme.pieces)
        if safe == in_all:
            safe += capacity_for(scheme, list(machines.values()), scheme.parity)
        in_all += stage

        taken = int(stage / PACKING_EFFICIENCY / scheme.data)  # of a disk that has a piece of every chunk
        free = [(machine, length - taken) for machine, length in free if length - taken >= CHUNK_SIZE]
    return in_all, safe


def does_not_fit(scheme: Scheme, excess: int) -> BadRequest:
    return BadRequest(
        f"as {scheme}, about {format_size(excess)} of the stored files would find no room; nothing was changed",
        "add a disk or delete files first, or set it for a smaller folder",
    )
