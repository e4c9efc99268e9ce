"""The one place where a stored chunk becomes the bytes of a file."""

from __future__ import annotations

from dfs.client.context import Context
from dfs.client.destination import Destination, MemoryDestination
from dfs.client.download.fetch import Fetch
from dfs.client.download.replicas import ChunkRange
from dfs.client.progress import Meter


async def read_into(context: Context, wanted: ChunkRange, destination: Destination, meter: Meter | None = None) -> None:
    """Write a verified range of a chunk to its destination.  Raises ChunkUnreadable, LocalFileError."""
    is_local = await Fetch(context, wanted, destination).run()
    if meter is not None:
        meter.advance(wanted.length)
        meter.short_circuit += is_local * wanted.length


async def read_chunk(context: Context, wanted: ChunkRange) -> bytearray:
    """A verified range of a chunk, in memory."""
    destination = MemoryDestination(wanted.offset, wanted.length)
    await read_into(context, wanted, destination)
    return destination.data
