"""The calls that delete obey the rule, and leave nothing that could be mistaken for what they deleted."""

from pathlib import Path

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.real import RealDisk
from dfs.erasing.proofs import DiskKey, MemberFolder
from dfs.erasing.rule import Verdict
from dfs.erasing.unlink import DISCARDED, erase_disk_key, erase_member_folder
from dfs.protocol.lineage import Lineage

REMOVED = MemberFolder(has_entries=True, has_applied_removal=True, logged=Lineage(), served=Lineage(), is_forked=False)


class UnlinkTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.root = Path(self.mktemp()).absolute()
        self.root.mkdir(parents=True)
        self.disk = RealDisk()

    def names(self) -> list[str]:
        return self.disk.list_folder(str(self.root))

    def test_member_folder(self) -> None:
        """It stays without a proof.  With one it goes, and so does what an interrupted erasure has left."""
        for name in ("metadata.old", DISCARDED):
            (self.root / name / "raft").mkdir(parents=True)
        path = str(self.root / "metadata.old")

        verdict = erase_member_folder(self.disk, path, evolve(REMOVED, has_applied_removal=False))
        self.assertEqual((verdict, self.names()), (Verdict.MEMBER_KEPT_NOT_REMOVED, [DISCARDED, "metadata.old"]))

        verdict = erase_member_folder(self.disk, path, REMOVED)
        self.assertEqual((verdict, self.names()), (Verdict.MEMBER_REMOVED, []))

    def test_disk_key(self) -> None:
        """It stays without a proof.  With one its name goes, and its bytes are overwritten."""
        key = self.root / "cluster.key"
        key.write_bytes(b"secret")
        paths = [str(self.root / "missing"), str(key)]

        erase_disk_key(self.disk, paths, DiskKey(True, False, (), Lineage()))
        self.assertEqual(key.read_bytes(), b"secret")

        with key.open("rb") as former:
            erase_disk_key(self.disk, paths, DiskKey(True, True, (), Lineage()))
            self.assertEqual((self.names(), former.read()), ([], bytes(6)))
