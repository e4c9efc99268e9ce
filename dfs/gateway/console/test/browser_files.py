"""The pages for files, in Chromium."""

import os
import re
import zipfile
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from playwright.sync_api import expect

from dfs.gateway.console.test.chromium import MARKUP, BrowserCase
from dfs.gateway.test.clients import boto_client

CLIMATE = "day,room,temperature,humidity\r\n12-21,attic,14.2,61\r\n12-21,basement,12.8,70\r\n12-22,attic,13.9,62\r\n"
FILES = {
    MARKUP: b"<u>not underlined</u>",
    "climate.csv": CLIMATE.encode("utf-16"),
    "רשימת קניות.txt": b"",
    "contract.pdf": bytes(range(256)) * 40_000,
    "holiday/day 1/notes.txt": b"rain",
}


class FilesTests(BrowserCase):
    def test_form_and_public_link(self):
        """A form that boto3 makes by default uploads from the browser, and the console shows what is public."""
        self.open_served("a", "b", "c")
        login = self.document("login", "--s3")
        s3 = boto_client(self.url, (login["access_key_id"], login["secret_access_key"]), signature=None)
        s3.create_bucket(Bucket="media")
        self.dfs("public", "media/up", "--allow", "read")
        form = s3.generate_presigned_post("media", "up/${filename}")
        fields = "".join(f'<input name="{name}" value="{value}">' for name, value in form["fields"].items())
        page = self.page.context.browser.new_page()
        page.set_content(
            f'<meta charset="utf-8"><form method="post" enctype="multipart/form-data" action="{form["url"]}">{fields}'
            '<input type="file" name="file"><input type="submit" name="submit"></form>'
        )
        content = FILES["contract.pdf"]
        page.set_input_files("[type=file]", {"name": "é a.pdf", "mimeType": "application/pdf", "buffer": content})
        with page.expect_response(form["url"]) as posted:
            page.click("[type=submit]", no_wait_after=True)
        self.assertEqual(posted.value.status, 204)
        with build_opener(ProxyHandler({})).open(f"{self.url}/media/up/%C3%A9%20a.pdf") as response:
            self.assertTrue(response.read() == content)
        self.dfs("mkdir", "Pictures")
        self.press("Access", "link")
        self.sees("main", "Anyone may read in media/up/")
        self.sees("main", "S3 does not list this name")
        self.look("public")
        self.press("media/", "link")
        self.sees("h1", "Files / media")
        self.sees("main", "Anyone may read in media/up/")
        self.look("public-folder")

    def test_first_visit(self):
        """A new user makes a bucket and a key, uploads by drag and shares a link; names are text everywhere."""
        self.open_served("a", "b", "c", DFS_TRASH="7d")
        self.look("empty")
        with self.page.expect_response("**/api/login*") as used:
            self.page.goto(self.sign_in_link)
        self.assertEqual(used.value.status, 401)
        self.sees("#user", "admin")
        self.bucket_and_upload()
        self.preview_and_share()
        self.change_names()
        self.odd_tree()
        self.long_folder()
        self.keys_behind_a_dialog()
        self.rename_by_keys()
        self.move_by_keys()
        self.changed_meanwhile()
        self.on_a_phone()
        self.stop_long_work()
        self.as_another_user(self.make_key())

    def bucket_and_upload(self):
        self.press("Store a first file.", "link")
        self.press("New bucket")
        self.answer("Name", "My Family", "Create")
        self.sees("dialog", "lowercase letters")
        self.answer("Name", "family", "Create")
        self.sees("h1", "Files / family")
        self.drag(FILES)
        self.sees("#uploads h2", re.compile("^5 files stored"))
        self.sees("#uploads", MARKUP)
        self.sees("main", "5 entries")
        self.look("uploaded")
        self.assert_all_same({f"family/{name}": os.path.join(self.folder, name) for name in FILES})
        self.drag({"climate.csv": b"second"})
        self.press("Keep both")
        self.sees("table", "climate (2).csv")
        self.drag({"climate (2).csv": b"third"})
        self.press("Replace")
        self.until(lambda: self.dfs("cat", "family/climate (2).csv") == "third", "the new content")
        self.sees("#uploads h2", re.compile("^1 file stored"))
        self.press("Close")

    def preview_and_share(self):
        self.page.get_by_title("climate.csv").click()
        self.sees(".pane pre", "12-21,attic")
        self.sees(".pane", re.compile("3 of 3, on /.*/a.*/b.*/c on m1"))
        self.look("files")
        self.page.get_by_title(MARKUP).click()
        self.sees(".pane pre", "<u>not underlined</u>")
        with self.page.expect_download() as download:
            self.press("Download")
        self.assertEqual(download.value.path().read_bytes(), FILES[MARKUP])
        self.press("Share")
        self.press("Make link")
        self.sees("dialog", f"Link to {MARKUP}")
        self.look("share")
        link = self.page.inner_text("dialog code")
        with build_opener(ProxyHandler({})).open(link) as response:
            self.assertEqual(response.read(), FILES[MARKUP])
        self.press("Done")
        self.press("Share")
        self.press("End an earlier link")
        self.look("end-link")
        self.answer("The link", link, "End link")
        self.sees("#toast", "The link has ended")
        self.assertEqual(self.page.evaluate("async (link) => (await fetch(link)).status", link), 403)

    def change_names(self):
        self.press("Delete")
        self.sees("#toast", f"{MARKUP} deleted")
        self.sees("main", "5 entries")
        self.press("Undo")
        self.sees("table", MARKUP)
        self.press("Choose holiday/", "checkbox")
        self.press("Rename")
        self.answer("New name", "mistake", "Rename")
        self.sees("#toast", "holiday/ renamed to mistake/")
        self.press("Undo")
        self.sees("#toast", "mistake/ renamed to holiday/")
        self.press("Choose holiday/", "checkbox")
        self.press("Rename")
        self.answer("New name", MARKUP, "Rename")
        self.press(f"Choose {MARKUP}/", "checkbox")
        self.press("Delete")
        self.sees("dialog", "1 file, 4\xa0B")
        self.press("Delete")
        self.press("Deleted", "link")
        self.sees("table", f"family/{MARKUP}/")
        self.look("deleted")
        self.page.get_by_role("row", name="1 file").get_by_role("button").click()
        self.sees("#toast", "restored")
        for link in ("Files", "family/", f"{MARKUP}/"):
            self.press(link, "link")
        self.sees("h1", f"Files / family / {MARKUP}")
        self.sees("table", "day 1/")
        Path(self.folder, "trip", "day 2").mkdir(parents=True)
        Path(self.folder, "trip", "day 2", "note").write_text("rain")
        with self.page.expect_file_chooser() as chooser:
            self.press("Upload folder")
        chooser.value.set_files(Path(self.folder, "trip"))
        self.sees("table", "trip/")
        self.assertEqual(self.dfs("cat", f"family/{MARKUP}/trip/day 2/note"), "rain")
        self.press("Close")

    def odd_tree(self):
        """Empty folders and dates are kept.  Names in Latin-1 and a link stop nothing, and the tray tells of them."""
        tree = Path(self.folder, "odd")
        for folder in "empty", os.fsdecode(b"d\xe9"):
            (tree / folder).mkdir(parents=True)
        (tree / os.fsdecode(b"caf\xe9.txt")).touch()
        (tree / "link").symlink_to("old")
        (tree / "a:b").touch()
        os.utime(tree / "a:b", (1_000_036_800, 1_000_036_800))
        self.drag({"odd/a": b"a"})
        self.sees("#uploads h2", "3 of 5 entries stored")
        self.sees("#uploads", re.compile("odd/\ufffd is left out.*symbolic links"))
        self.look("odd-tree")
        self.press("Close")
        self.press("odd/", "link")
        self.sees("table", "empty/")
        self.page.get_by_title("a:b").click()
        self.sees(".pane", re.compile("Modified.*Sept? 2001"))
        self.press("Close")
        self.press("Choose a:b", "checkbox")
        self.press("Choose a", "checkbox")
        self.press("Download")
        self.sees("#toast", "1 name is left out or changed")

    def long_folder(self):
        Path(self.folder, "many").mkdir()
        for number in range(1100):
            Path(self.folder, "many", f"{number}.txt").touch()
        self.page.screenshot(path=Path(self.folder, "many", "picture.png"))
        self.dfs("put", "-r", "many")
        self.page.goto(f"{self.url}/_console/#/files/many/")
        self.sees("main", "1,101 entries")
        self.page.get_by_title("199.txt").scroll_into_view_if_needed()
        self.sees("table", "399.txt")
        self.page.get_by_label("Find by name").fill("PICT")
        self.page.get_by_title("picture.png").click()
        self.press("Details")
        expect(self.page.locator(".pane img")).to_have_js_property("naturalWidth", 1200)

    def names(self, folder):
        return [each["Key"] for each in self.s3(self.url).list_objects_v2(Bucket=folder).get("Contents", ())]

    def keys_behind_a_dialog(self):
        """After a refusal, Delete does not reach the chosen file.  Escape and Back close the dialog."""
        keyboard = self.page.keyboard
        self.page.goto(f"{self.url}/_console/#/files/family/")
        self.press("Choose contract.pdf", "checkbox")
        keyboard.press("F2")
        self.answer("New name", "climate.csv", "Rename")
        self.sees("dialog", "already exists")
        self.page.evaluate("document.activeElement.blur()")
        keyboard.press("Delete")
        keyboard.press("Escape")
        expect(self.page.locator("dialog")).to_have_count(0)
        self.press("Rename")
        self.page.go_back()
        self.sees("h1", "Files / many")
        expect(self.page.locator("dialog")).to_have_count(0)
        self.assertIn("contract.pdf", self.names("family"))

    def rename_by_keys(self):
        """Escape does not pretend to cancel a rename that was sent.  The focus follows the file to its new row."""
        keyboard = self.page.keyboard
        self.page.go_forward()
        self.press("Choose contract.pdf", "checkbox")
        keyboard.press("F2")
        held = []
        address = "**/api/rename?*"
        self.page.route(address, lambda each: held.append(each))
        with self.page.expect_request(address):
            self.answer("New name", "agreement.pdf", "Rename")
        keyboard.press("Escape")
        expect(self.page.locator("dialog[open]")).to_have_count(1)
        self.page.unroute(address)  # lets it through
        expect(self.page.get_by_label("Choose agreement.pdf")).to_be_focused()
        keyboard.press("Control+z")
        expect(self.page.get_by_label("Choose contract.pdf")).to_be_focused()

    def move_by_keys(self):
        keyboard = self.page.keyboard
        self.press("Choose contract.pdf", "checkbox")
        keyboard.press("m")
        self.sees("dialog h3", "Into family/")
        self.look("move")
        for key in ("Tab", "Enter"):
            keyboard.press(key)
        self.sees("dialog h3", "which bucket?")
        for key in ("Tab", "Tab", "Enter"):
            keyboard.press(key)
        self.sees("dialog h3", "Into many/")
        for key in ("Tab", "Tab", "Tab", "Tab", "Enter"):
            keyboard.press(key)
        self.sees("#toast", "contract.pdf moved to many/")
        self.assertNotIn("contract.pdf", self.names("family"))
        expect(self.page.get_by_title("contract.pdf")).to_have_count(0)
        expect(self.page.locator("tbody input:focus")).to_have_count(1)
        keyboard.press("Control+z")
        self.sees("#toast", "contract.pdf moved back")
        self.sees("table", "contract.pdf")

    def changed_meanwhile(self):
        """What happened to a file behind the page's back is told, and what was deleted can be undone."""
        self.dfs("mv", "family/climate (2).csv", "family/cafe\u0301.csv")
        for name in ("climate (2).csv", "climate.csv"):
            self.press(f"Choose {name}", "checkbox")
        self.press("Delete")
        self.sees("dialog", "1 of 2 files deleted")
        self.sees("dialog", "It was moved to family/cafe\u0301.csv meanwhile.")
        self.look("left-out")
        self.press("Done")
        self.press("Undo")
        self.sees("#toast", "1 file restored")
        self.sees("table", "climate.csv")

        self.page.get_by_label("Find by name").fill(".csv")
        with self.page.expect_download() as download:
            self.press("Download these")
        with zipfile.ZipFile(download.value.path()) as archive:
            self.assertEqual(archive.namelist(), ["cafe\u0301.csv", "climate.csv"])
        self.page.get_by_label("Find by name").fill("caf\xe9")
        self.sees("main", "1 entry")
        self.dfs("rm", "family/cafe\u0301.csv")
        self.press("Download these")
        self.sees("#toast", "cannot be downloaded. It was deleted or moved")

    def on_a_phone(self):
        """Back from a file leads to its folder.  The search field and the menu's links are large enough."""
        page = self.page
        page.goto(f"{self.url}/_console/#/files/many/")
        page.set_viewport_size({"width": 360, "height": 700})
        page.get_by_title("0.txt", exact=True).click()
        self.sees(".pane", "0.txt")
        page.go_back()
        expect(page.locator(".pane")).to_have_count(0)
        self.sees("h1", "Files / many")
        self.assertGreater(page.get_by_label("Find by name").bounding_box()["width"], 300)
        self.assertGreaterEqual(page.locator("#pages a").first.bounding_box()["height"], 44)
        page.set_viewport_size({"width": 1200, "height": 700})

    def stop_in_first_step(self, route, begin):
        """Hold the first request of some work back until Stop is pressed."""
        held = []
        address = f"**/api/{route}?*"
        self.page.route(address, lambda each: held.append(each))
        with self.page.expect_request(address):
            self.press(begin)
        self.sees("dialog", "0 of ")
        self.press("Stop")
        self.sees("#toast", "Stopping")
        self.page.unroute(address)  # lets it through
        self.sees("dialog", "You have stopped it.")

    def stop_long_work(self):
        self.press("Files", "link")
        self.press("Choose many/", "checkbox")
        self.press("Delete")
        self.sees("dialog", "1,101 files")
        self.stop_in_first_step("delete", "Delete")
        self.sees("dialog", "200 of 1,101 files deleted")
        self.assertEqual(len(self.names("many")), 901)
        self.look("stopped")
        self.press("Done")
        self.press("Delete")
        self.sees("dialog", "901 files")
        self.press("Delete")
        self.sees("#toast", "many/ deleted")

        self.press("Deleted", "link")
        self.sees("tbody tr:first-child", "many/")
        self.page.get_by_label("Choose many/").first.check()
        self.stop_in_first_step("restore-folder", "Restore all chosen")
        self.sees("dialog", "250 files restored")
        self.assertEqual(len(self.names("many")), 250)
        self.press("Done")

    def make_key(self):
        self.press("Access", "link")
        self.press("New user")
        self.page.get_by_label("Bucket or folder").fill("family")
        self.answer("For whom", "anna", "Create")
        self.sees("dialog", "The key of anna")
        keys = re.findall(r"KEY(?:_ID)?=(\w+)", self.page.inner_text("dialog code"))
        self.look("key")
        self.press("I have it")
        found = boto_client(self.url, keys).get_object(Bucket="family", Key="contract.pdf")
        self.assertEqual((found["ContentType"], found["Body"].read()), ("application/pdf", FILES["contract.pdf"]))
        self.page.get_by_role("button", name="Set a quota").first.click()
        self.answer("At most", "10 MiB", "Save")
        self.sees("main", "10.0\xa0MiB")
        self.press("delete in family/", "checkbox")
        self.sees("#toast", "anna may not delete")
        self.press("New policy")
        self.page.get_by_label("One rule on each line").fill("reports/:read,list")
        self.answer("Name", "auditors", "Save")
        self.sees("main", "reports/:read, list")
        self.press("Attach a policy")
        self.page.locator("dialog select").select_option("auditors")
        self.press("Attach")
        self.sees("main", "Policy auditors")
        self.page.get_by_role("button", name="Disable").first.click()
        self.sees("main", "disabled")
        self.look("access")
        self.press("Enable")
        expect(self.page.locator("main")).not_to_contain_text("disabled")
        self.press("Detach")
        expect(self.page.locator("main")).not_to_contain_text("Policy auditors")
        return keys

    def move_without_the_right(self):
        """Move refuses a folder that the user may only read, and offers no new folder there."""
        self.dfs("user", "change", "anna", "--allow=family/:read,list,write,delete", "--allow=many/:read,list")
        self.page.reload()
        self.press("Choose climate.csv", "checkbox")
        self.press("Move")
        self.page.get_by_role("button", name="Up to").click()
        self.press("many/")
        self.sees("dialog h3", "Into many/")
        expect(self.page.locator("dialog").get_by_role("button", name="New folder")).to_have_count(0)
        self.press("Move here")
        self.sees("dialog", "You may not write here. Choose another folder.")
        self.press("Cancel")

    def as_another_user(self, keys):
        self.press("Files", "link")
        self.press("Sign out")
        self.page.get_by_label("Access key").fill(keys[0])
        self.answer("Secret key", "mistyped", "Sign in")
        self.sees("main", "This key is wrong")
        self.look("sign-in")
        self.answer("Secret key", keys[1], "Sign in")
        self.sees("h1", "Files / family")  # her own folder, and not the former user's page
        self.press("Choose climate.csv", "checkbox")
        self.sees("main", "of its quota of 10.0\xa0MiB")
        expect(self.page.get_by_role("button", name=re.compile("Delete|Rename|Move"))).to_have_count(0)
        self.drag({"large": bytes(30 << 20)})
        self.sees("#uploads", "quota leaves")
        self.look("refused")
        self.move_without_the_right()
        self.dfs("user", "revoke", "anna")
        self.sees("h1", "Sign in")
