"""Disks that stall, sleep or are slow, under `dfs serve`."""

from bench.lab import slow_disks
from dfs.runtime.disk_names import disk_of


class SlowDiskTests(slow_disks.SlowDisksCase):
    def test_stalls(self) -> None:
        """Stalls of up to 8 s on every disk cause no election, no failed request and no dead disk."""
        self.boot()
        found = self.under_stalls(40.0)
        self.assertGreaterEqual(found.pop("stalls"), 3)
        self.assertGreater(found.pop("uploads"), 0)
        self.assertEqual(found, {"failed requests": 0, "elections": 0, "dead disks": 0})

    def test_slow_disk(self) -> None:
        """The leader's disk, one of three, begins to take 2 s for a flush.  Status calls it slow, and another leads.
        Then an upload is acknowledged with two copies, and the third follows.
        """
        self.boot(3)
        self.client.create_bucket(Bucket="slow")
        name = self.slow_down()

        def is_avoided() -> bool:
            status = self.status()
            slow = [disk["server"] for disk in status.get("health", {}).get("disks", ()) if disk["slow"]]
            return slow == [name] and disk_of(status["leader"] or name) != name

        self.until(is_avoided, "the slow disk", 120)
        self.assertTrue(self.document("put", "-", "slow/file", data=b"content")["degraded"])
        for disk in self.spinning:
            disk.set()
        self.until(lambda: len(self.document("stat", "slow/file")["chunks"][0]["replicas"]) == 3, "the third copy", 120)

    def test_flushes(self) -> None:
        """A PUT takes few flushes on any disk.  The least of three counts, because some work is done only once.

        2 MiB take 3: two for a segment, and one for the log.  64 MiB take 22: two each for the bytes and the name of
        four shards, and six for the log.
        """
        self.boot_without_timers()
        self.assertLessEqual(min(self.flushes_of_put(2 << 20) for _ in range(3)), 6)
        self.assertLessEqual(min(self.flushes_of_put(64 << 20) for _ in range(3)), 25)

    def test_spin_down(self) -> None:
        """With a long probe interval an idle cluster writes nothing.  An upload then waits for the disks to spin up,
        each in its own time, and nothing else happens."""
        self.assertEqual([(counts.writes, counts.flushes) for counts in self.at_rest(65.0)], [(0, 0)] * 4)
        for disk, seconds in zip(self.spinning, (16, 10, 12, 14), strict=True):
            disk.spin_down(seconds)
        self.client.put_object(Bucket="rest", Key="second", Body=b"2" * 300_000)
        self.assertEqual(self.client.get_object(Bucket="rest", Key="second")["Body"].read(), b"2" * 300_000)
        self.assertGreaterEqual(sum(counts.spin_ups for counts in self.counts()), 3)
        self.assertEqual((self.elections(), self.deaths(), self.status()["alarms"]), (0, 0, []))
