"""What a chunk server checks before it takes a batch of small chunks."""

from __future__ import annotations

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.clock import ClusterClock
from dfs.chunkserver.gate import Gate
from dfs.chunkserver.service import check_batch
from dfs.chunkserver.test.fakes import CLUSTER, sha256_of
from dfs.chunkserver.transfer.test.test_targets import targets
from dfs.protocol.errors import BadRequest, DFSError, Forbidden
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.limits import MAX_MEDIUM, MAX_SMALL
from dfs.protocol.messages import PutChunks, SmallChunk
from dfs.protocol.security.keys import KeyRing, Spread
from dfs.protocol.security.labels import label_evidence
from dfs.protocol.values import FileId, Generation, GrantKind, Label, Purpose, Role

KEYS = KeyRing(b"k" * 32, CLUSTER)
NOW_MS = 1_000
EXPIRES_MS = 2_000


def chunk(file_id: int, length: int = 10) -> SmallChunk:
    """A file's only chunk, with metadata's leave to store it."""
    label = Label(f"file-{file_id}", length, 1 << 16, 3)
    spread = Spread(targets(0, 0), 2)
    grant = KEYS.sign(GrantKind.PUT, FileId(file_id), 0, Generation(1), EXPIRES_MS, label_evidence(label), spread)
    return SmallChunk(FileId(file_id), Generation(1), length, 0, sha256_of(b""), grant.mac, label.name)


def batch(*chunks: SmallChunk) -> PutChunks:
    return PutChunks(1 << 16, 3, targets(0, 0), 0, 2, EXPIRES_MS, chunks)


def check(request, now_ms=NOW_MS):
    clock = ClusterClock()
    clock.observe(now_ms, 0, leads=True)
    check_batch(request, PeerInfo(Role.CLIENT, "", Purpose.BULK, b"", False, ""), Gate("", KEYS, clock, lambda: 0))


class BatchTests(SynchronousTestCase):
    def refused(self, error: type[DFSError], request: PutChunks, now_ms: int = NOW_MS) -> None:
        self.assertRaises(error, check, request, now_ms)

    def test_limits(self) -> None:
        """A batch has chunks, each with its checksums and there once, and no more bytes than fit in memory (S43)."""
        check(batch(chunk(1), chunk(2)))
        half = [evolve(chunk(number, MAX_MEDIUM // 2), more_crcs=(0,) * 31) for number in (1, 2)]
        check(batch(*half))
        self.refused(BadRequest, batch(*half, chunk(3, 1)))
        for wrong in ([], [chunk(1, 0)], [chunk(1, MAX_SMALL + 1)], [chunk(1), chunk(2), chunk(1)]):
            self.refused(BadRequest, batch(*wrong))

    def test_grants(self) -> None:
        """Each chunk is stored with metadata's leave for just its name, its length and these servers, until that has
        expired (S43)."""
        whole = batch(chunk(1), chunk(2))
        self.refused(Forbidden, whole, EXPIRES_MS)
        self.refused(Forbidden, evolve(whole, quorum=1))
        for change in ({"name": "another"}, {"length": 11}, {"file_id": FileId(3)}, {"mac": bytes(32)}):
            self.refused(Forbidden, batch(chunk(1), evolve(chunk(2), **change)))
