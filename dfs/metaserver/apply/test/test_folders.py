"""Folders in the state machine: removal, renaming in steps, usage, quota and expiry."""

import contextlib
import random
from collections import Counter

from twisted.trial.unittest import SynchronousTestCase

from dfs.kv import guard
from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply import machine
from dfs.metaserver.apply.files import quota
from dfs.metaserver.apply.files import rename as rules
from dfs.metaserver.tables import folders, queries
from dfs.metaserver.tables.expiry import get_expiry
from dfs.metaserver.tables.records import KeyRecord
from dfs.metaserver.test.bench import CHUNK, Bench
from dfs.protocol import errors
from dfs.protocol import messages as m
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.values import ANYTHING, APPEND, TAG, Properties

DAY = 86_400_000


class FolderCase(SynchronousTestCase):
    """A step has two names here."""

    def setUp(self):
        self.patch(rules, "NAMES_PER_ENTRY", 2)
        self.patch(quota, "NAMES_PER_ENTRY", 2)
        self.bench = Bench()
        self.bench.nodes(3)
        self.tables = self.bench.machine.store

    def do(self, command, *fields):
        return self.bench.do(command(self.bench.operation(), *fields))

    def store(self, *names):
        return tuple(self.bench.store_file(name, 0 if name.endswith("/") else 1).file_id for name in names)

    def copy(self, name, target, replaces=ANYTHING):
        return self.do(c.ComposeFile, target, (m.Source(name, 0, 0, None),), replaces, None, 8)

    def files(self):
        return queries.list_files(self.tables, "", b"", 1000).files

    def names(self):
        return [info.name for info in self.files()]

    def count(self):
        while not folders.is_counted(self.tables):
            self.bench.do(c.CountNames())


class RemoveTests(FolderCase):
    def test_only_empty(self):
        """A folder goes only when nothing but its marker is in it; neighbours with a like name do not count."""
        self.store("a/", "a/x", "a0")
        self.assertRaises(errors.FolderNotEmpty, self.do, m.RemoveFolder, "a/")
        self.do(m.DeleteFile, "a/x", None)
        self.do(m.RemoveFolder, "a/")
        self.assertEqual(self.names(), ["a0"])
        self.assertRaises(errors.FileNotFound, self.do, m.RemoveFolder, "a/")

    def test_bytes_are_no_marker(self):
        """Version 0.1 stored files under names that end in /.  They stay."""
        self.bench.store_file("a/")
        self.assertRaises(errors.FolderNotEmpty, self.do, m.RemoveFolder, "a/")


class RenameTests(FolderCase):
    def test_steps(self):
        """Each entry moves one step; markers merge, and a file whose new name is taken stays."""
        self.store("a/", "a/1", "a/2", "a/3", "a/4", "b/", "b/2")
        begun = self.do(m.RenameFolder, "a/", "b/", False)
        self.assertEqual(self.names(), ["a/2", "a/3", "a/4", "b/", "b/1", "b/2"])
        self.assertEqual(self.do(m.RenameFolder, "a/", "b/", False), begun)
        self.assertRaises(errors.Busy, self.do, m.RenameFolder, "b/", "c/", False)
        self.bench.machine.apply([self.bench.entry(c.ContinueRename(begun.number)) for _ in range(3)])
        self.assertEqual(self.names(), ["a/2", "b/", "b/1", "b/2", "b/3", "b/4"])
        progress = folders.rename_of(self.tables, "a/", begun.number).progress
        self.assertEqual(progress, m.FolderRename(0, 4, 3 * CHUNK, 1))
        self.assertEqual(folders.running_renames(self.tables), [])

    def test_exclusive(self):
        """Of two exclusive renames to one empty folder the second is refused, even before the first moved a file."""
        self.store("a/1", "a/2", "a/3", "b/1", "c/", "d/")
        self.do(m.RenameFolder, "b/", "c/", False, True)
        self.assertRaises(errors.FolderNotEmpty, self.do, m.RenameFolder, "a/", "c/", False, True)
        self.count()
        self.do(m.SetQuota, "e/", 0)
        self.assertEqual(self.do(m.RenameFolder, "a/", "e/", False, True).left, 2)
        self.assertRaises(errors.FolderNotEmpty, self.do, m.RenameFolder, "d/", "e/", False, True)
        self.assertEqual(self.names(), ["a/1", "a/2", "a/3", "c/", "c/1", "d/"])

    def test_refusal_replaces_nothing(self):
        """Where the quota refuses a file, the one that it would have replaced stays."""
        stored = self.store("a/1", "b/1")
        self.count()
        self.do(m.SetQuota, "b/", 1)
        self.assertEqual(self.do(m.RenameFolder, "a/", "b/", True), m.FolderRename(0, 0, 0, 1))
        self.assertEqual(tuple(info.file_id for info in self.files()), stored)

    def test_catching_up(self):
        """A member that was away gets all steps at once.  They change more than the store takes in one batch."""
        self.patch(guard, "MAX_BATCH", 2000)
        self.patch(machine, "MAX_CHANGES", 12)
        ends = []
        for at_once in (1, 30):
            self.setUp()
            self.store(*(f"a/{number}" for number in range(50)))
            begun = self.do(m.RenameFolder, "a/", "b/", False)
            steps = [self.bench.entry(c.ContinueRename(begun.number)) for _ in range(30)]
            for at in range(0, len(steps), at_once):
                self.assertEqual(len(self.bench.machine.apply(steps[at : at + at_once])), at_once)
            ends.append(self.bench.machine.state_hash())
        self.assertEqual(*ends)

    def test_records_are_bounded(self):
        """The oldest rename that is over is forgotten."""
        self.patch(rules, "MAX_RENAMES", 2)
        self.store("0/1", "0/2", "0/3")
        for turn in range(4):
            self.bench.do(c.ContinueRename(self.do(m.RenameFolder, f"{turn}/", f"{turn + 1}/", False).number))
        self.assertEqual(self.names(), ["4/1", "4/2", "4/3"])
        self.assertEqual(len(self.tables.scan(b"m", b"n", 10)), 2)


class UsageTests(FolderCase):
    def test_migration_amid_changes(self):
        """Whatever happens to names while the old ones are counted, the usage is that of a listing."""
        names = [f"{folder}{number}" for folder in ("", "a/", "a/b/", "é/") for number in range(3)]
        for seed in range(8):
            self.setUp()
            self.store(*names)
            self.assertRaises(errors.Unavailable, folders.list_usage, self.tables, "", b"")
            draw = random.Random(seed)
            for _ in range(60):
                one, other = draw.sample(names, 2)
                act, *fields = draw.choice([
                    (self.store, one), (self.do, m.DeleteFile, one, None), (self.do, m.RenameFile, one, other, True),
                    (self.copy, one, other), (self.copy, one, other, APPEND), (self.bench.do, c.CountNames()),
                ])  # fmt: skip
                with contextlib.suppress(errors.FileExists, errors.FileNotFound):
                    act(*fields)
            self.count()
            files, sizes = Counter(), Counter()
            for info in self.files():
                files[top_folder(info.name)] += 1
                sizes[top_folder(info.name)] += info.size
            expected = tuple(m.Usage(folder, files[folder], sizes[folder], None) for folder in sorted(files))
            self.assertEqual(folders.list_usage(self.tables, "", b"").folders, expected)

    def test_quota(self):
        """No way into a full folder is open; files in it can still be replaced and renamed."""
        self.count()
        self.do(m.SetQuota, "a/", CHUNK)
        self.store("a/1", "b")
        for act, *fields in (
            (self.store, "a/2"), (self.copy, "b", "a/2"), (self.copy, "b", "a/1", APPEND),
            (self.do, m.RenameFile, "b", "a/2", False), (self.bench.create, "a/2", 1, (1, 2, 3), 1),
        ):  # fmt: skip
            self.assertRaises(errors.QuotaExceeded, act, *fields)
        self.bench.create("a/1", size=CHUNK, replaces=ANYTHING)
        self.copy("b", "a/1")
        self.do(m.SetQuota, "a/", 0)
        self.do(m.RenameFile, "a/1", "a/3", False)
        self.assertEqual(self.names(), ["a/3", "b"])
        self.assertRaises(errors.BadRequest, self.do, m.SetQuota, "a/b/", 1)


class ExpiryTests(FolderCase):
    def rule(self, wall_ms, **fields):
        self.do(c.SetExpiry, "a/", m.Expiry((m.ExpiryRule("a/log", DAY, **fields),)), None, wall_ms)

    def test_checked_in_the_entry(self):
        """Only files go that a rule covers when the entry is applied: no marker, none that was renamed meanwhile."""
        stored = self.store("a/log/", "a/log/1", "a/log/2", "a/other")
        self.rule(2 * DAY, enabled=False)
        self.assertEqual(self.bench.do(c.ExpireFiles("a/", 2 * DAY, stored)).count, 0)
        self.rule(2 * DAY)
        self.do(m.RenameFile, "a/log/2", "a/kept", False)
        self.bench.do(c.ExpireFiles("a/", 2 * DAY, stored))
        self.assertEqual(self.names(), ["a/kept", "a/log/", "a/other"])

    def test_clock_far_ahead(self):
        """A leader whose clock is years ahead deletes no young file (S34)."""
        stored = self.store("a/log")
        self.rule(1000)
        self.bench.time_ms += 1000
        self.bench.do(c.ExpireFiles("a/", 1000 * DAY, stored))
        self.assertEqual(self.names(), ["a/log"])

    def test_clock_far_behind(self):
        """After a leader whose clock is behind, the next one deletes what is due."""
        stored = self.store("a/log")
        self.rule(2 * DAY)
        self.assertEqual(self.bench.do(c.ExpireFiles("a/", 0, stored)).count, 0)
        self.assertEqual(self.bench.do(c.ExpireFiles("a/", 2 * DAY, stored)).count, 1)

    def test_rule_of_another_folder(self):
        """A rule reaches no name outside of its folder."""
        rules = m.Expiry((m.ExpiryRule("", DAY),))
        self.assertRaises(errors.BadRequest, self.do, c.SetExpiry, "a/", rules, None, 1)


class SettingsTests(FolderCase):
    """The top folder a/ has a marker, two files, a quota, a rule and properties."""

    PROPERTIES = Properties().changed({"dfs.s3.cors": "new"})

    def setUp(self):
        super().setUp()
        self.bench.upgrade()
        self.store("a/", "a/1", "a/2")
        self.count()
        self.do(m.SetQuota, "a/", 1)
        self.do(c.SetExpiry, "a/", m.Expiry((m.ExpiryRule("a/x", DAY),)), None, 8)
        self.do(m.SetFolderProperties, "a/", self.PROPERTIES, Properties())

    def settings(self, folder):
        quotas = [each.quota for each in folders.list_usage(self.tables, folder, b"").folders if each.quota]
        prefixes = [rule.prefix for rule in get_expiry(self.tables, folder).rules]
        return quotas, prefixes, folders.get_folder(self.tables, folder).settings.properties == self.PROPERTIES

    def delete(self, *names):
        for name in names:
            self.do(m.DeleteFile, name, None)

    def test_end_with_the_folder(self):
        """Settings end when the marker and the last file are gone, in whatever order."""
        self.delete("a/", "a/1")
        self.assertEqual(self.settings("a/"), ([1], ["a/x"], True))
        self.delete("a/2")
        self.assertEqual(self.settings("a/"), ([], [], False))

    def test_marker_replaced_or_back(self):
        """A marker that is replaced, or made again in time, ends nothing."""
        self.delete("a/")
        self.store("a/")
        self.delete("a/1", "a/2")
        self.copy("a/", "a/")
        self.assertEqual(self.settings("a/"), ([1], ["a/x"], True))

    def test_without_marker(self):
        """A folder that never had a marker keeps its settings while it is empty, until it is removed."""
        self.store("b/1")
        self.do(m.SetQuota, "b/", 5)
        self.delete("b/1")
        self.assertEqual(self.settings("b/")[0], [5])
        self.do(m.RemoveFolder, "b/")
        self.assertEqual(self.settings("b/")[0], [])

    def test_go_with_a_rename(self):
        """All settings arrive at the new name, with every file, even above the quota; none stays behind."""
        self.bench.do(c.ContinueRename(self.do(m.RenameFolder, "a/", "b/", False).number))
        self.assertEqual(self.names(), ["b/", "b/1", "b/2"])
        self.assertEqual((self.settings("a/"), self.settings("b/")), (([], [], False), ([1], ["b/x"], True)))

    def test_merging_brings_no_rules(self):
        """A folder that has files of its own does not get rules that would delete them."""
        self.store("b/x")
        self.bench.do(c.ContinueRename(self.do(m.RenameFolder, "a/", "b/", False).number))
        self.assertEqual((self.settings("a/"), self.settings("b/")), (([], [], False), ([], [], False)))

    def test_quota_of_a_user(self):
        """A user cannot lift the quota of their folder by removing it."""
        key = KeyRecord(m.KeyInfo(1, 0, 0), 0, bytes(32))
        self.do(c.AddKey, m.User("anna", (m.Rule("a/", m.Right.ALL),)), True, key)
        self.delete("a/", "a/1", "a/2")
        self.assertEqual(self.settings("a/"), ([1], [], False))

    def test_released_marker(self):
        """The properties of a marker are those of its folder until others are set; then the marker has no say."""
        self.store("b/")
        self.do(m.SetProperties, "b/", 0, self.PROPERTIES, None)
        self.assertTrue(self.settings("b/")[2])
        self.assertRaises(errors.PreconditionFailed, self.do, m.SetFolderProperties, "b/", Properties(), Properties())
        self.do(m.SetFolderProperties, "b/", Properties(), self.PROPERTIES)
        self.assertFalse(self.settings("b/")[2])


class LastChangeTests(FolderCase):
    def test_never_goes_back(self):
        """Rename, new properties and restore move a name's time forward; tags do not, and a slow clock not back."""
        self.bench.upgrade()
        self.bench.do(c.SetTrashTime(DAY))
        first, _ = self.store("a", "b")
        self.bench.do(c.SetClock(5_000))
        self.assertEqual(self.do(m.RenameFile, "a", "b", True).last_change_ms, 5_000)
        self.bench.time_ms += 100
        tagged = Properties().changed({TAG + "k": "v"})
        self.assertEqual(self.do(m.SetProperties, "b", 0, tagged, None).last_change_ms, 5_000)
        self.assertEqual(self.do(m.SetProperties, "b", 0, Properties(mode=1), None).last_change_ms, 5_100)
        self.do(m.DeleteFile, "b", None)
        self.bench.time_ms += 100
        self.assertEqual(self.do(m.RestoreFile, first, "").last_change_ms, 5_200)
        self.assertEqual((self.copy("b", "b").created_ms, self.files()[0].last_change_ms), (8, 5_201))
