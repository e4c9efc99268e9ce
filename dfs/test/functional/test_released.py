"""What released versions stored is opened by this one."""

from __future__ import annotations

import os
import socket
import tarfile
from importlib.util import find_spec
from pathlib import Path

from twisted.trial.unittest import SkipTest

from dfs.cli.cluster.config import must_read
from dfs.runtime.local_cluster import is_free
from dfs.test.functional.cluster import RealClusterCase

ARCHIVES = Path(__file__).parent.parent / "released" / "d9dc498"

DIGESTS = """
import hashlib, sys
from dfs.client import blocking
with blocking.connect(sys.argv[1]) as fs:
    for info in fs.list():
        print(hashlib.sha256(fs.read(info.name)).hexdigest(), info.name)
"""


class ReleasedTests(RealClusterCase):
    """Clusters that commit d9dc498 left behind."""

    def setUp(self) -> None:
        self.lock = socket.socket(socket.AF_UNIX)
        self.addCleanup(self.lock.close)  # the last thing that is done: after the cluster was stopped
        super().setUp()

    def test_berkeleydb(self) -> None:
        """A cluster whose metadata lies in Berkeley DB has each file, byte for byte."""
        if find_spec("berkeleydb") is None:
            raise SkipTest("berkeleydb is not installed")
        self.opens("berkeleydb")

    def test_semidbm(self) -> None:
        """A cluster whose metadata lies in semidbm has each file, byte for byte.  It is open until it is protected."""
        self.opens("semidbm")
        stranger = ("ls", "--meta", must_read(self.dir).of_kind("meta")[0].address)
        self.assertEqual(self.document("protect", "--dry-run"), {"protected": False, "guests": []})
        self.assertEqual(self.run_dfs(*stranger, XDG_CONFIG_HOME=self.folder).returncode, 0)
        self.assertRegex(self.dfs("protect", "on", "--dry-run"), r"(?s)^open.*127\.0\.0\.1 .* ListFiles")
        self.dfs("protect", "on")
        self.assertEqual(self.run_dfs(*stranger, XDG_CONFIG_HOME=self.folder).returncode, 7)
        self.assertEqual(self.python(DIGESTS, stranger[-1]), (ARCHIVES / "sums").read_text(encoding="utf-8"))

    def opens(self, engine: str) -> None:
        """Start the cluster of an archive, and compare names and digests of all files."""
        with tarfile.open(ARCHIVES / f"{engine}.tar.xz") as archive:
            archive.extraction_filter = getattr(tarfile, "data_filter", None)  # Debian 12 has none
            archive.extractall(self.folder)
            self.dir = os.path.join(self.folder, archive.getnames()[0])
        self.reserve_addresses(engine)
        self.dfs("cluster", "up")
        self.assertEqual(self.states(), {"chunk-1": "alive", "chunk-2": "alive", "chunk-3": "maintenance"})
        members = ",".join(node.address for node in must_read(self.dir).of_kind("meta"))
        expected = (ARCHIVES / "sums").read_text(encoding="utf-8")
        self.assertEqual(self.python(DIGESTS, members).splitlines(), expected.splitlines())

    def reserve_addresses(self, engine: str) -> None:
        """The members' addresses are part of what was stored: wait until nobody else on this machine uses them, a
        second run of this test least of all, since it has the same keys."""

        def reserved() -> bool:
            try:
                self.lock.bind(f"\0dfs-released-{engine}")
            except OSError:
                return False
            return True

        self.until(reserved, "the end of another run of this test")
        ports = [node.port for node in must_read(self.dir).nodes]
        self.until(lambda: all(map(is_free, ports)), f"an end of the programs that use the ports {ports}")
