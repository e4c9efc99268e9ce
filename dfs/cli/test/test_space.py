"""The commands that give space back, and the advice that leads to them, on a simulated cluster."""

import shlex
from types import SimpleNamespace

from attrs import evolve
from twisted.internet.defer import fail

from dfs.cli.admin import status
from dfs.cli.test import test_history
from dfs.client.admin.status import look
from dfs.client.errors import ClusterFull, FileTooLarge
from dfs.client.many_files.many import Pair
from dfs.client.past.versions import Versions
from dfs.client.upload import begin
from dfs.client.upload.sources import FileBody
from dfs.disk.watermarks import MIB, watermarks_of
from dfs.health import words
from dfs.metaserver.requests import space_use
from dfs.protocol.lineage import Lineage, Run
from dfs.protocol.messages import CheckRoom, Done, Fork, MirrorReport, MirrorStep, Remedy
from dfs.protocol.messages.folders import Locking
from dfs.protocol.messages.space import SpaceUse
from dfs.protocol.values import CHUNK_SIZE
from dfs.runtime.units import format_size
from dfs.simulation.cluster.cluster import ClusterSettings


class Admitted(Exception):
    """An upload has passed the check for room."""


class SpaceTests(test_history.HistoryCase):
    settings = ClusterSettings(meta_nodes=1, keep_deleted=3600.0, upload_ttl=3600.0)

    def run_now(self, coroutine):
        return self.cluster.run(coroutine)

    def space(self):
        self.wait(2)
        return self.run_now(self.fs.monitor.space())

    def follow(self, remedy, frees):
        """The advice is this, and after its command nothing but the files holds space."""
        use = self.space()
        self.assertEqual((use.remedy, use.frees), (remedy, frees))
        self.dfs(shlex.join([*shlex.split(use.command)[1:], "--yes"]))
        use = self.space()
        self.assertEqual(use, SpaceUse(use.files, is_returning=use.is_returning))

    def test_trash(self):
        """It asks first, and a folder limits it."""
        self.put("p/a", b"x" * 1000)
        self.dfs("rm q/d p/a")
        self.dfs("trash empty", 2)
        self.dfs("trash empty '' --yes", 2)
        self.assertIn("has no file of nothing/", self.dfs("trash empty nothing --yes"))
        self.assertEqual(self.dfs("trash empty /q --yes"), "removed 1 file from the trash, 1 B\n")
        self.follow(Remedy.EMPTY_TRASH, 1001)
        self.dfs("trash restore p/a", 3)

    def test_large_trash(self):
        """It counts shared bytes once.  `dfs du` and status show it, and name its largest source to an admin."""
        self.patch(words, "MIN_LARGE_TRASH", MIB)
        self.put("p/image", b"x" * 2 * MIB)
        for line in ("cp p/image p/copy", "rm p/copy"):
            self.dfs(line)
        self.assertNotIn("trash", self.dfs("du"))

        self.dfs("rm p/image")
        self.wait(2)
        told = "2.0 MiB of deleted files and former states, above all of p/image (2.0 MiB)"
        for line in ("du", "du p"):
            self.assertIn(told, self.dfs(line))
        document = self.run_now(
            look(self.cluster.clients[0].host.runtime, list(self.cluster.peers.values()), self.cluster.login)
        ).document()
        self.assertIn(told, status.show(self.run_now(self.fs.monitor.health()), document))
        self.cluster.login = self.run_now(self.fs.users.add("anna", "q/:all"))
        self.assertEqual(self.run_now(self.run_now(self.cluster.client().enter()).monitor.space()).largest_in_trash, ())
        self.assertIn("from the trash, 2.0 MiB", self.dfs("trash empty p --yes"))

    def test_trash_in_a_fork(self):
        """The files end, but their bytes stay, and the command says so."""
        self.dfs("rm q/d")
        self.run_now(self.fs.monitor.report_witness(Fork(Lineage((Run(5, 1),), 9, 9), "elsewhere")))
        self.assertIn("removed 1 file", self.dfs("trash empty --yes"))
        self.assertIn("no space is freed", self.err)

    def test_window(self):
        """Emptying the trash frees nothing that a window goes on holding, so it is not advised."""
        self.dfs("history set p --keep 30d")
        self.put("p/a", b"x" * 1000)
        self.dfs("rm p/a")
        self.follow(Remedy.DROP_HISTORY, 1001)

    def mirrored(self, problem=""):
        """A mirror has copied p/ with a large file, which is deleted then."""
        self.put("p/a", b"x" * 1000)
        self.dfs("trash empty --yes")
        self.dfs("mirror add cloud p")
        self.mirror_round()
        self.dfs("rm p/a")
        if problem:
            self.step(MirrorStep.REPORT, MirrorReport(problem=problem))

    def step(self, step, report=None):
        mirrors = self.fs.mirrors
        self.run_now(mirrors.move(self.run_now(mirrors.find("cloud")).mirror, 1, step, report))

    def mirror_round(self):
        self.step(MirrorStep.BEGIN)
        self.step(MirrorStep.FINISH, MirrorReport())

    def test_mirror_that_fails(self):
        """Neither the trash nor the history is advised for what it keeps."""
        self.mirrored("the target is away")
        self.assertEqual((self.space().remedy, self.space().frees), (Remedy.REMOVE_MIRROR, 1000))
        self.dfs("trash empty --yes")
        use = self.space()
        self.assertIn("let the mirror cloud catch up, which frees up to 1000 B;", use.advice)

        self.dfs(use.command.removeprefix("dfs "))
        self.assertEqual(self.space().snapshots, 0)

    def test_mirror_that_has_not_run(self):
        """It is named for what has left the trash, even before it counts as behind."""
        self.mirrored()
        self.dfs("trash empty --yes")
        self.assertEqual((self.space().command, self.space().frees), ("dfs mirror remove cloud", 1000))

    def test_mirror_that_is_current(self):
        """Its snapshot keeps nothing, so it does not stand in the way of other advice."""
        self.mirrored()
        self.mirror_round()
        self.follow(Remedy.EMPTY_TRASH, 1000)

    def test_mirror_and_window(self):
        """The mirror is named first, without a promise.  Then the history can be dropped."""
        self.dfs("history set p --keep 30d")
        self.mirrored("the target is away")
        self.assertEqual(self.space().remedy, Remedy.REMOVE_MIRROR)
        self.assertIn("that no other history keeps", self.space().advice)
        self.dfs("mirror remove cloud")
        self.follow(Remedy.DROP_HISTORY, 1001)

    def test_versions(self):
        """The newest version of each name stays, and a deleted name stays deleted."""
        self.dfs("versioning p --enable")
        for number in range(70):
            self.put("p/a", b"%09d" % number)
        self.dfs("rm p/ab")
        self.assertIn("--versions erases them too", self.dfs("history drop p --before now --yes"))
        self.follow(Remedy.DROP_VERSIONS, 69 * 9 + 3)
        self.assertEqual(self.contents(), {"p/a": b"000000069", "p/sub/c": b"c", "q/d": b"d"})

    def test_versions_before(self):
        """A version counts from the time when it was replaced."""
        self.dfs("versioning p --enable")
        self.put("p/a", b"second")
        self.wait(60)
        self.put("p/a", b"third")
        self.dfs("history drop p --before 30s --versions --yes")
        self.assertEqual(self.space().versions, len(b"second"))

    def test_versions_that_change_meanwhile(self):
        """A listed version that has become the newest stays, and so does a later one with its id."""
        self.dfs("versioning p --enable")
        for name in ("p/a", "p/ab"):
            self.put(name, b"second")
        self.dfs("versioning p --suspend")
        listing, fs = Versions.list, self.fs

        async def overtaken(versions, folder):
            listed = [each async for each in listing(versions, folder)]
            await fs.upload(b"third", "p/a", replace=True)
            await fs.versions.erase("p/ab", next(each.version_id for each in listed if each.name == "p/ab"))
            for each in listed:
                yield each

        self.patch(Versions, "list", overtaken)
        before = self.contents()
        self.run_now(self.fs.history.drop("p", versions=True))
        after = self.contents()
        self.assertEqual((after["p/a"], after.keys()), (b"third", before.keys()))

    def test_trash_yields_to_any_scheme(self):
        """One roomy disk is enough for the default of one copy, but not for a folder with three."""
        for folder, copies in (("", "1"), ("q", "3")):
            self.run_now(self.fs.folders.set_redundancy(folder, copies))
        self.put("q/old", b"x" * 16 * MIB)
        self.dfs("rm q/old")
        self.wait(5)
        for node in list(self.cluster.chunks.values())[1:]:
            node.host.disk.fill(watermarks_of(node.host.disk.capacity).uploads - MIB)
        self.wait(2)
        self.put("q/new", b"y")
        self.assertEqual(self.space().trash, 0)

    def test_locks(self):
        """Locked versions stay, and the advice says that they may."""
        self.dfs("versioning p --enable")
        self.run_now(self.fs.versions.set_locking("p/", Locking()))
        self.put("p/a", b"x" * 1000)
        self.run_now(self.fs.versions.set_lock("p/a", legal_hold=True))
        self.put("p/a", b"y")
        self.assertIn("--versions` frees up to 1001 B that are not locked", self.space().advice)
        self.assertIn("1000 B of older S3 versions stay", self.dfs("history drop p --before now --versions --yes"))

    def test_unfinished_uploads(self):
        """Only those that are idle are given up."""
        multipart = self.fs.multipart
        idle = self.run_now(multipart.begin("p/idle"))
        self.run_now(multipart.upload_part(idle, 1, b"x" * 5000))
        self.assertEqual((self.space().uploads, self.space().remedy), (5000, Remedy.DELETE_FILES))
        self.wait(10)
        self.dfs("trash empty p --uploads --yes", 2)
        fresh = self.run_now(multipart.begin("p/fresh"))
        self.follow(Remedy.END_UPLOADS, 5000)
        self.run_now(multipart.upload_part(fresh, 1, b"y"))

    def test_refusal(self):
        """A tree ends with one message.  A user is not told a step that only an admin may take."""
        self.dfs("history set p --keep 30d")
        self.put("p/a", b"x" * (2 * MIB))
        self.put("p/a", b"y")
        for node in self.cluster.chunks.values():
            node.host.disk.capacity = watermarks_of(64 * MIB).uploads
        self.wait(10)
        error = self.assertRaises(ClusterFull, self.put, "q/more", b"z")
        self.assertIn("the disks are full (trash 2.0 MiB, files ", error.message)
        self.assertIn("add a disk, or delete files", error.hint)  # no erased byte would be enough
        for node in self.cluster.chunks.values():
            node.host.disk.capacity += node.host.disk.used + CHUNK_SIZE - MIB
        self.wait(20)
        error = self.assertRaises(ClusterFull, self.put, "q/more", b"z")
        self.assertIn("the disks are full (trash 2.0 MiB, files ", error.message)
        self.assertIn("`dfs history drop p/ --before now` frees up to 2.0 MiB", error.hint)
        ended = []
        pairs = [Pair(self.cluster.clients[0].put_local(b"z"), f"q/{number}") for number in range(5)]
        self.assertRaises(ClusterFull, self.run_now, self.fs.trees.upload(pairs, ended.append))
        self.assertEqual(ended, [])
        self.cluster.login = self.run_now(self.fs.users.add("anna", "*:all"))
        error = self.assertRaises(ClusterFull, self.run_now, self.cluster.client().upload(b"z", "q/more"))
        self.assertEqual(error.hint, "ask an admin to run `dfs status`, which says how to free the most")

    def leave(self, room):
        """Uploads may take so much more of each disk."""
        for node in self.cluster.chunks.values():
            node.host.disk.fill(watermarks_of(node.host.disk.capacity).uploads + room)
        self.wait(5)

    def test_other_programs(self):
        """A refusal and the status name each disk that they have filled, because one with room is not enough."""
        self.leave(-MIB)
        error = self.assertRaises(ClusterFull, self.put, "q/more", b"z")
        (problem,) = self.run_now(self.fs.monitor.health()).problems
        self.assertEqual(error.hint.count("/data at "), len(self.cluster.chunks), error.hint)
        for name in self.cluster.chunks:
            self.assertIn(name, problem.advice[0].text)

    def test_other_programs_under_serve(self):
        """The refusal names the disk, and not the folder of its chunks, from which nobody may remove anything."""
        served = SimpleNamespace(services=SimpleNamespace(members=["nas-1.m1"]))
        by_hand = SimpleNamespace(services=SimpleNamespace(members=["meta-1"]))
        self.assertEqual(space_use._path(served, "/mnt/1/chunks"), "/mnt/1")
        self.assertEqual(space_use._path(served, "/mnt/chunks/metadata"), "/mnt/chunks")
        self.assertEqual(space_use._path(by_hand, "/srv/chunks"), "/srv/chunks")

    def test_erasing_that_is_not_enough(self):
        """A file that is too large is told of an erasing command only if that makes it fit."""
        self.dfs("versioning p --enable")
        self.put("p/a", b"x" * 4 * MIB)
        self.put("p/a", b"y")
        self.patch(space_use, "_other_files", lambda *_: None)
        self.leave(fits := 10 * MIB)
        for excess, is_named in ((2 * MIB, True), (6 * MIB, False)):
            asking = self.fs._context.ask(CheckRoom("q/large", fits + excess, 3), Done)
            error = self.assertRaises(FileTooLarge, self.run_now, asking)
            self.assertEqual(("dfs history drop" in error.hint, "add a disk" in error.hint), (is_named, True))

    def test_thin_image(self):
        """Samples that fall into its holes do not make a file look smaller than it is."""
        self.patch(begin, "MIN_CHECKED_LENGTH", MIB)
        self.leave(6 * MIB)
        path = self.cluster.clients[0].put_local(b"x" * 12 * MIB + bytes(116 * MIB))
        disk = self.cluster.clients[0].host.disk
        stat = disk.stat
        self.patch(disk, "stat", lambda name: evolve(stat(name), allocated=12 * MIB))
        self.assertRaises(FileTooLarge, self.run_now, self.cluster.clients[0].files.upload(path, "q/image"))

    def test_written_zeros(self):
        """They are not held against a file.  Only samples are read of one that is too large without them."""
        self.patch(begin, "MIN_CHECKED_LENGTH", MIB)
        self.patch(begin, "SAMPLES", 16)
        self.leave(fits := 6 * MIB)
        client = self.cluster.clients[0]
        ends, read = [], FileBody.read
        self.patch(FileBody, "read", lambda body, at, length: ends.append(body.start + at) or read(body, at, length))
        error = self.assertRaises(FileTooLarge, self.run_now, client.upload(b"x" * 2 * fits, "q/dense"))
        self.assertIn(f"the file has {format_size(2 * fits)}", error.message)
        self.assertEqual(len(ends), 16)
        self.assertRaises(FileTooLarge, self.run_now, client.upload(bytes(MIB) + b"x" * 2 * fits, "q/mostly"))
        self.patch(begin, "create", lambda *_: fail(Admitted()))  # a simulated disk has no holes
        self.assertRaises(Admitted, self.run_now, client.upload(bytes(fits + MIB) + b"x" * MIB, "q/zeros"))
