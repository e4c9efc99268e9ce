"""The rules of reserved ids, by which a small file needs no log entry before its commit (doc/adr/reserved-ids.md).

Invariants (dfs.metaserver.test.models.ranges shows why): an id is used at most once, never after it was aborted, never
after its range was closed.  Only an id that was not used and cannot be any more is *abandoned*: its bytes are garbage.
"""

import enum

from attrs import evolve

from dfs.metaserver.apply.answers import Changed, RangeReserved
from dfs.metaserver.apply.commands import AbandonReserved, CloseRange, ReserveRange
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import RANGE_IDS, RangeRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages import AbortReserved, ReservedAborted

RANGE_SPAN = 2 * RANGE_IDS
"""A range has the odd ids of so many.  The log issues the even ones meanwhile, so that later files have higher ids."""

COUNTER_MASK = (1 << 48) - 1  # the bits of an id below its incarnation
KEEP_MS = 30 * 86_400_000  # a closed range stays so long, for chunk servers that are away


class Unused(enum.Enum):
    """The state of a reserved file id that no file or upload has used."""

    PENDING = "it may still be committed"
    ABANDONED = "it never will be"


def place_of(file_id: int) -> tuple[int, int]:
    """The first id of the range that an odd, reserved id belongs to, and the id's position in that range."""
    return file_id - file_id % RANGE_SPAN, file_id % RANGE_SPAN // 2


def reserve(state: Transaction, command: ReserveRange) -> RangeReserved:
    """Reserve the next range of file ids, and a generation for each."""
    head = state.head
    head.file_counter = (max(head.file_counter, head.reserved) // RANGE_SPAN + 1) * RANGE_SPAN
    head.reserved = head.file_counter + RANGE_SPAN - 1
    first = head.incarnation << 48 | head.file_counter
    generation = head.generation + 1
    head.generation += RANGE_IDS
    none = bytes(RANGE_IDS // 8)
    state.put(schema.OPEN_RANGES, first, RangeRecord(generation, head.time_ms + 1000 * command.life, none, none))
    return RangeReserved(first, generation)


def close(state: Transaction, command: CloseRange) -> Changed:
    """Close a range of reserved ids.  If all granted ids were used, its record is deleted.  Otherwise it is closed only
    once its time is over, and the answer is then 1, since chunk servers may hold abandoned bytes.
    """
    record = state.get(schema.OPEN_RANGES, command.first)
    if record is None:
        return Changed(0)
    if int.from_bytes(record.used).bit_count() == command.granted:
        state.put(schema.OPEN_RANGES, command.first, None)
        return Changed(0)
    if state.head.time_ms < record.ends_ms:
        return Changed(0)
    _drop_oldest(state)
    state.put(schema.OPEN_RANGES, command.first, None)
    state.put(schema.CLOSED_RANGES, command.first, record)
    return Changed(1)


def _drop_oldest(state: Transaction) -> None:
    if (key := state.first(schema.CLOSED_RANGES)) is not None:
        oldest = state.get(schema.CLOSED_RANGES, *key)
        if oldest is not None and oldest.ends_ms + KEEP_MS <= state.head.time_ms:
            state.put(schema.CLOSED_RANGES, *key, None)


def unused(state: Transaction, file_id: int, generation: int | None = None) -> Unused | None:
    """
    The state of a reserved id that has not been used.  None for an id that was used, or was not reserved (with this
    generation).
    """
    first, at = place_of(file_id)
    still_open = state.get(schema.OPEN_RANGES, first)
    record = still_open or state.get(schema.CLOSED_RANGES, first)
    if record is None or not file_id % 2 or generation not in (None, record.generation + at) or _has(record.used, at):
        return None
    return Unused.PENDING if still_open and not _has(record.aborted, at) else Unused.ABANDONED


def use(state: Transaction, file_id: int, generation: int) -> bool:
    """Mark a reserved id as used.  Returns False if it was used before, was aborted, or its range is closed."""
    if unused(state, file_id, generation) is not Unused.PENDING:
        return False
    first, at = place_of(file_id)
    record = state.get(schema.OPEN_RANGES, first)
    assert record is not None
    used = _with(record.used, at)
    state.put(schema.OPEN_RANGES, first, RangeRecord(record.generation, record.ends_ms, used, record.aborted))
    state.head.file_counter = max(state.head.file_counter, file_id & COUNTER_MASK)
    return True


def generation_of(state: Transaction, file_id: int) -> int:
    """The generation that was reserved with an :func:`unused` id."""
    first, at = place_of(file_id)
    record = state.get(schema.OPEN_RANGES, first) or state.get(schema.CLOSED_RANGES, first)
    assert record is not None
    return record.generation + at


def abort(state: Transaction, command: AbortReserved | AbandonReserved) -> ReservedAborted:
    """Abort a reserved id, so that it can never be used.  The answer says whether it was still unused."""
    if unused(state, command.file_id) is None:
        return ReservedAborted(False)
    first, at = place_of(command.file_id)
    if (record := state.get(schema.OPEN_RANGES, first)) is not None:
        state.put(schema.OPEN_RANGES, first, evolve(record, aborted=_with(record.aborted, at)))
    return ReservedAborted(True)


def _has(bits: bytes, at: int) -> bool:
    return bool(bits[at // 8] >> at % 8 & 1)


def _with(bits: bytes, at: int) -> bytes:
    changed = bytearray(bits)
    changed[at // 8] |= 1 << at % 8
    return bytes(changed)
