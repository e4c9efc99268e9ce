"""What a start says about room and about losses."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.serve.welcome import Drive, lines, room, survives
from dfs.protocol.redundancy import Scheme

THREE = Scheme.copies(3)


def drives(*machines, members=3, free=100):
    return [Drive(machine, str(number), free, number < members) for number, machine in enumerate(machines)]


class WelcomeTests(SynchronousTestCase):
    def test_room(self):
        """No disk holds two copies, so a large disk beside small ones adds little; shared space counts once.
        As in the console, a twentieth is left for uneven placement."""
        self.assertEqual(room(drives(*"aaaa", free=300), THREE), 380)
        self.assertEqual(room([*drives(*"aa"), Drive("a", "large", 10_000, True)], THREE), 95)
        self.assertEqual(room([Drive("a", "one", 300, True)] * 3, THREE), 95)
        self.assertEqual(room(drives(*"aa"), THREE), 95)

    def test_sentences(self):
        """Each layout is told what it survives, and no more."""
        for found, copies, voters, words in (
            (drives("a"), 1, 1, "one copy on one disk: if it fails, the files and their names are lost"),
            ([Drive("a", "one", 1, True)] * 3, 3, 3, "three copies on one disk"),
            (drives(*"aa"), 2, 2, "any one disk (`dfs serve --recover` goes on), but not of this machine"),
            (drives(*"aaaa"), 3, 3, "any one disk (nothing stops), but not of this machine"),
            (drives(*"aaaa", members=1), 3, 1, "names are on one disk only"),
            (drives(*"aab"), 3, 3, "(that may take `dfs serve --recover`"),
            (drives(*"abc"), 3, 3, "any one disk or machine once the data has spread, and nothing stops"),
            (drives(*"abcd", members=2), 3, 3, "`dfs serve --recover` goes on"),
            (drives(*"abc"), 1, 3, "the files on it are lost"),
            (drives(*"aa"), 3, 3, "only 2 of 3 disks are there"),
            (drives(*"abcaaa"), "4+2", 3, "but not of a machine"),
        ):
            self.assertIn(words, survives(found, Scheme.parse(str(copies)), voters))

    def test_saving(self):
        """A cluster with copies is told what a code would save, and what it would cost."""
        found = lines(["http://a"], "", drives(*"aaa", free=1080), THREE, 3)[3]
        self.assertIn(
            "1.0 KiB of files fit on 3 disks (2.0 KiB after `dfs redundancy / 2+1`, which survives less)", found
        )
