"""Files of other programs among the replicas and the segments."""

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.errors import RefusedStart
from dfs.chunkserver.files import paths, segment_scan, startup
from dfs.disk.real import RealDisk

FOREIGN = ("notes.txt", "20240101-report.pdf", ".DS_Store", "._00000001.seg", f"._{'a' * 64}.1.chunk")


class ForeignNameTests(SynchronousTestCase):
    def setUp(self):
        self.disk = RealDisk()
        self.layout = paths.Layout(str(Path(self.mktemp()).absolute()), bytes(16))
        self.segments = Path(self.layout.segments)
        self.segments.mkdir(parents=True)

    def test_among_segments(self):
        """They are passed over."""
        for name in (*FOREIGN, "00000001.seg", "00000001.sum"):
            (self.segments / name).touch()
        self.assertEqual(segment_scan.numbers_of(self.disk, self.layout), [1])

    def test_damaged_name(self):
        """A segment with any one letter of its name changed refuses the start, and is named."""
        for at in range(len("00000001.seg")):
            path = self.segments / f"{'00000001.seg'[:at]}X{'00000001.seg'[at + 1 :]}"
            path.touch()
            error = self.assertRaises(RefusedStart, segment_scan.numbers_of, self.disk, self.layout)
            self.assertIn(path.name, str(error))
            path.unlink()

    def test_copy_of_a_segment(self):
        """The refusal proposes no name.  Whoever took it would replace the real segment with an old copy."""
        (self.segments / "00000007.seg.bak").touch()
        error = self.assertRaises(RefusedStart, segment_scan.numbers_of, self.disk, self.layout)
        self.assertNotRegex(str(error).partition(".bak")[2], r"\d\.seg")

    def test_among_replicas(self):
        """They stay where they are.  Only what looks like a replica is set aside."""
        folder = Path(paths.chunk_folders(self.layout.root)[0])
        for each in (*paths.chunk_folders(self.layout.root), self.layout.quarantine):
            Path(each).mkdir(parents=True)
        damaged = f"{'a' * 64}.1.chunK"
        for name in (*FOREIGN, damaged):
            (folder / name).touch()
        scans = list(startup.slices(self.disk, self.layout, bytes))
        self.assertEqual([name for each in scans for name, _ in each.quarantined], [damaged])
        self.assertEqual({path.name for path in folder.iterdir()}, set(FOREIGN))
