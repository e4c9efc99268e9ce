"""The clients of test_keys that the command cannot be: one with wrong grants, and one behind a faulty relay."""

# ruff: noqa: T201 - the test reads what is printed

import hashlib
import sys

from twisted.internet import task
from twisted.protocols.portforward import ProxyFactory, ProxyServer

from dfs.chunkserver.test.world import Collector
from dfs.client.api import connect
from dfs.disk.real import RealDisk
from dfs.protocol import messages as m
from dfs.protocol.blocks import cut_blocks
from dfs.protocol.connecting.pool import BulkPool
from dfs.protocol.errors import Forbidden
from dfs.protocol.security.keys import KeyRing, read_key_file


async def passes(doing):
    try:
        await doing
    except Forbidden:
        return False
    return True


async def wrong_grants(fs, other, keys):
    """Print what a chunk server serves to GetChunk, GetChunks and LocateChunk."""
    context, file_id = fs._context, (await fs.stat("file")).file_id
    chunk, theirs = [(await c._context.ask(m.ListChunks(file_id, 0, 1), m.ChunkPage)).chunks[0] for c in (fs, other)]
    replica, ids, ticket = chunk.replicas[0], (file_id, 0, chunk.generation), await context.pool.ticket()
    guest = BulkPool(context.runtime, context.pool.identity)
    for case, pool, grant in (
        ("own", context.pool, chunk.grant),
        ("none", context.pool, None),
        ("another's", context.pool, theirs.grant),
        ("expired", context.pool, keys.sign_read(ticket.claim.session, file_id, 1)),
        ("guest", guest, chunk.grant),
    ):
        served = []
        for request in (m.GetChunk(*ids, 0, 10, grant), m.GetChunks((m.WantedChunk(*ids, grant),))):
            connection, sink = await pool.acquire(replica.address), Collector()
            if await passes(connection.open_get(request, sink, 30)):
                await sink.done
                served.append(type(request).__name__)
            pool.release(connection)
        connection = await pool.acquire(replica.address)
        if await passes(connection.call(m.LocateChunk(*ids, grant), 30)):
            served.append("LocateChunk")
        pool.release(connection)
        print(case, *served)


async def wrong_session(fs, other):
    """Print who can write with a grant of ``fs``."""
    granted = await fs._context.mutate(lambda op: m.CreateUpload(op, "put", 1, 1 << 16, 3, 1), m.UploadGranted)
    (place,) = granted.placements
    request = m.PutChunk(granted.file_id, 0, place.generation, 1, 1, place.targets, 0, place.quorum, True, place.grant)

    async def put(connection):
        stream = connection.open_put(request, 30)
        stream.write(*cut_blocks(memoryview(b"x"), 0))
        stream.end(1, hashlib.sha256(b"x").digest())
        await stream.answer

    print("put", *[await passes(client._context.put_at(place.targets[0], put)) for client in (other, fs)])


class Relay(ProxyServer):
    """Passes a client's frames on; does the next of ``faults`` to a long one."""

    pending, count, fault = b"", 0, None

    def dataReceived(self, data):
        self.pending += data
        self.factory.seen.extend(data)
        while len(self.pending) >= (length := int.from_bytes(self.pending[:4]) + (16 if self.count < 2 else 4)):
            frame, self.pending = self.pending[:length], self.pending[length:]
            self.count += 1
            if length > 100_000 and self.fault is None and self.factory.faults:
                self.fault = self.factory.faults.pop()
                changed = frame[:999] + bytes([frame[999] ^ 1]) + frame[1000:]
                frame = {"changed": changed, "dropped": b"", "repeated": frame * 2}[self.fault]
            super().dataReceived(frame)


async def behind_relay(reactor, fs):
    """Print why connections end while a file is uploaded, and whether the relay could read along."""
    pool, faults, seen, content = fs._context.pool, [], bytearray(), b"confidential" * 100_000
    direct, ends = pool._connect, []

    def watch(connection):
        connection.when_closed().addCallback(ends.append)
        return connection

    def by_relay(identity, address, expect):
        relay = ProxyFactory("127.0.0.1", int(address.rpartition(":")[2]))
        relay.protocol, relay.faults, relay.seen = Relay, faults, seen
        port = reactor.listenTCP(0, relay, interface="127.0.0.1").getHost().port
        return direct(identity, f"127.0.0.1:{port}", expect).addCallback(watch)

    pool._connect = by_relay
    for fault in ("changed", "dropped", "repeated"):
        faults.append(fault)
        await fs.upload(content, f"confidential-{fault}")
        stored = await fs.open(f"confidential-{fault}")
        print(fault, "ends", len(ends), "same", await stored.read(0, len(content)) == content)
        ends.clear()
    print("readable", b"confidential" in seen)


async def run(reactor, meta, key_file):
    async with connect(meta, reactor) as fs, connect(meta, reactor) as other, connect(meta, reactor) as third:
        await wrong_grants(fs, other, KeyRing(read_key_file(RealDisk(), key_file)))
        await wrong_session(fs, other)
        await behind_relay(reactor, third)


def main():
    task.react(run, sys.argv[1:])
