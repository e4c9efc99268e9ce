"""Metadata that outgrows semidbm says so, and converts by itself."""

import os

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from dfs.disk.real import RealDisk
from dfs.kv.binding import install_line
from dfs.kv.engines import BERKELEYDB, is_installed
from dfs.kv.folder import StoreFolder
from dfs.kv.interfaces import Batch
from dfs.metaserver.cluster import store_limit
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import Head


class StoreLimitTests(SynchronousTestCase):
    def setUp(self):
        self.tables = os.path.abspath(self.mktemp())
        folder, batch = StoreFolder(RealDisk(), self.tables, "semidbm"), Batch()
        for key in (b"a", b"b", b"c"):
            batch.put(key, key * 2)
        store = folder.open()
        store.apply(batch)
        store.sync()
        folder.close()

    def opened(self):
        folder = StoreFolder(RealDisk(), self.tables)
        self.addCleanup(folder.close)
        return folder.open()

    def test_warning(self):
        """Above the mark the member names itself and what to install."""
        store = self.opened()
        self.assertEqual(store_limit.warning("m", store), "")
        self.patch(store_limit, "WARN_ABOVE", 2)
        self.assertRegex(store_limit.warning("m", store), "^m: .* install .*(berkeleydb|bsddb3)")

    def test_install_line(self):
        """Debian's own Python needs no compiler; any other builds the binding."""
        ubuntu = {"ID": "ubuntu", "ID_LIKE": "debian"}
        self.assertRegex(install_line(ubuntu, True), r"^sudo apt install python3-\w+$")
        self.assertIn("libdb-dev &&", install_line(ubuntu, False))
        self.assertNotIn("apt", install_line({"ID": "fedora"}, True))

    def test_conversion(self):
        """With Berkeley DB installed the records move there, and the warning ends."""
        if not is_installed(BERKELEYDB):
            raise SkipTest("berkeleydb is not installed")
        self.patch(store_limit, "WARN_ABOVE", 2)
        store_limit.convert_if_possible(RealDisk(), self.tables, "auto")
        store = self.opened()
        self.assertEqual((store.engine, store.get(b"b"), store_limit.warning("m", store)), (BERKELEYDB, b"bb", ""))

    def test_chosen_engine(self):
        """Tables stay with semidbm if DFS_STORE says so."""
        store_limit.convert_if_possible(RealDisk(), self.tables, "semidbm")
        self.assertEqual(self.opened().engine, "semidbm")

    def test_advice(self):
        """A scheme that would bring semidbm near its limit comes with the line that installs Berkeley DB."""
        store, batch = self.opened(), Batch()
        batch.put(schema.HEAD.key(), schema.HEAD.codec.encode(Head(bytes(16), chunks=40_000)))
        store.apply(batch)
        self.assertEqual(store_limit.advice(store, 5), "")
        self.assertIn("about 360,004 records", store_limit.advice(store, 9))
