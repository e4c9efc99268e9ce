"""Lists the unfinished uploads, with the space that they hold."""

from collections.abc import AsyncIterator

from dfs.codec.record import record
from dfs.metaserver.apply.files.uploads import RECOVERED
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables import space
from dfs.metaserver.tables.records import UploadRecord
from dfs.protocol.messages.folders import top_folder

CHUNKS_IN_FLIGHT = 8  # about so many chunks of a stream are on the disks before they are committed


@record
class Unfinished:
    """An unfinished upload.

    :ivar epoch: that of its writer, or None for a multipart upload.
    :ivar bytes: what it has committed.
    :ivar open_ended: about what it holds on the disks, if nobody knows how large its file will be.  Otherwise 0.
    """

    id: int
    epoch: int | None
    bytes: int
    is_idle: bool
    folder: str
    open_ended: int


async def unfinished(leader: Leader) -> AsyncIterator[Unfinished]:
    """Yield all unfinished uploads.  An upload is idle if nobody has written to it for the length of a lease."""
    read_stale = leader.services.database.read_stale
    leases = leader.leases
    start = 0
    busy: set[int] = set()  # multipart uploads of which a part is being written
    while rows := await read_stale(space.uploads, start):
        for file_id, upload in rows:
            is_idle = upload.epoch != RECOVERED and leases.has_lapsed(file_id, leader.now_ms())
            if upload.part is not None and not is_idle:
                busy.add(upload.part.owner)
            yield Unfinished(file_id, upload.epoch, upload.bytes, is_idle, top_folder(upload.name), _open_ended(upload))
        start = rows[-1][0] + 1

    next_id: int | None = 0
    while next_id is not None:
        multiparts, next_id = await read_stale(space.open_multiparts, next_id)
        for upload_id, multipart in multiparts:
            is_idle = upload_id not in busy and multipart.active_ms <= leader.now_ms() - leases.lease_ms
            length = await _parts_length(leader, upload_id)
            yield Unfinished(upload_id, None, length, is_idle, top_folder(multipart.name), length)


def _open_ended(upload: UploadRecord) -> int:
    if upload.size is not None and upload.part is None:
        return 0
    written = upload.bytes + CHUNKS_IN_FLIGHT * upload.chunk_size
    return written if upload.size is None else min(written, upload.size)


async def _parts_length(leader: Leader, upload_id: int) -> int:
    total = 0
    number: int | None = 0
    while number is not None:
        length, number = await leader.services.database.read_stale(space.parts_length, upload_id, number)
        total += length
    return total
