"""The console asks before a setting erases something, and says of quotas and backups what is so."""

import json
from functools import partial
from pathlib import Path
from random import Random
from types import SimpleNamespace

from attrs import evolve
from twisted.internet.defer import execute
from twisted.trial.unittest import SynchronousTestCase

from dfs.client import consequences
from dfs.client.backup.mirrors import Mirrors, Target
from dfs.client.sync import boto_service, sides
from dfs.client.sync.test.services import AMAZON, StandIn, error
from dfs.client.sync.test.test_services import ServiceCase
from dfs.gateway.console import hints
from dfs.gateway.console.cluster.events import lately
from dfs.gateway.console.test.test_files import BOX, CHANGES, ConsoleCase
from dfs.health.backups import backup_of, progress_of
from dfs.health.mirror_status import MirrorStatus
from dfs.health.test.clusters import served
from dfs.protocol.messages import Event, EventKind, Right, TargetVerdict, Unprotected, Usage
from dfs.test.marks import slow

CONSOLE = Path(hints.__file__).parent


class QuestionTests(ConsoleCase):
    def snapshots(self):
        return len(self.cluster.run(self.fs.history.snapshots("box/")))

    def expire(self, status=200, **change):
        return self.call("POST expiry", status, **BOX | {"prefix": "box/", "after": "", "versions_after": ""} | change)

    def test_fewer_snapshots(self):
        """A lower count asks if it erases snapshots, and says how many."""
        self.call("POST schedule", **BOX, every="5s", count=30)
        self.wait(22)
        self.assertEqual(self.call("POST schedule", **BOX, every="5s", count=20, instead_of="5s"), {})
        question = self.call("POST schedule", **BOX, every="5s", count=2, instead_of="5s")["ask"]
        self.assertIn(f"erases {self.snapshots() - 2} snapshots of box/", question)
        self.call("POST schedule", **BOX, every="5s", count=2, confirmed=True)
        self.wait(6)
        self.assertEqual(self.snapshots(), 2)

    def test_one_snapshot(self):
        """The question counts the files that neither the present nor another snapshot has, under any name."""
        self.store("box/earlier", "box/stays", "box/renamed")
        self.call("POST snapshot", **BOX, label="first")
        self.store("box/only", content=b"12345")
        self.call("POST snapshot", **BOX, label="second")
        self.delete("box/earlier", "box/only")
        self.cluster.run(self.fs.rename("box/renamed", "box/new"))

        def question(label):
            return self.call("POST delete-snapshot", **BOX, label=label)["ask"]

        self.assertIn("up to 1 file with 5 B", question("second"))
        self.assertIn("erases no file", question("first"))
        self.patch(consequences, "MAX_COMPARED", 2)
        self.assertIn("too many files to count", question("second"))
        self.call("POST delete-snapshot", 404, **BOX, label="third")

    def test_older_versions(self):
        """The question counts the versions that the rule then erases.  Their age counts from their replacement."""
        self.call("POST versioning", **BOX, on=True)
        self.store("box/a", "box/a", "box/a", "box/b", content=b"12345")
        self.wait(100)
        self.store("box/b", content=b"1")
        self.assertEqual(
            self.expire(versions_after="90s"), {"ask": "This erases 2 older versions with 10 B right away."}
        )
        self.assertEqual(self.call("GET settings", **BOX)["expiry"], [])
        self.expire(versions_after="90s", confirmed=True)
        self.wait(30)
        self.assertEqual(self.call("GET settings", **BOX)["past"]["versions"], 1)

    def test_replaced_rule(self):
        """A new rule asks before it replaces another.  A rule that is changed by its name does not."""
        self.assertEqual(self.expire(after="30d"), {})
        self.assertIn("replaces the rule that deletes files in box/ after 30 d", self.expire(after="60d")["ask"])
        self.assertEqual(self.expire(after="30d"), {})
        self.assertEqual(self.expire(versions_after="1d"), {})
        self.assertEqual(self.expire(after="60d", rule="rule-1"), {})

    def test_other_bucket(self):
        """A folder of another bucket is refused, and its files are not counted."""
        self.store("other/a")
        self.wait(2)
        self.assertIn(b"must lie in this bucket", self.expire(400, prefix="other/", after="1s"))


class StatementTests(ConsoleCase):
    def test_quota(self):
        """The pages and the check of an upload count older versions, as the quota does.  A size needs its unit."""
        self.call("POST versioning", **BOX, on=True)
        self.store("box/a", content=bytes(2000))
        self.store("box/a", content=b"1")
        self.assertIn(b"its unit", self.call("POST quota", 400, **BOX, quota="50"))
        self.call("POST quota", **BOX, quota="2100 B")
        for usage in (self.call("GET access")["buckets"][0], self.call("GET settings", **BOX)["usage"]):
            self.assertEqual((usage["counted"], usage["quota"]), (2001, 2100))
        self.assertIn(b"only 99 B", self.call("POST check-upload", 403, name="box/b", size=100, replace=False))

    def test_miswritten_bucket(self):
        """No user is made for a bucket that neither exists nor can be made."""
        self.assertIn(b"Did you mean box?\n", self.call("POST user", 400, name="anna", prefix="Box/", rights=5))
        self.call("POST user", name="anna", prefix="future/", rights=5)
        self.store("Old Name/a")
        self.call("POST rights", name="anna", prefix="Old Name/", rights=5, on=True)

    def test_deleted_bucket(self):
        """The page says that a bucket is gone, and opens only while it has a past to manage."""
        self.call("POST snapshot", **BOX, label="kept")
        self.s3.delete_bucket(Bucket="box")
        self.assertFalse(self.call("GET settings", **BOX)["exists"])
        self.call("POST delete-snapshot", **BOX, label="kept", confirmed=True)
        self.call("GET settings", 404, **BOX)

    def test_quota_of_a_deleted_bucket(self):
        """A quota outlasts a bucket that a user's rights name.  Access says that the bucket is gone."""
        self.call("POST quota", **BOX, quota="1 GiB")
        self.assertEqual([each["exists"] for each in self.call("GET access")["buckets"]], [True])
        self.call("POST user", name="anna", prefix="box/anna/", rights=7)
        self.s3.delete_bucket(Bucket="box")
        self.assertEqual([each["exists"] for each in self.call("GET access")["buckets"]], [False])

    def test_password_of_a_webhook(self):
        """The list does not show it."""
        self.call("POST add-notification", url="http://anna:password@127.0.0.1:1/topic")
        self.assertNotIn("password", json.dumps(self.call("GET notifications")))

    @slow
    def test_each_field_with_bad_values(self):
        """No refusal speaks of flags or of the code, which ``call`` checks for all tests."""
        forms = CHANGES | {
            "quota": {"quota": "1 GiB"},
            "confirm-deletes": {"name": "offsite", "count": 1},
            "cors": {"origins": "*"},
            "event-rule": {"target": "app", "events": "put", "prefix": "", "suffix": ""},
            "user": {"name": "anna", "prefix": "box/", "rights": 5},
            "key": {"name": "admin", "label": "", "seconds": 0},
            "group": {"name": "staff", "step": "create", "word": ""},
            "policy": {"name": "family", "text": "box/:read"},
            "add-notification": {"url": "http://127.0.0.1:1/", "name": "", "token": ""},
        }
        forms["expiry"] = forms["expiry"] | {"after": "9d", "larger_than": "", "tags": ""}
        offenders = []
        for route, form in forms.items():
            for key, good in form.items():
                bad = (-1, 1 << 70) if isinstance(good, int) else ("", "x" * 5000, "9" * 18 + "TiB", "9" * 18 + "d")
                for value in bad:
                    answer = self.admin(f"POST {route}", BOX | form | {key: value})
                    if answer.status >= 500 or self.speaks_of_code(answer):
                        offenders.append((route, key, answer.content[:100]))
        self.assertEqual(offenders, [])


@slow
class BackupTests(ConsoleCase):
    def setUp(self):
        super().setUp()
        self.patch(sides, "PoolThreads", lambda reactor, size: SimpleNamespace(run=execute, stop=lambda: None))
        self.patch(boto_service, "Session", partial(ServiceCase.session, None))
        self.service = StandIn(AMAZON)
        self.addCleanup(self.service.stop)
        self.store("box/a", "camera/b")
        self.form = {
            "name": "cloud", "address": "s3://backup", "endpoint_url": self.service.url, "access_key": "first",
            "secret_key": "secret", "encrypt": True, "history": True, "leave_out": ["camera/"],
        }  # fmt: skip

    def add(self):
        """Add the backup as the page does.  Returns the key, and the text of its file."""
        self.assertEqual(self.call("POST check-backup", **self.form), {})
        made = self.call("POST backup-key", **self.form)
        self.call("POST add-backup", **self.form, key=made["key"])
        return made["key"], made["text"]

    def round(self):
        return self.cluster.run(self.fs.mirrors.run("cloud"))

    def test_snapshots(self):
        """The page has each snapshot with what it added, and asks the target for nothing."""
        self.add()
        self.round()
        self.store("box/b", content=Random(1).randbytes(50_000))
        self.round()
        self.service.stop()
        history = self.call("GET backup-history", name="cloud")
        second, first = history["listed"]
        self.assertEqual((history["count"], second["files"] - first["files"]), (2, 1))
        self.assertGreater(second["added"], 50_000)
        self.assertLess(first["added"], 50_000)

    def test_bucket_in_the_url(self):
        """The refusal says how to write the URL."""
        said = self.call("POST test-target", 400, **self.form | {"endpoint_url": f"{self.service.url}/backup"})
        self.assertIn(f"give the URL without it, as in {self.service.url}.", said.decode())

    def test_is_backed_up(self):
        """The settings say the same to an admin and to a user, who learns nothing of the target."""
        anna = self.user_with(Right.LIST)

        def said(folder, by=None):
            return self.call("GET settings", by=by, folder=folder)["backup"]["text"]

        self.assertEqual(said("box/"), "This bucket has no backup.")
        self.add()
        self.assertIn("no backup yet", said("box/", anna))
        self.round()
        self.assertEqual({said("box/"), said("box/", anna)}, {"This bucket is backed up."})
        self.assertNotIn("s3://backup", json.dumps(self.call("GET settings", by=anna, **BOX)))
        self.assertIn("has left it out", said("camera/"))
        self.assertEqual(self.call("GET settings", folder="camera/")["mirrors"], [])

    def test_key_and_restore(self):
        """The key's file names its cluster, and has the command that the page shows.  A bad name gets no key."""
        _, text = self.add()
        self.assertIn(self.cluster.run(self.fs.monitor.health()).cluster_id, text.splitlines()[0])
        shown = self.call("GET backup-target", name="cloud")
        self.assertIn(f"   {shown['all']}\n", text)
        self.assertNotIn("secret", json.dumps(shown))
        self.assertIn(b"named cloud already", self.call("POST check-backup", 400, **self.form))
        self.assertIn(b"cannot be the name", self.call("POST check-backup", 400, **self.form | {"name": "my disk"}))

    def test_new_keys(self):
        """Keys that the service refuses are not stored."""
        self.add()
        self.service.tamper = lambda request, answer: (
            answer if "second/" in request.headers["authorization"] else error(403, "InvalidAccessKeyId")
        )
        self.call("POST target-keys", 400, name="cloud", access_key="typo", secret_key="other")
        self.assertEqual(self.call("GET backup-target", name="cloud")["access_key"], "first")
        self.call("POST target-keys", name="cloud", access_key="second", secret_key="other")
        self.assertTrue(self.round().is_complete)

    def add_again(self):
        key, _ = self.add()
        self.round()
        self.call("POST remove-mirror", name="cloud", confirmed=True)
        self.assertIn(b"key that you saved", self.call("POST check-backup", 400, **self.form))
        self.call("POST check-backup", **self.form, key=key)
        renamed = self.form | {"name": "other", "key": key}
        self.assertIn(b"give the mirror that name", self.call("POST check-backup", 400, **renamed))
        self.assertIn(b'use "Take the target over"', self.call("POST add-backup", 400, **renamed))
        wrong = self.fs.mirrors.new_key()
        self.assertIn(b"another backup key", self.call("POST add-backup", 400, **self.form, key=wrong))
        self.call("POST add-backup", **self.form, key=key)
        self.store("box/later")
        self.assertTrue(self.round().is_complete)
        trial = self.cluster.run(self.fs.mirrors.try_restore("cloud", key=key))
        self.assertTrue(trial.has_passed)

    def test_second_backup(self):
        """It takes the key of the first and no other, unless its target holds a backup of that other key."""
        key, _ = self.add()
        other = self.fs.mirrors.new_key()
        second = self.form | {"name": "second", "address": "s3://backup/second"}
        self.assertIn(b"does not open the backup cloud", self.call("POST add-backup", 400, **second, key=other))
        self.call("POST add-backup", **second | {"encrypt": False}, key=key)
        self.call("POST remove-mirror", name="second", confirmed=True)

        target = Target(second["address"], self.service.url, "first", "secret")
        self.cluster.run(self.fs.mirrors.set_up("second", target, key=other, another_key=True))
        self.cluster.run(self.fs.mirrors.run("second"))
        self.call("POST remove-mirror", name="second", confirmed=True)
        self.call("POST add-backup", **second, key=other)

    def test_encrypted_again(self):
        """A removed backup goes on with the saved key, and gets no new one."""
        self.add_again()

    def test_plain_again(self):
        """So does one that is not encrypted."""
        self.form["encrypt"] = False
        self.add_again()

    def test_lost_key(self):
        """A plain backup whose key is lost gets a new one, if the admin takes the target over."""
        self.form["encrypt"] = False
        self.add()
        self.round()
        self.call("POST remove-mirror", name="cloud", confirmed=True)
        self.form["take_over"] = "on"
        key, _ = self.add()
        self.round()
        self.assertTrue(self.cluster.run(self.fs.mirrors.try_restore("cloud", key=key)).has_passed)

    def test_take_over(self):
        """A mirror of another name goes on with the copy, if the admin says so."""
        key, _ = self.add()
        self.round()
        self.call("POST remove-mirror", name="cloud", confirmed=True)
        for route in ("POST check-backup", "POST add-backup"):
            self.call(route, **self.form | {"name": "other"}, key=key, take_over="on")
        self.assertTrue(self.cluster.run(self.fs.mirrors.run("other")).is_complete)

    def test_held_deletes(self):
        """The question says how many former files may go at the target."""
        self.store("box/b", "box/c")
        self.add()
        self.round()
        self.delete("box/a", "box/b", "box/c")
        self.assertFalse(self.round().is_complete)
        self.wait(1)
        held = {"name": "cloud", "count": self.call("GET health")["mirrors"][0]["held_deletes"]}
        self.assertIn("lets 3 former files expire", self.call("POST confirm-deletes", **held)["ask"])
        self.call("POST confirm-deletes", **held, confirmed=True)
        self.assertTrue(self.round().is_complete)
        self.assertEqual(self.cluster.run(self.fs.mirrors.list())[0].held_deletes, 0)

    def test_poor_folder(self):
        """A folder on the data's own disk is not said to work, and the page asks before it offers a key."""

        async def probe(*given):
            return TargetVerdict(keeps_past=True, warning="It is on the same disk.")

        self.patch(Mirrors, "_probe", probe)
        form = {"name": "usb", "address": "/srv/backup", "encrypt": True}
        self.assertNotIn("works", json.dumps(self.call("POST test-target", **form)))
        self.assertEqual(self.call("POST check-backup", **form), {"ask": "It is on the same disk."})


class WordTests(SynchronousTestCase):
    def test_backup_of_a_bucket(self):
        """Only a finished copy on another disk is a backup, and a mirror's trouble is told."""
        good = MirrorStatus("usb", "*", "", "/mnt/usb/", "current", 0, 60, 1, 0, 0, "")
        none, named = Unprotected((), False), Unprotected((Usage("box/", 1, 1, None),), False)
        for mirrors, unprotected, words in (
            ([good], none, "is backed up."),
            ([good], named, "no backup yet"),
            ([good], Unprotected((), True), "not known"),
            ([evolve(good, folder="other/")], none, "has no backup."),
            ([evolve(good, shares_disk=True)], named, "on a disk of the cluster"),
            ([evolve(good, left_out=("box/",)), evolve(good, copied_up_to_ms=None)], none, "no backup yet"),
            ([evolve(good, state="copying")], none, "latest changes"),
            ([evolve(good, state="behind", lag_seconds=120)], none, "2 min behind"),
            ([evolve(good, problem="it is gone")], none, "is failing"),
            ([evolve(good, test_problem="a test has found"), good], none, "is backed up."),
        ):
            self.assertIn(words, backup_of("box/", mirrors, unprotected).text)
        self.assertEqual(progress_of(evolve(good, shares_disk=True)).text, "no backup")

    def test_hints(self):
        """A flag becomes its field, or its step is left out."""
        for hint, expected in (
            ("choose a later time, or take what is left with --partial", "No; choose a later time."),
            ("replace it with --force, or choose another name", "No; choose another name."),
            ("end one: `dfs user revoke anna --key ID`", "No."),
            ("check `dfs status`, then run the same command again", 'No; check "dfs status", then try again.'),
            ("add --no-encrypt to go on", 'No; untick "Encrypt the files" to go on.'),
        ):
            self.assertEqual(hints.sentence("no", hint), expected)
        said = hints.sentence("http://s3.test answered: no such method.", "check it")
        self.assertEqual(said, "http://s3.test answered: no such method; check it.")

    def test_fields_exist(self):
        """Each reworded hint is still written somewhere, and each field that it names is on the page."""
        package = CONSOLE.parent.parent
        sources = [*(package / "client/backup").rglob("*.py"), package / "metaserver/requests/mirror_targets.py"]
        written = "".join(each.read_text() for each in sources if each.parent.name != "test")
        page = (CONSOLE / "static/backup.js").read_text()
        for words, field in hints.FIELDS.items():
            self.assertTrue(words in written, words)
            for label in field.split('"')[1::2]:
                self.assertTrue(f'"{label}"' in page, label)

    def test_lately(self):
        """A disk goes by its path, and one that has left the cluster by no id."""
        layout = served().layout
        for node, text in (layout.disks[0].name, "/mnt/1 on nasa died"), ("vm-2", "1 former disk died"):
            self.assertEqual(lately([Event(1, 1, 1, EventKind.DEAD, node, 0, 0, "", 5)], layout), [(5, text)])
