"""What a start prints."""

from types import SimpleNamespace

from attrs import evolve
from twisted.internet.defer import Deferred, fail
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.serve import welcome
from dfs.cli.serve.announcer import STUCK_AFTER, Announcer
from dfs.client.errors import Unavailable
from dfs.health.assessment import assess
from dfs.health.test.clusters import CODED, COPIES, ONE, THREE, served
from dfs.protocol.messages import Coding

URLS = ["http://a:9000", "https://a:9443"]


def lines(given, cluster=()):
    return welcome.lines(URLS, cluster, assess(given), given.scheme)


class WelcomeTests(SynchronousTestCase):
    def test_one_disk(self):
        """It says how to get in, what fits, that nothing survives the disk, and that a second one helps."""
        self.assertEqual(
            lines(served(hosts="a", scheme=ONE, files=[(ONE, (0,))])),
            [
                "S3       http://a:9000  and  https://a:9443",
                'keys     eval "$(dfs login --s3)"',
                "console  http://a:9000/_console/  (`dfs console` signs you in)",
                "room     95 B of files fit on 1 disk",
                "Files have 1 copy by default. All files are on one disk. If that disk fails, the files are lost.",
                "advice  Add a second disk. Then your files can survive the loss of one. "
                "Mount the new disk. Type `sudo dfs disk add FOLDER`. "
                "If dfs is not a service, restart `dfs serve` with that folder as well.",
            ],
        )

    def test_saving(self):
        """A cluster with copies is told what a code would save, and what it would cost."""
        for hosts, scheme, said in (
            ("aaa", THREE, "95 B of files fit on 3 disks (190 B after `dfs redundancy / 2+1`, which survives less)"),
            ("aaaa", THREE, "126 B of files fit on 4 disks (190 B after `dfs redundancy / 2+2`)"),
            ("aabb", CODED, "190 B of files fit on 4 disks of 2 machines"),
        ):
            self.assertEqual(lines(served(hosts=hosts, scheme=scheme, files=[]))[3], f"room     {said}")

    def test_missing_disk(self):
        """It is a problem that names the mount point, and no cheaper scheme is offered meanwhile."""
        for hosts, room in (("aaa", "0 B of files fit on 2 disks with full redundancy"), ("aaaa", "on 3 disks")):
            found = lines(served("dead", hosts=hosts, chunks=1, files=[COPIES]))
            self.assertTrue(found[3].endswith(room), found[3])
            self.assertEqual(found[5], "PROBLEM /mnt/1 on nasa is missing. No file is lost.")

    def test_conversion(self):
        """Files that wait for one are told of, but not what was in its way while the disks came up."""
        coding = Coding((4,), 2048, False, "2+2 needs 4 working disks with free space", (), 2048)
        said = "\n".join(lines(served(files=[COPIES], coding=coding)))
        self.assertIn("2.0 KiB are less safe than intended", said)
        self.assertNotRegex(said, "PROBLEM|needs 4")

    def test_flags(self):
        """Each command reaches this cluster, where it is not the user's default."""
        said = "\n".join(line for states in ((), ("dead",)) for line in lines(served(*states), ["--dir", "/my disk"]))
        for command in ("login --s3", "console", "redundancy / 2+2", "retire nasa-1"):
            self.assertIn(f"dfs --dir '/my disk' {command}", said)

    def test_document(self):
        """The fields of --json: ``room`` is a number of bytes, and ``survives`` a text."""
        health = assess(served(scheme=CODED, files=[]))
        found = welcome.document(URLS, {"nasa-1": "/mnt/1"}, health, CODED)
        self.assertRegex(found.pop("survives"), "^Files have the erasure code 2\\+2 .* the loss of any two disks")
        self.assertIsNone(found.pop("machine_safe_room"))
        self.assertEqual(found, {"urls": URLS, "disks": {"nasa-1": "/mnt/1"}, "scheme": "2+2", "room": 190})
        self.assertEqual(welcome.document(URLS, {}, evolve(health, room=None), CODED)["room"], 0)

    def test_health_that_is_not_told(self):
        """The start waits for it only for a while, and then says what it knows."""
        clock = Clock()
        reconciler = SimpleNamespace(health=lambda _: fail(Unavailable("no member answers")))
        starting = Announcer(None, None, SimpleNamespace(reactor=clock), print, None, None, False, None)
        self.assertIsNone(self.successResultOf(Deferred.fromCoroutine(starting._counted_health(reconciler))))
        clock.advance(STUCK_AFTER + 1)
        health = self.successResultOf(Deferred.fromCoroutine(starting._counted_health(reconciler)))
        room, safety = welcome.lines(URLS, (), health, THREE)[3:]
        self.assertEqual(room, "room     not known yet")
        self.assertIn("is not known. No member answers.", safety)
