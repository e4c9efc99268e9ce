"""Large objects that are stored and read back in three ways.  On fast links they show whether all disks are busy."""

from collections.abc import Callable

from attrs import frozen

from bench.s3.load import rate, rate_in_parts
from bench.sides.side import BUCKET, Side

MIB = 1 << 20
TOTAL_MIB = 384
PART_MIB = 8  # as the aws command has it
PARTS_AT_ONCE = 10


@frozen
class Stream:
    """``count`` objects that are sent at the same time, and have TOTAL_MIB together."""

    label: str
    count: int = 1
    is_in_parts: bool = False

    def size(self, scale: float) -> int:
        """Return the bytes of each object, which are a whole number of parts."""
        return max(1, round(scale * TOTAL_MIB / self.count / PART_MIB)) * PART_MIB * MIB


STREAMS = {
    ("put", "get"): Stream("one object"),
    ("put-parts", "get-parts"): Stream(f"one object in parts of {PART_MIB} MiB", is_in_parts=True),
    ("put-4", "get-4"): Stream("four objects at once", count=4),
}
"""By the names of the row that stores and the row that reads."""


class Objects:
    """The objects of a stream in one round.  :meth:`store` and :meth:`read` return MiB a second.

    :param new_body: returns so many bytes.
    """

    def __init__(
        self, side: Side, stream: Stream, prefix: str, new_body: Callable[[int], memoryview], scale: float
    ) -> None:
        size = stream.size(scale)
        self._side = side
        self._stream = stream
        self._bodies = {f"{BUCKET}/{prefix}/{number}": new_body(size) for number in range(stream.count)}
        self._each_mib = size // MIB
        self.mib = stream.count * self._each_mib
        self.labels = f"PUT, {stream.label}, MiB/s", f"GET, {stream.label}, MiB/s"

    def store(self) -> float:
        if self._stream.is_in_parts:
            return self._each_mib * rate_in_parts(self._side, self._bodies, PART_MIB * MIB, PARTS_AT_ONCE)
        return self._each_mib * rate(self._side, "PUT", self._bodies, len(self._bodies))

    def read(self) -> float:
        return self._each_mib * rate(self._side, "GET", self._bodies, len(self._bodies))
