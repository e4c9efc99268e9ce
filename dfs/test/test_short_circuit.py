"""A replica's file through a real UNIX socket: server and reader in one process, nothing simulated."""

from __future__ import annotations

import hashlib
import os
from typing import Any

from twisted.trial.unittest import TestCase

from dfs.chunkserver.test.fakes import CLUSTER, REF, content_of, opened, put
from dfs.chunkserver.transfer import short_circuit as passing
from dfs.chunkserver.transfer.traffic import ClientTraffic
from dfs.client.destination import FileDestination
from dfs.client.download.short_circuit import ShortCircuit
from dfs.disk.real import RealDisk
from dfs.protocol import messages as m
from dfs.runtime.real import real_runtime

CONTENT = content_of(3 << 20)


class SocketTests(TestCase):
    timeout = 60

    async def test_read(self) -> None:
        """The reader gets the chunk's bytes without one of them passing through a socket, and is told where there is no
        such replica; a server that is gone is no error (S47 for the bytes of a replica that is deleted meanwhile)."""
        from twisted.internet import reactor as global_reactor

        reactor: Any = global_reactor
        runtime, disk = real_runtime(reactor), RealDisk()
        self.addCleanup(runtime.threads.stop)
        store = await opened(runtime, disk, os.path.abspath(self.mktemp()))
        await put(store, REF, CONTENT)
        traffic, node = ClientTraffic(), f"chunk-{os.urandom(8).hex()}"  # the name is the whole machine's
        port: Any = passing.listen(reactor, CLUSTER, node, store, traffic, lambda *_: None)
        self.assertIsNone(passing.listen(reactor, CLUSTER, node, store, traffic, lambda *_: None), "the name is taken")
        path = os.path.abspath(self.mktemp())
        out = disk.open(path, create=True)
        self.addCleanup(out.close)
        destination = FileDestination(out, 0, 0, len(CONTENT))
        chunk = m.ChunkInfo(REF.index, bytes(32), REF.generation, len(CONTENT), hashlib.sha256(CONTENT).digest(), ())
        short_circuit = ShortCircuit(runtime, disk, 5.0, 5.0)
        self.assertTrue(await short_circuit.read(CLUSTER, node, REF.file_id, chunk, destination))
        self.assertEqual(out.pread(len(CONTENT) + 1, 0), CONTENT)
        self.assertFalse(await short_circuit.read(CLUSTER, "another", REF.file_id, chunk, destination))
        await store.delete(REF)
        self.assertFalse(await short_circuit.read(CLUSTER, node, REF.file_id, chunk, destination))
        port.connectionLost()
        self.assertFalse(await short_circuit.read(CLUSTER, node, REF.file_id, chunk, destination))
        await store.disk.idle()
