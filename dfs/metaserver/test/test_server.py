"""A node's life: starts, refusals, crashes, the end."""

import errno

from attrs import evolve
from twisted.internet.error import CannotListenError
from twisted.internet.protocol import Factory
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.errors import DiskFull, Locked
from dfs.disk.watermarks import LOG_SEGMENT, LOG_WATERMARK
from dfs.kv.errors import StoreCorrupt, StoreFailed
from dfs.kv.interfaces import Batch
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.cluster import ballast
from dfs.metaserver.cluster.disk_space import READ_ONLY
from dfs.metaserver.damaged_tables import open_machine
from dfs.metaserver.server import MetaServer
from dfs.metaserver.test.cluster import KEY, PORT, Cluster, Meta
from dfs.protocol import messages as m
from dfs.protocol.errors import ClusterFull, DeadlinePassed, DFSError, Unavailable
from dfs.protocol.values import CHUNK_SIZE
from dfs.raft.errors import StorageCorrupt, StorageFailed, WrongCluster
from dfs.raft.storage.storage import LogStorage
from dfs.test.marks import slow


class LifeTests(SynchronousTestCase):
    """Virtual time; what a host's disk keeps is what was synced."""

    def cluster(self, chunks: int = 0, seed: int = 1) -> Cluster:
        cluster = Cluster(seed)
        cluster.start(chunks)
        self.addCleanup(cluster.stop)
        return cluster

    def test_all_are_killed_and_restarted(self) -> None:
        """S27: after kill -9 of every metadata node at once, and after a power cut, every acknowledged operation is
        there and new ones get new ids."""
        cluster = self.cluster(3)
        files = [cluster.store("a")]
        for down in ("kill", "crash"):
            for meta in cluster.metas:
                getattr(meta.host, down)()
            for meta in cluster.metas:
                meta.restart()
            cluster.leader()
            cluster.world.run(3.0)
            page = cluster.done(m.ListFiles("", b"", 100), m.FilePage)
            self.assertEqual(list(page.files), files)
            self.assertEqual(len(cluster.replicas(files[0])), 3)
            files.append(cluster.store(f"after {down}"))
        self.assertEqual(len({file.file_id for file in files}), 3)

    def test_one_after_the_other_restarts(self) -> None:
        """A rolling restart loses nothing, and each one catches up to the same state (S38)."""
        cluster = self.cluster(3)
        for number, meta in enumerate(cluster.metas):
            cluster.store(f"f{number}")
            cluster.world.run_until(meta.server.stopService())
            cluster.store(f"g{number}")
            meta.restart()
            cluster.world.run_until(meta.server.ready)
        cluster.world.run(2.0)
        self.assertEqual({cluster.status(meta).files for meta in cluster.metas}, {6})

    def test_a_failed_start_cannot_close(self) -> None:
        """A server whose start has failed ends with that reason, also if closing its tables fails too."""

        def fail(machine: MetadataMachine) -> None:
            raise StoreFailed("Input/output error")

        cluster = Cluster()
        meta = cluster.metas[0]
        self.patch(MetadataMachine, "close", fail)
        meta.host.disk.inject("open", "/data/raft", count=None)
        meta.start()
        meta.server.ready.addErrback(lambda failure: None)
        cluster.world.run(5.0)
        self.assertIn("/data/raft", "".join(meta.fatal))

    def test_a_stop_cannot_close(self) -> None:
        """A stop whose tables cannot be closed still releases the folder, and loses nothing."""
        cluster, close = self.cluster(3), MetadataMachine.close

        def fail_once(machine: MetadataMachine) -> None:
            patch.restore()
            close(machine)
            raise StoreFailed("the folder is gone")

        cluster.store("a")
        meta, patch = cluster.metas[0], self.patch(MetadataMachine, "close", fail_once)
        cluster.world.run_until(meta.server.stopService())
        meta.start()
        cluster.world.run_until(meta.server.ready)
        cluster.world.run(2.0)
        self.assertEqual(cluster.status(meta).files, 1)

    def test_a_stop_cannot_write_the_log(self) -> None:
        """So does a stop whose last write to the log fails."""

        def fail(storage: LogStorage, commit: int) -> None:
            raise StorageFailed("the disk failed")

        cluster = self.cluster(3)
        cluster.store("a")
        meta, patch = cluster.metas[0], self.patch(LogStorage, "mark_commit", fail)
        cluster.world.run_until(meta.server.stopService())
        patch.restore()
        meta.start()
        cluster.world.run_until(meta.server.ready)
        cluster.world.run(2.0)
        self.assertEqual(cluster.status(meta).files, 1)

    def test_a_busy_port_refuses_the_start(self) -> None:
        """A start whose port is in use fails with a sentence, and leaves nothing locked."""
        cluster = Cluster()
        meta = cluster.metas[0]
        port = meta.host.reactor.listenTCP(PORT, Factory())
        meta.start()
        self.assertRaises(CannotListenError, cluster.world.run_until, meta.server.ready)
        self.assertIn("choose another --listen", meta.fatal[0])
        cluster.world.run_until(port.stopListening())
        meta.start()
        cluster.world.run_until(meta.server.ready)
        cluster.world.run_until(meta.server.stopService())

    def test_a_second_process_on_the_folder(self) -> None:
        """S19: a second server on a folder in use refuses to start, and the first goes on."""
        cluster = self.cluster()
        meta = cluster.metas[0]
        second = MetaServer(evolve(meta.config(), listen="tcp:7001"), meta.host.runtime, meta.host.disk)
        second.startService()
        self.assertRaises(Locked, cluster.world.run_until, second.ready)
        cluster.world.run_until(second.stopService())
        self.assertEqual(cluster.status(meta).node, meta.name)

    def test_another_clusters_key(self) -> None:
        """S28: a folder that belongs to another cluster is refused, whatever the flags say."""
        cluster = self.cluster()
        meta = cluster.metas[0]
        cluster.world.run_until(meta.server.stopService())
        meta.host.restart()
        other = MetaServer(
            evolve(meta.config(), cluster_key=KEY[::-1]), meta.host.runtime, meta.host.disk, meta.fatal.append
        )
        other.startService()
        self.assertRaises(WrongCluster, cluster.world.run_until, other.ready)
        self.assertIn("belong", meta.fatal[0])
        cluster.world.run_until(other.stopService())
        meta.restart()
        cluster.world.run_until(meta.server.ready)

    def test_another_members_folder(self) -> None:
        """S28: a member started on another member's folder is refused with a sentence that names both."""
        cluster = self.cluster()
        meta = cluster.metas[0]
        cluster.world.run_until(meta.server.stopService())
        meta.host.restart()
        other = MetaServer(evolve(meta.config(), node="meta-2"), meta.host.runtime, meta.host.disk, meta.fatal.append)
        other.startService()
        self.assertRaises(WrongCluster, cluster.world.run_until, other.ready)
        self.assertIn("meta-1", meta.fatal[0])
        cluster.world.run_until(other.stopService())
        meta.restart()
        cluster.world.run_until(meta.server.ready)

    def test_other_members(self) -> None:
        """S28: a member started with other peers than it was founded with founds nothing; the sentence names them."""
        cluster = self.cluster()
        meta = cluster.metas[0]
        cluster.world.run_until(meta.server.stopService())
        meta.host.restart()
        alone = evolve(meta.config(), peers={"meta-1": meta.address})
        other = MetaServer(alone, meta.host.runtime, meta.host.disk, meta.fatal.append)
        other.startService()
        self.assertRaises(WrongCluster, cluster.world.run_until, other.ready)
        self.assertIn("meta-1, meta-2, meta-3", meta.fatal[0])
        self.assertIn("--peers", meta.fatal[0])
        cluster.world.run_until(other.stopService())
        meta.restart()
        cluster.world.run_until(meta.server.ready)

    def test_a_failed_store_ends_the_node(self) -> None:
        """S31: when the tables cannot be written the node says so once, serves nothing more, and the others go on."""
        cluster = self.cluster(3)
        leader = cluster.leader()
        machine = leader.server._machine
        assert machine is not None

        def fail(batch: Batch) -> None:
            raise StoreFailed("the disk said no")

        self.patch(machine.store, "apply", fail)
        lost = cluster.asking(leader, m.DeleteFile(cluster.operation(), "nothing", None))
        cluster.world.run(1.0)
        self.assertEqual(len(leader.fatal), 1)
        self.assertIn("the disk said no; check the disk", leader.fatal[0])
        self.assertRaises(DFSError, cluster.world.run_until, lost)

    def test_lost_tables_are_told(self) -> None:
        """R39 S33: a member that waits for its tables says so, for it may be the one that leads, and then nothing is
        served; once they are there it says nothing."""
        cluster = self.cluster(1)
        leader = cluster.leader()
        assert leader.server._service is not None
        view = leader.server._service.status
        status = view._raft
        patched = self.patch(view, "_raft", lambda: evolve(status(), lacks_tables=True))
        cluster.world.run(2.0)
        (alarm,) = cluster.status(leader).alarms
        self.assertIn("has lost its metadata", alarm)
        patched.restore()
        cluster.world.run(2.0)
        self.assertEqual(cluster.status(leader).alarms, ())

    def test_a_failed_disk_is_told_in_one_sentence(self) -> None:
        """S31: what is known to happen to disks needs no traceback, and its advice is given once."""
        cluster = self.cluster(3)
        leader = cluster.leader()
        leader.host.disk.inject("sync", "/data/raft/log-")
        lost = cluster.asking(leader, m.DeleteFile(cluster.operation(), "nothing", None))
        cluster.world.run(1.0)
        self.assertEqual(len(leader.fatal), 1)
        self.assertEqual(leader.fatal[0].count("check the disk"), 1, leader.fatal[0])
        self.assertEqual(self.flushLoggedErrors(), [])
        self.assertRaises(DFSError, cluster.world.run_until, lost)
        new = cluster.leader(others=(leader,))
        self.assertEqual(cluster.ask(new, m.ListFiles("", b"", 1)).files, ())

    def test_a_failed_log_is_an_alarm_of_the_others(self) -> None:
        """A member that stops on a failed log write tells the others why, and they show that until it runs again."""
        cluster = self.cluster(3)
        leader = cluster.leader()
        leader.host.disk.inject("sync", "/data/raft/log-")
        lost = cluster.asking(leader, m.DeleteFile(cluster.operation(), "nothing", None))
        self.assertRaises(DFSError, cluster.world.run_until, lost)
        cluster.world.run_until(leader.server.stopService())
        new = cluster.leader(others=(leader,))
        cluster.world.run(5.0)
        (alarm,) = cluster.status(new).alarms
        self.assertRegex(alarm, rf"^{leader.server.config.node} has stopped: .*/data/raft/log-.*check the disk")
        leader.host.disk.recover()
        leader.host.crash()
        leader.restart()
        cluster.world.run(5.0)
        self.assertEqual(cluster.status(new).alarms, ())

    def test_a_wiped_member_is_not_listened_to(self) -> None:
        """R35, S28: a member that comes back without its folder has another incarnation: the others do not speak with
        it, so it cannot vote a second time in a term.  It says why and ends, and so does an alarm of the others,
        until it is back with its own folder: that of a disk that was not mounted."""
        cluster = self.cluster()
        cluster.world.run(5.0)  # every member is pinned
        victim = next(meta for meta in cluster.metas if meta is not cluster.leader())
        cluster.world.run_until(victim.server.stopService())
        victim.host.disk.rename("/data", "/unmounted")
        victim.restart()
        cluster.world.run_until(victim.server.ready)
        self.assertEqual(cluster.status(victim).applied, 0)
        cluster.world.run(20.0)
        (sentence,) = victim.fatal
        self.assertIn("mount its disk and start it again", sentence)
        leader = cluster.leader(others=(victim,))
        (alarm,) = cluster.status(leader).alarms
        self.assertIn(f"{victim.name} was started with another folder", alarm)
        cluster.world.run_until(victim.server.stopService())
        victim.host.disk.remove_tree("/data")
        victim.host.disk.rename("/unmounted", "/data")
        victim.restart()
        cluster.world.run(20.0)
        self.assertEqual(cluster.status(leader).alarms, ())
        self.assertEqual(cluster.status(victim).leader, leader.name)

    def test_nobody_leads(self) -> None:
        """S25: a member that is left without a majority says so in an alarm, until somebody leads again."""
        cluster = self.cluster()
        left, *others = cluster.metas
        for meta in others:
            meta.host.kill()
        cluster.world.run(10.0)
        self.assertEqual(cluster.status(left).alarms, ())
        cluster.world.run(20.0)
        (alarm,) = cluster.status(left).alarms
        self.assertIn("meta-1: no metadata server leads", alarm)
        others[0].restart()
        cluster.world.run(10.0)
        self.assertEqual(cluster.status(left).alarms, ())

    def test_a_lost_vote_is_told(self) -> None:
        """R04: a member whose Raft folder is gone beside kept tables has forgotten its votes: it never starts."""
        cluster = self.cluster()
        cluster.world.run(5.0)  # every member is pinned
        victim = next(meta for meta in cluster.metas if meta is not cluster.leader())
        cluster.world.run_until(victim.server.stopService())
        victim.host.disk.remove_tree("/data/raft")
        victim.restart()
        with self.assertRaises(StorageCorrupt):
            cluster.world.run_until(victim.server.ready)
        self.assertTrue(cluster.leader(others=(victim,)))
        self.flushLoggedErrors()

    @slow
    def test_little_room_for_new_files(self) -> None:
        """R32: where the disks of a majority fill up new files are refused, and each says so in an alarm; one disk
        alone stops nobody.  Files are deleted meanwhile, and with room there are new ones."""
        cluster = self.cluster(3)
        leader, other = cluster.leader(), next(meta for meta in cluster.metas if meta is not cluster.leader())
        self.fill(leader)
        cluster.world.run(16.0)
        (alarm,) = cluster.status(leader).alarms
        self.assertIn("is short of space: the disk of /data is nearly full", alarm)
        file = cluster.store("a")
        self.fill(other)
        cluster.world.run(16.0)
        create = m.CreateUpload(cluster.operation(), "b", 1, CHUNK_SIZE, 3, 1)
        refused = self.assertRaises(ClusterFull, cluster.ask, cluster.leader(), create)
        self.assertIn(f"members {', '.join(sorted((leader.name, other.name)))} are full", refused.message)
        both = "/data at [0-9.]+ and /data at [0-9.]+"
        self.assertRegex(refused.hint, f"^remove what other programs have stored .* on the disks of {both}$")
        self.assertEqual(cluster.done(m.DeleteFile(cluster.operation(), "a", None), m.FileInfo), file)
        leader.host.disk.volume.foreign -= LOG_SEGMENT  # a segment of the log that comes and goes changes nothing
        cluster.world.run(16.0)
        self.assertRaises(ClusterFull, cluster.ask, cluster.leader(), create)
        leader.host.disk.volume.foreign = 0
        cluster.world.run(16.0)
        self.assertEqual(cluster.status(leader).alarms, ())
        cluster.store("b")

    def test_silent_learner(self) -> None:
        """A learner that does not answer is no reason to refuse files because of one full disk among three."""
        cluster = self.cluster(3)
        cluster.done(m.ChangeMember(m.MemberChange.ADD, "extra", "10.9.9.9:7000"), m.Members)
        self.fill(next(meta for meta in cluster.metas if meta is not cluster.leader()))
        cluster.world.run(16.0)
        cluster.store("a")

    def fill(self, meta: Meta) -> None:
        """Another program takes the member's reserve too, and leaves room for what is at hand but for no new files."""
        self.take_reserve(meta)
        meta.host.disk.fill(LOG_WATERMARK + 2 * LOG_SEGMENT)

    def take_reserve(self, meta: Meta) -> None:
        """As if it had been used up."""
        disk, server = meta.host.disk, meta.server
        ballast.resize(disk, "/data", 0)
        for inode in disk.tree.files():
            charge, inode.reserved = inode.charge, 0
            disk.changed(inode, charge)
        server._machine.store.reserve(0)
        server._raft._storage.reserve(0)

    def test_a_disk_that_is_nearly_full(self) -> None:
        """R32: a leader whose disk has room left for its tables alone steps aside, the others go on, and it follows
        once there is room; it never stops."""
        cluster = self.cluster(3)
        leader = cluster.leader()
        disk = leader.host.disk
        self.take_reserve(leader)
        disk.fill(LOG_WATERMARK - 1)
        cluster.store("a")
        other = cluster.leader(others=(leader,))
        self.assertLess(cluster.status(leader).applied, cluster.status(other).applied)
        disk.volume.foreign = 0
        cluster.world.run_until(lambda: cluster.status(leader).applied == cluster.status(other).applied)
        self.assertEqual(leader.fatal, [])

    @slow
    def test_no_log_can_be_written(self) -> None:
        """R32: a file system that copies on write may refuse the log's writes, although it shows free space.  The
        leader stays, serves reads, and says why it refuses changes."""
        cluster = self.cluster(3)
        file, leader = cluster.store("a"), cluster.leader()
        for meta in cluster.metas:
            meta.host.disk.inject("pwrite", "/data/raft/log-", DiskFull, errno.ENOSPC, count=None)
        create = m.CreateUpload(cluster.operation(), "b", 1, CHUNK_SIZE, 3, 1)
        self.assertRaises(DeadlinePassed, cluster.ask, leader, create)
        cluster.world.run(120.0)
        self.assertIs(cluster.leader(), leader)
        self.assertEqual(cluster.ask(leader, m.GetFile("a", None)), file)
        self.assertIn(READ_ONLY, cluster.status(leader).alarms)
        refused = self.assertRaises(Unavailable, cluster.ask, leader, m.DeleteFile(cluster.operation(), "a", None))
        self.assertEqual(refused.message, READ_ONLY)
        for meta in cluster.metas:
            meta.host.disk.recover()
        cluster.world.run(16.0)
        self.assertEqual(cluster.status(leader).alarms, ())
        cluster.store("c")

    def test_damaged_tables(self) -> None:
        """Tables that failed a check are kept aside, and the member fetches them from the others.  Its log says
        whether there are others, whatever its flags name."""
        cluster = self.cluster(3)
        cluster.store("a")
        meta = cluster.metas[0]
        meta.server._raft_failed(Failure(StoreCorrupt("a page fails its check")))
        cluster.world.run_until(lambda: meta.fatal)
        cluster.world.run_until(meta.server.stopService())
        alone = evolve(meta.server.config, peers={"meta-1": meta.server.config.address})
        open_machine(alone, meta.host.disk).close()
        self.assertTrue(meta.host.disk.exists("/data/tables.damaged"))
        meta.restart()
        cluster.world.run_until(meta.server.ready)
        cluster.world.run_until(lambda: cluster.status(meta).applied == cluster.status(cluster.leader()).applied)
        self.assertIn("DAMAGED", meta.host.disk.list_folder("/data/tables.damaged"))
        self.flushLoggedErrors()

    def test_tables_without_their_marker(self) -> None:
        """S28: where the marker of tables that were in use is lost, they are kept, and the sentence names it; with it
        back, the node starts with them."""
        cluster = self.cluster()
        cluster.world.run(5.0)
        meta = cluster.metas[0]
        cluster.world.run_until(meta.server.stopService())
        disk = meta.host.disk
        disk.rename("/data/tables/STORE", "/data/STORE")
        disk.unlink("/data/tables/STORE.copy")
        kept = disk.list_folder("/data/tables")
        meta.restart()
        self.assertRaises(StoreCorrupt, cluster.world.run_until, meta.server.ready)
        self.assertIn("/data/tables/STORE is missing", meta.fatal[0])
        self.assertEqual(disk.list_folder("/data/tables"), kept)
        cluster.world.run_until(meta.server.stopService())
        disk.rename("/data/STORE", "/data/tables/STORE")
        meta.restart()
        cluster.world.run_until(meta.server.ready)
        self.flushLoggedErrors()

    def test_cluster_time_goes_on_across_leaders(self) -> None:
        """S34: cluster time advances while nothing is proposed, and never goes back at a change of leaders."""
        cluster = self.cluster()
        first = cluster.leader().server.cluster_time_ms()
        cluster.world.run(10.0)
        second = cluster.leader().server.cluster_time_ms()
        self.assertLess(abs(second - first - 10_000), 200)
        old = cluster.leader()
        old.host.kill()
        new = cluster.leader(others=(old,))
        self.assertGreaterEqual(new.server.cluster_time_ms(), second - 4_000)
        before = new.server.cluster_time_ms()
        cluster.world.run(5.0)
        self.assertGreaterEqual(new.server.cluster_time_ms(), before + 4_000)
