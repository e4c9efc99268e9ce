"""Restores into a cluster that is in use: no rights unasked, single files and folders, and the times of a copy."""

import json
from datetime import UTC, datetime
from pathlib import Path

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.errors import UsageError
from dfs.client.backup.restore.address import Placement, placement
from dfs.client.backup.restore.times import DAY_MS, NEWEST, Thinning
from dfs.client.backup.target.state import STATE
from dfs.client.backup.test.test_rounds import MirrorCase
from dfs.client.backup.test.test_whole import WholeCase
from dfs.client.errors import FileExists, FileNotFound, PreconditionFailed
from dfs.client.sync.bucket_settings import NOTIFICATIONS, Stored
from dfs.client.sync.test.services import AMAZON
from dfs.client.sync.test.test_services import TARGET, ServiceCase
from dfs.protocol import messages as m


def a_moment(case):
    """Let time pass, and return a time from the middle of it."""
    case.world.run(3)
    then = datetime.fromtimestamp(case.host.runtime.wall_time(), UTC).isoformat()
    case.world.run(3)
    return then


class RightsTests(WholeCase):
    """The source had a member of a group and two public buckets.  All of that was taken away since."""

    def setUp(self):
        super().setUp()
        users = self.fs.users
        self.put("x", folder="share/")
        self.do(self.fs.folders.set_quota("share", 10**6))
        self.former = self.do(users.add("former"))
        self.do(users.change_group("staff", add=["former"], attach=["readonly"], create=True))
        for folder in ("a/", "share/"):
            self.do(users.set_public(folder, m.Right.READ))
        self.round()
        self.then = a_moment(self)

        self.do(users.change_group("staff", drop=["former"]))
        self.do(users.set_public("a/", 0))
        self.do(self.fs.delete("share/x"))
        self.do(self.fs.folders.remove_emptied("share/"))
        self.put("old", content=b"garbage")
        self.round(1)
        self.clusters[None] = self.cluster
        self.words = f"restore dfs:backup --all --from far --backup-key {self.key_file} --at {self.then} --force"

    def rights(self):
        (group,) = self.do(self.fs.users.groups())
        return group.members, [rule.prefix for rule in self.do(self.fs.users.public())]

    def test_only_files(self):
        """A bucket that is made again gets its other settings.  A second run gives no rights either."""
        for _ in range(2):
            self.assertFalse(self.mirror(self.words)["rights"])
            self.assertEqual(self.rights(), ((), []))
        self.assertEqual([self.do(self.fs.read(name)) for name in ("a/old", "share/x")], [b"old", b"x"])
        self.assertEqual(self.do(Stored.read(self.fs, "share/")).quota, 10**6)
        self.assertIn("share/ comes back private", self.said())

    def test_named_first(self):
        """--rights names each, and changes nothing before that is approved."""
        self.assertRaises(UsageError, self.mirror, f"{self.words} --rights")
        named = [each["adds"] for each in map(json.loads, self.out.getvalue().splitlines()) if "adds" in each]
        self.assertEqual(named, ["former as a member of the group staff", "the policy of a/", "the policy of share/"])
        self.assertEqual((self.rights(), self.do(self.fs.read("a/old"))), (((), []), b"garbage"))

        self.mirror(f"{self.words} --rights --yes")
        self.assertEqual(self.rights(), (("former",), ["a/", "share/"]))

    def test_python(self):
        """The Python call gives no rights unless its function approves them."""

        def restore(rights):
            key = Path(self.key_file).read_text("ascii")
            options = {"login": self.far_login, "at": self.then, "force": True, "rights": rights}
            return self.do(self.fs.mirrors.restore_all("dfs:backup", key=key, **options))

        self.do(self.fs.folders.set_redundancy("", "1"))
        self.far_login = evolve(self.target.login, meta=tuple(self.target.meta_addresses.split(",")))
        self.assertRaises(PreconditionFailed, restore, lambda names: False)
        self.assertEqual((restore(None).has_rights, self.rights()), (False, ((), [])))


class NewClusterTests(WholeCase):
    def test_second_site(self):
        """The bucket with the backup, and a login for it, do not make a cluster one in use.  Another user does."""
        self.round()
        words = f"restore dfs:backup --all --backup-key {self.key_file}"
        self.do(self.far.users.add("rescue", ["backup/:read,list"]))
        self.assertTrue(self.mirror(words)["rights"])
        self.assertTrue(self.works(self.reader, self.far))

        words = self.restore_words()
        self.do(self.new.users.add("own", ["backup/:read,list"]))
        self.assertFalse(self.mirror(words)["rights"])
        self.assertFalse(self.works(self.reader))

    def test_in_use_after_its_restore(self):
        """A bucket that was removed after the restore does not come back public."""
        self.do(self.fs.users.set_public("a/", m.Right.READ))
        self.round()
        self.restore()
        for name in self.files(self.new):
            self.do(self.new.delete(name))
        self.do(self.new.delete("a/"))
        self.do(self.new.folders.remove_emptied("a/"))
        self.restore()
        self.assertEqual((self.files(self.new), self.do(self.new.users.public())), (self.files(self.fs), []))

    def test_in_use_after_a_restore_without_the_key(self):
        """A bucket that was closed since stays closed.  The key brings the users and the event rules, unless the
        cluster has users of its own by then.
        """
        rules = (m.EventRule("app", ("s3:ObjectCreated:*",)),)
        self.do(self.fs.notify.add("http://hook.invalid/", name="app"))
        self.do(NOTIFICATIONS.set(self.fs, "a/", rules))
        self.do(self.fs.users.set_public("a/", m.Right.READ))
        self.round()
        self.restore(1, has_key=False)
        self.do(self.new.users.set_public("a/", 0))
        self.restore(1, has_key=False)
        self.assertEqual(self.do(self.new.users.public()), [])

        self.do(self.new.users.add("own"))
        self.assertEqual((self.restore()["rights"], self.works(self.reader)), (False, False))
        self.do(self.new.users.remove("own"))
        self.restore()
        self.assertEqual((self.works(self.reader), self.do(self.new.users.public())), (True, []))
        self.assertEqual(self.do(Stored.read(self.new, "a/")).notifications, rules)

    def test_keys_despite_damaged_state(self):
        """If the newest state is damaged, the last good one tells which keys have not ended."""
        self.round()
        then = a_moment(self)
        self.write_at_target(STATE, b"junk")
        self.assertEqual(self.restore(more=f"--at {then}")["keys_left_out"], 0)
        self.assertTrue(self.works(self.reader))

    def test_old_keys(self):
        """The key of a user who was removed by mistake is counted as left out, and comes back on request."""
        self.round()
        then = a_moment(self)
        self.do(self.fs.users.remove("reader"))
        self.round()
        self.assertEqual(self.restore(more=f"--at {then}")["keys_left_out"], 1)
        self.assertFalse(self.works(self.reader))
        self.assertEqual(self.restore(more=f"--at {then} --rights --old-keys --yes")["keys_left_out"], 0)
        self.assertTrue(self.works(self.reader))

    def test_revoked_key_is_named(self):
        """In the cluster that has revoked it, a key stays revoked.  The restore does not claim that it works."""
        self.round()
        self.do(self.fs.users.remove("reader"))
        self.clusters[None] = self.cluster
        result = self.mirror(f"restore dfs:backup --all --from far --backup-key {self.key_file} --rights --yes")
        self.assertEqual((result["keys_left_out"], self.works(self.reader, self.fs)), (1, False))


def check_parts_of_the_past(case, copy, run):
    """Each listed time restores its own version of a file and of a folder, and nothing beside them."""
    for version in (b"1", b"2", b"3"):
        case.put("d/x", "d/e/y", "d-not", "d/x2", content=version)
        run()
        case.world.run(3)

    times = case.do(case.fs.mirrors.times(copy))
    times = list({each.time_ms: each for each in times}.values())
    case.assertEqual(len(times), 3, times)
    for each, version, folder in zip(times, (b"1", b"2", b"3"), "pqr", strict=True):
        case.mirror(f"restore {copy}/d/x dfs:{folder}/one --at {each.at}")
        case.mirror(f"restore {copy}/d dfs:{folder}/all --at {each.at}")
        case.assertEqual(case.tree(f"{folder}/"), dict.fromkeys(("one/x", "all/x", "all/x2", "all/e/y"), version))
    case.assertEqual(case.mirror(f"times {copy}/d")["time_ms"], times[-1].time_ms)

    case.mirror(f"restore {copy}/d/x dfs:a/d --at {times[0].at}", 4)
    case.do(case.fs.folders.set_redundancy("a", "1"))
    case.assertTrue(case.do(case.fs.mirrors.restore(f"{copy}/d/x", "dfs:a/d", at=times[0].at, force=True)).is_complete)
    case.assertEqual([case.tree("a/")[path] for path in ("d/x", "d/x2")], [b"1", b"3"])
    error = case.assertRaises(FileNotFound, case.mirror, f"restore {copy}/d/no dfs:a --at {times[0].at}")
    case.assertIn("no file or folder d/no", error.message)


class PartTests(MirrorCase):
    def test_past(self):
        """A file and a folder come back from each time that a second cluster lists."""
        self.do(self.fs.folders.make("b"))
        self.do(self.fs.history.configure("b", keep=86_400))
        check_parts_of_the_past(self, "dfs:b", self.round)

    def test_no_settings_and_no_wider_access(self):
        """A part brings no settings.  It goes into a public folder only if it was as public itself."""
        self.put("open/x", "closed/x")
        self.do(self.fs.users.set_public("a/open/", m.Right.READ))
        self.do(self.fs.folders.set_quota("a", 10**6))
        self.round()
        self.do(self.fs.folders.make("c"))
        self.do(self.fs.users.set_public("c/", m.Right.READ))
        self.assertRaises(FileExists, self.mirror, "restore dfs:b/closed dfs:c --from admin")
        self.mirror("restore dfs:b/open dfs:c --from admin")
        self.assertEqual((self.tree("c/"), self.do(Stored.read(self.fs, "c/")).quota), ({"x": b"open/x"}, None))


class BucketPartTests(ServiceCase):
    def test_past(self):
        """A file and a folder come back from each time that a bucket lists."""
        self.serve(AMAZON)
        check_parts_of_the_past(self, TARGET, self.run_once)


class DecisionTests(SynchronousTestCase):
    def test_placement(self):
        """Contents go into the named folder, unless that has the name of what is restored."""
        cases = {
            ("", "p/"): Placement("", "p/"),
            ("d/e/", "p/"): Placement("d/e/", "p/"),
            ("d/e/", "p/d/e/"): Placement("d/", "p/d/", "e/"),
            ("d/x", "p/"): Placement("d/", "p/", "x"),
            ("d/x", "p/d/x/"): Placement("d/", "p/d/", "x"),
            ("x", "x/"): Placement("", "x/", "x"),
        }
        self.assertEqual({case: placement(*case) for case in cases}, cases)

    def test_thinning(self):
        """Ten days with a round every minute give the newest few, the hours of one day, and the other days."""
        thinning, taken = Thinning(every=False), []
        for time_ms in range(20 * DAY_MS - 1, 10 * DAY_MS, -60_000):
            if thinning.wants(time_ms):
                thinning.take(time_ms)
                taken.append(time_ms)
        self.assertEqual(len(taken), NEWEST + 23 + 9)
