"""Pictures and videos, long folders, and how an upload ends, in Chromium."""

import re
from pathlib import Path

from playwright.sync_api import expect

from dfs.gateway.console.test.browser_links import SHARE, VIDEO
from dfs.gateway.console.test.chromium import BrowserCase

PHOTOS = [f"PXL_20270108_1845{second}123.PORTRAIT.ORIGINAL.png" for second in (10, 20, 30)]
UPLOAD = "**/api/file?*"
PHONE = {"width": 360, "height": 700}
DESK = {"width": 1200, "height": 700}
HOLD_READING = """() => {
    const create = DataTransferItem.prototype.webkitGetAsEntry;
    DataTransferItem.prototype.webkitGetAsEntry = function () {
        DataTransferItem.prototype.webkitGetAsEntry = create;
        const entry = create.call(this), reader = entry.createReader();
        const readEntries = (...callbacks) => (window.readOn = () => reader.readEntries(...callbacks));
        return Object.assign(entry, { createReader: () => ({ readEntries }) });
    };
}"""
"""Makes the next dropped folder as slow to read as one on a sleeping disk."""


class PhotoTests(BrowserCase):
    def test_family_folder(self):
        """Photos are uploaded and browsed, a long folder is worked in, and each upload tells how it has ended."""
        self.open_served("disk")
        self.dfs("mkdir", "family")
        self.page.goto(f"{self.url}/_console/#/files/family/")
        self.sees("main", "Nothing is here yet")
        photo = self.page.screenshot()
        self.drag(dict.fromkeys(PHOTOS, photo) | {"notes.txt": b"rain\n" * 99, "walk.webm": VIDEO, "zoo.jpg": b"torn"})
        self.sees("#uploads h2", "6 files stored")
        self.sees("main", "6 entries")

        self.list_on_a_phone()
        self.browse_on_a_phone()
        self.browse_by_keys()
        self.cancel_reading()
        self.cancel_upload()
        self.long_folder()
        self.drop_elsewhere()
        self.dead_link()

    def box(self, where):
        return self.page.locator(where).last.bounding_box()

    def swipe(self, right, down=0):
        session = self.page.context.new_cdp_session(self.page)
        start, end = {"x": 180, "y": 300}, {"x": 180 + right, "y": 300 + down}
        for kind, points in ("touchStart", [start]), ("touchMove", [end]), ("touchEnd", []):
            session.send("Input.dispatchTouchEvent", {"type": kind, "touchPoints": points})

    def list_on_a_phone(self):
        """A row has its date and its whole name, and the finished tray lies above the page."""
        self.look("photos")
        self.page.set_viewport_size(PHONE)
        row = self.page.get_by_role("row", name=PHOTOS[0])
        expect(row.get_by_text(re.compile(r" 20\d\d, "))).to_be_visible()
        is_cut = "(row) => [...row.querySelectorAll('.name *')].some((part) => part.scrollWidth > part.clientWidth)"
        self.assertFalse(row.evaluate(is_cut))
        tray = self.box("#uploads")
        self.assertLessEqual(tray["y"] + tray["height"], self.box("main")["y"])
        self.press("Close")

    def browse_on_a_phone(self):
        """A sideways swipe steps.  Back closes the viewer, also above a pane, and leaves the folder only after that."""
        page = self.page
        page.get_by_title(PHOTOS[0]).click()
        expect(page.get_by_role("img", name=PHOTOS[0])).to_have_js_property("naturalWidth", 1200)
        self.assertEqual(self.box(".viewer"), {"x": 0, "y": 0} | PHONE)
        for right, down, place in (-120, 0, "2 of 5"), (-60, 200, "2 of 5"), (-120, 0, "3 of 5"), (120, 0, "2 of 5"):
            self.swipe(right, down)
            self.sees(".viewer [role=status]", place)
        page.set_viewport_size({"width": 700, "height": 300})  # on its side
        self.assertEqual(self.box(".stage")["height"], 300)
        for name in "Close", "Next":
            expect(page.get_by_role("button", name=name)).to_be_in_viewport(ratio=1)
        page.set_viewport_size(PHONE)
        page.go_back()
        expect(page.get_by_role("button", name=PHOTOS[1])).to_be_focused()

        page.keyboard.press("Enter")
        self.press("Details")
        self.press("Fill the screen")
        self.press("Next")
        page.go_back()
        self.sees(".pane h2", PHOTOS[2])
        page.go_back()
        expect(page.locator(".pane, .viewer")).to_have_count(0)
        self.sees("h1", "Files / family")
        page.set_viewport_size(DESK)

    def browse_by_keys(self):
        """The arrows skip other files and stop at the ends.  A file that cannot be shown says so."""
        page = self.page
        page.get_by_title(PHOTOS[2]).click()
        self.look("viewer")
        page.keyboard.press("ArrowRight")
        page.wait_for_function("() => document.querySelector('.viewer video')?.videoWidth")
        for _ in range(2):
            page.keyboard.press("ArrowRight")
            self.sees(".viewer", re.compile("zoo.jpg5 of 5.*cannot show this file"))
        expect(page.get_by_role("button", name="Next")).to_be_disabled()
        page.keyboard.press("ArrowLeft")
        page.keyboard.press("Escape")
        expect(page.get_by_role("button", name="walk.webm")).to_be_focused()
        self.assertIsNone(page.evaluate("history.state"))

    def cancel_reading(self):
        self.page.evaluate(HOLD_READING)
        self.drag({"slow/a": b"a"})
        self.sees("#uploads h2", "Reading what was dropped")
        self.press("Cancel")
        self.sees("#toast", "Nothing of the dropped folder was stored")
        self.page.evaluate("readOn()")
        expect(self.page.locator("#uploads")).to_be_hidden()

    def cancel_upload(self):
        """Small files that were on their way count as stored, a large one is broken off, and the upload can go on."""
        held = []
        self.page.route(UPLOAD, lambda each: held.append(each))
        with self.page.expect_request(lambda each: each.method == "PUT" and "%2F0.txt" in each.url):
            self.drag({f"scans/{number}.txt": b"scan" if number else bytes(3 << 20) for number in range(40)})
        self.sees("#uploads h2", "Uploading")
        self.press("Cancel")
        self.sees("#uploads h2", "Cancelling")
        self.page.unroute(UPLOAD)  # lets them through
        self.sees("#uploads h2", "2 of 40 files stored")
        self.page.get_by_text("Cancelled, and not stored: 38").click()
        self.look("cancelled")
        listed = self.s3(self.url).list_objects_v2(Bucket="family", Prefix="s")["Contents"]
        named = self.page.locator("#uploads details:not([open]) bdi").all_text_contents()
        self.assertCountEqual(named, [f"family/{each['Key']}" for each in listed])
        self.press("Upload the rest")
        self.sees("#uploads h2", re.compile("^40 files stored"))
        self.press("Close")

        self.page.route(UPLOAD, lambda each: held.append(each))
        self.drag({"unanswered.txt": b"a"})
        for title in "Uploading", "Cancelling":
            self.sees("#uploads h2", title)
            self.press("Cancel")
        self.sees("#uploads", "it may have been stored")
        self.page.unroute(UPLOAD)
        self.press("Close")

    def long_folder(self):
        """Shift-click chooses a range or gives it up.  The actions, and the end of a high pane, can be reached."""
        page = self.page
        self.press("scans/", "link")
        self.press("Choose 30.txt", "checkbox")
        for name, chosen in ("39.txt", "10 chosen"), ("36.txt", "6 chosen"):
            page.get_by_label(f"Choose {name}").click(modifiers=["Shift"])
            self.sees(".selection", chosen)
        expect(page.locator("h1")).not_to_be_in_viewport()
        expect(page.get_by_role("button", name="Delete")).to_be_in_viewport(ratio=1)

        page.set_viewport_size(DESK | {"height": 250})
        page.get_by_title("20.txt").click()
        self.sees(".pane pre", "scan")
        page.locator(".pane").evaluate("(pane) => pane.scrollTo(0, pane.scrollHeight)")
        expect(page.locator(".pane pre")).to_be_in_viewport(ratio=1)
        page.set_viewport_size(DESK)

    def drop_elsewhere(self):
        """A search stores a drop in its folder, but not beside a folder of that name.  The past refuses it."""
        self.page.goto(f"{self.url}/_console/#/search/family/?text=tax")
        self.sees("main", "No name has this text")
        Path(self.folder, "scans").rename(Path(self.folder, "scanned"))
        self.drag({"tax.txt": b"due", "scans": b"a file"})
        self.sees("table", "tax.txt")
        self.sees("#uploads", re.compile("1 of 2 files stored.*family/scans A folder has this name"))
        self.press("Close")

        self.page.goto(f"{self.url}/_console/#/files/family/?at=now")
        self.sees("main", "Restore this folder")
        expect(self.page.get_by_text("Comparing with now")).to_have_count(0)  # its end replaces the rows
        self.drag({"late.txt": b""})
        self.sees("#toast", "Nothing can be stored in the past")

    def dead_link(self):
        link = self.page.evaluate(SHARE, "family/tax.txt")
        self.dfs("rm", "family/tax.txt")
        phone = self.page.context.browser.new_page(viewport=PHONE, is_mobile=True)
        self.assertEqual(phone.goto(link).status, 404)
        expect(phone.locator("main")).to_contain_text("deleted or replaced")
        self.assertEqual(phone.evaluate("innerWidth"), PHONE["width"])
        self.page.goto(link)
        self.look("dead-link")
