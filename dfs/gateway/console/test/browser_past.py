"""Time, deleted folders, ZIPs and the settings of a bucket, in Chromium."""

import json
import re
import zipfile
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

from playwright.sync_api import expect

from dfs.gateway.console.test.chromium import MARKUP, BrowserCase

SNAPSHOT = "<u>before?&at=#"
FAMILY = {
    "family/budget 2026.csv": b"month,spent\njanuary,1200\n",
    "family/recipes.md": b"# Bread\n",
    f"family/{MARKUP}": b"<u>first</u>",
    "family/photos/beach.raw": bytes(range(256)) * 5000,
    f"family/photos/{MARKUP}/été.txt": b"summer",
}


class FamilyCase(BrowserCase):
    """A cluster with the bucket ``family``."""

    def open_family(self, servers):
        self.open_served(*map(str, range(1, servers + 1)), DFS_TRASH="7d")
        self.client = self.s3(self.url)
        self.client.create_bucket(Bucket="family")
        for name, content in FAMILY.items():
            self.put(name, content)

    def put(self, name, content, **options):
        bucket, _, key = name.partition("/")
        self.client.put_object(Bucket=bucket, Key=key, Body=content, **options)

    def stored(self, bucket="family"):
        keys = [each["Key"] for each in self.client.list_objects_v2(Bucket=bucket).get("Contents", ())]
        return {f"{bucket}/{key}": self.client.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}

    def visit(self, address):
        self.page.goto(f"{self.url}/_console/#/{address}")

    def open_file(self, title):
        self.page.get_by_title(title, exact=True).click()

    def saved(self, name, role="button"):
        """The download that this button begins."""
        with self.page.expect_download() as download:
            self.press(name, role)
        return download.value

    def unzipped(self, name):
        with zipfile.ZipFile(self.saved(name).path()) as archive:
            return {each: archive.read(each) for each in archive.namelist()}


class PastTests(FamilyCase):
    def test_time(self):
        """A folder is seen, downloaded and restored as it was; deleted folders come back in one step."""
        self.open_family(3)
        self.dfs("snapshot", "create", "family", SNAPSHOT)
        self.put(f"family/{MARKUP}", b"<u>second</u>", Metadata={"by": "<u>anna"}, Tagging="%3Cu%3Eyear=2026")
        self.put("family/new.txt", b"new")
        self.client.delete_object(Bucket="family", Key="recipes.md")
        self.client.delete_object(Bucket="family", Key="photos/beach.raw")
        self.look_back()
        self.restore_and_undo()
        self.versions()
        self.deleted_bucket()
        self.as_reader()

    def look_back(self):
        self.visit("files/family/")
        self.press("Go back in time")
        self.sees("dialog", "Just before a deletion")
        self.look("moments")
        self.page.get_by_role("link", name=SNAPSHOT).click()
        self.sees(".past", "Since then: 2 files deleted, 1 replaced and 1 added.")
        self.page.reload()
        self.sees(".past", f"in the snapshot {SNAPSHOT}")
        self.sees("table", "recipes.mddeleted since")
        self.look("past")
        self.open_file(MARKUP)
        self.sees(".pane pre", "<u>first</u>")
        self.look("past-file")
        self.press("Close")
        self.assertTrue(self.unzipped("Download as ZIP") == {"family/": b"", **FAMILY})
        self.press("photos/", "link")
        self.sees("table", "beach.raw")
        self.page.go_back()
        self.sees("table", "recipes.md")

    def restore_and_undo(self):
        before = self.stored()
        self.press("Restore this folder")
        self.sees("dialog", "photos/beach.rawcomes back")
        self.page.get_by_label("Also delete the 1 file added since").check()
        self.look("restore")
        self.press("Restore")
        self.sees("#toast", "3 files restored, 1 file deleted")
        self.assertTrue(self.stored() == FAMILY)
        self.press("Undo")
        self.sees("table", "new.txt")
        self.sees("#toast", "2 files restored, 2 files deleted")
        self.assertTrue(self.stored() == before)

        self.press("Go back in time")
        self.answer("Any time", "2999-01-01T00:00", "Show")
        self.sees("dialog", "lies in the future")
        self.answer("Any time", "2020-01-01T00:00", "Show")
        self.sees(".past", "may no longer be there")
        self.sees("main", "Nothing of that time is kept here.")
        self.look("too-early")
        self.press("Back to now", "link")

    def versions(self):
        self.open_file(MARKUP)
        self.sees(".pane dl", "by: <u>anna")
        self.sees(".pane dl", "<u>year: 2026")
        self.sees(".versions", "current")
        self.look("versions")
        self.assertEqual(self.saved("Download").path().read_bytes(), b"<u>first</u>")
        self.press("Restore")
        self.sees("dialog", "1 file replaced")
        self.press("Restore")
        self.sees(".pane pre", "<u>first</u>")

    def deleted_bucket(self):
        self.put("family/one.txt", b"1")
        before = self.stored()
        self.press("Deleted", "link")
        self.page.get_by_label("Find a name").fill("RECIPES")
        expect(self.page.locator("tbody")).not_to_contain_text("beach")
        self.page.get_by_label("Find a name").fill("")
        self.sees("tbody", "beach")
        self.look("deleted-files")
        for name in ("family/recipes.md", "family/photos/beach.raw"):
            self.page.get_by_label(f"Choose {name}").first.check()
        self.press("Restore all chosen")
        self.sees("#toast", "2 files restored")
        before = FAMILY | before
        self.assertTrue(self.stored() == before)

        self.put("family/one.txt", b"2")
        self.page.reload()
        self.page.get_by_role("row", name="family/one.txt").get_by_role("button", name="Restore").click()
        expect(self.page.get_by_label("Restore it as")).to_have_value("one (restored).txt")
        self.answer("Restore it as", "first.txt", "Restore")
        self.sees("#toast", "family/first.txt restored")
        before |= {"family/one.txt": b"2", "family/first.txt": b"1"}

        self.dfs("rm", "-r", "family/")
        self.page.reload()
        self.sees("tbody", "8 files")
        self.look("deleted-bucket")
        self.press("Restore")
        self.sees("#toast", "8 files restored")
        self.assertTrue(self.stored() == before)

    def as_reader(self):
        self.client.delete_object(Bucket="family", Key="recipes.md")
        self.sign_in_as("anna", "family/:read,list")
        self.sees("h1", "Files / family")  # and not the page of the former user
        self.press("Deleted", "link")
        self.sees("main", "Nothing to restore.")

        history = {"Effect": "Allow", "Action": "dfs:GetHistory", "Resource": "*"}
        (document := Path(self.folder, "history.json")).write_text(json.dumps({"Statement": [history]}))
        self.dfs("user", "policy", "history", "--file", str(document))
        self.dfs("user", "change", "anna", "--policy", "history")
        self.page.reload()
        self.page.get_by_role("row", name="recipes.md").first.get_by_role("link").click()
        self.sees("table", "recipes.mddeleted since")
        self.press("Choose recipes.md", "checkbox")
        self.press("Choose photos/", "checkbox")
        chosen = {name.removeprefix("family/"): FAMILY[name] for name in FAMILY if re.search("photos|recipes", name)}
        self.assertTrue(self.unzipped("Download") == chosen)
        expect(self.page.get_by_role("button", name="Restore")).to_have_count(0)
        self.look("past-reader")


class BucketTests(FamilyCase):
    def rules(self):
        found = self.client.get_bucket_lifecycle_configuration(Bucket="family")["Rules"]
        return {rule["ID"]: (rule["Status"], rule.get("Expiration", {}).get("Days")) for rule in found}

    def test_rules_and_removal(self):
        """One rule of several is changed or removed.  Delete and Undo keep the rest, and end public access."""
        self.open_family(3)
        self.dfs("versioning", "family", "--enable")
        self.dfs("public", "family", "--allow", "read")
        rules = [
            {"ID": "paused", "Status": "Disabled", "Expiration": {"Days": 1}},
            {"ID": "newest", "Status": "Enabled", "NoncurrentVersionExpiration": {"NewerNoncurrentVersions": 3}},
            {"ID": "year", "Status": "Enabled", "Expiration": {"Days": 365}},
        ]
        whole = {"Rules": [{"Filter": {"Prefix": ""}, **rule} for rule in rules]}
        self.client.put_bucket_lifecycle_configuration(Bucket="family", LifecycleConfiguration=whole)
        self.visit("files/family/")
        self.press("Bucket settings", "link")
        expiry = self.page.get_by_role("region", name="Expiry")
        expect(expiry).to_contain_text("older versions are erased, the newest 3 older versions stay")
        expiry.get_by_role("button", name="Change").first.click()
        self.page.get_by_role("spinbutton").first.fill("2")
        self.press("Save")
        expect(expiry).to_contain_text("deleted after 2 days (switched off)")
        expiry.get_by_role("button", name="Remove").nth(1).click()
        expect(expiry).not_to_contain_text("newest")
        left = {"paused": ("Disabled", 2), "year": ("Enabled", 365)}
        self.assertEqual(self.rules(), left)

        self.visit("files/")
        self.press("Choose family/", "checkbox")
        self.press("Delete")
        self.sees("dialog", "settings are deleted with it")
        self.press("Delete")
        self.sees("#toast", "deleted")
        self.assertIn("no file of family/ expires", self.dfs("expire", "family"))
        self.press("Undo")
        self.until(lambda: "365" in self.dfs("expire", "family"), "the rules")
        self.assertEqual((self.stored() == FAMILY, self.rules()), (True, left))
        self.assertIn("nothing is public", self.dfs("public"))
        self.search_further()

    def search_further(self):
        """The first answer is made up, since a real one needs 20,000 versions."""
        self.client.delete_object(Bucket="family", Key="recipes.md")
        stopped = {"entries": [], "more": True, "stopped_at": "family/c"}
        self.page.route("**/api/deleted?*", lambda route: route.fulfill(json=stopped), times=1)
        self.press("Deleted", "link")
        self.sees("main", "searched only up to family/c")
        self.press("Search further")
        self.sees("tbody", "recipes.md")
        expect(self.page.locator("main")).not_to_contain_text("searched only")


class MirrorTests(FamilyCase):
    def shows(self, text):
        """The page does not follow a mirror by itself, so it is loaded until it says this."""

        def is_shown():
            self.page.reload()
            return text in self.page.get_by_role("region", name="Mirror").inner_text()

        self.until(is_shown, text)

    def test_lag_and_held_deletes(self):
        """The settings show that a mirror is behind. Deletes that it holds back wait for an admin's answer."""
        self.open_family(3)
        login = Path(self.folder, "copier.login")
        login.touch(0o600)
        login.write_text(self.document("user", "add", "copier", "--allow", "family/:read,list")["login"])
        self.dfs("mirror", "add", "offsite", "family", "--user", "copier", "--alarm-after", "1s")
        one_round = ("mirror", "run", "offsite", "dfs:copy", "--from", str(login), "--once")
        self.dfs(*one_round)
        self.visit("settings/family/")
        self.shows("offsite is up to date")
        self.dfs("rm", *FAMILY)
        self.shows("behind")
        self.dfs(*one_round, code=1)
        self.shows("5 deletes held back")
        self.look("mirror-held")
        self.press("Delete there too")
        self.sees("dialog", "may hold the last copy")
        self.press("Cancel")
        self.dfs(*one_round, code=1)
        self.assertIn("copy/recipes.md", self.stored("copy"))
        self.press("Delete there too")
        self.sees("dialog", "This deletes 5 files at the target")
        self.press("Delete there too")
        expect(self.page.locator("dialog")).to_have_count(0)
        self.dfs(*one_round)
        self.assertNotIn("copy/recipes.md", self.stored("copy"))
        self.shows("This bucket is backed up.")

        # A target that fails is not called current, although no change waits.
        self.dfs("put", "-f", str(login), "copy/.dfs-mirror.json")
        self.dfs(*one_round, code=6)
        self.shows("The backup of this bucket is failing.")
        self.visit("")
        self.sees(".mirrors", "offsite is failing")


class DamageTests(FamilyCase):
    def test_dead_disk(self):
        """While a disk is healed a file shows its missing copy; a ZIP with a lost file is a failed download."""
        self.open_served("1", "2", "3", "4", DFS_MOVE_RATE="256KiB")
        self.dfs("redundancy", "/", "3", "--yes")
        self.upload(self.local("film", 20 << 20), "films/a.mkv", "--chunk-size", "256KiB")
        self.upload(self.local("scrap", 1 << 20), "films/z.tmp", "--replication", "1")
        self.unplug(*self.disks(self.document("stat", "films/z.tmp")["chunks"][0]["replicas"][0]["node"][-1]))
        self.until(lambda: "dead" in self.dfs("node", "list"), "a dead disk")
        self.visit("files/films/")
        self.open_file("a.mkv")
        self.sees(".pane dl", "2 of 3, spread over")
        self.sees(".pane dl", "Survives no lost disk.")
        self.look("healing-file")
        self.open_file("z.tmp")
        self.sees(".pane dl", "0 of 1Too few are left to read it now.")
        self.look("lost-file")
        self.assertIsNotNone(self.saved("Download as ZIP").failure())


class SettingsTests(FamilyCase):
    def test_settings(self):
        """Each setting is changed on the page and seen by the commands; a user without the rights only sees them."""
        self.open_family(6)
        self.dfs("redundancy", "/", "3", "--yes")
        self.make_public()
        self.press("Bucket settings", "link")
        self.sees("h1", "Files / family / Settings")
        self.look("settings-new")
        self.redundancy()
        self.history()
        self.protection()
        self.mirror()
        self.shards()
        self.as_reader()

    def test_inherited_history(self):
        """The page says what a bucket inherits and where it differs, and leads back to the default."""
        self.open_served("disk")
        self.dfs("history", "set", "/", "--keep", "30d")
        self.dfs("snapshot", "schedule", "/", "--every", "1d", "--count", "7")
        self.dfs("mkdir", "family")
        self.visit("settings/family/")
        self.says("History", "Every change is kept for 30 days.This is the default of all buckets")
        self.says("Snapshots", "One every day; the last 7 are kept.")
        self.says("Snapshots", "This is the default of all buckets")

        self.press_in("History", "Change")
        self.sees("dialog", "no longer follows the default")
        self.page.get_by_role("spinbutton").fill("90")
        self.look("window-inherited")
        self.press("Save")
        self.says("History", "kept for 90 days.This bucket does not follow the default of all buckets (30 days).")
        self.press_in("Snapshots", "Remove")
        self.says("Snapshots", "No schedule.This bucket does not follow the default of all buckets (the last 7, one")
        self.look("settings-not-inherited")

        self.press_in("Snapshots", "Use the default")
        self.says("Snapshots", "This is the default of all buckets")
        self.press_in("History", "Use the default")
        self.press("Keep less")
        self.says("History", "Every change is kept for 30 days.This is the default of all buckets")
        self.assertEqual(self.document("history", "show", "family")["inherited"], {"keep": True, "schedules": True})

    def press_in(self, section, name):
        self.page.get_by_role("region", name=section).get_by_role("button", name=name, exact=True).click()

    def says(self, section, text):
        expect(self.page.get_by_role("region", name=section)).to_contain_text(text)

    def fetch(self, address):
        try:
            with build_opener(ProxyHandler({})).open(address) as response:
                return response.read()
        except HTTPError as error:
            error.close()
            return error.code

    def make_public(self):
        self.visit("files/family/photos/")
        self.press(f"{MARKUP}/", "link")
        self.sees("table", "été.txt")
        self.press("Make public")
        self.sees("dialog", "Download files")
        self.press("Make public")
        self.sees("dialog", "cannot be made public")
        self.page.get_by_role("textbox").fill("family/photos")
        self.press("Make public")
        self.sees("dialog", "family/photos/ is public")
        self.look("made-public")
        self.press("Done")
        self.open_file("été.txt")
        address = self.page.inner_text(".pane code")
        self.assertEqual(self.fetch(address), b"summer")
        self.look("public-file")
        self.press("Make private")
        self.sees("#toast", "private again")
        self.assertEqual(self.fetch(address), 403)
        self.press("family", "link")
        self.press("Choose photos/", "checkbox")
        self.press("Make public")
        self.look("make-public")
        self.press("Make public")
        self.press("Done")
        self.sees("table", "photos/public")
        self.page.wait_for_selector("dialog", state="detached")  # or the key goes to the dialog
        self.page.keyboard.press("Escape")
        self.look("partly-public")

    def redundancy(self):
        self.press_in("Redundancy", "Change")
        self.page.get_by_label("1 copy").check()
        self.look("schemes")
        self.press("Save")
        self.sees("dialog", "With 1 copy they survive no lost server.")
        self.look("lower")
        self.press("Cancel")
        self.assertEqual(self.document("redundancy", "family")["folders"][0]["scheme"], "3")
        self.page.get_by_label("Erasure code 4+2").check()
        self.press("Save")
        self.says("Redundancy", "Erasure code 4+2Survives no lost disk")
        self.says("Redundancy", "Some servers share a disk")
        self.says("Redundancy", "1.5× the space")

    def history(self):
        self.press_in("History", "Change")
        self.page.get_by_role("spinbutton").fill("30")
        self.look("window")
        self.press("Save")
        self.says("History", "Every change is kept for 30 days.")
        self.press_in("Snapshots", "Take one")
        self.answer("Name", SNAPSHOT, "Take it")
        self.says("Snapshots", SNAPSHOT)
        self.press_in("Snapshots", "Schedule")
        self.press("Save")
        self.says("Snapshots", "One every day; the last 30 are kept.")
        self.press_in("Snapshots", "Schedule")
        self.answer("Keep the last", "90", "Save")
        self.press("Change it")
        self.says("Snapshots", "the last 90 are kept.")
        self.press_in("Snapshots", "Change")
        expect(self.page.get_by_label("Keep the last")).to_have_value("90")
        self.press("Cancel")
        shown = self.document("history", "show", "family")
        self.assertEqual((shown["keep_seconds"], len(shown["schedules"])), (30 * 86400, 1))

    def protection(self):
        self.press_in("Versioning", "Turn on")
        self.press("Turn on")
        self.says("Versioning", "On.")
        self.press_in("Lock", "Turn on")
        self.look("lock")
        self.press("Save")
        self.sees("dialog", "for good")
        self.press("Lock")
        self.says("Lock", "in governance mode for 30 days")
        self.press_in("Quota", "Change")
        self.answer("At most", "lots", "Save")
        self.sees("dialog", "is not a size")
        self.answer("At most", "10 MiB", "Save")
        self.says("Quota", "of 10.0\xa0MiB used")
        self.press_in("Expiry", "Add a rule")
        self.page.get_by_label("In the folder").fill("family/<u>logs")
        self.page.get_by_role("spinbutton").first.fill("14")
        self.look("expiry")
        self.press("Save")
        self.says("Expiry", "In family/<u>logs/ files are deleted after 14 days.")
        self.assertEqual(self.document("expire", "family")["after_ms"], 14 * 86_400_000)
        self.press_in("Expiry", "Add a rule")
        self.page.get_by_role("spinbutton").first.fill("2")
        self.page.get_by_label("Only if larger").fill("1 MiB")
        self.answer("Only with these tags", "kind=<u>draft", "Save")
        self.says("Expiry", "after 2 days, if they are tagged kind=<u>draft and larger than 1")
        self.press_in("Other sites (CORS)", "Change")
        self.answer("Sites, as in", "app.example", "Save")
        self.sees("dialog", "is not an origin")
        self.answer("Sites, as in", "https://App.example/", "Save")
        self.says("Other sites (CORS)", "Pages of https://app.example may GET")
        self.assertEqual(self.document("cors", "family")["origins"], ["https://app.example"])
        self.press_in("Other sites (CORS)", "Turn off")
        self.says("Other sites (CORS)", "cannot use this bucket")

    def mirror(self):
        self.says("Mirror", "This bucket has no backup.")
        self.press_in("Mirror", "Add a mirror")
        self.press("Add")
        self.says("Mirror", "dfs mirror run offsite")
        self.press_in("Mirror", "Needs no backup")
        self.says("Mirror", "marked as needing no backup")
        self.look("settings")

    def shards(self):
        self.put("family/photos/beach.raw", FAMILY["family/photos/beach.raw"])
        self.until(lambda: "4+2" in self.dfs("stat", "family/photos/beach.raw"), "the shards")
        self.visit("files/family/photos/")
        self.open_file("beach.raw")
        self.sees(".pane dl", "6 of 6 (4+2), on 6 serversSurvives no lost disk.")
        self.sees(".pane dl", "Some of them lie on the same disk")
        self.sees(".pane dl", "governance until")
        self.look("shards")
        self.unplug(*self.disks("6"))
        self.until(lambda: "dead" in self.dfs("node", "list"), "a dead disk")
        self.open_file("beach.raw")
        self.sees(".pane dl", "5 of 6 (4+2), on 5 serversSurvives no lost disk.")
        self.look("shards-dead")
        self.press("Close")
        self.press("Bucket settings", "link")
        self.says("Redundancy", "only 5 are in service")
        self.look("settings-dead")

    def as_reader(self):
        self.sign_in_as("anna", "family/:read,list")
        self.press("Bucket settings", "link")
        self.says("Redundancy", "Erasure code 4+2")
        self.says("Public access", "Ask an admin to change this, or for the right manage.")
        self.assertEqual(self.page.locator("main button").all_inner_texts(), [])
        self.look("settings-reader")
