"""doc/drive.md, against real smbd and smbclient."""

import os
import re
from pathlib import Path

from dfs.mount.test.functional.mounts import MountCase, outlast_cache
from dfs.test.harness import samba
from dfs.test.harness.samba import ANNA, BEN

MIB = 1 << 20
LOCAL_DISK = 32 * MIB
CLUSTER_DISK = 300 * MIB
FINDER_INFO = b"AFP\0\0\0\1\0\0\0\0\0\x80\0\0\0" + b"TEXTttxt".ljust(44, b"\0")
STREAMS = {
    "AFP_AfpInfo": FINDER_INFO,
    "com.apple.metadata_kMDItemUserTags": b"red",
    "AFP_Resource": bytes(range(256)) * 40,
}


class DriveTests(MountCase):
    def setUp(self):
        if os.geteuid() or not samba.is_installed():
            self.skipTest("it needs root and Samba")
        super().setUp()
        self.drive = samba.Drive(self)
        self.drives(self.drive.home.name, size=str(LOCAL_DISK))

    def serve_machine(self):
        self.drives("disk1", size=str(CLUSTER_DISK))
        return super().serve_machine()

    def put(self, name, data):
        """The command of smbclient that writes these bytes."""
        local = Path(self.folder, f"put-{len(data)}")
        local.write_bytes(data)
        return f"put {local.name} {name}"

    def get(self, name, **login):
        self.drive.run(f"get {name} got", **login)
        return Path(self.folder, "got").read_bytes()

    def test_page(self):
        """The shares save, keep attributes and old versions, refuse in time, and take nothing without a mount."""
        mount = self.drive.set_up()
        self.bring_old_files()
        self.keep_folders_private()
        self.show_odd_names()
        self.ignore_case()
        self.save_as_office_does()
        self.fetch_previous_version()
        self.drive.run(*(self.put(f"letters/a.docx:{name}", data) for name, data in STREAMS.items()))

        self.drive.stop_mount(mount)
        self.assertIn(b"NT_STATUS_BAD_NETWORK_NAME", self.drive.attempt(self.put("lost", b"lost")).stdout)
        self.assertEqual(os.listdir(self.drive.folder.parent), [])

        mount = self.drive.start_mount()
        self.assertEqual({name: self.get(f"letters/a.docx:{name}") for name in STREAMS}, STREAMS)
        self.meet_quota()
        self.copy_film()
        self.fill_cluster()
        self.assertNotIn("Traceback", mount.errors)

    def bring_old_files(self):
        """Files of another owner can be changed on the drive."""
        for name in ("srv/photos/a.jpg", f"srv/{ANNA}/Documents/diary"):
            (path := self.drive.old_files / name).parent.mkdir(parents=True)
            path.write_bytes(b"old")
            os.chown(path, 1234, 1234)
        self.drive.bring_files()
        self.assertEqual(self.get("photos/a.jpg", user=BEN), b"old")
        self.assertEqual((self.drive.folder / "photos/a.jpg").stat().st_uid, os.getuid())

    def keep_folders_private(self):
        """Each person has a folder with previous versions, and no path leads to the other's."""
        self.assertRegex(self.dfs("snapshot", "list", "private/"), "(?s)48.*90")
        self.dfs("snapshot", "create", "private/", "before")
        for user in (ANNA, BEN):
            self.assertEqual(self.copy(user.encode(), "note", share="private", user=user), "")
            self.assertEqual(self.dfs("cat", f"private/{user}/note"), user)
        self.drive.run(self.put("Documents/diary", b"newer"), share="private")
        details = self.drive.attempt("allinfo Documents/diary", share="private").stdout.decode()
        time = max(re.findall(r"@GMT-\S+", details))
        self.assertEqual(self.get(f"{time}/Documents/diary", share="private"), b"old")
        for folder in ("", f"{time}/", f"../{ANNA}/", f"{time}/../{ANNA}/", f"../.snapshot/before/{ANNA}/"):
            refused = self.drive.attempt(f"get {folder}Documents/diary got", share="private", user=BEN)
            self.assertIn(b"NT_STATUS_", refused.stdout)

    def show_odd_names(self):
        """A name with a colon opens by its short name, and a decomposed one opens by its composed form."""
        for name in ("12:00.log", "cafe\u0301"):
            self.dfs("put", "-", f"family/odd/{name}", data=b"by S3")
        (short,) = re.findall(r"\w+~\w\.LOG", self.drive.run("ls odd/*"))
        self.assertEqual(self.get(f"odd/{short}"), b"by S3")
        self.assertEqual(self.get("odd/caf\u00e9"), b"by S3")

    def ignore_case(self):
        """A name is found in any case, also one that has just come by S3.  One that is too long is refused."""
        self.drive.run("mkdir Photos2", self.put("photos2/IMG_7.jpg", b"first"))
        self.drive.run(self.put("PHOTOS2/img_7.JPG", b"second"))
        self.dfs("put", "-", "family/Photos2/Stra\u00dfe \u00c4", data=b"by S3")
        self.assertEqual(self.get('"photos2/STRA\u00dfE \u00e4"'), b"by S3")
        self.drive.run(self.put('"photos2/STRASSE \u00c4"', b"other"), self.put(f"photos2/{'x' * 227}", b"long"))
        names = ["IMG_7.jpg", "STRASSE \u00c4", "Stra\u00dfe \u00c4", "x" * 227]
        self.assertEqual(sorted(os.listdir(self.drive.folder / "Photos2")), names)
        self.assertEqual(self.get("Photos2/IMG_7.jpg"), b"second")
        refused = self.drive.attempt(self.put(f"photos2/{'y' * 228}", b"long"))
        self.assertIn(b"NT_STATUS_OBJECT_NAME_INVALID", refused.stdout)

        longer = f"Photos2/{'z' * 240}"
        self.dfs("put", "-", f"family/{longer}", data=b"by S3")
        self.assertEqual(self.get(longer), b"by S3")
        self.drive.run(f"del {longer}", f"del Photos2/{'x' * 227}")
        self.assertEqual(sorted(os.listdir(self.drive.folder / "Photos2")), names[:-1])

    def copy(self, data, name, **login):
        """Copy bytes as Windows does.  Returns the call that has failed, or ""."""
        (local := Path(self.folder, "original")).write_bytes(data)
        return self.drive.copy_as_windows(local, name, **login)

    def copy_film(self):
        """A file of three times the mount's local disk arrives."""
        film = os.urandom(3 * LOCAL_DISK)
        self.assertEqual(self.copy(film, "film.mkv"), "")
        self.assertTrue((self.drive.folder / "film.mkv").read_bytes() == film)

    def fill_cluster(self):
        """Each copy is stored, or is refused before its close.  A refused one leaves no local copy."""
        for size in (24 * MIB, 3 * MIB):
            for number in range(CLUSTER_DISK // size + 1):
                data = os.urandom(size)
                name = f"full-{size}-{number}"
                if failure := self.copy(data, name):
                    break
                self.assertTrue(self.s3(self.gateway_url).get_object(Bucket="family", Key=name)["Body"].read() == data)
            self.assertEqual(failure, "truncate")
            self.drive.run(f"del {name}")
        self.assertEqual(list(self.drive.home.rglob("full-*")), [])

    def save_as_office_does(self):
        """A document that came by S3 is changed in place, and then replaced by two renames."""
        self.s3(self.gateway_url).put_object(Bucket="family", Key="letters/a.docx", Body=b"by S3")
        self.drive.run(self.put("letters/a.docx", b"first draft"))
        self.dfs("snapshot", "create", "family/", "draft")
        self.drive.run(
            "cd letters",
            self.put("~$a.docx", b"anna"),
            "setmode ~$a.docx +h",
            self.put("~WRD0001.tmp", b"the final letter"),
            "rename a.docx ~WRL0002.tmp",
            "rename ~WRD0001.tmp a.docx",
            "del ~WRL0002.tmp",
            "del ~$a.docx",
        )
        self.assertEqual(os.listdir(self.drive.folder / "letters"), ["a.docx"])
        self.assertEqual(self.dfs("cat", "family/letters/a.docx"), "the final letter")

    def fetch_previous_version(self):
        self.assertNotIn("snapshot", self.drive.run("ls"))
        times = re.findall(r"@GMT-\S+", self.drive.attempt("allinfo letters/a.docx").stdout.decode())
        self.assertEqual(self.get(f"{max(times)}/letters/a.docx"), b"first draft")
        self.assertIn("a.docx", self.drive.run(f"ls {max(times)}/letters/*"))
        for path in (max(times), ".snapshot/draft"):
            self.assertIn(b"NT_STATUS_", self.drive.attempt(self.put(f"{path}/letters/a.docx", b"forged")).stdout)
        self.assertEqual(self.get("letters/a.docx"), b"the final letter")

    def meet_quota(self):
        """The drive has the quota's size, and a write beyond it fails before the close."""
        self.dfs("quota", "set", "family", "4MiB")
        outlast_cache()
        count, size = re.search(r"(\d+) blocks of size (\d+)", self.drive.run("ls")).groups()
        self.assertEqual(int(count) * int(size), 4 << 20)
        refused = self.drive.attempt(self.put("large", bytes(16 << 20)))
        self.assertIn(b"cli_push returned NT_STATUS_DISK_FULL", refused.stdout + refused.stderr)
        self.drive.run("del large", self.put("small", b"small"))
        self.assertEqual(self.copy(bytes(5 * MIB), "large"), "truncate")
        self.dfs("quota", "set", "family", "--off")
        outlast_cache()
