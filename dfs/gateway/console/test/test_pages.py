"""The picture, the forecast and the words of the console's pages."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway.console.cluster import disks, picture
from dfs.gateway.console.cluster.growth import disk_steps, forecast
from dfs.gateway.console.cluster.health import verdict_document, verdict_for_users
from dfs.gateway.console.tokens import Token
from dfs.gateway.http import HttpError
from dfs.health import Capacity
from dfs.health.assessment import assess
from dfs.health.capacity import growth_rate
from dfs.health.test.clusters import CODED, COPIES, SHARDS, SINGLE, THREE, TWO, facts, served
from dfs.protocol.messages import Alarm, SpaceSample
from dfs.protocol.messages.health import DiskStats
from dfs.protocol.redundancy import Scheme


class VerdictTests(SynchronousTestCase):
    def test_users(self):
        """Someone who is no admin gets neither commands nor the words of alarms."""
        health = assess(facts("dead", alarms=(Alarm("mirror", "secret", "the mirror secret is behind"),)))
        self.assertRegex(repr(verdict_document(health)), "secret.*dfs node remove a")
        self.assertIn("#/backup", [each["link"] for each in verdict_document(health)["advice"]])
        shown = verdict_for_users(health.verdict)
        self.assertEqual((shown["sign"], shown["headline"]), ("problem", "The storage needs an admin."))

    def test_sign(self):
        """What is missing or needs the owner is a problem, what is in doubt a warning, and health has no sign."""
        fork = (Alarm("forked", "", "the cluster's history has forked"),)
        for given, sign in (
            (served(), ""),
            (served("suspect"), "warning"),
            (served("dead"), "problem"),
            (served(alarms=fork), "problem"),
        ):
            self.assertEqual(verdict_document(assess(given))["sign"], sign)


class PictureTests(SynchronousTestCase):
    def drawn(self, bands):
        return [(band.chunks, "".join(line[0] for line in band.lines), band.label) for band in bands]

    def test_counted_lines(self):
        """A chunk has a solid line for each loss that it takes to make it unreadable."""
        for states, expected in (
            ((), [(1, "sss", "coded 2+2"), (1, "sss", "with 3 copies"), (1, "s", "with 1 copy")]),
            (("dead",), [(1, "ssm", "with 2 of 3 copies"), (1, "ssm", "with 3 of 4 shards"), (1, "s", "with 1 copy")]),
            (
                ("dead", "suspect", "alive", "dead"),
                [(1, "sdm", "with 1 of 3 copies in reach"), (1, "m", "unreadable")]
                + [(1, "dmm", "with 1 of 4 shards in reach")],
            ),
        ):
            counted = picture.groups_of(facts(*states, files=[COPIES, SHARDS, SINGLE]).census)
            self.assertEqual(self.drawn(picture.counted_bands(counted)), expected)

    def test_estimated_lines(self):
        """Without a census the worst case is drawn."""
        for given, scheme, expected in (
            (facts(), Scheme.copies(1), [(100, "s")]),
            (facts("suspect"), THREE, [(25, "sss"), (75, "ssd")]),
            (facts("suspect", "suspect", "suspect"), THREE, [(100, "ddd")]),
            (facts(chunks=9, single=2), CODED, [(91, "sss"), (7, "ssm"), (2, "smm")]),
        ):
            bands = picture.estimated_bands(given.healing, given.layout, 100, scheme)
            self.assertEqual([each[:2] for each in self.drawn(bands)], expected)

    def test_alarm_marks_its_disk(self):
        """The alarm of a member marks the disk that it lies on, and no disk with a similar name."""
        given = served(alarms=(Alarm("metadata-store", "nasa-2.m1", "large"), Alarm("slow-link", "nasa-10", "slow")))
        (machine,) = picture.machines(assess(given))
        self.assertEqual([disk["path"] for disk in machine["disks"] if disk["has_alarm"]], ["/mnt/2"])

    def test_read_only_disk(self):
        """It reports no free space, so its size is unknown and it is not called full.  A full disk keeps its size."""
        given = facts("read-only", "alive", "alive", "full", hosts="aaaa")
        (machine,) = picture.machines(assess(given))
        self.assertEqual([disk["total"] for disk in machine["disks"]], [None, 175, 175, 75])


class DisksTests(SynchronousTestCase):
    def rows(self, given, **changes):
        """The rows, after these changes to the first disk."""
        health = assess(given)
        first, *others = health.layout.disks
        return disks.rows(evolve(health, layout=evolve(health.layout, disks=(evolve(first, **changes), *others))))

    def test_healthy(self):
        """A row has the disk's model and counts.  A disk that has reported no counts has none, and not zeros."""
        stats = DiskStats(since_ms=5, errors=4, damaged=2, scrub_ended_ms=9)
        first, second, *_ = self.rows(served(), model="WD120", serial="5QG", stats=stats)
        self.assertEqual((first["title"], first["hardware"], first["trouble"]), ("/mnt/1", "WD120, serial 5QG", ""))
        self.assertEqual(first["stats"], {"since": 5, "errors": 4, "damaged": 2, "repaired": 2, "scrub_ended": 9})
        self.assertEqual((first["space"]["used"], first["space"]["free"], second["stats"]), (75, 100, None))

    def test_sync_time(self):
        """A row has the disk's sync time if that is known, and says whether the disk is slow."""
        first, second, *_ = self.rows(served(), sync_time=2.04, is_slow=True)
        self.assertEqual((first["sync"], second["sync"]), ({"time": "2.0 s", "is_slow": True}, None))

    def test_lost(self):
        """A lost disk has no space, and while copies are missing no damage is called repaired."""
        first, *_ = self.rows(served("dead", chunks=9), stats=DiskStats(5, damaged=2))
        self.assertEqual((first["is_alarming"], first["space"], first["stats"]["repaired"]), (True, None, None))


class GrowthTests(SynchronousTestCase):
    def test_forecast(self):
        """It needs a day of samples, counts what copies take, and looks at the last week only."""

        def growing(hours):
            return [SpaceSample(hour, 30 * hour) for hour in range(hours + 1)]

        settled = [*growing(100), *(SpaceSample(hour, 3000) for hour in range(101, 400))]
        for samples, fits, words in (
            (growing(0), 2400, "A forecast follows"),
            (growing(23), 2400, "A forecast follows"),
            (growing(24), 2400, "full in about 10 days"),
            (growing(24), 10**9, "last more than five years"),
            (growing(24), 0, "The disks are full"),
            (settled, 2400, "has not grown in the last 7 days"),
        ):
            self.assertIn(
                words, " ".join(forecast(samples, Capacity(THREE, THREE, fits, 2, growth=growth_rate(samples))))
            )
        self.assertIn("not known", forecast(growing(24), Capacity(THREE, TWO, 0, 2))[0])

    def test_one_full_disk(self):
        """The disks are called full only when uploads are refused."""
        for full, words in ((1, "^Too few disks have free space.* Uploads work"), (2, "^The disks are full")):
            health = assess(served(*["full"] * full, hosts="aaa"))
            self.assertRegex(" ".join(forecast([], health.room, health.can_upload)), words)

    def test_new_disk(self):
        """The command names all disks of that machine, quoted. A hand-started server gets a free name and port."""
        layout = served(hosts="aabb").layout
        commands = [step["command"] for step in disk_steps(layout, "b", "/new disk")]
        self.assertEqual(commands, ["sudo dfs disk add '/new disk'", "dfs serve /mnt/3 /mnt/4 '/new disk'"])
        for host, folder in (("c", "/new"), ("b", "/mnt/3")):
            self.assertRaises(HttpError, disk_steps, layout, host, folder)
        layout = facts(hosts="ab", seats=(0,)).layout
        disks = evolve(layout.disks[0], name="chunk-1", address="a:7002"), evolve(layout.disks[1], name="chunk-2")
        (step,) = disk_steps(evolve(layout, disks=disks), "a", "/new")
        self.assertIn("--node-id chunk-3 --listen tcp:7003 --advertise a:7003 --meta a:7000", step["command"])


class TokenTests(SynchronousTestCase):
    def test_valid(self):
        """A token holds for its key, purpose, subject and time alone."""
        token = Token.parse(str(Token("DFS0", "20260101", 100, 7).signed(b"key", "link")))
        self.assertTrue(token.is_valid(b"key", "link", 99))
        self.assertFalse(token.is_valid(b"key", "link", 100))
        self.assertFalse(token.is_valid(b"key", "session", 99))
        self.assertFalse(token.is_valid(b"other", "link", 99))
        for change in ({"subject": 8}, {"expires": 101}):
            self.assertFalse(evolve(token, **change).is_valid(b"key", "link", 99))
