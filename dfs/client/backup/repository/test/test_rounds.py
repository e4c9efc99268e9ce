"""Rounds of a simulated cluster: what a snapshot has, and what it costs."""

import os
from pathlib import Path

from dfs.client.admin.mirror_records import MirrorRecords
from dfs.client.backup.mirrors import Target
from dfs.client.backup.repository import changes, copying, draft, round, writer
from dfs.client.backup.repository.backend import PACKS, SNAPSHOTS
from dfs.client.backup.repository.round import drop_bucket
from dfs.client.backup.repository.store import open_repository
from dfs.client.backup.repository.test.helpers import restic, write_out
from dfs.client.backup.repository.test.running import PIECE, RunnerCase
from dfs.client.backup.rounds import pace
from dfs.client.backup.source import exact_settings
from dfs.client.backup.test.test_lost import lose_files
from dfs.client.errors import ChunkUnreachable, Unavailable
from dfs.client.parts.edits import Edit, Shared
from dfs.metaserver.apply.files import feed, whole_mirrors
from dfs.metaserver.tables import mirrors as mirror_tables
from dfs.protocol.messages import MirrorStep
from dfs.protocol.values import LINK, Lock, LockMode, Properties
from dfs.runtime.concurrency import pause
from dfs.runtime.errors import CommandFailed


class SnapshotTests(RunnerCase):
    def test_all_kinds(self):
        """Each snapshot has the cluster's files of its time, and restic restores them."""
        self.put("loose", "/x", "../x", "b/c//d", "b/e", "b/e/f", folder="")
        self.put("long", content=self.random.randbytes(5 * PIECE + 1), chunk_size=2 * PIECE)
        self.put("link", content=b"kept", properties=lambda: Properties().changed({LINK: "kept"}))
        self.do(self.fs.folders.make("empty"))
        self.assertTrue(self.round().is_complete)
        first = self.files()
        self.assertEqual(self.status().state, "current")
        self.assertEqual(self.manifest().catalog.buckets, ["", "../", "/", "a/", "b/", "empty/"])

        self.put("old", content=b"new")
        self.put("loose2", "c/x", folder="")
        self.delete_many(["a/gone", "loose"])
        result = self.round()
        self.assertEqual((result.files, result.deleted), (3, 2))
        self.assertEqual(self.saved(1), first)
        self.assert_saved()
        self.assertEqual([self.manifest().buckets[each].files for each in ("", "a/")], [1, 4])

        self.round()
        self.assertEqual(len(self.snapshots()), 2)
        folder = write_out(self.backend.files, os.path.abspath(self.mktemp()))
        restic(folder, "check", "--read-data", password=self.password)
        restic(folder, "restore", self.snapshots()[0].id.hex(), "--target", f"{folder}-back", password=self.password)
        self.assertEqual(Path(f"{folder}-back/a/long").read_bytes(), first["a/long"])

    def test_settings_locks_and_users(self):
        """A change of only one of these gives a snapshot that has it."""
        self.do(self.fs.versions.enable("a"))
        self.do(self.fs.versions.set_locking("a"))
        self.put("locked")
        self.round()
        users = self.manifest().catalog.users

        self.do(self.fs.folders.set_quota("a", 10**9))
        self.round()
        self.assertEqual(exact_settings.stored_in(self.manifest().buckets["a/"].settings).quota, 10**9)
        self.do(self.fs.versions.set_lock("a/locked", legal_hold=True))
        self.round()
        self.assertEqual(self.nodes()["a/locked"].lock, Lock(LockMode(0), 0, True))
        self.assertEqual(self.manifest().catalog.users, users)
        self.do(self.fs.users.add("ann"))
        self.round()
        self.assertNotEqual(self.manifest().catalog.users, users)

    def test_one_moment(self):
        """A file that moves while the buckets get their snapshots is saved once, also if that takes several steps."""
        self.patch(whole_mirrors, "NAMES_PER_ENTRY", 2)
        self.put("b/x", "c/x", "d/x", "z/x", folder="")
        step = MirrorRecords.move
        places = ["a/old", "z/old"]

        async def step_and_move(records, mirror, number, kind, *rest):
            record = await step(records, mirror, number, kind, *rest)
            if kind is MirrorStep.BEGIN and places:
                await self.fs.rename(*places)
                places.clear()
            return record

        self.round()
        self.put("a/y", "b/y", "c/y", "d/y", "z/y", folder="")
        self.patch(MirrorRecords, "move", step_and_move)
        self.round()
        self.assertEqual(self.nodes().keys() & {"a/old", "z/old"}, {"z/old"})

    def test_left_out(self):
        """A bucket that is left out keeps its files and its time, until it is included or dropped."""
        self.put("b/x", folder="")
        before = self.round().time_ms
        self.do(self.fs.mirrors.leave_out("m", ["a"]))
        self.put("a/new", "b/new", folder="")
        after = self.round().time_ms
        self.assertEqual(self.nodes().keys(), self.files().keys() - {"a/new"})
        self.assertEqual([self.manifest().time_of(each) for each in ("a/", "b/")], [before, after])

        async def drop():
            async with open_repository(self.backend, self.key, self.runtime) as repository:
                return await drop_bucket(repository, "a/")

        self.assertEqual(self.do(drop()), 3)
        self.assertEqual((self.nodes().keys(), self.manifest().catalog.buckets), ({"b/x", "b/new"}, ["b/"]))
        self.do(self.fs.mirrors.leave_out("m", include=["a"]))
        self.round()
        self.assert_saved()

    def test_deletes_in_turns(self):
        """Deleted names cost no request, and still the reactor runs between two batches of them."""
        names = [f"a/{number}" for number in range(6)]
        self.put_many(names)
        self.round()
        self.delete_many(names)
        in_turn, turns = [], []

        def note(key, *rest):
            in_turn.append(key)
            turns.append(len(in_turn))
            self.runtime.reactor.callLater(0, in_turn.clear)
            return pair(key, *rest)

        pair = changes.Pair
        self.patch(changes, "Pair", note)
        self.patch(changes, "NAMES_AT_ONCE", 2)
        self.round()
        self.assertEqual(max(turns), 2)

    def test_other_backup(self):
        """A bucket that holds a repository is reported and not copied, until it is exempt."""
        self.put("backup/.dfs-mirror.json", content=b'{"format": 3}', folder="")
        self.round()
        self.assertIn("dfs mirror exempt", self.status().problem)
        self.do(self.fs.mirrors.exempt("backup"))
        self.round()
        self.assertEqual((self.status().state, self.status().problem), ("current", ""))
        self.assertEqual(self.manifest().catalog.buckets, ["a/"])

    def test_pace(self):
        """A change waits for the next period, but a new bucket does not."""
        self.patch(pace, "MAX_PERIOD", 100.0)
        self.serve()
        self.until(lambda: self.observer.rounds)
        self.put("new")
        self.world.run(30)
        self.assertEqual(len(self.observer.rounds), 1)
        self.put("b/x", folder="")
        self.until(lambda: len(self.observer.rounds) == 2, 20)
        self.put("newer")
        self.until(lambda: len(self.observer.rounds) == 3, 100)
        self.assert_saved()


class CostTests(RunnerCase):
    def edit(self, name, offset, content):
        """Replace some bytes of a file, as the mount does."""

        async def source(start, end):
            return content

        info = self.do(self.fs.stat(name))
        end = offset + len(content)
        shared = [Shared(0, offset, info, 0), Shared(end, info.size, info, end)]
        self.do(self.fs.store_edit(Edit(name, info.file_id, info.size, shared, source, Properties(), 1)))

    def test_edits_and_moves(self):
        """An edit reads its piece, and a change of the name or the mode reads nothing, however the file is chunked."""
        chunk_sizes = {"even": PIECE, "large": 4 * PIECE}
        for name, chunk_size in chunk_sizes.items():
            self.put(f"films/{name}", content=self.random.randbytes(12 * PIECE), chunk_size=chunk_size)
        self.round()
        for offset in (PIECE + 5, 7 * PIECE):
            for name in chunk_sizes:
                self.edit(f"a/films/{name}", offset, b"edit")
            self.assertEqual(self.round().bytes, 2 * PIECE)

        sent = self.backend.sent
        self.do(self.fs.set_properties("a/films/even", Properties(mode=0o600)))
        self.do(self.fs.rename("a/old", "a/renamed"))
        self.assertEqual(self.round().bytes, 0)
        self.assertEqual(self.nodes()["a/films/even"].properties.mode, 0o600)
        self.do(self.fs.folders.rename("a/films", "b/2026"))
        result = self.round()
        self.assertEqual((result.files, result.bytes, result.held_deletes), (2, 0, 0))
        self.assertLess(self.backend.sent - sent, PIECE)
        self.assert_saved()

    def test_holes(self):
        """Only the pieces with bytes are read, and all holes share a blob."""

        async def source(start, end):
            return b"x" * (end - start)

        size = 40 * PIECE
        self.do(self.fs.store_edit(Edit("a/sparse", 0, size, [], source, Properties(), 1, holes=[(10, size - 10)])))
        self.assertLess(self.round().bytes, 3 * PIECE)
        self.assertEqual(len(set(self.nodes()["a/sparse"].content)), 3)
        self.assert_saved()

    def test_endless_file(self):
        """A file whose list of pieces would not fit in memory is reported, and stops no other."""
        self.patch(copying, "MAX_FILE", PIECE)
        self.put("endless", content=bytes(PIECE + 1))
        self.assertEqual((self.round().refused, self.observer.failures), (1, ["a/endless"]))
        self.assertEqual(self.nodes().keys(), self.files().keys() - {"a/endless"})

    def test_many_files(self):
        """Small files share their requests, and a later round reads only the folders that have changed."""
        self.patch(draft, "MAX_PENDING", 100)
        self.put_many(f"a/{folder}/{number}" for folder in range(10) for number in range(30))
        self.round()
        self.assertLess(self.backend.requests.total(), 40)
        self.backend.requests.clear()
        self.put("3/new")
        self.assertFalse(self.round().compared_all)
        self.assertLess(self.backend.requests["get"], 20)
        self.assertEqual(len(self.nodes()), 304)


class TrustTests(RunnerCase):
    """Where the feed does not tell all changes, the next snapshot is still exact."""

    def change(self):
        self.put("old", "new", content=self.random.randbytes(9))
        self.delete("gone")

    def test_gap_in_the_feed(self):
        """The feed has dropped the changes, so the round compares all."""
        self.round()
        self.patch(feed, "FEED_ROWS", 1)
        self.change()
        self.world.run(70)
        self.assertTrue(self.round().compared_all)
        self.assert_saved()

    def test_target_put_back(self):
        """The target has lost a snapshot with a new bucket, which the cluster takes for copied."""
        self.round()
        before = dict(self.backend.files)
        self.change()
        self.put("b/x", folder="")
        self.round()
        self.backend.files = before
        self.round()
        self.assert_saved()

    def test_cluster_put_back(self):
        """The mirror waits for the owner.  The snapshot with the newer files stays as it is."""
        self.round()
        image = self.cluster.take_image()
        self.world.run(30)
        self.change()
        self.round()
        newer = self.files()
        self.cluster.put_back(image)
        self.world.run(15)

        self.assertIn("dfs mirror confirm m", self.assertRaises(CommandFailed, self.round).hint)
        self.do(self.fs.mirrors.confirm("m"))
        self.round()
        self.assert_saved()
        self.assertEqual(self.saved(2), newer)

    def test_added_again(self):
        """What was deleted while there was no mirror is gone from the next snapshot, and a removed bucket is held."""
        self.put("b/x", folder="")
        self.round()
        self.do(self.fs.mirrors.remove("m"))
        self.change()
        self.delete_many(["b/x"])
        self.do(self.fs.mirrors.set_up("m", Target("/mnt/usb/backup"), key=self.password))
        self.assertEqual(self.round().held_deletes, 1)
        self.assert_saved()
        self.assertEqual((self.manifest().catalog.buckets, self.snapshots()[-1].holds), (["a/"], (1,)))

    def test_two_writers(self):
        """A mirror stops at the snapshot of another, also if that appears within its round."""
        self.round()
        self.do(self.fs.mirrors.set_up("other", Target("/mnt/usb/other"), key=self.password))
        self.assertIn("holds the mirror m", self.assertRaises(CommandFailed, self.round, name="other").message)
        before = dict(self.backend.files)
        self.round(name="other", take_over=True)
        theirs = self.backend.files

        self.backend.files = before
        self.backend.on_change = lambda: self.backend.files.update(theirs)
        self.change()
        self.assertIn("another process", self.assertRaises(Unavailable, self.round).message)
        self.assertIn("holds the mirror other", self.assertRaises(CommandFailed, self.round).message)
        self.assertEqual(len(self.snapshots()), 2)


class BreakTests(RunnerCase):
    def slow_down(self, seconds):
        """Let each piece take so long, in a pack of its own."""
        self.patch(writer, "PACK_SIZE", PIECE)
        put = self.backend.put

        async def slowly(path, content, uses_reserve=False):
            await pause(self.runtime.reactor, seconds * (len(content) // PIECE))
            await put(path, content, uses_reserve)

        self.backend.put = slowly

    def test_break_at_each_write(self):
        """Until a round has ended, the mirror is not current, and the last snapshot is as it was."""
        self.round()
        before = self.files()
        self.put("old", content=b"new")
        self.do(self.fs.rename("a/gone", "b/moved"))
        for writes in range(30):
            self.backend.changes_left = writes
            try:
                self.round()
                break
            except Unavailable:
                self.assertNotEqual(self.status().state, "current")
                self.assertEqual(self.saved(1), before)
        self.assertEqual(self.status().state, "current")
        self.assert_saved()

    def test_outage(self):
        """A running mirror reports an outage, and goes on after it."""
        self.serve(interval=1)
        self.until(lambda: self.observer.rounds)
        self.put("new")
        self.backend.changes_left = 2
        self.world.run(10)
        self.assertEqual(self.status().problem, "the line is cut")
        self.backend.changes_left = None
        self.until(lambda: len(self.observer.rounds) == 2)
        self.assertEqual((self.status().state, self.status().problem), ("current", ""))
        self.assert_saved()

    def test_emptied_target(self):
        """A running mirror writes no snapshot into a place whose config has gone."""
        self.serve(interval=1)
        self.until(lambda: self.observer.rounds)
        self.backend.files.clear()
        self.put("new")
        self.world.run(10)
        self.assertEqual(self.backend.paths(SNAPSHOTS), [])

    def test_within_a_long_file(self):
        """A new process reads only what the partial snapshot lacks.  That has the short files, and claims no time."""
        self.patch(round, "FIRST_CHECKPOINT", 10.0)
        self.slow_down(3)
        self.put("film", content=self.random.randbytes(32 * PIECE), chunk_size=8 * PIECE)
        self.backend.on_change = lambda: setattr(
            self.backend, "changes_left", 0 if self.backend.paths(SNAPSHOTS) else None
        )
        self.assertRaises(Unavailable, self.round)
        self.assertEqual(self.nodes().keys(), self.files().keys() - {"a/film"})
        self.assertEqual((self.snapshots()[-1].is_partial, self.manifest().time_ms), (True, 0))
        self.assertIsNone(self.status().copied_up_to_ms)

        self.backend.on_change = lambda: None
        self.backend.changes_left = None
        self.assertLess(self.round().bytes, 24 * PIECE)
        self.assert_saved()
        self.assertLess(self.backend.sent, 34 * PIECE)

    def test_short_files_pass(self):
        """A file that is written during a long copy is saved before that ends."""
        self.patch(round, "FIRST_CHECKPOINT", 10.0)
        self.slow_down(3)
        self.put("film", content=self.random.randbytes(40 * PIECE), chunk_size=8 * PIECE)
        self.serve(interval=1)
        self.until(lambda: self.backend.paths(PACKS))
        self.put("letter")
        self.until(lambda: self.observer.rounds)
        names = [self.nodes(each.number).keys() & {"a/letter", "a/film"} for each in self.snapshots()]
        self.assertIn({"a/letter"}, names)
        self.assert_saved()
        self.assertLess(self.observer.rounds[0].bytes, 41 * PIECE)

    def test_included_meanwhile(self):
        """A bucket that was left out at the moment of an interrupted round does not get that round's time."""
        before = self.round().time_ms
        self.put("a/new", "b/new", folder="")
        self.do(self.fs.mirrors.leave_out("m", ["a"]))
        self.backend.changes_left = 1
        self.assertRaises(Unavailable, self.round)
        self.backend.changes_left = None
        self.do(self.fs.mirrors.leave_out("m", include=["a"]))
        self.round()
        self.assert_saved()
        self.assertEqual(("a/new" in self.nodes(2), self.manifest(2).time_of("a/")), (False, before))

    def test_left_out_meanwhile(self):
        """A long copy stops as soon as its bucket is left out."""
        self.do(self.fs.history.configure("a", keep=3600))
        self.slow_down(30)
        self.put("film", content=self.random.randbytes(40 * PIECE), chunk_size=8 * PIECE)
        self.put("b/x", folder="")
        self.serve()
        self.until(lambda: self.backend.paths(PACKS))
        self.do(self.fs.mirrors.leave_out("m", ["a"]))
        self.until(lambda: self.observer.rounds, 20)
        self.assertEqual((self.saved(), self.status().state), ({"b/x": b"b/x"}, "current"))


class DamageTests(RunnerCase):
    def make_test_due(self):
        self.patch(mirror_tables, "FIRST_TEST_MS", 0)

    def test_lost_piece(self):
        """The weekly test has a damaged piece stored again, which mends the earlier snapshot too."""
        self.put("photo", content=self.random.randbytes(PIECE))
        self.round()
        files = self.files()
        self.backend.damage(max(self.backend.paths(PACKS), key=lambda path: len(self.backend.files[path])), PIECE // 2)
        self.make_test_due()
        self.round()
        self.assertEqual(self.saved(1), files)
        self.assertEqual((self.status().test_problem, len(self.observer.warnings)), ("", 1))
        self.assertIsNotNone(self.status().tested_ms)

    def test_lost_for_good(self):
        """Status tells of a piece that only an earlier snapshot had."""
        self.put("photo", content=self.random.randbytes(PIECE))
        self.round()
        self.backend.damage(max(self.backend.paths(PACKS), key=lambda path: len(self.backend.files[path])), PIECE // 2)
        self.delete("photo")
        self.make_test_due()
        self.round()
        self.assertTrue(self.status().test_problem)

    def test_lost_folders(self):
        """If all packs are gone, the next round writes everything anew."""
        self.round()
        for path in self.backend.paths(PACKS):
            del self.backend.files[path]
        self.put("new")
        self.round()
        self.assert_saved()

    def test_unreadable_file(self):
        """A file that the cluster has lost keeps its former bytes and is reported, until it is replaced."""
        self.round()
        self.put("old", "new", content=b"never copied")
        self.put("new")
        lose_files(self, "a/old")
        self.assertEqual((self.round().refused, self.observer.failures), (1, ["a/old"]))
        self.assertEqual((self.saved()["a/old"], self.saved()["a/new"]), (b"old", b"new"))
        self.put("kept", content=b"other")
        self.round()
        self.assertEqual((self.status().refused, self.manifest().buckets["a/"].unread), (1, ("a/old",)))

        self.put("old", content=b"made anew")
        result = self.round()
        self.assertEqual((result.refused, result.held_deletes, self.snapshots()[-1].holds), (0, 1, (3,)))

    def test_servers_away(self):
        """No snapshot claims the time of a file that is out of reach."""
        before = self.round().time_ms
        self.put("new")
        [server] = self.cluster.chunks.values()
        server.kill()
        self.assertRaises(ChunkUnreachable, self.round)
        self.assertEqual((self.manifest().time_ms, self.status().copied_up_to_ms), (before, before))
        server.start()
        self.world.run(10)
        self.round()
        self.assert_saved()
