"""The commands on the past, on a simulated cluster."""

import io
import json
import shlex
import sys
from pathlib import Path
from types import SimpleNamespace

from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.test.fakes import InlineThreads
from dfs.cli.admin.exposure import exposure, exposure_lines
from dfs.cli.connect import flag
from dfs.cli.files.download import parse_paths
from dfs.cli.main import call
from dfs.cli.output import Bar
from dfs.cli.parse import parse
from dfs.cli.run import exit_code_of
from dfs.client.admin.status import status
from dfs.client.many_files.trees import Trees
from dfs.metaserver.tables import history
from dfs.protocol.errors import FileExists
from dfs.protocol.messages import Right
from dfs.protocol.values import Properties
from dfs.runtime.options import SHARED
from dfs.runtime.settings import resolve
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.scenarios.full_disks import WATERMARKS
from dfs.simulation.world.host import World
from dfs.test.marks import simulated

FILES = {"p/a": b"a", "p/ab": b"ab", "p/sub/c": b"c", "q/d": b"d"}


class Terminal(io.StringIO):
    def isatty(self):
        return True


@simulated
class HistoryCase(SynchronousTestCase):
    settings = ClusterSettings(meta_nodes=1, keep_deleted=40.0)

    def setUp(self):
        self.cluster = cluster = SimulatedCluster(World(1), self.settings)
        cluster.start()
        cluster.run(cluster.wait_ready())
        user = cluster.client()
        self.host, self.fs = user.host, cluster.run(user.enter())
        self.host.wall_offset = cluster.leader().host.wall_offset
        for name, content in FILES.items():
            self.put(name, content)
        self.wait(10)

    def wait(self, seconds):
        self.cluster.world.clock.advance(seconds)

    def put(self, name, content):
        return self.cluster.run(self.fs.upload(content, name, replace=True))

    def contents(self):
        async def read():
            return {info.name: await self.fs.read(info.name) async for info in self.fs.list()}

        return self.cluster.run(read())

    def dfs(self, line, code=0, stdin=None):
        """Run it and check its exit code; stdout.  ``self.err`` is stderr."""
        out, err, threads = io.TextIOWrapper(io.BytesIO(), "utf-8"), io.StringIO(), InlineThreads()
        runtime = SimpleNamespace(threads=threads, wall_time=self.host.wall_time, reactor=self.host.runtime.reactor)
        streams = {"stdout": out, "stderr": err, "stdin": stdin or io.StringIO()}
        patches = [self.patch(sys, name, stream) for name, stream in streams.items()]
        try:
            options = parse(shlex.split(line))
            settings = resolve(SHARED, {setting.name: flag(options, setting) for setting in SHARED}, {}, "", "")
            offered = {"client": self.fs, "settings": settings, "runtime": runtime, "threads": threads}
            offered["reactor"] = runtime.reactor
            ended = self.cluster.run(call(options, bar=Bar("", err, False), **offered))
        except Exception as error:
            ended = exit_code_of(error, False)
        for patch in patches:
            patch.restore()
        out.flush()
        self.err = err.getvalue()
        self.assertEqual(ended, code, f"{line}: {self.err}")
        return out.buffer.getvalue().decode()

    def document(self, line):
        return [json.loads(each) for each in self.dfs(f"{line} --json").splitlines()]


class UndoTests(HistoryCase):
    def test_printed_lines(self):
        """The line that `rm -r` prints restores even a file of the same second, and the undo can be undone."""
        self.put("p/late", b"late")
        before = self.contents()
        undo = self.dfs("rm -r p").partition("to undo this: dfs ")[2]
        again = self.dfs(f"{undo} --yes").partition("to undo this: dfs ")[2]
        self.assertEqual(self.contents(), before)
        self.dfs(f"{again} --yes")
        self.assertEqual(self.contents(), {"q/d": b"d"})

    def test_printed_line_on_full_disks(self):
        """The line comes with a warning once too few disks have room for a new file, because the trash then ends.  One
        disk with room is too few for two copies, however large it is.
        """
        self.cluster.run(self.fs.folders.set_redundancy("", "2"))
        *disks, second, last = (node.host.disk for node in self.cluster.chunks.values())
        for disk in disks:
            disk.fill(WATERMARKS.trash)
        self.wait(3)
        self.assertIn("to undo this", self.dfs("rm -r q"))
        self.assertEqual(self.err, "")
        second.fill(WATERMARKS.trash)
        self.wait(3)
        self.assertIn("to undo this", self.dfs("rm -r p/sub"))
        self.assertIn("the trash may erase the former files within seconds", self.err)
        last.fill(2 * WATERMARKS.trash)
        self.wait(3)
        undo = self.dfs("rm -r p").partition("to undo this: dfs ")[2]
        self.assertIn("the trash may erase the former files within seconds", self.err)
        self.dfs(f"{undo} --yes")
        self.assertIn("the trash may erase the former files within seconds", self.err)

    def test_trash_ends_during_the_delete(self):
        """If a file ends on full disks before the command does, it says so, and its line restores the other files."""
        delete = Trees.delete

        async def delete_and_end(*words, **options):
            await delete(*words, **options)
            for folder in ("q/", "p/sub/"):
                await self.fs.history.empty_trash(folder)

        self.patch(Trees, "delete", delete_and_end)
        self.assertNotIn("to undo this", self.dfs("rm -r q"))
        self.assertEqual(self.err, "")  # the disks have room
        for node in self.cluster.chunks.values():
            node.host.disk.fill(WATERMARKS.trash)
        self.wait(3)
        undo = self.dfs("rm -r p").partition("to undo this: dfs ")[2]
        self.assertIn("may have erased some of the former files already", self.err)
        self.dfs(f"{undo} --yes")
        self.assertEqual(self.contents(), {"p/a": b"a", "p/ab": b"ab"})

    def test_restore_to_a_taken_name(self):
        """The refusal names the flag that helps."""
        self.put("p/a", b"newer")
        self.dfs("trash restore p/a", FileExists.exit_code)
        self.assertIn("--to NAME", self.err)
        self.dfs("trash restore p/a --to p/older")
        self.assertEqual(self.contents()["p/older"], b"a")

    def test_asks(self):
        """It shows what it would do, changes nothing without a yes, and deletes new files only with --delete."""
        self.put("p/a", b"wrecked")
        self.put("p/new", b"new")
        self.dfs("rm p/sub/c")
        self.cluster.run(self.fs.set_properties("p/ab", Properties(content_type="x/y")))
        wrecked = self.contents()
        changes = [(each["change"], each["name"]) for each in self.document("diff p --from 5s")]
        self.assertEqual(
            changes, [("replaced", "p/a"), ("properties", "p/ab"), ("added", "p/new"), ("deleted", "p/sub/c")]
        )
        self.assertIn("restore  p/sub/c", self.dfs("undo p --to 5s", 2))
        self.dfs("undo p --to 5s", 1, Terminal("\n"))
        self.assertEqual(self.contents(), wrecked)
        self.assertIn("kept 1 file", self.dfs("undo p --to 5s", 0, Terminal("y\n")))
        self.assertEqual(self.contents(), FILES | {"p/new": b"new"})
        self.assertEqual(self.document("undo p/ --to 5s --delete --yes")[0]["deleted"], 1)
        self.assertEqual(self.contents(), FILES)

    def test_failed_restore_deletes_nothing(self):
        """A renamed file keeps its new name if its old one cannot be restored."""
        self.cluster.run(self.fs.rename("p/a", "p/renamed"))
        restore = self.fs.restore

        async def taken_meanwhile(file_id, **options):
            await self.fs.upload(b"other", "p/a")
            return await restore(file_id, **options)

        self.patch(self.fs, "restore", taken_meanwhile)
        self.assertIn("kept 1 file", self.dfs("undo p --to 5s --delete --yes", 4))
        self.assertEqual(self.contents(), FILES | {"p/a": b"other", "p/renamed": b"a"})

    def test_one_file(self):
        """The name of a file does not stand for longer names, and an older file can be restored by its id."""
        self.put("p/a", b"second")
        self.dfs("rm p/a p/ab")
        self.dfs("undo p/a --to 5s --yes")
        self.assertEqual([self.contents().get(name) for name in ("p/a", "p/ab")], [b"a", None])
        second = next(each["file_id"] for each in self.document("versions p/a") if each["size"] == 6)
        self.dfs(f"versions p/ab --restore {second}", 3)
        self.dfs(f"versions p/a --restore {second}")
        self.assertEqual(self.contents()["p/a"], b"second")

    def test_brackets(self):
        """Deleted files and folders whose names look like patterns can be undone."""
        for name in "p/b [1].jpg", "p/trip [2020]/x", "old [1]/x":
            self.put(name, b"x")
        before = self.contents()
        self.wait(10)
        for name in set(before) - set(FILES):
            self.cluster.run(self.fs.delete(name))
        for word in "p/b [1].jpg", "p/trip [2020]", "old [1]":
            self.dfs(f"undo '{word}' --to 5s --yes")
        self.assertEqual(self.contents(), before)

    def test_names_win_over_patterns(self):
        """A folder whose name looks like a pattern is that folder in every command, and patterns work inside it."""
        for name in "trip [2020]/a", "trip [2020]/b", "trip 2/a":
            self.put(name, name.encode())
        before, here = self.contents(), Path(self.mktemp(), "to [1]")
        here.mkdir(parents=True)
        self.wait(10)
        self.assertEqual(self.dfs("ls 'trip [2020]'"), "trip [2020]/a\ntrip [2020]/b\n")
        self.assertEqual(self.dfs("ls 'trip [12]'"), "trip 2/\n")
        self.assertEqual(self.dfs("cat 'trip [2020]/[ab]'"), "trip [2020]/atrip [2020]/b")
        self.dfs("rm 'trip [2020]'", 3)
        self.assertIn("is a folder", self.err)
        self.dfs("rm 'trip [2020]/c'", 3)
        self.dfs("cp -r 'trip [2020]' 'trip [2020]/in/'", 2)
        self.dfs("cp 'trip [2020]/a' 'trip [2020]/b*' two/")
        self.dfs("cp -r 'trip [2020]' copy")
        self.dfs("mv -r 'trip [2020]/' into/")
        self.dfs("mv -r 'into/trip [2020]' 'trip [2020]'")
        self.dfs("compose 'trip [2020]/?' both")
        self.assertEqual(self.contents().keys() - before, {"two/a", "two/b", "copy/a", "copy/b", "both"})
        self.assertEqual(self.cluster.run(parse_paths(self.fs, parse(["get", "p/a", str(here)]), InlineThreads())),
                         (["p/a"], f"{here}/"))  # fmt: skip
        self.wait(10)
        self.assertIn("dfs undo 'trip [2020]/'", self.dfs("rm -r 'trip [2020]'"))
        self.assertEqual([name for name in self.contents() if "trip" in name], ["trip 2/a"])
        self.assertEqual(self.dfs("ls 'trip [2020]' --at 5s"), "trip [2020]/a\ntrip [2020]/b\n")

    def test_file_with_the_name_of_a_folder(self):
        """A stray file that has or had a folder's name does not hide the folder as it was."""
        self.dfs("snapshot create p good")
        self.dfs("rm -r p")
        self.put("p", b"stray")
        self.assertEqual(self.dfs("ls p --at good"), "p/a\np/ab\np/sub/\n")
        self.dfs("rm p")
        self.assertIn("3 differences", self.dfs("diff p --from good"))
        self.dfs("undo p --to 5s --yes")
        self.assertEqual(self.contents(), FILES)

    def settings_of(self, folder):
        async def read():
            folders = self.fs.folders
            quotas = [each.quota async for each in folders.usage(folder)]
            return (await folders.info(folder)).settings, await folders.expiry(folder), quotas

        return self.cluster.run(read())

    def test_removed_top_folder(self):
        """A top folder that was removed or renamed gets its settings back once, even if it was over its quota."""
        for line in "mkdir p", "quota set p 1", "expire p --after 30d":
            self.dfs(line)
        self.cluster.run(self.fs.folders.set_redundancy("p", "2"))
        before = self.settings_of("p/")
        for mistake, scope in ("rm -r p", "/"), ("mv -r p moved", "p"):
            self.wait(10)
            self.dfs(mistake)
            self.assertNotEqual(self.settings_of("p/"), before)
            self.assertIn("restored the settings of p/\n", self.dfs(f"undo {scope} --to 5s --yes"))
            self.assertEqual(self.settings_of("p/"), before)
            self.assertRegex(self.dfs("undo p --to 5s"), "nothing to restore .*\n.* choose an earlier time")

    def test_chosen_files_bring_no_settings(self):
        """To restore some files, as the console does, must not put a former expiry rule on a folder of new files."""
        for line in "mkdir p", "expire p --after 30d":
            self.dfs(line)
        self.wait(10)
        self.dfs("rm -r p")

        async def restore_one():
            moment = await self.fs.history.moment("p/", "5s")
            differences = [each async for each in self.fs.history.diff("p/", moment) if not each.name.endswith("/")]
            return await self.fs.history.undo("p/", moment, differences=differences[:1])

        self.assertEqual((self.cluster.run(restore_one()).restored, list(self.settings_of("p/")[1])), (1, []))

    def test_trash_restore_of_a_folder(self):
        """`dfs trash restore` does not bring a folder back without its files.  It restores one that was empty."""
        self.put("p/", b"")
        for line in "mkdir q/empty", "rm -r p q/empty":
            self.dfs(line)
        self.dfs("trash restore p/", 3)
        self.assertIn("`dfs undo p/ --to TIME`", self.err)
        self.dfs("trash restore q/empty/")
        self.assertEqual(list(self.contents()), ["q/d", "q/empty/"])

    def test_folder_without_marker(self):
        """`rm -r` of a top folder ends its settings even if it has no marker.  To delete what it holds does not."""
        for line in "quota set p 100", "quota set q 100", "rm -r 'p/*' q":
            self.dfs(line)
        self.assertEqual([self.settings_of(folder)[2] for folder in ("p/", "q/")], [[100], []])

    def test_moved_file_by_file(self):
        """A top folder without a marker ends also when it is moved beside others, or by Python.  A copy, a move of what
        it holds, and a move that finds nothing end nothing."""
        for folder in "pqrs":
            self.put(f"{folder}/{folder}", b"1")
            self.cluster.run(self.fs.users.set_public_policy(f"{folder}/", None, Right.LIST))  # this makes no marker
        for line in "cp -r p q copies/", "mv -r p q 'r/*' moved/":
            self.dfs(line)
        for folder in "rs":
            self.cluster.run(self.fs.trees.rename(folder, "moved", lambda end: None))
        self.assertEqual([each["prefix"] for each in self.document("public")], ["r/"])

    def test_public_file(self):
        """`dfs public` refuses a file, because a new folder of its name would hide it on a mount."""
        self.dfs("public p/a --allow read", code=2)
        self.assertIn("'p/a' is a file", self.err)
        self.assertEqual((self.document("public"), self.contents()), ([], FILES))

    def test_folder_with_versions(self):
        """`rm -r` ends public access and expiry.  Its undo works at the quota, and leaves room as before."""
        for line in "versioning p --enable", "quota set p 5", "expire p --after 30d", "public p --allow read":
            self.dfs(line)
        self.wait(10)
        self.dfs("rm -r p")
        self.assertEqual((self.document("public"), self.document("expire p")), ([], []))
        self.assertIn("except its public access", self.dfs("undo p --to 5s --yes"))
        self.assertEqual(self.contents(), FILES | {"p/": b""})
        self.assertEqual((self.document("public"), len(self.document("expire p"))), ([], 1))
        self.put("p/fits", b"1")

    def test_changes_at_the_quota(self):
        """Replaced bytes and changed properties are undone in a folder with versions, although its quota is full."""
        self.dfs("versioning p --enable")
        self.wait(10)
        self.put("p/a", b"bad")
        self.cluster.run(self.fs.set_properties("p/ab", Properties(mode=0o600)))
        self.dfs("quota set p 9")
        self.assertEqual(self.document("undo p --to 5s --yes")[0]["restored"], 2)
        self.assertEqual((self.contents(), self.document("diff p --from 5s")), (FILES, []))

    def test_rule_that_erases_nothing(self):
        """A script changes a rule without --yes, unless the change deletes a file right away."""
        for age in "30d", "60d", "20d":
            self.dfs(f"expire p --after {age}")
        self.dfs("expire p --after 1ms", 2)
        self.assertIn("20 d", self.dfs("expire p"))

    def test_expired_file_lasts(self):
        """A file that a rule has deleted stays for the rule's whole age after an undo."""
        self.wait(30)
        self.dfs("expire q --after 30s --yes")
        self.wait(5)
        self.assertEqual(self.document("undo q --to 10s --yes")[0]["restored"], 1)
        for seconds, stays in (25, True), (20, False):
            self.wait(seconds)
            self.assertEqual("q/d" in self.contents(), stays)

    def test_settings_of_that_moment(self):
        """An undo takes the settings that ended next after its moment, keeps newer ones, and makes nothing public."""
        for line in "mkdir p", "quota set p 100", "expire p --after 30d":
            self.dfs(line)
        self.cluster.run(self.fs.users.set_public("p/", Right.READ))
        self.wait(10)
        self.dfs("rm -r p")
        for line in "mkdir p", "quota set p 200", "rm -r p", "mkdir p", "expire p --after 60d":
            self.dfs(line)
        self.assertIn("except its public access", self.dfs("undo p --to 5s --yes"))
        settings, (rule,), quotas = self.settings_of("p/")
        self.assertEqual((settings, rule.after_ms, quotas), (self.settings_of("q/")[0], 60 * 86_400_000, [100]))

    def test_settings_end_with_the_past(self):
        """The settings of a removed folder are kept for as long as the trash or a snapshot keeps its files."""
        for line in "mkdir p", "mkdir q", "quota set p 9", "quota set q 9", "snapshot create p good", "rm -r p q":
            self.dfs(line)
        self.wait(50)
        self.assertEqual([len(self.cluster.run(self.fs.folders.info(name)).removals) for name in "pq"], [1, 0])
        self.assertEqual(self.document("undo p --to good --yes")[0]["settings"], ["p/"])

    def test_what_is_gone(self):
        """After the trash has ended a file, that time is refused, and --partial restores the rest and says so."""
        self.dfs("rm p/a")
        self.wait(30)
        self.dfs("rm p/ab")
        self.wait(25)
        self.dfs("undo p/ --to 60s --yes", 3)
        self.assertIn("--partial", self.err)
        self.dfs("undo p/ --to 60s --yes --partial")
        self.assertIn("no longer there", self.err)
        self.assertEqual(set(FILES) - set(self.contents()), {"p/a"})

    def test_partial_sync_deletes_nothing(self):
        """A local file may be the last copy of one that the history has lost, so --partial and --delete are refused."""
        folder = Path(self.mktemp())
        folder.mkdir()
        (folder / "a").write_bytes(b"a")
        self.dfs("rm p/a")
        self.wait(55)
        self.dfs(f"sync dfs:p {folder} --at 60s --partial --delete", 2)
        self.assertIn("leave --delete out", self.err)
        self.assertEqual((folder / "a").read_bytes(), b"a")

    def test_bad_input(self):
        """Wrong times, names and flags get their exit code."""
        for line, code in {
            "undo p --to soon": 2, "undo p --to 2999-01-01": 2, "undo p --to 3M": 2, "undo nothing --to 5s": 3,
            "undo 'p/*' --to 5s": 2, "ls p --partial": 2, "versions p": 3, "history set typo --keep 1d": 3,
            "history set p/sub --keep 1d": 2, "history set p --keep 30": 2, "snapshot create p 10m": 1,
            "snapshot create p --mode governance": 2, "lock set p/a --mode governance --until 1d": 2,
            "lock set p/a --hold": 1, "sync . dfs:p --at 5s": 2, "snapshot schedule p --every 1h --off": 3,
        }.items():  # fmt: skip
            self.dfs(line, code)


class KeepingTests(HistoryCase):
    def test_snapshot(self):
        """A snapshot can be read after the trash has ended, shows in du and status, and can be dropped."""
        self.dfs("snapshot create p good")
        self.dfs("rm -r p")
        self.wait(55)
        self.assertEqual(self.dfs("ls p --at good"), "p/a\np/ab\np/sub/\n")
        self.assertRegex(self.err, r"as of \S+[+-]\d\d:\d\d")
        self.assertEqual(self.dfs("cat 'p/a*' --at good") + self.dfs("get p/sub/c - --at good"), "aabc")
        self.assertEqual([each["past"]["held_bytes"] for each in self.document("du p")], [4])
        self.assertRegex(self.dfs("du"), r"4 B +p/")
        document = self.cluster.world.run_until(
            status(self.host.runtime, [self.cluster.meta_addresses], self.cluster.login), 9
        )
        lines = exposure_lines(self.cluster.run(exposure(self.host.runtime, document, self.cluster.login)))
        self.assertIn("p/ (4 B)", lines[-1])
        self.dfs("history drop p --before now", 2)
        self.dfs("history drop p --before now --yes")
        self.wait(30)
        self.assertEqual([each["past"] for each in self.document("du")], [None, None])

    def test_show_for_a_subfolder(self):
        """A user of one subfolder is not told what the past of the whole top folder holds."""
        self.dfs("rm p/a")
        self.assertEqual(self.document("history show p")[0]["past"]["trashed"], 1)
        login = self.cluster.run(self.fs.users.add("ann", ["p/sub/:read,list"]))
        self.fs = self.fs.acting_as(login.access_key_id)
        self.assertIsNone(self.document("history show p")[0]["past"])
        self.assertNotIn("trash", self.dfs("history show p"))

    def test_labels(self):
        """A label that is refused as a time, such as 1M, still finds its snapshot."""
        self.dfs("snapshot create p 1M")
        self.dfs("rm p/a")
        self.assertEqual(self.dfs("cat p/a --at 1M"), "a")
        self.dfs("cat p/a --at 2M", 2)
        self.assertIn("minutes or months", self.err)

    def test_versions_of_a_folder(self):
        """The versions in a folder can be listed, also when all its names are deleted."""
        self.dfs("versioning p --enable")
        self.dfs("rm -r p")
        self.dfs("rmdir p", 4)
        self.assertIn("`dfs versions FOLDER`", self.err)
        listed = [(each["name"], each["delete_marker"]) for each in self.document("versions p/sub")]
        self.assertEqual(listed, [("p/sub/c", True), ("p/sub/c", False)])
        self.assertRegex(self.dfs("versions p/"), r"null +2 B .* p/ab\n")
        self.wait(2)
        self.dfs("expire p --versions-after 1s", 2)
        self.assertIn("this erases 3 older versions with 4 B right away; nothing was changed", self.err)
        self.dfs("expire p --versions-after 1s --yes")
        self.wait(60)
        self.dfs("versions p/", 3)

    def test_deleted_files_can_be_found(self):
        """`dfs ls` leads to what is left only as versions or in the trash, and shows the last file of each name."""
        self.patch(history, "SCAN_ROWS", 2)
        self.dfs("versioning q --enable")
        for content in b"1", b"22", b"333":
            self.put("p/sub/c", content)
        self.dfs("rm q/d p/sub/c")
        self.assertEqual((self.dfs("ls /"), self.dfs("ls q")), ("p/\nq/\n", ""))
        self.assertIn("`dfs versions q/`", self.err)
        self.dfs("ls p/sub", 3)
        self.assertIn("`dfs ls --deleted p/sub`", self.err)
        self.assertEqual((self.dfs("ls --deleted /"), self.dfs("ls --deleted p")), ("p/\nq/\n", "p/sub/\n"))
        found = [(each["name"], each["size"]) for each in self.document("ls --deleted")]
        self.assertEqual(found, [("p/sub/c", 3), ("q/d", 1)])
        self.assertIn("p/sub/c", self.dfs("ls --deleted -l 'p/*/c'"))
        self.dfs("ls --deleted p/a", 3)
        self.dfs("ls --deleted --at 5s", 2)

    def test_ages(self):
        """An age may be given in years, and the sentence for a bad one suggests only forms that are accepted."""
        self.assertEqual(self.document("history set p --keep 2y")[0]["keep_seconds"], 730.5 * 86400)
        self.dfs("history set p --keep 3months", 2)
        self.assertIn("as in 30d, 12h", self.err)

    def test_settings(self):
        """Window, feed and schedules are changed one at a time, and a shorter window must be confirmed."""
        for line in "history set p --keep 30d", "history set p --feed", "snapshot schedule p --every 1h --count 48":
            self.dfs(line)
        self.dfs("history set p --keep off", 2)
        (shown,) = self.document("history show p")
        self.assertEqual(
            (shown["keep_seconds"], shown["feed"], shown["schedules"]),
            (30 * 86400, True, [{"every_seconds": 3600, "count": 48}]),
        )
        self.assertIn("no schedule", self.dfs("snapshot schedule p --every 1h --off"))

    def test_locks(self):
        """A default lock protects new versions, and a locked snapshot outlasts a drop."""
        self.dfs("lock enable p --mode governance --for 1d", 2)
        self.dfs("lock enable p --mode governance --for 1d --yes")
        self.put("p/a", b"locked")
        self.assertIn("governance until", self.dfs("lock show p/a"))
        self.dfs("rm p/a")
        marker, locked, plain = self.document("versions p/a")
        self.assertEqual((marker["delete_marker"], plain["version_id"]), (True, "null"))
        erase, hold = (
            f"versions p/a --erase {locked['version_id']}",
            f"lock set p/a --version-id {locked['version_id']}",
        )
        for line, code in (
            ("versioning p --suspend", 1), (erase, 1), (f"{hold} --hold", 0), (f"{erase} --bypass", 1),
            (f"{hold} --no-hold", 0), (f"{erase} --bypass", 0), ("snapshot create p s --mode compliance --for 1d", 2),
            ("snapshot create p s", 0), ("lock set p/ --snapshot s --mode compliance --for 1d --yes", 0),
            ("snapshot delete p s --bypass", 1),
        ):  # fmt: skip
            self.dfs(line, code)
        self.assertIn("the snapshot s stays", self.dfs("history drop p --before now --yes"))
        self.assertIn("older versions are erased 2 d after", self.dfs("expire p --versions-after 2d"))


class PrefixTests(HistoryCase):
    def test_sum_of_a_top_folder(self):
        """`dfs du -s` of a top folder lists nothing, and says what the listing of `dfs du` adds up to."""
        self.put("pp/other", b"other")
        listed = self.document("du p")[-1]
        self.patch(self.fs, "list", None)
        self.assertEqual(self.document("du -s p"), [listed])
        self.assertEqual((listed["files"], listed["bytes"]), (3, 4))
        self.dfs("du -s missing", 3)

    def test_fsck_of_copies(self):
        """Bytes that several files under the prefix share with a file elsewhere are checked, and only once."""
        self.dfs("cp q/d r/one")
        self.dfs("cp q/d r/two")
        self.assertEqual(self.dfs("fsck --prefix r/"), "1 file, 1 chunk, 1 B: all whole\n")
