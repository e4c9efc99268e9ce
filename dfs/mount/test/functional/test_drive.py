"""doc/drive.md, against real smbd and smbclient."""

import os
import re
from pathlib import Path

from dfs.mount.test.functional.mounts import MountCase, outlast_cache
from dfs.test.harness import samba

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

    def put(self, name, data):
        """The command of smbclient that writes these bytes."""
        local = Path(self.folder, f"put-{len(data)}")
        local.write_bytes(data)
        return f"put {local.name} {name}"

    def get(self, name):
        self.drive.run(f"get {name} got")
        return Path(self.folder, "got").read_bytes()

    def test_page(self):
        """The share saves, keeps attributes and old versions, obeys a quota, and takes nothing without a mount."""
        mount = self.drive.set_up()
        self.save_as_office_does()
        self.fetch_previous_version()
        self.drive.run(*(self.put(f"letters/a.docx:{name}", data) for name, data in STREAMS.items()))

        self.drive.stop_mount(mount)
        self.assertIn(b"NT_STATUS_BAD_NETWORK_NAME", self.drive.attempt(self.put("lost", b"lost")).stdout)
        self.assertEqual(os.listdir(self.drive.folder.parent), [])

        mount = self.drive.start_mount()
        self.assertEqual({name: self.get(f"letters/a.docx:{name}") for name in STREAMS}, STREAMS)
        self.meet_quota()
        self.assertNotIn("Traceback", mount.errors)

    def save_as_office_does(self):
        """A document that came by S3 is changed in place, and then replaced by two renames."""
        self.s3(self.gateway_url).put_object(Bucket="office", Key="letters/a.docx", Body=b"by S3")
        self.drive.run(self.put("letters/a.docx", b"first draft"))
        self.dfs("snapshot", "create", "office/", "draft")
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
        self.assertEqual(self.dfs("cat", "office/letters/a.docx"), "the final letter")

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
        self.dfs("quota", "set", "office", "4MiB")
        outlast_cache()
        count, size = re.search(r"(\d+) blocks of size (\d+)", self.drive.run("ls")).groups()
        self.assertEqual(int(count) * int(size), 4 << 20)
        refused = self.drive.attempt(self.put("large", bytes(16 << 20)))
        self.assertIn(b"cli_push returned NT_STATUS_DISK_FULL", refused.stdout + refused.stderr)
        self.drive.run("del large", self.put("small", b"small"))
