"""Reed-Solomon erasure coding of one chunk.  Everything here is CPU work over many bytes, so it runs on a thread.

A chunk is cut into ``k`` slices of ceil(length / k) bytes, and the last one is padded with zeros.  The shard at
position ``p < k`` is slice ``p``.  The shard at ``p >= k`` is the sum over ``j`` of slice ``j`` times
``1 / (p XOR j)``, in GF(256) with the polynomial 0x11D.  That is a Cauchy matrix, so any ``k`` shards give the chunk.

The multiplication is done by ISA-L, which comes in the wheel of pyeclib.  That file is not a public part of pyeclib, so
it is used only if it passes a self-test.  Otherwise a slower loop gives the same bytes.

Rejected: pyeclib's own API adds headers and holds the interpreter lock; ISA-L's Vandermonde matrix cannot decode every
combination of losses.
"""

import ctypes
import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache, lru_cache, reduce
from itertools import chain
lazy from importlib.metadata import PackageNotFoundError, distribution

lazy from Crypto.Util.strxor import strxor  # clients that decode nothing start without it

type Bytes = bytes | bytearray | memoryview
type Parts = Sequence[Bytes]  # of one chunk or shard, in order and of any lengths
type Matrix = Sequence[Sequence[int]]
type Multiply = Callable[[Matrix, Sequence[Bytes], Sequence[memoryview]], None]
"""Writes into each output the sum of the inputs times the factors of its row.  All are equally long."""

STEP = 512 << 10  # bytes of each shard that are worked on at a time

_POWERS = [1]
while len(_POWERS) < 255:
    _POWERS.append(_POWERS[-1] << 1 ^ (0x11D if _POWERS[-1] & 0x80 else 0))
_LOGS = {value: power for power, value in enumerate(_POWERS)}


def _times(a: int, b: int) -> int:
    return _POWERS[(_LOGS[a] + _LOGS[b]) % 255] if a and b else 0


def _inverse(a: int) -> int:
    return _POWERS[-_LOGS[a] % 255]


def _row(k: int, position: int) -> list[int]:
    """The row of the coding matrix for one shard: the factors by which it is made from the ``k`` slices."""
    return [int(j == position) if position < k else _inverse(position ^ j) for j in range(k)]


@lru_cache(256)
def _inverted(positions: tuple[int, ...]) -> Matrix:
    """The factors by which each slice is made from the shards at these positions, by Gauss-Jordan elimination."""
    k = len(positions)
    rows = [[*_row(k, position), *_row(k, at)] for at, position in enumerate(positions)]
    for column in range(k):
        pivot = next(at for at in range(column, k) if rows[at][column])
        rows[column], rows[pivot] = rows[pivot], rows[column]
        scale = _inverse(rows[column][column])
        unit = [_times(scale, each) for each in rows[column]]
        rows = [[a ^ _times(row[column], b) for a, b in zip(row, unit, strict=True)] for row in rows]
        rows[column] = unit
    return [row[k:] for row in rows]


@cache
def _table(factor: int) -> bytes:
    return bytes(_times(factor, value) for value in range(256))


def portable(matrix: Matrix, inputs: Sequence[Bytes], outputs: Sequence[memoryview]) -> None:
    """Multiply the inputs by a matrix without ISA-L.  This :data:`Multiply` works everywhere, at about a fortieth of
    ISA-L's speed.
    """
    plain = [bytes(each) for each in inputs]
    products = ((each.translate(_table(factor)) for factor, each in zip(row, plain, strict=True)) for row in matrix)
    for output, terms in zip(outputs, products, strict=True):
        output[:] = reduce(strxor, terms)


def _product(multiply: Multiply, matrix: Matrix, inputs: Sequence[Bytes]) -> list[bytearray]:
    outputs = [bytearray(len(inputs[0])) for _ in matrix]
    if outputs:
        multiply(matrix, inputs, [memoryview(each) for each in outputs])
    return outputs


def _address(view: memoryview) -> int | None:
    """The memory address of a contiguous buffer, valid while the view lives.  ctypes itself gives it only for writable
    ones.
    """
    buffer = (ctypes.c_void_p * 16)()  # room for a Py_buffer, whose first field is the address
    ctypes.pythonapi.PyObject_GetBuffer(ctypes.py_object(view), buffer, 0)
    address: int | None = buffer[0]
    ctypes.pythonapi.PyBuffer_Release(buffer)
    return address


def _isal(library: ctypes.CDLL) -> Multiply:
    def pointers(buffers: Sequence[Bytes]) -> tuple[object, object]:
        """A C array of the buffers' addresses, and the views that keep these valid."""
        held = [memoryview(each) for each in buffers]
        return (ctypes.c_void_p * len(held))(*map(_address, held)), held

    def multiply(matrix: Matrix, inputs: Sequence[Bytes], outputs: Sequence[memoryview]) -> None:
        k = len(inputs)
        length = len(inputs[0])
        tables = ctypes.create_string_buffer(32 * k * len(matrix))
        library.ec_init_tables(k, len(matrix), bytes(factor for row in matrix for factor in row), tables)
        assert len(outputs) == len(matrix) and all(len(each) == length for each in (*inputs, *outputs))
        sources = pointers(inputs)
        targets = pointers(outputs)
        library.ec_encode_data(length, k, len(matrix), tables, sources[0], targets[0])

    return multiply


@cache
def fastest() -> Multiply:
    """The fastest matrix multiplication here: ISA-L if it is installed and passes a self-test, else
    :func:`portable`."""
    matrix = [_row(5, position) for position in range(5, 9)]
    samples = [[bytes((7 * at + 31 * j) % 256 for at in range(length)) for j in range(5)] for length in (1, 333)]
    try:
        (path,) = (file for file in distribution("pyeclib").files or () if file.name.startswith("libisal"))
        multiply = _isal(ctypes.CDLL(str(path.locate())))
        is_right = all(_product(multiply, matrix, each) == _product(portable, matrix, each) for each in samples)
        return multiply if is_right else portable
    except PackageNotFoundError, ValueError, OSError, AttributeError:
        return portable


def encode(chunk: Bytes, k: int, positions: Sequence[int], multiply: Multiply | None = None) -> list[Bytes]:
    """Cut a chunk into ``k`` slices, and return the shards at these positions.  Data shards share their memory with the
    chunk.
    """
    length = -(-len(chunk) // k)
    views = [memoryview(chunk)[at * length : (at + 1) * length] for at in range(k)]
    slices: list[Bytes] = [view if len(view) == length else bytearray(view).ljust(length, b"\0") for view in views]
    made = iter(parity(slices, [position for position in positions if position >= k], multiply))
    return [slices[position] if position < k else next(made) for position in positions]


def parity(slices: Sequence[Bytes], positions: Sequence[int], multiply: Multiply | None = None) -> list[bytearray]:
    """Compute the parity shards at these positions from the data slices.  It works as well on the same range of every
    slice.
    """
    rows = [_row(len(slices), position) for position in positions]
    return _product(multiply or fastest(), rows, slices)


def write_parity(slices: Sequence[Bytes], outputs: Sequence[memoryview]) -> None:
    """Compute the first parity shards from the data slices, and write them into the buffers ``outputs``."""
    fastest()([_row(len(slices), len(slices) + at) for at in range(len(outputs))], slices, outputs)


def decode(shards: Mapping[int, Bytes], multiply: Multiply | None = None) -> list[Bytes]:
    """Reconstruct the ``k`` data slices from exactly ``k`` shards, given by position.  Raises ValueError if the shards
    differ in length.
    """
    k = len(shards)
    if len(set(map(len, shards.values()))) != 1:
        raise ValueError("the shards of a chunk must be equally long")
    inverse = _inverted(tuple(shards))
    rows = [inverse[position] for position in range(k) if position not in shards]
    made = iter(_product(multiply or fastest(), rows, list(shards.values())))
    return [shards[position] if position in shards else next(made) for position in range(k)]


def joined(slices: Sequence[Bytes], length: int) -> bytearray:
    """The chunk of ``length`` bytes that was cut into these slices."""
    chunk = bytearray().join(slices)
    del chunk[length:]
    return chunk


def is_consistent(shards: Sequence[Bytes], k: int) -> bool:
    """Whether the last ``k`` of these shards, which include all parity, decode to the data shards before them.  Then
    any ``k`` give the same bytes.  It works as well on the same range of every shard."""
    spare = len(shards) - k
    return decode(dict(list(enumerate(shards))[spare:]))[:spare] == list(shards[:spare])


# ---- the same for bytes in several parts.  Joining them would cost a page fault for every 4 KiB, which is more than
# all the arithmetic.


def cut(parts: Parts, start: int, length: int, step: int = STEP) -> Iterator[memoryview]:
    """A range of the parts in pieces of ``step`` bytes, with zeros for what lies behind their end.  Only a piece that
    spans several parts is a copy."""
    views = iter(parts)
    rest = memoryview(b"")
    for at in range(0, length, step):
        taken = []
        missing = min(step, length - at)
        while missing:
            if not rest:
                following = next(views, None)
                whole = memoryview(bytes(start + missing) if following is None else following)
                rest = whole[start:]
                start = max(0, start - len(whole))
            if part := rest[:missing]:
                taken.append(part)
                rest = rest[len(part) :]
                missing = missing - len(part)
        yield taken[0] if len(taken) == 1 else memoryview(b"".join(taken))


def sha256_of(parts: Iterable[Bytes]) -> bytes:
    digest = hashlib.sha256()
    for part in parts:
        digest.update(part)
    return digest.digest()


def _rows(shards: Iterable[Parts]) -> Iterator[tuple[memoryview, ...]]:
    """Walk through several shards in step, and yield the same range of each.  Raises ValueError if they differ in
    length.
    """
    return zip(*(cut(parts, 0, sum(map(len, parts))) for parts in shards), strict=True)


def _first(parts: Iterable[Bytes], length: int) -> list[memoryview]:
    found = []
    for part in parts:
        if length > 0:
            found.append(memoryview(part)[:length])
        length -= len(part)
    return found


def encode_parts(chunk: Parts, k: int, positions: Sequence[int], step: int) -> list[list[memoryview]]:
    """Like :func:`encode`, for a chunk that lies in several buffers.  Each shard comes in parts of ``step`` bytes."""
    length = -(-sum(map(len, chunk)) // k)
    shards = {at: list(cut(chunk, at * length, length, step)) for at in range(k)}
    wanted = [position for position in positions if position >= k]
    made = [parity(row, wanted) for row in zip(*shards.values(), strict=True)]
    shards |= {position: [memoryview(row[at]) for row in made] for at, position in enumerate(wanted)}
    return [shards[position] for position in positions]


def decode_parts(shards: Mapping[int, Parts], length: int) -> list[memoryview]:
    """The chunk of ``length`` bytes, from exactly ``k`` shards by position.  Raises ValueError as :func:`decode`."""
    slices: list[list[Bytes]] = [list(shards.get(position, ())) for position in range(len(shards))]
    if missing := [position for position in range(len(shards)) if position not in shards]:
        for row in _rows(shards.values()):
            made = decode(dict(zip(shards, row, strict=True)))
            for position in missing:
                slices[position].append(made[position])
    return _first(chain(*slices), length)


def recover(shards: Mapping[int, Parts], position: int) -> list[memoryview] | None:
    """Reconstruct a range of one data slice from the same range of exactly ``k`` shards, given by position.  None if it
    fails its check.

    No hash covers a range.  So the parity that was given is made again from the result.  Only the true slices give it,
    and this direction does not use the inverted matrix.
    """
    used = [at for at in shards if at >= len(shards)]
    found = []
    for row in _rows(shards.values()):
        given = dict(zip(shards, row, strict=True))
        slices = decode(given)
        if parity(slices, used) != [given[at] for at in used]:
            return None
        found.append(memoryview(slices[position]))
    return found


def is_proven(shards: Sequence[Parts], k: int, length: int, sha256: bytes) -> bool:
    """Whether any ``k`` of these shards, which are all of a chunk in order, give the bytes that have this hash.

    The last ``k`` include every parity shard.  If they decode to the data shards, and these are the chunk and its
    padding, then each shard is exactly what :func:`encode` makes."""
    data = list(chain(*shards[:k]))
    padding = cut(data, length, sum(map(len, data)) - length)
    is_chunk = sha256_of(_first(data, length)) == sha256 and not any(map(any, padding))
    return is_chunk and all(is_consistent(row, k) for row in _rows(shards))
