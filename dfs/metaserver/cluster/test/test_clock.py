"""Cluster time goes on while an idle cluster writes nothing, and never runs fast (S34)."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply.machine import MAX_STEP_MS
from dfs.metaserver.background import clock as job
from dfs.metaserver.cluster.clock import ClusterClock
from dfs.metaserver.cluster.own_tables import FIRST_SCRUB_DELAY
from dfs.metaserver.test.cluster import Cluster, Meta
from dfs.protocol import messages as m


def leading(applied_ms: int, now: float) -> ClusterClock:
    clock = ClusterClock(now)
    clock.applied(applied_ms, 2, now)
    clock.lead(3, now)
    return clock


class ClusterClockTests(SynchronousTestCase):
    def test_reckons(self) -> None:
        """A leader counts from what was applied, and its own entries do not set it back."""
        clock = leading(4_999, 100.0)
        self.assertEqual(clock.now_ms(101.5), 6_500)
        clock.applied(6_000, 3, 102.0)
        self.assertEqual(clock.now_ms(102.0), 7_000)

    def test_stopped_for_an_hour(self) -> None:
        """An hour in which the process slept is no hour of cluster time."""
        clock = leading(999, 0.0)
        self.assertEqual(clock.now_ms(3600.0), 1_000 + MAX_STEP_MS)
        clock.tick(3600.0, runs=True)
        self.assertEqual(clock.now_ms(3601.0), 2_000 + MAX_STEP_MS)

    def test_stands_still(self) -> None:
        """The time without a leader does not count."""
        clock = leading(999, 0.0)
        clock.tick(1.0, runs=False)
        clock.tick(4.0, runs=True)
        self.assertEqual(clock.now_ms(5.0), 3_000)

    def test_state_is_ahead(self) -> None:
        """A state that is ahead of the count is followed at once."""
        clock = leading(0, 0.0)
        clock.applied(9_000, 3, 1.0)
        self.assertEqual(clock.now_ms(1.0), 9_000)

    def test_later_leader_has_lost_time(self) -> None:
        """A later leader's command sets the count back, or what it stored would age at once.  Its no-op does not."""
        clock = ClusterClock(0.0)
        clock.applied(1_000, 2, 0.0)
        clock.synchronize(900_000, 2, 0.0)
        clock.applied(1_000, 3, 0.0)
        self.assertEqual(clock.now_ms(0.0), 900_000)
        clock.applied(leading(1_000, 0.0).now_ms(0.0), 3, 0.0)
        self.assertEqual(clock.now_ms(0.0), 1_001)


class IdleTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.cluster = Cluster(configure=lambda config: evolve(config, tick=0.2, probe_interval=40.0))
        self.cluster.start()
        self.world = self.cluster.world
        self.world.run(7.0)
        self.leader = self.cluster.leader()
        self.index, self.began_ms = self.entries(), self.leader.server.cluster_time_ms()

    def entries(self) -> int:
        return self.leader.server._raft.applied_index  # type: ignore[union-attr]

    def assert_passed(self, meta: Meta, seconds: float) -> None:
        """Elections and starts take a few seconds."""
        self.assertApproximates((meta.server.cluster_time_ms() - self.began_ms) / 1000, seconds, 4.0)

    def test_no_entries(self) -> None:
        """Time goes on at every member, without a log entry."""
        self.world.run(60.0)
        self.assertEqual(self.entries(), self.index)
        for meta in self.cluster.metas:
            self.assert_passed(meta, 60.0)

    def test_new_tables_are_not_scrubbed(self) -> None:
        """The scrub of the tables leaves a new cluster's disks alone."""
        self.world.run(FIRST_SCRUB_DELAY + 5.0)
        self.assertEqual([meta for meta in self.cluster.metas if meta.host.disk.exists("/data/tables/SCRUB")], [])

    def test_recorded_after_a_probe(self) -> None:
        """Once the lag is long, the next probe is followed by one entry."""
        self.patch(job, "IDLE_LAG_MS", 20_000)
        self.world.run(25.0)
        self.assertEqual(self.entries(), self.index)
        self.world.run(20.0)
        self.assertEqual(self.entries(), self.index + 1)

    def test_leader_dies(self) -> None:
        """The next leader has the idle time, also if it has started since the last entry."""
        self.world.run(30.0)
        for meta in self.cluster.metas:
            if meta is not self.leader:
                meta.host.crash()
                meta.restart()
                self.world.run(5.0)
        self.leader.host.crash()
        self.assert_passed(self.cluster.leader(), 40.0)

    def test_all_stop(self) -> None:
        """An orderly stop of all members keeps the idle time, and the outage does not count."""
        self.world.run(30.0)
        for stopped in [meta.server.stopService() for meta in self.cluster.metas]:
            self.world.run_until(stopped)
        self.world.run(100.0)
        for meta in self.cluster.metas:
            if meta is not self.leader:
                meta.start()
        self.assert_passed(self.cluster.leader(), 30.0)

    def test_power_cut(self) -> None:
        """After a power cut the idle time counts as an outage."""
        self.world.run(30.0)
        self.began_ms = self.leader.server._machine.time[0]  # type: ignore[union-attr]
        for meta in self.cluster.metas:
            meta.host.crash()
            meta.restart()
        self.assert_passed(self.cluster.leader(), 0.0)

    def test_moments(self) -> None:
        """The present moment has the present wall time, and asking for it writes nothing."""
        self.world.run(30.0)
        moment = self.cluster.done(m.GetMoment("", None, ""), m.Moment)
        self.assertApproximates(moment.wall_ms / 1000, self.leader.host.wall_time(), 1.0)
        self.assertEqual(self.entries(), self.index)
        earlier = self.cluster.done(m.GetMoment("", moment.wall_ms - 10_000, ""), m.Moment)
        self.assertApproximates((earlier.stamp // 1000 - self.began_ms) / 1000, 20.0, 1.0)

    def test_space_samples(self) -> None:
        """A sample of the used space is shown at once, and is stored when something else is."""
        self.world.run(10.0)
        sample = m.SpaceSample(500_000, 1234)
        self.cluster.done(m.RecordSpace(sample), m.Done)
        self.world.run(5.0)
        self.assertEqual((self.cluster.done(m.GetTrends(), m.Trends).space, self.entries()), ((sample,), self.index))
        self.patch(job, "MAX_UNRECORDED_MS", 10_000)
        self.world.run(5.0)
        self.leader.host.crash()
        self.cluster.leader()
        self.assertEqual(self.cluster.done(m.GetTrends(), m.Trends).space, (sample,))
