"""A mirror that is not encrypted keeps the state before ransomware until its owner confirms."""

from operator import itemgetter

from twisted.internet.defer import CancelledError

from dfs.cli.errors import CommandFailed
from dfs.client.backup import mass_loss
from dfs.client.backup.disk.service import RESERVE
from dfs.client.backup.rounds import rounds
from dfs.client.backup.rounds.run import FULL_AFTER_LOSS, WATCH_INTERVAL
from dfs.client.backup.test.test_removable import DAY
from dfs.client.backup.test.test_space import PRUNE, SpaceCase
from dfs.client.backup.test.test_whole import RUN, WholeCase
from dfs.client.sync.cluster import ToCluster

PICTURES = "123456"
SIZE = 100_000


def add_pictures(case, size):
    case.patch(mass_loss, "MIN_FILES", 4)
    for path in PICTURES:
        case.put(path, content=path.encode() * size)
    case.round()
    return case.tree("a/")


def encrypt(case, paths, suffix=""):
    for path in paths:
        case.put(path + suffix, content=case.do(case.fs.read(f"a/{path}")).translate(bytes(range(255, -1, -1))))
        if suffix:
            case.delete(path)


class DiskTests(SpaceCase):
    def setUp(self):
        super().setUp()
        self.before = add_pictures(self, SIZE)

    def test_new_names_on_a_full_disk(self):
        """Nothing advises a pruning, and none erases the originals."""
        self.disk.capacity = RESERVE + 6 * SIZE
        encrypt(self, PICTURES, ".locked")
        self.assertEqual(self.round(1)["held_deletes"], 6)
        self.assertIn(FULL_AFTER_LOSS, self.status().problem)
        self.assertIn("mirror confirm", self.assertRaises(CommandFailed, self.mirror, f"{PRUNE} --yes").hint)
        self.assertEqual(self.on_disk("1"), b"1" * 1000)

    def test_slow_overwrite(self):
        """What the rounds before the alarm have replaced stays beyond its time, until the confirmation."""
        self.world.run(2.0)
        encrypt(self, "123")
        self.round(more="--keep 1d")
        encrypt(self, "456")
        self.assertEqual(self.round(1)["held_deletes"], 3)
        first = self.first_time("/mnt/usb/backup")
        for day in 1, 2, 3:
            self.host.wall_offset = day * DAY
            self.round(1)
        self.mirror(f"restore /mnt/usb/backup dfs:b --at {first}")
        self.assertEqual(self.tree("b/"), self.before)

        self.mirror("confirm m --count 3")
        self.round()
        self.mirror("check m /mnt/usb/backup")
        self.assertEqual(len(self.disk.list_folder("/mnt/usb/backup/.dfs-past")), 2)

    def test_return(self):
        """The alarm lasts until the last file is back."""
        encrypt(self, PICTURES)
        self.round(1)
        encrypt(self, PICTURES[1:])
        self.assertEqual(self.round(1)["held_deletes"], 1)
        encrypt(self, "1")
        self.round()

    def test_appends(self):
        """Logs that grow raise no alarm."""
        for path in PICTURES:
            self.put(path, content=path.encode() * SIZE + b"a new line")
        self.round()


class AllBucketsTests(WholeCase):
    def setUp(self):
        super().setUp()
        add_pictures(self, 10)

    def test_moves(self):
        """Bytes that another name has are not lost, in whichever bucket."""
        self.patch(rounds, "MASS_DELETE", 4)
        self.put("copy", content=b"1" * 10, folder="c/")
        self.round()
        self.delete("1")
        for path in "23456":
            self.do(self.fs.rename(f"a/{path}", f"b/{path}"))
        self.assertEqual(itemgetter("deleted", "held_deletes")(self.round()), (6, 0))
        self.delete("old")
        self.assertEqual(self.round()["deleted"], 1)

    def test_snapshots_stay(self):
        """The target takes no snapshots that would push the one before a slow attack out."""
        encrypt(self, "123")
        self.round()
        encrypt(self, "456")
        snapshots = self.do(self.far.history.snapshots("backup"))
        self.world.run(400)
        self.round(1)
        self.assertEqual(self.do(self.far.history.snapshots("backup")), snapshots)

    def test_alarm_comes_first(self):
        """The owner is told before the new files are copied."""
        encrypt(self, PICTURES, ".locked")
        self.patch(ToCluster, "_copy", lambda *given: self.cluster.sleep(10_000))
        running = self.begin(RUN)
        self.world.run(WATCH_INTERVAL + 3)
        self.assertEqual(self.status().held_deletes, 6)
        running.cancel()
        self.assertRaises(CancelledError, self.world.run_until, running, 10)
