"""What a chunk server checks before it takes a batch of small chunks."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.authorizer import Authorizer
from dfs.chunkserver.clock import ClusterClock
from dfs.chunkserver.service import check_batch
from dfs.chunkserver.test.fakes import CLUSTER, sha256_of
from dfs.chunkserver.transfer.test.test_targets import targets
from dfs.protocol.errors import BadRequest, DFSError, Forbidden
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.limits import MAX_MEDIUM, MAX_SMALL
from dfs.protocol.messages import PutChunks, PutShards, SmallChunk, WholeChunk
from dfs.protocol.redundancy import Scheme
from dfs.protocol.security.keys import KeyRing, Spread
from dfs.protocol.security.labels import label_evidence
from dfs.protocol.values import FileId, Generation, GrantKind, Label, Purpose, Role

KEYS = KeyRing(b"k" * 32, CLUSTER)
NOW_MS = 1_000
EXPIRES_MS = 2_000
CODE = Scheme(2, 1)


def chunk(file_id: int, length: int = 10) -> SmallChunk:
    """A file's only chunk, with metadata's leave to store it."""
    label = Label(f"file-{file_id}", length, 1 << 16, 3)
    spread = Spread(targets(0, 0), 2)
    grant = KEYS.sign(GrantKind.PUT, FileId(file_id), 0, Generation(1), EXPIRES_MS, label_evidence(label), spread)
    return SmallChunk(FileId(file_id), Generation(1), length, 0, sha256_of(b""), grant.mac, label.name)


def batch(*chunks: SmallChunk) -> PutChunks:
    return PutChunks(1 << 16, 3, targets(0, 0), 0, 2, EXPIRES_MS, chunks)


def shards(size: int = 19) -> PutShards:
    """One shard of 2+1, of a file of this size."""
    evidence, spread = label_evidence(Label("file", size, 1 << 16, 3)), Spread(targets(0, 0, 0), 2)
    grant = KEYS.sign(GrantKind.SHARDS, FileId(1), CODE.indexes(0)[0], Generation(1), EXPIRES_MS, evidence, spread)
    shard = SmallChunk(FileId(1), Generation(1), 10, 0, sha256_of(b""), grant.mac, "file")
    return PutShards(1 << 16, 3, spread.targets, 1, 2, EXPIRES_MS, (shard,), CODE, (WholeChunk(size, bytes(32)),))


def check(request, now_ms=NOW_MS):
    clock = ClusterClock()
    clock.observe(now_ms, 0, leads=True)
    check_batch(
        request, PeerInfo(Role.CLIENT, "", Purpose.BULK, b"", False, ""), Authorizer("", KEYS, clock, lambda: 0)
    )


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

    def test_shards(self) -> None:
        """Shards need a grant for shards of just their file, and must fit their scheme and their chunk (S68)."""
        check(shards())
        self.refused(Forbidden, evolve(batch(*shards().chunks), targets=shards().targets))
        self.refused(Forbidden, evolve(shards(10 * 2), chunks=(chunk(1),)))
        self.refused(Forbidden, evolve(shards(), wholes=shards(20).wholes))
        self.refused(BadRequest, shards(21))
        self.refused(BadRequest, evolve(shards(), wholes=()))
        for scheme in Scheme(2, 2), Scheme(1, 2), Scheme(0, 3), Scheme(3, 0):
            self.refused(BadRequest, evolve(shards(), scheme=scheme))
