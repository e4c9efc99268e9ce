"""The Safety page, in Chromium."""

import re
import subprocess
from pathlib import Path

from playwright.sync_api import expect

from dfs.gateway.console.test.chromium import MARKUP, BrowserCase

ODD = "<u>d&amp; 'x'"


class SafetyTests(BrowserCase):
    def disk(self, name):
        return self.page.locator(f'.disk[data-name="{name}"]')

    def shows_lines(self, *captions):
        expect(self.page.locator(".lines small")).to_have_text(list(captions))

    def store(self, folder, files, size, *flags):
        Path(self.folder, folder).mkdir()
        for number in range(files):
            self.local(f"{folder}/{number}", size)
        self.dfs("put", "-r", folder, *flags)

    def test_one_disk(self):
        """One disk is drawn as one line and is not called safe. A mirror shows its lag. A user lands in her folder."""
        self.open_served(ODD)
        self.sees("h1", "Nothing is stored yet.")
        self.look("one-disk-empty")
        self.store("photos", 3, 100_000)
        self.sees("h1", "All files are on one disk.")
        self.shows_lines("can be read")
        self.sees(".legend", "3 with 1 copy")
        self.sees(".disk", self.dir)
        self.sees(".advice >> nth=0", "Add a second disk")
        self.disk("m1-1").click()
        self.sees(".supposed", f"Without {self.dir} on m1, 3 files would be lost.")
        self.sees(".supposed", "No disk would be left")
        self.press("Back to now")

        self.upload(self.local("note", 10), f"{ODD}/{MARKUP}")
        self.dfs("mirror", "add", "attic", "photos")
        self.sees(".mirrors", "attic is in its first round")
        self.sees(".no-backup", "photos/")
        self.dfs("mirror", "add", "secret", ODD, "--alarm-after", "1s")
        self.sees(".mirrors", re.compile(r"secret is [\d.]+ s behind"))
        self.sees(".mirrors", ODD)
        self.sees(".alarms", "The mirror secret has not finished")
        expect(self.page.locator(".verdict").get_by_role("img")).to_be_visible()
        self.look("one-disk")
        self.sign_in_as("anna", "photos/:all")
        self.sees("h1", "Files / photos")
        expect(self.page.locator("nav a")).to_have_text(["Files", "Deleted"])
        expect(self.page.locator("main")).not_to_contain_text("Make public")
        health = self.page.evaluate("fetch('api/health').then((answer) => answer.text())")
        self.assertNotRegex(health, f"secret|{re.escape(self.folder)}")
        self.look("one-disk-user")
        self.press("Files", "link")
        self.sees("tr:has-text('photos/')", "293.0\xa0KiB")
        self.look("buckets")

    def test_disks_of_one_machine(self):
        """Coded, copied and single files are counted as fsck does. A disk that dies is marked until it is replaced."""
        paths = self.drives("disk1", "disk2", ODD, "disk4")
        self.dir = paths[0]  # without --any-folder, which would take an empty mount point for a new disk
        self.serving(self.start(["--address", self.address(1), "--name", "m1", *paths], DFS_TRASH="0"))
        self.open_console(f"http://{self.address(1)}:9000")
        self.sees(".verdict", "They get the erasure code 2+2")
        self.sees(".verdict", re.compile(r"free space for about 1\.[5-9] GiB"))
        self.dfs("redundancy", "documents", "3")
        self.store("films", 12, 5 << 20, "--chunk-size", "4MiB")
        self.store("documents", 10, 100_000)
        self.sees(".legend", "24 coded 2+2")
        self.sees("h1", "Every file survives the loss of any two disks.")
        self.shows_lines("can be read", "survives one lost disk", "survives two lost disks")
        expect(self.page.locator(".disk > b > .tail")).to_have_text(sorted(paths))
        for number, path in enumerate(paths, 1):
            expect(self.disk(f"m1-{number}")).to_contain_text(path)
            expect(self.disk(f"m1-{number}")).to_contain_text(re.compile(r"MiB of \d\d\d\.\d\sMiB"))
        expect(self.page.locator(".sign")).to_have_count(0)
        self.look("disks")

        self.store("scratch", 8, 1000, "--replication", "1")
        self.sees("h1", "7.8 KiB of files would not survive a lost disk.")
        expect(self.page.locator(".legend > :has(b)")).to_have_text(
            ["24 coded 2+2", "10 with 3 copies", "8 with 1 copy"]
        )
        self.look("mixed")
        self.dfs("rm", "-r", "scratch")
        self.sees("h1", "Every file survives the loss of any two disks.")
        self.assertEqual(self.document("fsck")["summary"]["chunks"], 34)
        self.lose_and_replace(paths[2])

    def lose_and_replace(self, path):
        subprocess.run(["umount", "--lazy", path], check=True)
        self.sees(".verdict", "Some files lack a shard or copy. Healing waits for another disk.")
        self.sees("h1", f"{path} on m1 has failed. No file is lost.")
        expect(self.page.locator(".verdict.problem").get_by_role("img", name="Problem")).to_be_visible()
        expect(self.page.locator("#mark").get_by_role("img", name="Problem")).to_be_visible()
        self.sees(".aside", "postponed (too few disks: 2+2 needs 4 working disks")
        self.sees(".legend", "24 with 3 of 4 shards")
        expect(self.page.locator(".disk.lost")).to_have_attribute("data-name", "m1-3")
        self.sees(".advice >> nth=0", f"mount an empty disk at {path}.")
        expect(self.page.locator("main")).not_to_contain_text(re.compile("systemctl|cluster up|start m1"))
        self.look("dead-disk")
        self.drives(ODD)
        self.sees("h1", "Every file survives the loss of any two disks.")
        expect(self.page.locator(".disk")).to_have_count(4)

    def test_alarm(self):
        """A disk that takes no writes is the headline, and that marks its disk, and no other."""
        _, path, _ = self.drives("a", ODD, "c")
        self.open_served("a", ODD, "c")
        self.store("documents", 3, 1000)
        subprocess.run(["chattr", "+i", f"{path}/chunks", f"{path}/chunks/probe"], check=True)
        self.sees("h1", f"{path} on m1 takes no more writes.")
        expect(self.page.locator(".disk.alarmed")).to_have_attribute("data-name", "m1-2")
        self.look("alarm")

    def test_machines(self):
        """Each machine has its caption under its disks, and can be supposed lost. One that is off is named."""
        self.drives("a1", "a2", "b1", "b2", "c1", "c2")
        self.open_served("a1", "a2")
        self.serve(2, self.disks("b1", "b2"), "--join", self.dfs("invite").strip())
        third = self.serve(3, self.disks("c1", "c2"), "--join", self.dfs("invite").strip())
        self.dir = self.disks("a1")[0]
        self.until(lambda: self.seats() == ["m1-1", "m2-1", "m3-1"], "a member on each machine")
        self.store("photos", 20, 1 << 20)
        self.sees("h1", "Every file survives the loss of any two disks or two machines.")
        self.look("machines")
        self.page.locator(".caption", has_text="m2").click()
        self.sees(".supposed", "Without m2, no file would be lost.")
        self.sees(".legend", "20 with 2 of 3 copies")
        self.page.locator(".caption", has_text="m1").click()
        self.sees(".supposed", "20 files would not survive a further loss.")
        self.sees(".supposed", "The cluster would stop")
        self.look("machines-what-if")
        self.press("Back to now")

        self.power_off(third)
        self.sees("h1", "The machine m3 does not answer. No file is lost.")
        expect(self.page.locator(".disk.lost")).to_have_count(2)
        self.sees(".advice >> nth=0", "Check that m3 can be reached, and that dfs serve runs there.")
        caption = self.page.locator(".caption", has_text="does not answer")
        expect(caption).to_contain_text("m3")
        self.assertEqual(caption.bounding_box()["x"], self.disk("m3-1").bounding_box()["x"])
        self.look("dead-machine")

    def test_healing(self):
        """With a disk gone the page counts down what heals.  Without its members it shows the last that it knew."""
        self.open_served(*"12345", DFS_MOVE_RATE="512KiB")
        self.dfs("redundancy", "/", "3", "--yes")
        self.upload(self.local("film", 12 << 20), "films/one", "--chunk-size", "128KiB")
        self.sees("h1", "All files are on one disk.")
        self.sees(".legend", "96 with 3 copies")
        self.look("safe")
        chunks = self.document("stat", "films/one")["chunks"]
        held = sum(replica["node"] == "m1-4" for chunk in chunks for replica in chunk["replicas"])
        self.page.click("[name=m1-4]")
        self.sees("main", "/4 on m1, no file would be lost")
        self.sees(".legend", f"{held} with 2 of 3 copies")
        self.look("what-if")
        self.press("Away for an hour")
        self.sees("dialog", "may be away")
        self.press("Away for an hour")
        self.sees("h1", "is in maintenance.")
        self.dfs("node", "maintenance", "m1-4", "--off")

        self.unplug(*self.disks("4"))
        detail, shown = self.page.locator(".verdict > p"), []
        self.sees(".verdict", "Healed in about")
        while found := re.match(r"(\d+) chunks? lacks? a copy", detail.inner_text()):
            shown.append(int(found[1]))
            self.assertTrue(sum(each < 3 for each in self.live_copies("films/one")) <= shown[-1] <= held)
            if len(shown) == 1:
                self.sees("h1", "/4 on m1 has failed. No file is lost.")
                self.look("healing")
            expect(detail).not_to_contain_text(re.compile(f"^{found[1]} "))
        self.assertEqual((set(self.live_copies("films/one")), bool(shown)), ({3}, True))
        self.plug_in(*self.disks("4"))
        self.sees("h1", "All files are on one disk.")

        with_members = self.disks(*(name.removeprefix("m1-") for name in self.until(self.seats, "the members")))
        self.unplug(*with_members)
        self.sees("h1", "No metadata server answers.")  # the first headline lasts only until dfs serve names the cause
        self.page.reload()
        self.sees("h1", "No metadata server answers.")
        self.sees("main", "As it was on")
        self.sees(".advice >> nth=0", "dfs serve")
        self.look("away")
        self.plug_in(*with_members)
        self.sees("h1", "All files are on one disk.")
