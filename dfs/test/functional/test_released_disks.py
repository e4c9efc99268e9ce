"""The disks of a `dfs serve` of 0.3.0 and later open with all that they held.  Only the programs of the
previous release work with them."""

import json
import os
import shutil
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from botocore.exceptions import ClientError

from dfs.cli.cluster.config import claim
from dfs.runtime.local_cluster import is_free
from dfs.test.functional.served import ServeCase
from dfs.test.functional.test_released import PREVIOUS_RELEASE, RELEASE_0_7_0, released_command, unpack

APPLICATION = {"access_key_id": "APPKEY0123456789", "secret_access_key": "app-secret-0123456789"}
ANNA = {"access_key_id": "anna", "secret_access_key": "anna-secret-0123456789"}
CLEO = {"access_key_id": "cleo", "secret_access_key": "cleo-secret-0123456789"}
READER = {"access_key_id": "READERKEY0123456", "secret_access_key": "reader-secret-0123456789"}
EVENT_PORT = 9191  # of the target for bucket events that the disks of 119efbed and later name
FAR_SITE_CLAIM = 9192  # nothing listens there; the claim stands for the addresses that the disks of 0.7.0 name


class DisksCase(ServeCase):
    """Serves the six disks of an archive."""

    commit = ""
    flags: tuple[str, ...] = ()  # for `dfs serve`

    def unpack(self, name):
        """Returns the disks, those with a metadata member first."""
        unpack(self, self.commit, name)
        shutil.move(Path(self.folder, "c/config"), self.environment["XDG_CONFIG_HOME"])
        self.is_encrypted = name.endswith("encrypted")
        disks = self.disks(*(f"c/d{number}" for number in range(1, 7)))
        return sorted(disks, key=lambda disk: not Path(disk, "metadata").exists())

    def opens(self, disks, how="--existing"):
        """Serve the disks, and check all that they hold.  Returns the process."""
        self.dir, url = disks[0], f"http://{self.address(1)}:9000"
        key = ["--disk-key-file", "c/disk.key"] * self.is_encrypted
        served = self.serve_as_found(1, [how, *key, *self.flags, *disks])
        self.check_files(*self.large_content())
        self.check_s3(url)
        return served

    def serve_as_found(self, host, words):
        """Start `dfs serve` without a new name for the machine, and wait for its gateway.  Returns the process."""
        served = self.start(["--address", self.address(host), "--any-folder", *words], DFS_TRASH="3650d")
        url = f"http://{self.address(host)}:9000"
        self.until(lambda: url in served.out or served.process.poll() is not None, "the start")
        self.assertIsNone(served.process.poll(), served.errors)
        return served

    def large_content(self):
        """The content of the large files, and the length of the middle ones, which have its beginning."""
        large, middle = (300_001, 70_001) if self.is_encrypted else (4_500_001, 200_001)
        return ("0123456789abcde\n" * large)[:large], middle

    def restores(self, disks):
        """Erase all metadata members, so that only the backup is left."""
        for disk in disks:
            shutil.rmtree(Path(disk, "metadata"), ignore_errors=True)
        self.assertIn("restored from its backup", self.opens(disks, "--recover").errors)
        self.dfs("fsck", "--deep")

    def check_files(self, content, middle):
        for name in ("data/a.bin", "data/copy"):
            self.assertTrue(self.dfs("cat", name) == content, name)
        for name in ("data/middle", "data/converted", "copies/middle"):
            self.assertTrue(self.dfs("cat", name) == content[:middle], name)
        self.assertIn("4+2", self.dfs("ls", "-l", "data/a.bin"))
        if "data/deleted" in self.dfs("trash", "list"):  # a second look finds it restored
            self.dfs("trash", "restore", "data/deleted")
        self.assertEqual(self.dfs("cat", "data/one", "data/deleted", "past/kept"), "one\none\ntwo\n")
        self.assertEqual(self.dfs("cat", "--at", "first", "past/kept", "past/gone"), "one\none\n")
        self.assertIn("first", self.dfs("snapshot", "list", "past/"))
        self.assertIn("away", self.dfs("mirror", "list"))
        self.assertIn("127.0.0.1", self.dfs("notify", "list"))

    def check_s3(self, url):
        anyone = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with anyone.open(f"{url}/web/open/page") as page:
            self.assertEqual(page.read(), b"one\n")
        with self.assertRaises(urllib.error.HTTPError, anyone.open, f"{url}/web/closed") as refusal:
            self.assertEqual(refusal.code, 403)
        self.assertEqual(self.s3(url, APPLICATION).get_object(Bucket="data", Key="one")["Body"].read(), b"one\n")
        s3 = self.s3(url)
        listed = s3.list_object_versions(Bucket="locked")
        self.assertEqual([marker["IsLatest"] for marker in listed["DeleteMarkers"]], [True])
        new, old = ({"Bucket": "locked", "Key": "k", "VersionId": each["VersionId"]} for each in listed["Versions"])
        self.assertEqual([s3.get_object(**version)["Body"].read() for version in (old, new)], [b"one\n", b"two\n"])
        self.assertEqual(s3.get_object_retention(**old)["Retention"]["RetainUntilDate"].year, 2035)
        for version in (old, new):
            error = self.assertRaises(ClientError, s3.delete_object, **version)
            self.assertEqual(error.response["Error"]["Code"], "AccessDenied")


class ThirdReleaseTests(DisksCase):
    commit = "edacbd4d"

    def test_semidbm(self):
        """Its tables are in semidbm.  They are backed up after the upgrade, and all is still there after a restore."""
        disks = self.unpack("semidbm-plain")
        served = self.opens(disks)
        self.assertEqual([os.path.exists(f"{disk}/metadata/raft/reserve") for disk in disks], [False] * 6)
        self.dfs("meta", "backup")
        self.power_off(served)
        self.restores(disks)

    def test_berkeleydb_without_a_disk(self):
        """Its tables are in Berkeley DB, and the disks are encrypted.  The disk of one member is missing."""
        self.opens(self.unpack("berkeleydb-encrypted")[1:])


class FourthReleaseCase(DisksCase):
    """Checks what the disks of 0.4.0 hold, and those of each later site."""

    def check_files(self, content, middle):
        super().check_files(content, middle)
        self.assertTrue(self.dfs("cat", "data/parts") == content[:middle])
        self.assertIn("web", self.dfs("quota", "list"))

    def check_s3(self, url):
        super().check_s3(url)

        def reads(key, secret, name):
            s3 = self.s3(url, {"access_key_id": key, "secret_access_key": secret})
            try:
                return s3.get_object(Bucket="homes", Key=name)["Body"].read() == b"one\n"
            except ClientError as error:
                self.assertEqual(error.response["ResponseMetadata"]["HTTPStatusCode"], 403)
                return False

        for key in ("anna", "anna-secret-0123456789"), ("ANNAKEY012345678", "anna-key-secret-0123456789"):
            found = [reads(*key, name) for name in ("anna/a", "anna/private/a", "ben/a")]
            self.assertEqual(found, [True, False, False])
        self.assertFalse(reads("ben", "ben-secret-0123456789", "ben/a"))
        s3 = self.s3(url)
        tiny = s3.get_object(Bucket="data", Key="tiny")
        found = tiny["Body"].read(), tiny["Metadata"], tiny["ContentType"], tiny["TagCount"]
        self.assertEqual(found, (b"tiny\n", {"m": "1"}, "text/x-tiny", 1))
        self.assertTrue(s3.head_object(Bucket="data", Key="parts")["ETag"].endswith('-1"'))
        self.assertEqual(s3.get_bucket_cors(Bucket="web")["CORSRules"][0]["AllowedOrigins"], ["https://example.org"])
        self.assertEqual(s3.get_bucket_lifecycle_configuration(Bucket="web")["Rules"][0]["Expiration"]["Days"], 9000)


class FourthReleaseTests(FourthReleaseCase):
    commit = "aa3b2fd2"

    def test_sqlite(self):
        """Its tables are in SQLite, and nothing is encrypted."""
        self.opens(self.unpack("sqlite-plain"))
        self.dfs("fsck", "--deep")

    def test_berkeleydb_with_a_disk_key(self):
        """Its tables are in Berkeley DB, and the disks are encrypted."""
        self.opens(self.unpack("berkeleydb-encrypted"))
        self.dfs("fsck", "--deep")

    def test_backup_alone(self):
        """The backup that the release has made brings everything back."""
        self.restores(self.unpack("berkeleydb-encrypted"))


class FifthReleaseTests(DisksCase):
    commit = "0.5.0"

    def test_sqlite(self):
        """Its shards are fast ones, and its rights have a group, patterns and a condition."""
        self.opens(self.unpack("sqlite-plain"))
        self.dfs("fsck", "--deep")

    def check_files(self, content, middle):
        self.assertTrue(self.dfs("cat", "data/large", "data/packed") == content + content[:middle])
        self.assertIn(".png", self.dfs("notify", "events", "data"))

    def check_s3(self, url):
        anna = self.s3(url, ANNA)
        self.assertEqual(anna.head_object(Bucket="data", Key="packed")["ContentLength"], 200_001)
        self.assertRaises(ClientError, anna.get_object, Bucket="data", Key="a.key")
        for name, code in ("data/a.jpg", 0), ("data/packed", 7):
            self.dfs("user", "why", "guest", "GetObject", name, code=code)
        block = self.s3(url).get_public_access_block(Bucket="data")["PublicAccessBlockConfiguration"]
        self.assertTrue(block["BlockPublicAcls"])


class SixthReleaseTests(DisksCase):
    commit = "0.6.0"

    def test_sqlite(self):
        """Its tables have the audit log's changes, and a segment has a hole between two objects."""
        self.opens(self.unpack("sqlite-plain"))
        self.dfs("fsck", "--deep")

    def check_files(self, content, middle):
        found = self.dfs("cat", "data/large", "data/before", "data/after", "data/new-name")
        self.assertTrue(found == content + 2 * content[:middle] + "one\n")
        self.assertRegex(
            self.dfs("audit", "--name", "data/"), "(?s)s3:DeleteObject  data/erased.*data/old-name data/new"
        )
        self.assertIn("everything (all buckets)", self.dfs("mirror", "list"))

    def check_s3(self, url):
        s3 = self.s3(url)
        (upload,) = s3.list_multipart_uploads(Bucket="data")["Uploads"]
        (part,) = s3.list_parts(Bucket="data", Key="parts", UploadId=upload["UploadId"])["Parts"]
        self.assertEqual(part["Size"], 200_001)
        self.assertRaises(ClientError, s3.head_object, Bucket="data", Key="erased")


@contextmanager
def received_events(case: ServeCase) -> Iterator[list[str]]:
    """Listen where the archive's target for events points.  Yields a list that grows by the name in each event.

    The address is part of what was stored, so tests take turns with it.
    """
    names = []

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self):
            names.append(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["Key"])
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_):
            """Print nothing."""

    with case.until(lambda: claim(EVENT_PORT), f"the end of other tests that have the port {EVENT_PORT}", 240.0):
        case.until(lambda: is_free(EVENT_PORT), f"an end of the program that uses the port {EVENT_PORT}")
        with HTTPServer(("127.0.0.1", EVENT_PORT), Receiver) as server:
            thread = threading.Thread(target=server.serve_forever)
            thread.start()
            try:
                yield names
            finally:
                server.shutdown()
                thread.join()


class SiteCase(FourthReleaseCase):
    """Checks what a site of 0.6.0 or later holds."""

    flags = ("--website-domain", "web.example")

    def restores_at_second_site(self, name):
        self.unpack(name)
        self.environment["XDG_CONFIG_HOME"] = os.path.join(self.folder, "c/far/.config")
        (self.dir,) = self.disks("c/far/disk")
        self.serve_as_found(2, ["--existing", self.dir])

        self.dfs("mirror", "restore", "dfs:backup", "--all", "--backup-key", "c/backup.key")
        self.assertTrue(self.dfs("cat", "data/a.bin") == self.large_content()[0])
        anna = self.s3(f"http://{self.address(2)}:9000", ANNA)
        self.assertEqual(anna.get_object(Bucket="homes", Key="anna/a")["Body"].read(), b"one\n")

    def check_files(self, content, middle):
        super().check_files(content, middle)
        self.assertTrue(self.dfs("cat", "data/packed") == content[:middle])
        for number in 1, 3, 5, 6:  # the others were erased
            self.assertTrue(self.dfs("cat", f"holes/{number}") == f"{number}\n{content[:middle]}", number)
        self.assertIn("holes/2", self.dfs("audit", "--name", "holes/"))

    def check_s3(self, url):
        super().check_s3(url)
        cleo = self.s3(url, CLEO)
        self.assertEqual(cleo.get_object(Bucket="homes", Key="a.jpg")["Body"].read(), b"one\n")
        for name in "a.png", "ben/a":
            error = self.assertRaises(ClientError, cleo.get_object, Bucket="homes", Key=name)
            self.assertEqual(error.response["ResponseMetadata"]["HTTPStatusCode"], 403)

        s3 = self.s3(url)
        self.assertTrue(
            s3.get_public_access_block(Bucket="data")["PublicAccessBlockConfiguration"]["BlockPublicPolicy"]
        )
        self.assertEqual(s3.get_bucket_website(Bucket="site")["IndexDocument"]["Suffix"], "index.html")
        anyone = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with anyone.open(urllib.request.Request(url, headers={"Host": "site.web.example"})) as page:
            self.assertEqual(page.read(), b"one\n")

        key = f"later-{self.network}.jpg"  # no other test's cluster sends this name
        with received_events(self) as names:
            s3.put_object(Bucket="inbox", Key=key, Body=b"")
            self.until(lambda: f"inbox/{key}" in names, "the event of a new object")
        self.assertNotIn("inbox/before", names)


class SixthReleaseSiteTests(SiteCase, FourthReleaseTests):
    """A site of 0.6.0 passes the tests of the fourth release with more in it, and has a backup at a second site."""

    commit = "119efbed"

    def test_backup_alone_with_sqlite(self):
        """The backup of tables in SQLite brings everything back too."""
        self.restores(self.unpack("sqlite-plain"))

    def test_second_site(self):
        """The first site is lost, and the second one restores files and users from the backup of all buckets."""
        self.restores_at_second_site("sqlite-plain")

    def test_second_site_of_encrypted_disks(self):
        """The backup key is enough, although the first site had a disk key."""
        self.restores_at_second_site("berkeleydb-encrypted")


class SeventhReleaseSiteTests(SixthReleaseSiteTests):
    """A site of 0.7.0 passes the tests of the sixth release with more in it, and has two backups in folders."""

    commit = "6b409b67"

    def test_released_commands(self):
        """The command of 0.8.0 stores and reads in the upgraded cluster.  That of 0.7.0 is told what to upgrade."""
        disks = self.unpack("sqlite-plain")
        self.dir = disks[0]
        self.serve_as_found(1, ["--existing", *disks])
        path = self.local("by-old-command", 300_000)
        with released_command(self, PREVIOUS_RELEASE):
            self.upload(path, "data/by-old-command")
            self.assert_same("data/by-old-command", path)
        with released_command(self, RELEASE_0_7_0):
            refusal = self.dfs("ls", code=1)
        self.assertIn("this client runs dfs 0.7.0 and needs an upgrade to 0.8.0 or later", refusal)
        self.assertIn("upgrade dfs on this machine", refusal)

    def test_plain_folder(self):
        """A new cluster gets files and users from the backup in a folder."""
        self.restores_folder("berkeleydb-encrypted", "c/usb", "c/backup.key")

    def test_encrypted_folder(self):
        """A new cluster gets files and users from the encrypted backup in a folder."""
        self.restores_folder("sqlite-plain", "c/sealed", "c/sealed.key")

    def restores_folder(self, name, folder, key):
        unpack(self, self.commit, name)
        self.is_encrypted = name.endswith("encrypted")
        self.serve_new()
        self.dfs("mirror", "restore", os.path.join(self.folder, folder), "--all", "--backup-key", key)
        self.assertTrue(self.dfs("cat", "data/a.bin", "later/kept") == self.large_content()[0] + "two\n")
        self.assertIn("cleo", self.dfs("user", "list"))

    def check_files(self, content, middle):
        super().check_files(content, middle)
        self.assertEqual(self.dfs("cat", "later/kept"), "two\n")
        self.assertIn("3000", self.dfs("history", "show", "later/"))
        self.assertIn("sealed", self.dfs("mirror", "list"))


class SeventhReleaseTests(DisksCase):
    commit = "0.7.0"

    def test_sqlite(self):
        """Its buckets inherit their history, and its mirrors go on with their stored targets and secrets."""
        # The far site's address is part of what was stored, so runs of this test take turns with it.
        turn = self.until(lambda: claim(FAR_SITE_CLAIM), "the end of another run of this test", 240.0)
        self.at_end(turn.close)
        self.network = "127.0.70"

        disks = self.unpack("sqlite-plain")
        far = self.disks("c/far/disk")
        self.serve_as_found(2, ["--existing", *far])
        self.opens(disks)
        self.dfs("fsck", "--deep")

        self.dfs("mirror", "change", "usb", "--to", os.path.join(self.folder, "c/usb"))
        self.dfs("put", "-", "data/later", data=b"later\n")
        for mirror, path, key in ("cloud", "later", []), ("usb", "data/later", ["--backup-key", "c/backup.key"]):
            restore = ["mirror", "restore", f"{mirror}/{path}", f"dfs:scratch/{mirror}", *key, "--dir", self.dir]
            self.until(lambda restore=restore: self.run_dfs(*restore).returncode == 0, f"a round of {mirror}")
            self.assertEqual(self.dfs("cat", f"scratch/{mirror}/later"), "later\n")

        def problems():
            return " ".join(self.dfs("status").split())

        for flag in ("--no-encrypt", "--no-history"):
            advised = f"mirror change cloud {flag}"
            self.until(lambda advised=advised: f"`dfs {advised}`" in problems(), f"the problem that {flag} ends")
            self.dfs(*advised.split())
        self.until(lambda: "dfs mirror change" not in problems(), "a status without those problems")

    def test_encrypted_folder(self):
        """A new cluster gets the files, their past and the users from the folder, with the backup key alone."""
        unpack(self, self.commit, "sqlite-plain")
        self.serve_new()
        folder, key = os.path.join(self.folder, "c/usb"), ["--backup-key", "c/backup.key"]

        self.dfs("mirror", "restore", folder, "--all", *key)
        self.assertEqual(self.dfs("cat", "data/kept", "data/a", "data/a/b"), "two\none\ntwo\n")
        self.assertEqual(self.dfs("cat", "data/" + "long" * 70), "one\n")  # the folder has it under an alias
        page = self.s3(self.gateway_url, ANNA).get_object(Bucket="data", Key="page.html")
        self.assertEqual((page["Body"].read(), page["ContentType"]), (b"one\n", "text/html"))
        self.assertNotIn("scratch", self.dfs("ls"))

        self.dfs("mirror", "restore", f"{folder}/data/kept", "dfs:past", "--at", "2027-01-04T23:20:46Z", *key)
        self.assertEqual(self.dfs("cat", "past/kept"), "one\n")

    def check_files(self, content, middle):
        found = self.dfs("cat", "scratch/large", "scratch/copied", "scratch/parts")
        self.assertTrue(found == 2 * content + content[:middle])
        self.assertEqual(self.dfs("cat", "--at", "first", "data/kept"), "one\n")

        inheriting, own = (self.dfs("history", "show", bucket) for bucket in ("data", "scratch"))
        self.assertRegex(inheriting, r"3650 d \(inherited from /\)\n.*the last 7 are kept \(inherited from /\)")
        self.assertNotIn("inherited", own)

        cloud, usb = map(json.loads, self.dfs("mirror", "list", "--json").splitlines())
        self.assertEqual(cloud["target"], "s3://copy/data/ at 127.0.70.2:9000")
        self.assertEqual((usb["is_encrypted"], usb["left_out"], usb["alarm_seconds"]), (True, ["scratch/"], 7 * 86400))

        disks = self.document("status", TZ="UTC")["health"]["disks"]
        self.assertEqual({disk["counted_since"][:16] for disk in disks}, {"2027-01-04T23:20"})

    def check_s3(self, url):
        s3 = self.s3(url)
        self.assertEqual(s3.head_object(Bucket="scratch", Key="found/page.html")["ContentType"], "text/html")
        (upload,) = s3.list_multipart_uploads(Bucket="scratch")["Uploads"]
        (part,) = s3.list_parts(Bucket="scratch", Key="open", UploadId=upload["UploadId"])["Parts"]
        self.assertEqual(part["Size"], 200_001)


ATTRIBUTES_AND_ENDED_SESSIONS = """
import sys, time
from dfs.client import blocking
from dfs.gateway.console.tokens import SCOPE, day_of
from dfs.mount.xattrs import attributes_of
with blocking.connect(sys.argv[1]) as fs:
    print(attributes_of(fs.stat("data/noted").properties))
    print(*map(hex, fs.users.token_key(sys.argv[2], day_of(time.time()), *SCOPE).ended))
"""


class EighthReleaseTests(DisksCase):
    commit = "0.8.0"
    log = "".join(f"line {number}\n" for number in range(1, 21))

    def test_sqlite(self):
        """Its edited and merged files have their bytes, and its rights, mirrors and targets keep their meaning."""
        self.opens(self.unpack("sqlite-plain"))
        self.dfs("fsck", "--deep")

        found = self.python(ATTRIBUTES_AND_ENDED_SESSIONS, self.meta_addresses(), self.admin_keys()[0])
        attributes, ended = found.splitlines()
        self.assertEqual(attributes, repr({b"user.colour": b"\x00\xffblue"}))
        self.assertEqual(ended, "0x123456789abcdef")

        def wide_rules():
            return [each["subject"] for each in self.status()["health"]["problems"] if each["kind"] == "wide-rule"]

        self.assertEqual(self.until(wide_rules, "the problem of the rule without a star"), ["user ben"])

        plain, usb = map(json.loads, self.dfs("mirror", "list", "--json").splitlines())
        self.assertEqual((plain["shares_disk"], usb["shares_disk"]), (True, False))
        self.assertNotIn("--no-encrypt", self.dfs("status"))

    def test_encrypted_folder(self):
        """A new cluster gets the files from the folder.  A renamed one is found under its former name too."""
        unpack(self, self.commit, "sqlite-plain")
        self.serve_new()
        folder, key = os.path.join(self.folder, "c/usb"), ["--backup-key", "c/backup.key"]

        self.dfs("mirror", "restore", folder, "--all", *key)
        self.assertEqual(self.dfs("cat", "data/log", "data/new-name"), self.log + "one\n")
        self.assertNotIn("old-name", self.dfs("ls", "data/"))
        self.check_denial(self.gateway_url)

        before_rename = "2027-01-08T10:35:45Z"
        self.dfs("mirror", "restore", f"{folder}/data/old-name", "dfs:past", "--at", before_rename, *key)
        self.assertEqual(self.dfs("cat", "past/old-name"), "one\n")

    def check_files(self, content, middle):
        self.assertTrue(self.dfs("cat", "scratch/edited") == content[:2_000_000] + "edited" + content[2_000_006:])
        self.assertEqual(self.dfs("cat", "data/log"), self.log)
        self.assertLess(len(self.document("stat", "data/log")["chunks"]), 20)

    def check_s3(self, url):
        self.check_denial(url)

        key = f"later-{self.network}"  # no other test's cluster sends this name
        with received_events(self) as names:
            self.s3(url).put_object(Bucket="inbox", Key=key, Body=b"")
            self.until(lambda: f"inbox/{key}" in names, "an event at the sealed target")

        self.dfs("user", "why", "ANNAKEY012345678", "GetObject", "data/log")
        self.dfs("user", "revoke", "anna", "--key", "anna")
        self.assertNotIn("ANNAKEY012345678", self.dfs("user", "list"))  # anna made it with her main key

    def check_denial(self, url):
        """The Deny in the bucket's policy holds for a user who may otherwise delete."""
        error = self.assertRaises(ClientError, self.s3(url, ANNA).delete_object, Bucket="data", Key="guarded/a")
        self.assertEqual(error.response["Error"]["Code"], "AccessDenied")


ATTRIBUTE_AND_LINK = """
import sys
from dfs.client import blocking
from dfs.mount.xattrs import attributes_of
from dfs.protocol.values import LINK
with blocking.connect(sys.argv[1]) as fs:
    print(attributes_of(fs.stat("drive/edited").properties), fs.stat("drive/link").properties.get(LINK))
"""


class EighthReleaseSiteTests(SiteCase):
    """A site of 0.8.0, with Berkeley DB and a disk key, also has what a network drive stores."""

    commit = "e46bc7b4"

    def test_berkeleydb_with_a_disk_key(self):
        """It opens with all that it held."""
        self.opens(self.unpack("berkeleydb-encrypted"))
        self.dfs("fsck", "--deep")

    def test_backup_alone(self):
        """The backup of the metadata that the release has made brings everything back."""
        self.restores(self.unpack("berkeleydb-encrypted"))

    def test_second_site(self):
        """The first site is lost, and the second one restores files and users."""
        self.restores_at_second_site("berkeleydb-encrypted")

    def test_folders(self):
        """A new cluster gets files and users from the plain backup in a folder, and another from the encrypted one."""
        unpack(self, self.commit, "berkeleydb-encrypted")
        self.is_encrypted = True
        for host, folder in enumerate(("usb", "sealed"), start=1):
            self.environment["XDG_CONFIG_HOME"] = os.path.join(self.folder, f"config-{host}")
            (self.dir,) = self.disks(f"new-{host}")
            self.serve(host, [self.dir])
            restore = ["mirror", "restore", os.path.join(self.folder, "c", folder), "--all"]
            self.dfs(*restore, "--backup-key", "c/backup.key")
            self.check_drive(self.large_content()[0])
            self.assertIn("cleo", self.dfs("user", "list"))

    def check_files(self, content, middle):
        super().check_files(content, middle)
        self.check_drive(content)
        self.assertTrue(self.dfs("cat", "--at", "unedited", "drive/edited") == 2 * content)
        self.assertIn("3000", self.dfs("history", "show", "later/"))
        self.assertIn("sealed", self.dfs("mirror", "list"))

    def check_drive(self, content):
        self.assertTrue(self.dfs("cat", "drive/edited") == f"{content[:100_000]}EDIT{content[100_004:]}{content}")
        log = "".join(f"{number}\n" for number in range(60))
        self.assertEqual(self.dfs("cat", "drive/log", "drive/renamed", "later/kept"), f"{log}one\ntwo\n")
        found = self.python(ATTRIBUTE_AND_LINK, self.meta_addresses())
        self.assertEqual(found.strip(), "{b'user.tag': b'red\\x00'} edited")

    def check_s3(self, url):
        super().check_s3(url)
        reader = self.s3(url, READER)
        self.assertEqual(reader.get_object(Bucket="closed", Key="plain")["Body"].read(), b"one\n")
        error = self.assertRaises(ClientError, reader.get_object, Bucket="closed", Key="secret")
        self.assertEqual(error.response["Error"]["Code"], "AccessDenied")


def contents(disks):
    return {path: path.read_bytes() for disk in disks for path in Path(disk).rglob("*") if path.is_file()}


class FloorTests(ServeCase):
    def test_machines_of_the_previous_release(self):
        """Two machines are upgraded one at a time.  At each step, both commands read what was stored before."""
        one, two = self.disks("a", "b"), self.disks("c")
        with released_command(self, PREVIOUS_RELEASE):
            machines = [self.serve(1, one)]
            machines.append(self.serve(2, two, "--join", self.document("invite")["invitation"]))
            self.until(lambda: len(self.seats()) == 3, "three members")
            paths = {"data/before": self.local("before", 300_000)}
            self.upload(paths["data/before"], "data/before")

        for host, disks in (2, two), (1, one):
            self.assertEqual(machines[host - 1].stop(), 0)
            self.serve(host, disks)
            self.until(lambda: len(self.seats()) == 3, "three members again")
            name = f"data/after-{host}"
            paths[name] = self.local(f"after-{host}", 300_000)
            self.upload(paths[name], name)
            self.assert_all_same(paths)
            with released_command(self, PREVIOUS_RELEASE):
                self.assert_same(name, paths[name])
                self.dfs("status")
        self.dfs("fsck", "--deep")

    def test_machine_just_below_the_floor(self):
        """A machine of 0.7.0 is too old as well, although its folders have passed the check of that release."""
        one, two = self.disks("a", "b"), self.disks("c")
        with released_command(self, RELEASE_0_7_0):
            first = self.serve(1, one)
            self.serve(2, two, "--join", self.document("invite")["invitation"])
            self.until(lambda: len(self.seats()) == 3, "three members")
            self.power_off(first)
            self.power_off(self.serve(1, one))
        self.assertEqual({path.read_text() for path in Path(one[0]).rglob("floor")}, {"8\n"})

        before = contents(one)
        refused = self.run_dfs("serve", "--address", self.address(1), *one)
        self.assertEqual(refused.returncode, 2)
        self.assertRegex(refused.stderr.decode(), "(?s)runs dfs 0.7.0.*first install 0.8.0")
        self.assertTrue(contents(one) == before)

    def test_machines_of_the_third_release(self):
        """A machine is not upgraded beside one that runs 0.3.0, and no byte changes.  It is once both were stopped.
        Then a machine that is still too old does not keep it from starting (S39)."""
        one, two, path = self.disks("a", "b"), self.disks("c"), self.local("file", 1000)
        with released_command(self, "edacbd4d"):
            first, second = self.two_old_machines(one, two)
            self.upload(path, "data/file")
        self.power_off(first)
        before, words = contents(one), ["--address", self.address(1), *one]
        for flags in [], ["--recover"]:
            refused = self.run_dfs("serve", *flags, *words)
            self.assertEqual(refused.returncode, 2)
            self.assertRegex(refused.stderr.decode(), "(?s)runs dfs 0.3.0.*stop the servers on all machines")
        self.check_daemons(one[0], self.address(2))
        self.assertIn("needs an upgrade", self.dfs("status", code=1))
        self.assertTrue(contents(one) == before)

        self.power_off(second)
        first = self.serve(1, one)
        with released_command(self, "edacbd4d"):
            self.start(["--address", self.address(2), *two])
        self.until(lambda: any(each.get("too_old") for each in self.status()["meta"]), "the refusal")
        self.power_off(first)
        self.serve(1, one)
        self.assert_same("data/file", path)

    def two_old_machines(self, one, two):
        """Returns their processes, once they have three members.

        `dfs serve` of 0.3.0 ends if it sees a new member before its address.  It is then started again, as by its unit.
        """
        machines = [self.serve(1, one)]
        joining = ["--name", "m2", "--any-folder", "--join", self.document("invite")["invitation"]]
        machines.append(self.start(["--address", self.address(2), *joining, *two]))

        def has_three_members():
            for at, disks in enumerate((one, two)):
                if machines[at].process.poll() is not None:
                    self.assertIn("'' is not an address", machines[at].errors)
                    machines[at] = self.start(["--address", self.address(at + 1), *disks])
            return self.seats() == ["m1-1", "m1-2", "m2-1"] and "Files have" in machines[1].out

        self.dir = two[0]
        self.until(has_three_members, "three members")
        return machines

    def check_daemons(self, disk, other):
        """The daemons that are started by hand refuse too."""
        notes = json.loads(Path(disk, "disk.json").read_text(encoding="utf-8"))["notes"]
        old = next(address for address in notes["members"].values() if address.startswith(f"{other}:"))
        own, key = f"{self.address(1)}:7999", f"--key-file={disk}/cluster.key"
        for words in (
            ["dfs-meta", f"--data={disk}/metadata", "--node-id=a", "--join", f"--peers=a={own},b={old}"],
            ["dfs-chunk", f"--data={disk}/chunks", "--node-id=a", f"--advertise={own}", f"--meta={old}"],
        ):
            command = [Path(sys.executable).with_name("twistd"), "--nodaemon", "--pidfile=", *words, key]
            daemon = self.spawn(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
            self.assertIn("runs dfs 0.3.0", daemon.communicate(timeout=self.command_timeout)[1].decode())
