"""Reassembles a file from the chunks that chunk servers hold, and decides whether it is whole.  Pure.

Problem: replicas name their file, but nothing on a chunk server says that the file was committed.  What is known:

- the name, the chunk size, the replication, and the size where it was known when the upload began;
- which chunk is the last: it says so, or is shorter than the chunk size, or the size tells.

So a file is *whole* when each chunk from the first to the last is there with its length.  Every file that was
acknowledged is whole once each of its chunks is at a server that was asked.  An upload that had stored every byte and
was not committed is whole as well: it looks just like a file whose acknowledgement was lost on its way, and is taken
for one.  An upload with a gap or without an end never is: it is listed, and no name appears.

Of a chunk with several generations the newest counts: a committed chunk is never placed again, so nothing newer than
the committed generation was ever issued.  That holds within one history.  Metadata that was lost before, and founded
anew without a rebuild, began another, which may have issued the same file ids: files of two histories are never mixed.

A label names the copies that were written, and the file may have been given more since.  So it keeps as many as are
found, up to the default: the healer would remove the others as surplus.

Rejected: a mark of the commit in every footer, written afterwards (a second sync a replica of each file, and its
absence would prove nothing: the acknowledgement goes out before it).

Names: the newest file of a name has it, whole or not; an older one of the same name was deleted before the newer was
begun, or renamed, or lost the race for the name, or won it against one that never ended: nobody can tell, so it is
kept under ``lost+found/``, and the report says so.
"""

import enum
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Protocol

from attrs import evolve, frozen

from dfs.protocol.messages import CommittedChunk, DescribedReplica, FoundShard, FoundShards
from dfs.protocol.redundancy import DEFAULT_COPIES, Scheme, ShardLabel, chunk_of, data_of, is_shard
from dfs.protocol.values import (
    HISTORY_SHIFT,
    LOST,
    MAX_CHUNK_SIZE,
    MAX_NAME,
    MIN_CHUNK_SIZE,
    NO_DIGEST,
    PATCH_PART,
    PIECE,
    Description,
    FileId,
    Generation,
    Label,
    PartKey,
    Properties,
    file_digest,
    parse_label_name,
    split_label,
)

MAX_REPORTED = 20
"""Missing chunks, and contradictions, that one finding lists at most."""


class Verdict(enum.Enum):
    """The outcome of a rebuild for one file."""

    RECOVERED = "recovered"
    KNOWN = "recovered before"
    LOST_AND_FOUND = "lost+found"
    INCOMPLETE = "incomplete"
    REFUSED = "refused"


@frozen
class Candidate:
    """A file as a rebuild has reassembled it from the footers of its chunks.

    :ivar name: "" if no replica names it.
    :ivar whole: no chunk is missing.
    :ivar missing: the first indexes of missing chunks.
    :ivar open_end: no chunk is known to be the last.
    :ivar contradictions: a message for each chunk of which there is more than one version.
    :ivar id_taken_by: the name of the file that keeps this id, if that is a file of another history.
    """

    file_id: FileId
    name: str
    whole: bool
    size: int
    chunk_size: int
    replication: int
    created_ms: int
    chunks: tuple[CommittedChunk, ...]
    missing: tuple[int, ...]
    open_end: bool
    contradictions: tuple[str, ...]
    id_taken_by: str = ""
    part: PartKey | None = None  # it is not the file of that name, but a part or a recipe of it
    properties: Properties | None = None  # as far as its labels keep them
    shards: tuple[FoundShards, ...] = ()

    @property
    def is_recipe(self) -> bool:
        return self.part is not None and not self.part.number

    @property
    def digest(self) -> bytes:
        """The file's digest, where it is whole."""
        return file_digest(b"".join(chunk.sha256 for chunk in self.chunks))


class Assembly:
    """Reassembles one file from the replicas of its chunks, which are added in order."""

    def __init__(self, file_id: FileId) -> None:
        self._file_id = file_id
        self._chunks: list[CommittedChunk] = []
        self._label: Label | None = None
        self._properties: Properties | None = None
        self._shards: dict[int, list[DescribedReplica]] = {}  # by chunk
        self._found: list[FoundShards] = []
        self._last: int | None = None
        self._written: list[int] = []
        self._copies = 1
        self._contradictions: list[str] = []

    def add(self, index: int, replicas: Sequence[DescribedReplica]) -> None:
        """Add all replicas of one chunk: at least one, of any generation.  Call it in ascending order of ``index``."""
        if is_shard(index):
            self._shards.setdefault(chunk_of(index), []).extend(replicas)
            return
        newest = max(replica.held.generation for replica in replicas)
        chosen = [replica for replica in replicas if replica.held.generation == newest]
        contents = Counter((replica.held.length, replica.held.sha256) for replica in chosen)
        (length, sha256), copies = max(contents.items(), key=lambda each: (each[1], each[0]))
        if len(contents) > 1:
            self._contradict(f"chunk {index} has {len(contents)} contents of generation {newest}; most have the same")

        self._copies = max(self._copies, copies)
        self._chunks.append(CommittedChunk(index, newest, length, sha256))
        for replica in chosen:
            if replica.description is not None and (replica.held.length, replica.held.sha256) == (length, sha256):
                self._describe(index, replica.description)

    def _add_shards(self) -> None:
        """Add the chunks that were found as shards.  A chunk is there if it has a copy, or k shards of one k.  With a
        copy it counts as stored in copies, because nothing tells whether its shards had been proven.
        """
        chunks = {chunk.index: chunk for chunk in self._chunks}
        for index, replicas in self._shards.items():
            self._add_shards_of(index, replicas, chunks)

        self._chunks = [chunks[index] for index in sorted(chunks)]
        self._shards = {}
        if not self._chunks:  # only shards that say nothing
            self._chunks = [CommittedChunk(0, Generation(0), 0, NO_DIGEST)]

    def _add_shards_of(
        self, index: int, replicas: Sequence[DescribedReplica], chunks: dict[int, CommittedChunk]
    ) -> None:
        """Record the newest shards of one chunk, and enter the chunk in ``chunks`` unless a copy as new is there."""
        generation = max(each.held.generation for each in replicas)
        copy = chunks.get(index)
        labels = [(each.held, ShardLabel.decode(each.description)) for each in replicas]
        labelled = [(held, label) for held, label in labels if label and held.generation == generation]
        has_newer_copy = copy is not None and copy.generation > generation
        if not labelled or has_newer_copy:
            return

        # A copy of the same generation decides which content the chunk has.  Otherwise most of the shards do.
        length, sha256 = Counter((label.length, label.sha256) for _, label in labelled).most_common(1)[0][0]
        if copy is not None and copy.generation == generation:
            length = copy.length
            sha256 = copy.sha256
        matching = [(held, label) for held, label in labelled if (label.length, label.sha256) == (length, sha256)]

        scheme = None
        if copy is None or copy.generation < generation:
            scheme = _best_scheme([(held.index, label.parity) for held, label in matching])
            chunks[index] = CommittedChunk(index, generation, length if scheme else 0, sha256)  # 0: it is missing
            description = matching[0][1].description
            if description is not None:
                self._describe(index, description)

        shards = {held.index: FoundShard(held.index, held.sha256) for held, _ in matching}
        self._found.append(FoundShards(index, scheme, tuple(shards.values())))

    def _describe(self, index: int, description: Description) -> None:
        properties, name = split_label(description.label.name)  # an older client that resumed the upload wrote none
        label = evolve(description.label, name=name)
        self._properties = self._properties or properties
        if self._label is None:
            self._label = label
        elif self._label != label:
            self._contradict(f"chunk {index} is said to be of {name!r}")
        if description.last:
            self._last = index
        if description.written_ms:
            self._written.append(description.written_ms)
            self._written = [min(self._written)]

    def _contradict(self, message: str) -> None:
        if len(self._contradictions) < MAX_REPORTED:
            self._contradictions.append(message)

    def finish(self) -> Candidate:
        """Finish the assembly, and return the file as a Candidate."""
        self._add_shards()
        label = self._label or self._guess()
        chunk_size = label.chunk_size
        count = self._count(label)
        good = {chunk.index for chunk in self._chunks if self._fits(chunk, label, count)}
        highest = self._chunks[-1].index + 1
        missing = _gaps(good, highest if count is None else count)
        whole = count is not None and not missing and highest == count
        if count is not None and highest > count:
            self._contradict(f"chunk {highest - 1} lies behind the last one, {count - 1}")

        name, part = parse_label_name(label.name)
        return Candidate(
            self._file_id,
            name,
            whole,
            sum(chunk.length for chunk in self._chunks),
            chunk_size,
            max(label.replication, min(self._copies, DEFAULT_COPIES)),
            self._written[0] if self._written else 0,
            tuple(self._chunks) if whole else (),
            missing,
            count is None,
            tuple(self._contradictions),
            part=part,
            properties=self._properties,
            shards=tuple(self._found) if whole else (),
        )

    def _count(self, label: Label) -> int | None:
        """The number of chunks that the file should have, or None if no replica tells."""
        if label.size is not None:
            return -(-label.size // label.chunk_size)
        last = self._chunks[-1]
        if self._last is not None:
            return self._last + 1
        is_last = last.length < label.chunk_size or self._label is None
        return last.index + 1 if is_last else None

    def _fits(self, chunk: CommittedChunk, label: Label, count: int | None) -> bool:
        """Whether a chunk has the length that its position in the file requires."""
        if count is None or chunk.index < count - 1:
            return chunk.length == label.chunk_size
        if label.size is not None:
            return chunk.length == label.size - (count - 1) * label.chunk_size
        return 0 < chunk.length <= label.chunk_size

    def _guess(self) -> Label:
        """Make up a label for a file that no replica describes.  Its first chunk is taken as full, if others follow."""
        first = self._chunks[0].length
        full = first if len(self._chunks) > 1 else max(MIN_CHUNK_SIZE, -(-first // PIECE) * PIECE)
        return Label("", None, min(max(full, MIN_CHUNK_SIZE), MAX_CHUNK_SIZE) // PIECE * PIECE, self._copies)


class Histories:
    """Reassembles the replicas of one file id, separately for each history of the metadata that issued this id."""

    def __init__(self, file_id: FileId) -> None:
        self.file_id = file_id
        self._assemblies: dict[int, Assembly] = {}

    def add(self, index: int, replicas: Sequence[DescribedReplica]) -> None:
        """Add all replicas of one chunk.  Call it in ascending order of ``index``."""
        apart: dict[int, list[DescribedReplica]] = {}
        for replica in replicas:
            apart.setdefault(replica.held.generation >> HISTORY_SHIFT, []).append(replica)
        for history, some in apart.items():
            if history not in self._assemblies:
                self._assemblies[history] = Assembly(self.file_id)
            self._assemblies[history].add(index, some)

    def finish(self) -> list[Candidate]:
        """Return a Candidate for each history.  The first keeps the id: whole ones come first, and of those the
        newest."""
        found = [(history, assembly.finish()) for history, assembly in self._assemblies.items()]
        found.sort(key=lambda each: (each[1].whole, each[1].created_ms, each[0]), reverse=True)
        first, *others = (candidate for _, candidate in found)
        return [first, *(evolve(other, id_taken_by=first.name or lost_name(first)) for other in others)]


def _best_scheme(shards: Sequence[tuple[int, int]]) -> Scheme | None:
    """Choose the erasure code with the most spare shards, or None if none has enough shards.

    :param shards: the index of each shard, and the parity that its label names.
    """
    spare = Counter(data_of(index) for index in {index for index, _ in shards})
    data = max(spare, key=lambda k: (spare[k] - k, k))
    parity = max(parity for index, parity in shards if data_of(index) == data)
    return Scheme(data, parity) if spare[data] >= data else None


def _gaps(good: set[int], count: int) -> tuple[int, ...]:
    """The first MAX_REPORTED chunk indexes below ``count`` that are not in ``good``."""
    found: list[int] = []
    if len(good) < count:
        for index in range(count):
            if index not in good:
                found.append(index)
                if len(found) == MAX_REPORTED:
                    break
    return tuple(found)


class NewestIds(Protocol):
    """The id of the newest file of each name."""

    def get(self, name: str, /) -> FileId | None: ...

    def __setitem__(self, name: str, file_id: FileId, /) -> None: ...


class Names:
    """Decides which recovered file gets a name: the newest one that had it.  The others go to lost+found."""

    def __init__(self, newest: NewestIds) -> None:
        self._newest = newest

    def note(self, candidate: Candidate) -> None:
        """Register a file's claim to its name.  Call this for every file, whole or not, before :meth:`name_of`."""
        if candidate.name and not candidate.id_taken_by and candidate.part is None:
            self._newest[candidate.name] = max(candidate.file_id, self._newest.get(candidate.name) or FileId(0))

    def name_of(self, candidate: Candidate) -> tuple[str, str]:
        """The name under which to recover a file, and the reason if that is not its own."""
        if not candidate.name:
            return lost_name(candidate), "no replica names it (stored by an older version); its end is taken on trust"
        if (part := candidate.part) is not None and part.number == PATCH_PART:
            return lost_name(
                candidate
            ), f"the bytes that an edit wrote into {part.owner:016x}; no whole file shows them"
        if part is not None:
            return lost_name(candidate), f"part {part.number} of upload {part.owner:016x}; no whole file shows it"
        newest = self._newest.get(candidate.name) or candidate.file_id
        if newest > candidate.file_id:
            return lost_name(candidate), f"a newer file has the name {candidate.name!r}: {newest:016x}"
        return candidate.name, ""


def lost_name(candidate: Candidate) -> str:
    """The name for a file whose own is taken or unknown.  It lies below LOST, and contains the file's id."""
    apart = f"{LOST}/{candidate.file_id:016x}"
    whole = f"{apart}/{candidate.name}"
    return whole if candidate.name and len(whole.encode()) <= MAX_NAME else apart


@frozen
class Finding:
    """The outcome of a rebuild for one file.  ``name`` is its name now, or would be; ``sentence`` says why, or what is
    missing.
    """

    verdict: Verdict
    file_id: FileId
    name: str
    size: int
    sentence: str = ""
    contradictions: tuple[str, ...] = ()


def shortage(candidate: Candidate) -> str:
    """Describe which chunks an incomplete file lacks, for the report."""
    parts = []
    if candidate.missing:
        more = ", ..." if len(candidate.missing) == MAX_REPORTED else ""
        plural = "s" if len(candidate.missing) > 1 else ""
        parts.append(f"chunk{plural} {ranges(candidate.missing)}{more} missing or of a wrong length")
    if candidate.open_end:
        parts.append("no chunk is the last")
    return "; ".join(parts) or "there are chunks behind the last one"


def ranges(numbers: Iterable[int]) -> str:
    """Format ascending numbers as ranges, such as ``0-3, 7``."""
    runs: list[list[int]] = []
    for number in numbers:
        if runs and runs[-1][1] == number - 1:
            runs[-1][1] = number
        else:
            runs.append([number, number])
    return ", ".join(str(low) if low == high else f"{low}-{high}" for low, high in runs)
