"""The pages for files, in Chromium."""

import os
import re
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
    def drag(self, files):
        """As the desktop does it, so folders can be dropped too."""
        for name, content in files.items():
            Path(self.folder, name).parent.mkdir(parents=True, exist_ok=True)
            Path(self.folder, name).write_bytes(content)
        paths = sorted({os.path.join(self.folder, name.partition("/")[0]) for name in files})
        session = self.page.context.new_cdp_session(self.page)
        for kind in ("dragEnter", "dragOver", "drop"):
            data = {"items": [], "files": paths, "dragOperationsMask": 1}
            session.send("Input.dispatchDragEvent", {"type": kind, "x": 300, "y": 300, "data": data})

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
        self.bucket_and_upload()
        self.preview_and_share()
        self.change_names()
        self.long_folder()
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
        self.sees(".pane", "3 of 3, on m1-1, m1-2 and m1-3")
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
        with build_opener(ProxyHandler({})).open(self.page.inner_text("dialog code")) as response:
            self.assertEqual(response.read(), FILES[MARKUP])
        self.press("Done")

    def change_names(self):
        self.press("Delete")
        self.sees("#toast", f"{MARKUP} deleted")
        self.sees("main", "5 entries")
        self.press("Undo")
        self.sees("table", MARKUP)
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
        expect(self.page.locator(".pane img")).to_have_js_property("naturalWidth", 1200)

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

    def as_another_user(self, keys):
        self.press("Files", "link")
        self.press("Sign out")
        self.page.get_by_label("Access key").fill(keys[0])
        self.answer("Secret key", "mistyped", "Sign in")
        self.sees("main", "This key is wrong")
        self.look("sign-in")
        self.answer("Secret key", keys[1], "Sign in")
        self.sees("main", "1 entry")
        self.press("family/", "link")
        self.press("Choose climate.csv", "checkbox")
        self.press("Delete")
        self.sees("#toast", "Permission denied")
        self.drag({"large": bytes(30 << 20)})
        self.sees("#uploads", "quota leaves")
        self.look("refused")
        self.dfs("user", "revoke", "anna")
        self.sees("h1", "Sign in")
