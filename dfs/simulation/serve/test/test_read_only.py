"""Which member `dfs serve --read-only` serves, and its copy.  The doors are tried in dfs.test.functional."""

from functools import partial
from signal import SIGTERM
from types import SimpleNamespace

from attrs import evolve
from twisted.internet.defer import succeed

from dfs.chunkserver.files import identity as identities
from dfs.metaserver.apply.files import rename
from dfs.metaserver.config import MetaConfig
from dfs.metaserver.lineage_file import read_file
from dfs.metaserver.tables import folders
from dfs.raft.survivor import log_end
from dfs.runtime.address import Address
from dfs.runtime.disk_names import CHUNKS
from dfs.runtime.errors import CommandFailed
from dfs.serve import namesakes, network
from dfs.serve import record as records
from dfs.serve.launching import Start
from dfs.serve.machine import ServeOptions
from dfs.serve.recovery import read_only
from dfs.simulation.cluster.disk_view import clone, paths, peek, write_file
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.test.test_recovery import ONE, THREE, TWO, ServeCase
from dfs.simulation.world.disk import SimulatedDisk


class ReadOnlyTests(ServeCase):
    def disks(self, nas, *named, base=""):
        runtime, options = nas.host.runtime, ServeOptions(named, base=base)
        cluster = read_only.ReadOnlyCluster(options, nas.system, nas.launcher, runtime, (), nas.messages.append)
        self.do(cluster.find_disks())
        return cluster.disks

    def test_newest_member(self):
        """Of two members, the one that has missed no change is copied, and its disk stays as it is."""
        nas = self.machine(3)
        nas.pull(ONE)
        self.wait(5.0)
        self.store()
        nas.kill()
        nas.host.restart()
        nas.mount(ONE)
        files, scratch = nas.drives[TWO].files, SimulatedDisk()
        before = {path: peek(files, path) for path in paths(files, ROOT)}
        newest, stale = read_only.newest_first([read_only.inspect(each) for each in self.disks(nas, ONE, TWO)])
        self.assertEqual((newest.disk.path, stale.disk.path), (TWO, ONE))
        read_only.copy_member(newest.disk, scratch, "/copy", "copy", lambda: False)
        self.assertEqual(log_end(scratch, "/copy/raft").configuration.voters, ("copy",))
        self.assertEqual({path: peek(files, path) for path in paths(files, ROOT)}, before)

    def test_newest_member_has_only_its_log(self):
        """It is still tried first, because its tables can be made from a whole log."""
        nas = self.machine(3)
        nas.pull(ONE)
        self.wait(5.0)
        self.store()
        nas.kill()
        nas.host.restart()
        nas.mount(ONE)
        for name in "STORE", "STORE.copy":
            nas.drives[TWO].files.unlink(f"{ROOT}/metadata/tables/{name}")
        members = read_only.newest_first([read_only.inspect(each) for each in self.disks(nas, ONE, TWO)])
        self.assertEqual([each.disk.path for each in members], [TWO, ONE])

    def test_tables_change_meanwhile(self):
        """A file that the running member writes during the copy is copied again."""
        nas = self.machine(1)
        (disk,), scratch, changes = self.disks(nas, ONE), SimulatedDisk(), [b"later", b"latest one"]
        file = disk.folder.files.open(f"{disk.member_folder}/tables/A", create=True)

        def write():
            if changes and scratch.exists("/copy/tables/STORE"):
                file.pwrite([changes.pop(0)], 0)

        read_only.copy_member(disk, scratch, "/copy", "copy", write)
        self.assertEqual(peek(scratch, "/copy/tables/A"), b"latest one")

    def test_half_moved_folder(self):
        """The copy finishes a rename that a power cut has stopped, or the folder's readers would wait for ever."""
        nas = self.machine(1)
        for name in "abc":
            self.write(f"old/{name}", b"content")
        self.patch(rename, "NAMES_PER_ENTRY", 1)
        stopped = self.patch(folders, "running_renames", lambda *_: [])

        def cut_power(progress):
            nas.cut_power()
            raise InterruptedError

        with self.assertRaises(InterruptedError):
            self.ask(lambda client: client.folders.rename("old/", "new/", progress=cut_power))
        stopped.restore()

        nas.launcher.member_config = partial(MetaConfig, is_read_only=True)
        self.boot(nas, ONE)
        self.assertEqual(len(self.ask(lambda client: client.folders.page("new/")).files), 3)

    def test_twins(self):
        """A disk and its copy are refused, because the order of the folders must not choose between them."""
        nas = self.machine(1)
        nas.system.mounts[THREE] = nas.drives[ONE].files
        self.assertIn("holds the same disk", str(self.assertRaises(CommandFailed, self.disks, nas, ONE, THREE)))

    def test_namesakes(self):
        """Two disks with one name are not called the same disk.  One that is half renamed has its former name."""
        nas = self.machine(1)
        nas.kill()
        nas.host.restart()
        (disk,) = self.disks(nas, ONE)
        nas.system.mounts[THREE] = files = nas.drives[ONE].image()
        files.volume.device = 99
        identity = evolve(identities.read(files, f"{ROOT}/{CHUNKS}"), incarnation=bytes(16))
        identities.write(files, f"{ROOT}/{CHUNKS}", identity)

        for name in namesakes.new_name(identity), disk.record.name:
            records.write_files(files, ROOT, evolve(disk.record, name=name), {})
            self.assertEqual([each.record.name for each in self.disks(nas, THREE)], [identity.node])
            refusal = self.assertRaises(CommandFailed, self.disks, nas, ONE, THREE)
            self.assertIn("are different disks with the same name", str(refusal))

    def test_twin_of_from(self):
        """--from chooses between them, also if only the other one is named, as in the command that status prints."""
        nas = self.machine(1)
        nas.system.mounts[THREE] = nas.drives[ONE].files
        for named in (ONE,), (ONE, THREE), (THREE, ONE):
            for base in THREE, f"{THREE}/metadata":
                self.assertEqual([each.path for each in self.disks(nas, *named, base=base)], [THREE])

    def test_from_without_metadata(self):
        """The refusal names that folder, because the other disks do have metadata."""
        nas = self.machine(2)
        nas.kill()
        nas.host.restart()
        nas.drives[TWO].files.remove_tree(f"{ROOT}/metadata")
        options = ServeOptions((ONE, TWO), base=f"{TWO}/metadata")
        cluster = read_only.ReadOnlyCluster(
            options, nas.system, nas.launcher, nas.host.runtime, (), nas.messages.append
        )
        self.do(cluster.find_disks())
        with self.assertRaisesRegex(CommandFailed, f"{TWO}/metadata holds no metadata"):
            self.do(cluster.start_member(SimulatedDisk(), "/copy", nas.launcher))

    def test_damaged_log(self):
        """Status advises the command for such a folder too, so its tables are served alone, with a warning."""
        self.serve_without_log(lambda files, path: write_file(files, path, b"rot" * 100))

    def test_bad_sector_in_the_log(self):
        """The same holds for a log that cannot be read."""
        self.serve_without_log(lambda files, path: "/log-" in path and files.bad_sector(path, 4200))

    def test_bad_sector_beside_the_log(self):
        """The member itself could read the second half of that file, but the file cannot be copied."""
        self.serve_without_log(lambda files, path: path.endswith("/identity") and files.bad_sector(path, 0))

    def test_no_lineage_beside_the_log(self):
        """The tables themselves say how far they reach."""
        self.serve_without_log(lambda files, path: files.unlink(path), also=[f"{ROOT}/metadata/lineage"])

    def serve_without_log(self, damage, also=()):
        nas = self.machine(1)
        self.wait(5.0)
        nas.kill()
        nas.host.restart()
        files = nas.drives[ONE].files
        synced = read_file(files, f"{ROOT}/metadata").index
        for path in *paths(files, f"{ROOT}/metadata/raft"), *also:
            damage(files, path)
        before = {path: peek(files, path) for path in paths(files, ROOT)}

        end = self.start_member(nas, ONE)
        self.assertIn("/mnt/1 is served without its log, so the latest changes may be missing", nas.messages[-1])
        self.assertGreaterEqual(end.base, synced)
        self.assertEqual(end.configuration.voters, ("nasa-1.m2",))
        self.assertEqual({path: peek(files, path) for path in paths(files, ROOT)}, before)

    def test_tables_that_were_cut_short(self):
        """They still open, as an earlier state.  They come last, and the warning says that they lack changes."""
        nas = self.machine(2)
        image = self.owner.take_image()
        self.store()
        self.wait()
        nas.kill()
        nas.host.restart()
        for drive in nas.drives.values():
            drive.files.remove_tree(f"{ROOT}/metadata/raft")
        short = nas.drives[ONE]
        short.files.remove_tree(f"{ROOT}/metadata/tables")
        clone(image.drives[short], short.files, f"{ROOT}/metadata/tables")

        for named in (ONE, TWO), (TWO, ONE):
            self.start_member(nas, *named)
            self.assertIn("/mnt/2 is served without its log, so the latest changes may be missing", nas.messages[-1])
        self.start_member(nas, ONE)
        self.assertIn("/mnt/1 is served without its log, and its tables lack later changes", nas.messages[-1])

    def test_stop_while_tables_are_compared(self):
        """The copies are cut off then, which says nothing about the disks."""
        nas = self.machine(1)
        nas.kill()
        nas.host.restart()
        nas.drives[ONE].files.remove_tree(f"{ROOT}/metadata/raft")
        self.do(self.found(nas, [ONE], signals=[SIGTERM]).start_member(SimulatedDisk(), "/copy", nas.launcher))
        self.assertNotIn("the tables on", nas.messages[-1])

    def start_member(self, nas, *named):
        """Have a member copied, and return the end of the copy's log."""
        self.do(self.found(nas, named).start_member(scratch := SimulatedDisk(), "/copy", nas.launcher))
        return log_end(scratch, "/copy/metadata/raft")

    def found(self, nas, named, signals=()):
        """A cluster that has found these disks, and whose servers do not run."""
        self.patch(network, "free_address", lambda host: Address(host, 7999))
        self.patch(nas.launcher, "start", lambda name, *_: Start(0, name, name))
        cluster = read_only.ReadOnlyCluster(
            ServeOptions(tuple(named)), nas.system, nas.launcher, nas.host.runtime, signals, nas.messages.append
        )
        self.patch(cluster, "_health", lambda: succeed(SimpleNamespace(is_read_only=True, healing=0)))
        self.do(cluster.find_disks())
        return cluster

    def test_advice(self):
        """A start without a majority advises it before --recover."""
        nas = self.machine(3)
        self.boot(nas, ONE)
        self.assertRegex(nas.messages[-1], "`dfs serve --read-only .* /mnt/1 .* `dfs serve --recover /mnt/1")
