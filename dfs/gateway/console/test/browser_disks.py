"""The Disks page, in Chromium."""

import re
import subprocess
from pathlib import Path

from playwright.sync_api import expect

from dfs.gateway.console.test.chromium import BrowserCase

ODD = "<u>d&amp; 'x'"
HARDWARE = "<u>WDC WD120EFBX-68B0EN0, serial 5QG4KXYZ"
MIB = 1 << 20


class DisksTests(BrowserCase):
    def cell(self, number, title):
        return self.page.locator(f'tr[data-name="m1-{number}"] [data-title="{title}"]')

    def rot(self, disk):
        """Flip a bit in the film on a disk."""
        (victim,) = (each for each in Path(disk).rglob("*") if each.is_file() and self.chunk_id in each.name)
        with victim.open("r+b") as file:
            file.seek(300_000)
            byte = file.read(1)
            file.seek(300_000)
            file.write(bytes([byte[0] ^ 0x10]))

    def test_disks(self):
        """A scrub finds a damaged copy, and its disk shows it as repaired.  A failed disk says so, and why."""
        paths = self.drives("disk1", "disk2", ODD)
        self.dir = paths[0]  # without --any-folder, which would take an empty mount point for a new disk
        self.serving(self.start(["--address", self.address(1), "--name", "m1", *paths], DFS_SCRUB_PERIOD="5s"))
        self.dfs("redundancy", "box", "3")
        self.upload(self.local("film", 2 * MIB), "box/film")
        self.chunk_id = self.document("stat", "--name", "box/film")["chunks"][0]["id"]
        self.open_console(self.gateway_url)
        self.press("Disks", "link")
        for number, path in enumerate(paths, 1):
            self.sees(f'tr[data-name="m1-{number}"] th', f"{path} on m1")
            expect(self.cell(number, "State")).to_have_text("working")
            expect(self.cell(number, "Space")).to_have_text(re.compile(r"2\.\d\sMiB used.*\d\d\d\.\d\sMiB free"))
            expect(self.cell(number, "Errors")).to_have_text(re.compile(r"^0since \d"))
            expect(self.cell(number, "Damaged copies")).to_have_text("0")
            expect(self.cell(number, "Last scrub ended")).to_have_text(re.compile(r"20\d\d, \d\d:\d\d"))
            expect(self.cell(number, "Sync time")).to_have_text(re.compile(r"^[\d.]+ m?s$"))

        self.rot(paths[1])
        expect(self.cell(2, "Damaged copies")).to_have_text("1all repaired")
        expect(self.cell(1, "Damaged copies")).to_have_text("0")
        self.name_the_models()
        self.look("disk-table")

        subprocess.run(["umount", "--lazy", paths[2]], check=True)
        expect(self.cell(3, "State")).to_have_text(re.compile(r"^(failed|missing)"))
        expect(self.cell(3, "Space")).to_have_text("not known")
        self.sees("main > * > p.error", "No file is lost.")
        self.look("disk-table-failed")
        self.page.unroute_all(behavior="ignoreErrors")
        self.press("See what to do", "link")
        self.sees(".advice >> nth=0", "mount an empty disk")

    def name_the_models(self):
        """A file system in memory has no model, so the gateway's answer is given one."""
        self.sees("tbody th", "model not known")

        def with_models(route):
            answer = route.fetch().json()
            for disk in answer["picture"]["disks"]:
                disk["hardware"] = HARDWARE
            route.fulfill(json=answer)

        self.page.route("**/api/health?*", with_models)
        self.sees("tbody th", HARDWARE)
