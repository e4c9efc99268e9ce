"""A leadership begins whole, however often its beginning fails."""

from attrs import evolve
from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.cluster import founding
from dfs.metaserver.background.leadership import JOBS
from dfs.metaserver.cluster.alarms import Alarms
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.test.cluster import Cluster
from dfs.protocol.errors import Busy
from dfs.protocol.messages import ChangeNode, ListNodes, NodeAnswer, NodeChange, NodePage, ProblemKind
from dfs.protocol.values import NodeState


class RemovedMeanwhileTests(SynchronousTestCase):
    """What a member knew as a follower, and is not so any more when it leads."""

    def setUp(self) -> None:
        self.cluster = Cluster()
        self.addCleanup(self.cluster.stop)
        self.cluster.start(4)
        for meta in self.cluster.metas:
            self.cluster.status(meta)  # so that followers know the chunk servers, too
        self.cluster.chunks[3].stop()
        self.cluster.world.run_until(lambda: self.states().get("chunk-4") is NodeState.DEAD, 30.0)
        self.cluster.world.run(0.5)  # the leader's opinion comes a moment before the record
        self.cluster.done(ChangeNode("chunk-4", NodeChange.REMOVE, 0, False), NodeAnswer)
        self.cluster.world.run_until(lambda: "chunk-4" not in self.states(), 30.0)

    def states(self) -> dict[str, NodeState]:
        """Of the chunk servers, as the leader tells."""
        return {info.name: info.state for info in self.cluster.done(ListNodes(0, 100), NodePage).nodes}

    def test_the_next_leader_forgets_it(self) -> None:
        """S18: a chunk server that was removed under the former leader is unknown to the next one."""
        self.cluster.leader().host.kill()
        self.cluster.world.run(5.0)
        self.assertEqual(sorted(self.states()), ["chunk-1", "chunk-2", "chunk-3"])

    def test_followers_forget_it(self) -> None:
        """S18: the status of every member names the chunk servers that there are, and no other."""
        self.cluster.world.run(5.0)
        for meta in self.cluster.metas:
            self.cluster.status(meta)  # reads the tables for the next one
            self.cluster.world.run(0.5)
            names = [info.name for info in self.cluster.status(meta).chunk_servers]
            self.assertEqual(sorted(names), ["chunk-1", "chunk-2", "chunk-3"])


class LoadingTests(SynchronousTestCase):
    """What a new leader does before it serves."""

    def test_a_failed_load_is_tried_again(self) -> None:
        """S12: a failure while a new leader loads delays it and never leaves a leadership that serves nothing."""
        failures: list[Exception] = [Busy("a queue is full"), ZeroDivisionError()]
        is_begun = founding.is_begun

        def flaky(store: IKeyValueStore) -> bool:
            if failures:
                raise failures.pop()
            return is_begun(store)

        self.patch(founding, "is_begun", flaky)
        cluster = Cluster()
        self.addCleanup(cluster.stop)
        cluster.start(3)
        self.assertEqual(cluster.store("a").name, "a")
        self.assertEqual(failures, [])
        self.assertEqual(len(self.flushLoggedErrors(ZeroDivisionError)), 1)

    def test_leadership_lost_while_loading(self) -> None:
        """The end of a leadership that never served is no failure, and nothing is tried again."""
        cluster = Cluster()
        self.addCleanup(cluster.stop)
        cluster.start(3)
        leadership = cluster.leader().server._leadership
        assert leadership is not None
        self.patch(leadership.leader.services.database, "read_stale", lambda question: Deferred())
        leadership.leader.loaded = False
        loading = Deferred.fromCoroutine(leadership._load_until_done())
        loading.cancel()
        self.failureResultOf(loading, CancelledError)
        leadership.leader.loaded = True
        self.assertEqual(self.flushLoggedErrors(), [])


class JobTableTests(SynchronousTestCase):
    """The table of the periodic jobs."""

    def test_each_job_has_a_row(self) -> None:
        """No job can be named that does not run."""
        self.assertEqual(list(JOBS), list(PeriodicJob))

    def test_alarms_end_with_the_leadership(self) -> None:
        """Each kind of alarm that the rounds keep up to date is cleared when the leadership ends."""
        cluster = Cluster()
        self.addCleanup(cluster.stop)
        cluster.start(3)
        leadership = cluster.leader().server._leadership
        assert leadership is not None
        leader = leadership.leader
        alarms = Alarms()
        leader.services = evolve(leader.services, alarms=alarms)
        kinds: set[ProblemKind] = set()
        spy = self.patch(alarms, "replace", lambda kind, *_: kinds.add(kind))
        for job in leader.periodic.values():
            job.wake()
        cluster.world.run(0.5)
        spy.restore()
        self.assertLessEqual({ProblemKind.FORKED, ProblemKind.CLOCK, ProblemKind.HALF_MOVED}, kinds)

        for kind in kinds:
            alarms.set(kind, "", "an alarm")
        leadership.stop()
        self.assertEqual(alarms.present(()), ())
