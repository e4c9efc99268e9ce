"""Files that end, and are followed by others, while they are read."""

from typing import Any

from twisted.internet.defer import Deferred

from dfs.client.download.test.test_download import DATA, DownloadCase
from dfs.client.errors import ChunkUnreadable
from dfs.client.test.fakes import sample
from dfs.protocol import messages as m
from dfs.protocol.errors import Disconnected, Unavailable


class DeletedTests(DownloadCase):
    """S47."""

    def deleted_amid(self, downloading: Deferred[Any]) -> None:
        """The file is deleted when its chunks are known, and before one could be fetched."""
        for server in self.cluster.servers.values():
            server.down = Disconnected("gone")
        self.cluster.world.run(0.5)
        self.assertNoResult(downloading)
        for server in self.cluster.servers.values():
            server.down = None
        self.cluster.run(self.cluster.client.delete("name"))

    def test_deleted(self) -> None:
        """A file that is deleted while it is read ends the read, and leaves nothing."""
        downloading = self.begin(parallel=1)
        self.deleted_amid(downloading)
        self.cluster.world.run(10.0)
        failure = self.failureResultOf(downloading, ChunkUnreadable)
        self.assertIn("deleted while it was read", failure.value.message)
        self.assertIsNone(self.out())

    def test_deleted_and_uploaded_again(self) -> None:
        """Where another file has its name by then, that one is fetched whole: never a mix (S47)."""
        downloading = self.begin(parallel=1)
        self.deleted_amid(downloading)
        successor = sample(len(DATA) - 5, 3)
        self.cluster.store("name", successor)
        self.cluster.world.run(10.0)
        self.assertEqual(self.successResultOf(downloading).size, len(successor))
        self.assertEqual(self.out(), successor)

    def test_metadata_away_while_chunks_are_fetched(self) -> None:
        """A read whose chunk list is known needs no metadata."""
        downloading = self.begin(parallel=1)
        self.cluster.world.run_until(lambda: len(self.gets()) == 1)
        self.metadata.faults[m.ListChunks] = [Unavailable("no leader")] * 100
        self.cluster.world.run(5.0)
        self.assertEqual(self.successResultOf(downloading).size, len(DATA))
