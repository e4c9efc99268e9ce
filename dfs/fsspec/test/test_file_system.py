"""URLs, and which cluster they lead to."""

import os
import pickle
from pathlib import Path

import fsspec
from twisted.trial.unittest import SynchronousTestCase

from dfs.fsspec import DfsFileSystem
from dfs.fsspec.many import tree_of
from dfs.protocol.values import Properties


class FakeClient:
    """Stands for a :class:`dfs.client.blocking.BlockingClient`."""

    def upload(self, source, name, **options):
        self.source, self.options = source, options


class PutTests(SynchronousTestCase):
    def test_properties(self) -> None:
        """A small file keeps its time and its permissions, though it is sent as bytes."""
        path = self.mktemp()
        Path(path).write_bytes(b"x")
        os.chmod(path, 0o640)
        os.utime(path, ns=(1, 1_580_702_706_123_456_789))
        client = FakeClient()
        self.patch(DfsFileSystem, "_client", client)
        DfsFileSystem("here:1").put_file(path, "a")
        kept = Properties(modified_ns=1_580_702_706_123_456_789, mode=0o640)
        self.assertEqual((client.source, client.options["properties"]), (b"x", kept))


class GetTests(SynchronousTestCase):
    def test_tree_of(self) -> None:
        """Files that keep their place below a folder belong to one tree, and a renamed one belongs to none."""
        pairs = (("a/b/c", "/out/b/c"), ("a/d", "/out/d"), ("a/d", "/a/d"), ("a//d", "/d"), ("a/d", "/out/e"))
        trees = [("a/", "/out"), ("a/", "/out"), ("", "/"), ("a//", "/"), None]
        self.assertEqual([tree_of(*pair) for pair in pairs], trees)


class UrlTests(SynchronousTestCase):
    """Nothing here asks a cluster."""

    def setUp(self) -> None:
        self.patch(os, "environ", {**os.environ, "DFS_META": "here:1"})

    def test_urls(self) -> None:
        """A URL names metadata servers and a file, or the file alone; names that look like servers have a way too."""
        expected = {
            "dfs://a:1,b:2/t/x": ("a:1,b:2", "t/x"),
            "dfs://a:1": ("a:1", ""),
            "dfs://t/x": ("here:1", "t/x"),
            "dfs://t/": ("here:1", "t"),
            "dfs:///10:30/x": ("here:1", "10:30/x"),
        }
        for url, (meta, name) in expected.items():
            fs, path = fsspec.url_to_fs(url)
            self.assertEqual((fs.unstrip_protocol(path), path), (f"dfs://{meta}/{name}", name))
            self.assertEqual(fsspec.url_to_fs(fs.unstrip_protocol(path))[1], name)
        url = fsspec.filesystem("dfs", meta="[::1]:7001").unstrip_protocol("t/x")
        self.assertEqual(fsspec.url_to_fs(url)[0].unstrip_protocol("t/x"), url)
        self.assertEqual(DfsFileSystem._strip_protocol("10:30/x"), "10:30/x")

    def test_cluster(self) -> None:
        """The cluster of DFS_META is that of now, and stays the same for who gets the file system by pickle."""
        first = fsspec.filesystem("dfs")
        self.assertIs(fsspec.filesystem("dfs"), first)
        pickled = pickle.dumps(first)
        os.environ["DFS_META"] = "there:1"
        self.assertEqual(fsspec.filesystem("dfs").unstrip_protocol("x"), "dfs://there:1/x")
        self.assertEqual(pickle.loads(pickled).unstrip_protocol("x"), "dfs://here:1/x")  # noqa: S301
