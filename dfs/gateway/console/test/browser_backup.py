"""The Backup page, in Chromium."""

import os
from pathlib import Path

from playwright.sync_api import expect

from dfs.client.sync.test.services import AMAZON, StandIn
from dfs.gateway.console.test.chromium import BrowserCase

SECRET = "the-secret-of-the-target"


class BackupTests(BrowserCase):
    def begin(self, is_in_memory=False):
        """Submit the form, and save the key that is offered.  Returns its file."""
        self.press("Begin the backup")
        if is_in_memory:
            self.press("Use it anyway")
        with self.page.expect_download() as download:
            self.press("Download backup.key", "link")
        path = os.path.abspath(self.mktemp())
        download.value.save_as(path)
        self.sees("dialog code", Path(path).read_text().splitlines()[-1])
        self.page.get_by_label("I have saved the key").check()
        self.press("Begin")
        expect(self.page.locator("dialog")).to_have_count(0)
        return path

    def test_one_form(self):
        """One form makes an encrypted backup at an S3 service, which the saved key opens.  No secret comes back."""
        service = StandIn(AMAZON)
        self.addCleanup(service.stop)
        self.open_served("disk1")
        self.sites.append("blob:")
        for name in ("photos/a", "camera/b"):
            self.upload(self.local("file", 1000), name)
        answers = []
        self.page.on("requestfinished", lambda request: "/api/" in request.url and answers.append(request.response()))
        self.press("Set up a backup", "link")
        self.sees("h1", "There is no backup yet.")
        expect(self.page.get_by_label("Encrypt the files")).to_be_checked()
        expect(self.page.get_by_label("Accept a bucket without history")).to_be_hidden()

        for label, text in ("URL of the service", service.url), ("Access key", "key"), ("Secret key", SECRET):
            self.page.get_by_label(label).fill(text)
        self.answer("Bucket at the service", "typo", "Begin the backup")
        self.sees("form [role=alert]", "NoSuchBucket")
        self.press("Test the target")
        self.sees(".outcome .error", "NoSuchBucket")
        self.answer("Bucket at the service", "backup", "Test the target")
        self.sees(".outcome", "The target works")
        expect(self.page.locator("form [role=alert]")).to_be_empty()
        self.page.get_by_text("Leave buckets out").click()
        self.page.get_by_label("camera/").check()
        self.look("backup-form")

        key = self.begin()
        self.sees(".mirrors", "cloud is up to date")
        self.sees(".mirrors", "encrypted")
        self.sees(".mirrors", "Left out: camera/")
        expect(self.page.get_by_label("Secret key")).to_have_value("")
        self.look("backup-running")
        trial = self.document("mirror", "test", "cloud", "--backup-key", key)
        self.assertEqual((trial["is_encrypted"], trial["read_files"], trial["passed"]), (True, 1, True))

        self.upload(self.local("file", 1000), "photos/late")
        self.press("Copy now")
        self.sees(".mirrors", "cloud is up to date")
        self.assertEqual(self.document("mirror", "test", "cloud")["read_files"], 2)
        self.page.get_by_text("2 snapshots can be restored").click()
        expect(self.page.locator(".snapshots tbody tr")).to_have_count(2)
        self.look("backup-snapshots")
        self.assertFalse(any("photos" in name for name in service.objects()))

        self.press("Choose buckets")
        self.page.locator("dialog").get_by_label("camera/").uncheck()
        self.press("Save")
        expect(self.page.locator(".mirrors")).not_to_contain_text("Left out")
        self.press("Change keys")
        self.page.locator("dialog").get_by_label("Secret key").fill(SECRET + "2")
        self.look("backup-keys")
        self.press("Save")
        self.sees("#toast", "uses the new keys")
        self.press("Restore")
        self.sees("dialog", "dfs mirror restore s3://backup --all --backup-key backup.key --access-key key")
        self.look("backup-restore")
        self.press("Done")

        self.press("Remove")
        self.sees("dialog", "The files at its target stay.")
        self.press("Remove")
        self.sees("h1", "There is no backup yet.")

        typed = {"URL of the service": service.url, "Access key": "key", "Secret key": SECRET}
        for label, text in typed.items():
            self.page.get_by_label(label).fill(text)
        self.answer("Bucket at the service", "backup", "Begin the backup")
        self.sees("form [role=alert]", "holds an encrypted backup")
        self.answer("Backup key that you saved", Path(key).read_text().splitlines()[-1], "Begin the backup")
        self.sees(".mirrors", "cloud is up to date")
        self.assertEqual([each.url for each in answers if SECRET in each.text()], [])

    def test_usb_disk(self):
        """A folder is encrypted too, and the page says when to unplug its disk.  A second one takes the same key."""
        disk, second = self.drives("usb", "usb2")
        self.open_served("disk1")
        self.sites.append("blob:")
        self.upload(self.local("file", 1000), "photos/a")
        self.press("Backup", "link")
        self.page.get_by_label("A folder, such as a USB disk").check()
        expect(self.page.get_by_label("Encrypt the files")).to_be_checked()
        self.answer("Folder on the server", os.path.join(self.folder, "mistyped"), "Begin the backup")
        self.sees("dialog", "so both are lost together")
        self.press("Cancel")
        self.answer("Folder on the server", disk, "Begin the backup")
        self.sees("dialog", "Use this folder?")  # the test's disks lie in memory
        self.press("Use it anyway")
        first = self.page.locator("dialog code").inner_text()
        self.look("backup-key")
        self.press("Cancel")

        key = self.begin(is_in_memory=True)
        self.assertEqual(Path(key).read_text().splitlines()[-1], first)
        self.sees(".mirrors", "usb is up to date")
        self.sees(".mirrors", "The disk is safe to unplug.")
        self.look("backup-usb")
        self.assertTrue(self.document("mirror", "test", disk, "--backup-key", key)["passed"])

        self.page.get_by_label("A folder, such as a USB disk").check()
        self.page.get_by_label("Backup key that you saved").fill(first)
        self.answer("Folder on the server", second, "Begin the backup")
        self.press("Use it anyway")
        self.sees(".mirrors", "usb2 is up to date")
        self.assertTrue(self.document("mirror", "test", second, "--backup-key", key)["passed"])
