"""A member does not start while `dfs serve` itself reads its log, which takes the log's lock."""

from collections import Counter

from twisted.internet.defer import Deferred

from dfs.metaserver import lineage_file
from dfs.runtime.concurrency import pause
from dfs.runtime.disk_names import METADATA
from dfs.simulation.serve import drives
from dfs.simulation.serve.test.test_recovery import ONE, THREE, TWO, ServeCase
from dfs.test.marks import slow


@slow
class SlowReadTests(ServeCase):
    def setUp(self):
        """Each read of a member's log holds its lock for a while: one second on the first disk, and three elsewhere."""
        super().setUp()
        self.nas = self.machine(3)
        self.reads = Counter()
        run = drives._DriveExecutor.run

        async def read_slowly(executor, files, folder):
            path = executor.name.removeprefix("disk ")
            self.reads[path] += 1
            found = await run(executor, lineage_file.read_member, files, folder)
            lock = files.lock(f"{folder}/raft/lock")
            await pause(self.nas.host.runtime.reactor, 1.0 if path == ONE else 3.0)
            lock.release()
            return found

        def run_slowly(executor, function, *arguments):
            if function is lineage_file.read_member and arguments[1].endswith(METADATA):
                return Deferred.fromCoroutine(read_slowly(executor, *arguments))
            return run(executor, function, *arguments)

        self.patch(drives._DriveExecutor, "run", run_slowly)

    def test_power_cut(self):
        """The supervisor asks for a log again while it is being read.  It is read once, and each member starts once."""
        self.store()
        self.wait(2.0)
        self.boot(self.nas, ONE, TWO, THREE)
        self.assertEqual([each for each in self.nas.messages if "in use" in each], [])
        self.assertEqual(self.reads, dict.fromkeys((ONE, TWO, THREE), 1))
        self.assertEqual(len(self.nas.launcher.members()), 3)

    def test_read_that_nobody_waits_for(self):
        """Whoever has asked for a log may lose interest, as when another disk's log settles the question.  The member
        still waits for the end of that read."""
        (disk,) = (each for each in self.nas.state.disks if each.path == TWO)
        (node,) = (node for start, node in self.nas.launcher.running.values() if start.name == disk.record.member)
        node.kill()
        self.nas.launcher.poll()
        disk.read_log()
        self.wait()
        self.assertEqual([each for each in self.nas.messages if "in use" in each], [])
        self.assertEqual((self.reads, len(self.nas.launcher.members())), ({TWO: 1}, 3))
