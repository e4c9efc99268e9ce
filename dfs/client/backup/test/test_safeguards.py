"""A backup is encrypted and has a history, unless the owner accepts less.  One key serves all backups."""

import io
import sys
from functools import partial
from pathlib import Path
from types import SimpleNamespace

from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.mirror import clusters, key_file, records
from dfs.client.backup.mirrors import Target
from dfs.client.backup.repository.test.helpers import restic, write_out
from dfs.client.backup.target import removable
from dfs.client.backup.target.bucket_history import RULE_ID
from dfs.client.backup.target_words import CAN_BE_ERASED
from dfs.client.backup.test.test_removable import UsbCase
from dfs.client.errors import BadRequest
from dfs.client.sync.test.services import AMAZON, R2, Answer, Stored, document, elements, error
from dfs.client.sync.test.test_services import TARGET, ServiceCase
from dfs.metaserver.background import feed_readers
from dfs.protocol.security.backup_keys import BackupKey


class SafeguardCase(ServiceCase):
    def setUp(self):
        super().setUp()
        self.serve(AMAZON)
        self.do(self.fs.mirrors.remove("m"))
        self.patch(clusters, "read_secret_key", lambda: "secret")
        self.key = Path(self.mktemp()).absolute()
        self.patch(records, "KEY_FILE", str(self.key))

    def add(self, words="cloud --all", to="s3://backup"):
        return self.mirror(f"add {words} --to {to} --endpoint-url {self.service.url} --access-key key")

    def refusal(self, act, *given):
        refused = self.assertRaises((BadRequest, CommandFailed, UsageError), act, *given)
        return f"{refused}; {refused.hint}"

    def alarm(self, name="cloud"):
        return feed_readers._unsafe(self.do(self.fs.mirrors.find(name)))


class EncryptionTests(SafeguardCase):
    def test_by_default(self):
        """The files and their names are encrypted without a flag.  The key's file says how to restore."""
        self.add()
        self.assertNotIn("AGE-SECRET-KEY", self.out.getvalue() + self.errors.getvalue())  # this is no terminal
        self.mirror("run cloud --once")
        self.assertEqual(self.alarm(), "")
        self.assertNotIn("kept", ascii([(each.key, each.headers, each.body) for each in self.service.seen]))
        self.assertIn("dfs mirror restore s3://backup --all --backup-key", self.key.read_text())

        self.assertIn(f"restic --repo s3:{self.service.url}/backup --no-lock dump latest /", self.key.read_text())
        folder = write_out({key: each.body for key, each in self.service.objects().items()}, self.mktemp())
        password = self.key.read_text().splitlines()[-1]
        self.assertEqual(restic(folder, "--no-lock", "dump", "latest", "/a/kept", password=password), b"kept")

    def test_what_cannot_be_encrypted(self):
        """One bucket, a target that is not stored, and a new place for a plain mirror each need --no-encrypt."""
        self.assertIn("--no-encrypt", self.refusal(self.add, "one a"))
        target = Target(TARGET, self.service.url, "key", "secret")
        self.assertIn("--no-encrypt", self.refusal(self.do, self.fs.mirrors.set_up("one", target, folder="a")))
        self.mirror("add one a")
        self.assertIn("--no-encrypt", self.refusal(self.do, self.fs.mirrors.set_target("one", target)))
        for _ in range(2):  # a refused run does not count as one that has begun
            self.assertIn("--no-encrypt", self.refusal(self.mirror, f"run one {TARGET}"))
        self.assertEqual(self.service.objects(), {})

        self.mirror(f"run one {TARGET} --once --no-encrypt")
        self.mirror(f"run one {TARGET} --once")
        self.assertEqual(self.alarm("one"), "")

    def test_plain_target_keeps_its_kind(self):
        """A take-over of a plain backup asks for --no-encrypt, and an encrypted mirror refuses that flag."""
        self.add("cloud --all --no-encrypt")
        self.mirror("run cloud --once")
        self.assertIn("add --no-encrypt", self.refusal(self.add, "next --all --take-over"))
        self.add("next --all", "s3://backup/next")
        self.assertIn("stays so", self.refusal(self.mirror, "change next --no-encrypt"))


class KeyTests(SafeguardCase):
    def test_one_key(self):
        """One file opens an encrypted backup and a plain one, but no plain one that was made with another key."""
        other = self.mktemp()
        self.add("cloud --all", "s3://backup/cloud")
        self.assertFalse(self.add("plain --all --no-encrypt", "s3://backup/plain")["new_key"])
        self.add(f"other --all --no-encrypt --backup-key {other}", "s3://backup/other")
        for name in ("cloud", "plain", "other"):
            self.mirror(f"run {name} --once")
        for name in ("cloud", "plain"):
            self.assertTrue(self.mirror(f"test s3://backup/{name} --backup-key {self.key}")["passed"])
        refusal = self.refusal(self.mirror, f"test s3://backup/other --backup-key {self.key}")
        self.assertIn("is not encrypted, so it has another key", refusal)
        refusal = self.refusal(self.mirror, f"restore s3://backup/plain/a dfs:found --backup-key {self.key}")
        self.assertNotIn("another key", refusal)
        self.assertIn("leave the backup key out", refusal)

    def test_no_second_key_unasked(self):
        """In a folder without the key's file, a second backup asks for that file.  Another key needs a yes."""
        self.add()
        self.key.unlink()
        self.assertIn("--backup-key FILE", self.refusal(self.add, "second --all", "s3://backup/second"))
        self.assertIn("has a backup key already", self.refusal(self.do, self.fs.mirrors.add_all("second")))

        other = self.fs.mirrors.new_key()
        self.key.write_text(other)
        self.assertIn("does not open the backup cloud", self.refusal(self.add, "second --all", "s3://backup/second"))
        self.assertIn("does not open", self.refusal(self.do, self.fs.mirrors.add_all("second", key=other)))
        self.add("second --all --yes", "s3://backup/second")

    def test_terminal(self):
        """The key is shown, and the mirror is added only after a yes."""
        for module in (records, key_file):
            self.patch(module, "can_ask", lambda options: True)
        self.patch(sys, "stdin", io.StringIO("\ny\n"))
        self.assertIn("no backup was added", self.refusal(self.add))
        self.assertEqual((self.do(self.fs.mirrors.list()), self.key.exists()), ([], False))
        self.add()
        self.assertIn(BackupKey.parse(self.key.read_text()).line(), self.errors.getvalue())


class HistoryTests(SafeguardCase):
    """A plain copy has no history but the bucket's versions.  A repository has its snapshots."""

    def add_plain(self, words="cloud --all", to="s3://backup"):
        return self.add(f"{words} --no-encrypt", to)

    def unversioned(self, status="", rule="", refused=""):
        """Have the bucket answer as one without versioning does.  Returns what is set there, in order."""
        bucket = SimpleNamespace(status=status, set=[])

        def answer(request, usual):
            setting = next((each for each in ("versioning", "lifecycle") if each in request.query), "")
            if setting and request.method == "PUT":
                if "content-md5" not in request.headers or "x-amz-checksum-crc32" in request.headers:
                    return error(400, "MissingContentMD5")
                if refused and refused.encode() in request.body:
                    return error(400, "MalformedXML")
                bucket.set.append(setting)
                bucket.status = "Enabled" if setting == "versioning" else bucket.status
                return Answer(200, {"content-length": "0"})
            if setting == "versioning":
                return document("VersioningConfiguration", bucket.status and elements(Status=bucket.status))
            if setting and rule:
                return document("LifecycleConfiguration", f"<Rule>{elements(ID=rule)}</Rule>")
            return error(404, "NoSuchLifecycleConfiguration") if setting else usual

        self.service.tamper = answer
        return bucket.set

    def test_new_bucket(self):
        """A new bucket gets a rule and then versioning, also after a try that got only as far as the rule."""
        changed = self.unversioned(rule=RULE_ID)
        self.assertTrue(self.add()["keeps_past"])
        self.assertEqual(changed, ["lifecycle", "versioning"])

    def test_versions_from_the_start(self):
        """An empty bucket gets as much of the rule as it takes.  One that has another's old versions gets none."""
        changed = self.unversioned("Enabled", refused="AbortIncomplete")
        self.assertIn("end after 30 days", str(self.do(self.set_up("first"))))
        self.service.buckets["backup"]["theirs"] = [Stored("theirs", b"1", version="1"), Stored("theirs", None)]
        self.assertIn("for ever", str(self.do(self.set_up("second"))))
        self.assertEqual(changed, ["lifecycle"])

    def set_up(self, name):
        return self.fs.mirrors.set_up(
            name, Target("s3://backup", self.service.url, "k", "s"), folder="a", encrypt=False
        )

    def test_words_of_the_service(self):
        """A refusal says what the service has answered to the rule."""
        self.unversioned(refused="Rule")
        self.assertIn("MalformedXML", self.refusal(self.add, "cloud --all --no-encrypt"))

    def test_bucket_in_use(self):
        """A bucket that may hold another's data or rules is refused, and not changed."""
        for to, state in (TARGET, {}), ("s3://backup", {"status": "Suspended"}), ("s3://backup", {"rule": "theirs"}):
            changed = self.unversioned(**state)
            self.assertIn("--no-history", self.refusal(self.add_plain, "cloud --all", to))
            self.assertEqual(changed, [])
        changed = self.unversioned()
        self.service.buckets["backup"]["theirs"] = [Stored("theirs", b"theirs")]
        self.assertIn("--no-history", self.refusal(self.add_plain))
        self.assertEqual((changed, self.do(self.fs.mirrors.list()), self.key.exists()), ([], [], False))

    def test_repository(self):
        """It takes a bucket that is in use, or with --no-history a new one, and leaves either as it is."""
        changed = self.unversioned()
        self.add("cloud --all --no-history")
        self.mirror("run cloud --once")
        self.assertIn(CAN_BE_ERASED, self.add("other --all", "s3://backup/other")["messages"])
        self.assertEqual((changed, self.alarm()), ([], ""))

    def test_accepted(self):
        """--no-history leaves the bucket as it is, and holds for that place alone."""
        changed = self.unversioned()
        self.add_plain("cloud --all --no-history")
        self.mirror("run cloud --once")
        self.assertEqual((changed, self.alarm()), ([], ""))
        self.assertIn("--no-history", self.refusal(self.mirror, "change cloud --to s3://backup/moved"))

    def test_keys_may_not_ask(self):
        """The version id of a written object tells then."""

        def answer(version, request, usual):
            if "versioning" in request.query:
                return error(403, "AccessDenied")
            return Answer(usual.status, usual.headers | {"x-amz-version-id": version}, usual.body)

        self.service.tamper = partial(answer, "null")
        self.assertIn("--no-history", self.refusal(self.add_plain))
        self.service.tamper = partial(answer, "v1")
        self.assertTrue(self.add_plain()["keeps_past"])

    def test_first_run(self):
        """A target that is not stored is refused too, in a bucket and in a second cluster."""
        self.serve(R2)
        self.mirror("add one a")
        self.logins["far"] = self.do(self.fs.users.add("far", ["b/:all"]))
        for words in (f"{TARGET} --no-encrypt", "dfs:b --to far"):
            self.assertIn("--no-history", self.refusal(self.mirror, f"run one {words} --once"))
        self.mirror(f"run one {TARGET} --once --no-history")

    def test_history_ends(self):
        """A mirror whose target has lost its versioning goes on, and is a problem until that is accepted."""
        self.add_plain()
        self.unversioned("Suspended")
        self.mirror("run cloud --once")
        self.assertIn("`dfs mirror change cloud --no-history`", self.alarm())
        self.mirror("change cloud --no-history")
        self.assertEqual(self.alarm(), "")


class OwnDiskTests(UsbCase):
    def test_still_missing(self):
        """A copy on a disk of the cluster is made, but its buckets have no backup."""
        for is_shared, missing in (True, ["a/"]), (False, []):
            self.patch(removable, "_is_on_one_of", lambda *given, is_shared=is_shared: is_shared)
            self.round()
            found = [each.folder for each in self.do(self.fs.mirrors.unprotected()).buckets]
            self.assertEqual((self.status().shares_disk, found), (is_shared, missing))
            self.assertEqual(self.status().disk, None if is_shared else "safe to unplug")
