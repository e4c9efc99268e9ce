"""What `dfs fsck` prints for deleted files that cannot be read is run as it is printed, on a simulated cluster."""

from attrs import evolve

from dfs.cli.test import test_history
from dfs.metaserver.apply.files.past import MAX_CHAIN
from dfs.metaserver.requests import purging
from dfs.protocol.messages import BACKUP_NAME
from dfs.protocol.messages.folders import Locking
from dfs.protocol.values import Properties
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.cluster.inspection import head_of


class ErasingTests(test_history.HistoryCase):
    settings = ClusterSettings(meta_nodes=1, chunk_servers=4, keep_deleted=3600.0)

    def store(self, name):
        """A file with one copy, whose server is to be killed."""
        self.cluster.run(self.fs.upload(b"frail", name, replication=1))
        self.wait(1)
        self.frail = [*getattr(self, "frail", ()), *self.document(f"stat --name={name}")]

    def lose(self):
        for name in {each["chunks"][0]["replicas"][0]["node"] for each in self.frail}:
            self.cluster.chunks[name].kill()
        self.wait(120)
        self.said = self.dfs("fsck", 6)

    def commands(self):
        """Lose the files, and return the commands that fsck prints."""
        ErasingTests.lose(self)
        self.assertNotIn("dfs stat ", self.said)
        return [line.strip().removeprefix("dfs ") for line in self.said.splitlines() if line.startswith(" " * 10)]

    def cure(self, *kinds):
        """These commands are printed, each succeeds, no present file changes, and nothing is lost afterwards."""
        commands, before = self.commands(), self.contents()
        self.assertEqual([line.split()[0] for line in commands], list(kinds), self.said)
        for line in commands:
            self.dfs(line, stdin=test_history.Terminal("y\n"))
        self.assertEqual(self.contents(), before)
        self.assertNotIn("lost", self.cluster.run(self.fs.check("", lambda _: None)).damages)
        return commands

    def labels(self, folder="p"):
        return [each.label for each in self.cluster.run(self.fs.history.snapshots(folder))]

    def test_trash(self):
        """One command erases all that only the trash keeps, also outside of any folder."""
        for name in ("p/x", "x"):
            self.store(name)
            self.dfs(f"rm {name}")
        self.assertEqual(self.cure("rm"), ["rm " + " ".join(f"--id {each['file_id']}" for each in self.frail)])

    def test_backup_of_the_metadata(self):
        """A lost backup is no file that a user could erase.  Newer ones take its place."""
        self.cluster.run(self.fs.folders.set_redundancy("", "1"))
        self.dfs("meta backup")
        self.frail, nodes = [], self.cluster.run(self.fs.operator.nodes())
        self.cluster.chunks[next(each.name for each in nodes if each.chunks)].kill()
        self.cure("meta")
        self.assertIn(f"lost: {BACKUP_NAME}", self.said)

    def test_snapshots(self):
        """Only the snapshots that show the file are deleted."""
        self.dfs("snapshot create p before")
        self.store("p/x")
        for line in ("snapshot create p one", "snapshot create p 'and two'", "rm p/x", "snapshot create p after"):
            self.dfs(line)
        self.cure("rm", "snapshot", "snapshot")
        self.assertEqual(self.labels(), ["before", "after"])

    def test_snapshot_alone(self):
        """A file that has left the trash gets no `dfs rm`, which would be refused."""
        self.store("-p/x")
        for line in ("snapshot create -- -p one", "rm -- -p/x", "trash empty --yes"):
            self.dfs(line)
        self.cure("snapshot")

    def test_window(self):
        """The window is dropped up to that file, and keeps what was deleted later."""
        self.dfs("history set p --keep 30d")
        self.store("p/x")
        for line in ("snapshot create p one", "rm p/x"):
            self.dfs(line)
        self.wait(0.1)
        self.dfs("rm p/a")
        self.cure("rm", "history")
        self.dfs("trash restore p/a")

    def test_version(self):
        """A version passes to the trash and then to a snapshot, and the deleted name stays deleted."""
        self.dfs("versioning p --enable")
        self.store("p/x")
        for line in ("snapshot create p one", "rm p/x"):
            self.dfs(line)
        self.cure("versions", "rm", "snapshot")

    def test_null_version(self):
        """While versioning is suspended, `null` would name the next upload."""
        self.store("p/x")
        self.dfs("versioning p --enable")
        self.put("p/x", b"new")
        self.dfs("versioning p --suspend")
        self.assertEqual(self.commands(), [])
        self.assertIn("stays: versioning is suspended", self.said)

    def test_renamed(self):
        """Its name now is another file's, which is not called lost.  The steps of the manual end the problem."""
        self.dfs("history set p --keep 30d")
        self.store("p/x")
        self.dfs("mv p/x p/y")
        self.put("p/y", b"new")
        self.lose()
        self.assertIn(f"p/y (deleted or replaced, id {self.frail[0]['file_id']}; its bytes are shared)", self.said)
        self.assertIn("next: shared bytes", self.said)
        for line in ("trash empty --yes", "history drop p --before now --yes"):
            self.dfs(line)
        self.wait(10)
        self.assertNotIn("lost", self.cluster.run(self.fs.check("", lambda _: None)).damages)

    def test_ended_original(self):
        """A file that has left the trash, and whose bytes a copy shows, is not named.  The copy is."""
        self.store("p/x")
        for line in ("cp p/x p/y", "rm p/x", "trash empty --yes"):
            self.dfs(line)
        self.lose()
        self.assertIn("lost: p/y: from byte 0 on", self.said)
        self.assertNotIn("p/x", self.said)

        self.dfs("rm p/y")
        self.assertIn("its bytes are shared", self.dfs("fsck", 6))
        self.wait(10)
        problems = self.cluster.run(self.fs.monitor.health()).problems
        self.assertIn("No present file is affected", " ".join(each.effect for each in problems))

    def test_first_part_of_a_present_file(self):
        """A file that was appended to is not called replaced once its former self has left the trash."""
        self.store("p/x")
        self.cluster.run(self.fs.upload(b"more", "p/x", append=True))
        self.dfs("trash empty --yes")
        self.lose()
        self.assertIn("lost: p/x: from byte 0 on", self.said)

    def change(self, count):
        self.store("p/x")
        for number in range(count):
            self.cluster.run(self.fs.set_properties("p/x", Properties(modified_ns=1 + number)))

    def check_ends_all(self, line):
        """The file has more stand-ins than two log entries end."""
        self.change(MAX_CHAIN + purging.MAX_STAND_INS + 10)
        self.dfs("rm p/x")
        self.lose()
        self.dfs(line.format(self.frail[0]["file_id"]))
        self.wait(10)
        self.assertEqual(head_of(self.cluster.leader().program).stand_ins, 0)
        self.assertNotIn("lost", self.cluster.run(self.fs.check("", lambda _: None)).damages)

    def test_many_changes(self):
        """To empty the trash ends the bytes of a file, however often its properties were changed."""
        self.check_ends_all("trash empty --yes")

    def test_many_changes_by_id(self):
        """So does `dfs rm --id`."""
        self.check_ends_all("rm --id {}")

    def test_first_delete_keeps_the_past(self):
        """The id of a present file only moves it to the trash, and its stand-ins stay."""
        self.change(MAX_CHAIN + 10)
        self.dfs(f"rm --id {self.frail[0]['file_id']}")
        self.assertEqual(head_of(self.cluster.leader().program).stand_ins, MAX_CHAIN + 10)

    def test_lock(self):
        """No command is printed for what a lock keeps."""
        self.dfs("versioning p --enable")
        self.cluster.run(self.fs.versions.set_locking("p/", Locking()))
        self.store("p/x")
        self.cluster.run(self.fs.versions.set_lock("p/x", legal_hold=True))
        self.dfs("rm p/x")
        self.assertEqual(self.commands(), [])
        self.assertIn("stays: its version is locked", self.said)


class NoTrashTests(test_history.HistoryCase):
    settings = evolve(ErasingTests.settings, keep_deleted=0.0)
    store, commands, cure = ErasingTests.store, ErasingTests.commands, ErasingTests.cure

    def test_version(self):
        """Without a trash the erasure of a version ends the file."""
        self.dfs("versioning p --enable")
        self.store("p/x")
        self.put("p/x", b"new")
        self.cure("versions")
