"""The console in headless Chromium, on a real cluster: `make doors`.  SCREENSHOTS=FOLDER keeps pictures of it."""

import os
import re
import shutil
import time
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from playwright.sync_api import expect, sync_playwright

from dfs.gateway.test.clients import boto_client
from dfs.test.functional.cluster import PATIENCE, RealClusterCase

FLAGS = [
    "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]  # fmt: skip
MARKUP = "<u>a&amp; \"b\" 100% #1?+.html"
CLIMATE = "day,room,temperature,humidity\r\n12-21,attic,14.2,61\r\n12-21,basement,12.8,70\r\n12-22,attic,13.9,62\r\n"
FILES = {
    MARKUP: b"<u>not underlined</u>",
    "climate.csv": CLIMATE.encode("utf-16"),
    "רשימת קניות.txt": b"",
    "contract.pdf": bytes(range(256)) * 40_000,
    "holiday/day 1/notes.txt": b"rain",
}


class BrowserTests(RealClusterCase):
    def open_console(self, servers, **settings):
        chromium = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
        self.assertTrue(chromium, "install Chromium")
        self.environment.update(settings)
        self.dfs("cluster", "up", "-m", "1", "-s", str(servers))
        self.url = self.document("cluster", "status")["gateway"]["url"]
        playwright = sync_playwright().start()
        self.addCleanup(playwright.stop)
        browser = playwright.chromium.launch(executable_path=chromium, args=FLAGS)
        self.addCleanup(browser.close)
        expect.set_options(timeout=1000 * PATIENCE)
        self.page = page = browser.new_page(viewport={"width": 1200, "height": 700})
        self.problems = problems = []
        page.on("pageerror", lambda error: problems.append(error.stack))
        page.on("console", lambda line: "Content Security" in line.text and problems.append(line.text))
        page.on("request", lambda each: each.url.startswith((self.url, "data:")) or problems.append(each.url))
        self.addCleanup(self.look, "last")
        page.goto(self.document("console")["url"])
        self.sees("h1", "Nothing is stored yet.")

    def sees(self, where, text):
        expect(self.page.locator(where).last).to_contain_text(text)

    def press(self, name, role="button"):
        self.page.get_by_role(role, name=name, exact=True).last.click()

    def answer(self, label, text, verb):
        self.page.get_by_label(label).last.fill(text)
        self.press(verb)

    def look(self, name):
        """No name became markup, nothing failed or came from elsewhere, and the page fits a desk and a phone."""
        for suffix, width, scheme in (("-phone", 360, "dark"), ("", 1200, "light")):
            self.page.set_viewport_size({"width": width, "height": 700})
            self.page.emulate_media(color_scheme=scheme)
            self.page.evaluate("scrollTo(0, 0), new Promise(requestAnimationFrame)")
            if folder := os.environ.get("SCREENSHOTS"):
                self.page.screenshot(path=f"{folder}/{name}{suffix}.png")
            self.assertLessEqual(self.page.evaluate("document.documentElement.scrollWidth"), width, name)
        self.assertEqual((self.page.locator("u").count(), self.problems), (0, []))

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
        self.open_console(3)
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
        self.sees("main", "Public: anyone may read in media/up/")
        self.sees("main", "S3 does not list this name")
        self.look("public")
        self.press("media/", "link")
        self.sees("h1", "Files / media")
        self.sees("main", "Public: anyone may read in media/up/")
        self.look("public-folder")

    def test_first_visit(self):
        """A new user makes a bucket and a key, uploads by drag and shares a link; names are text everywhere."""
        self.open_console(3, DFS_TRASH="7d")
        self.look("empty")
        self.bucket_and_upload()
        self.preview_and_share()
        self.change_names()
        self.long_folder()
        self.as_another_user(self.make_key())

    def bucket_and_upload(self):
        self.press("Store a first file", "link")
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
        self.sees(".pane", "3 of 3, on chunk-1, chunk-2 and chunk-3")
        self.look("files")
        self.page.get_by_title(MARKUP).click()
        self.sees(".pane pre", "<u>not underlined</u>")
        with self.page.expect_download() as download:
            self.press("Download", "link")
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
        self.sees("table", f"family/{MARKUP}/day 1/notes.txt")
        self.look("deleted")
        self.page.get_by_role("row", name="notes.txt").get_by_role("button").click()
        self.sees("#toast", "restored")
        for link in ("Files", "family/", f"{MARKUP}/"):
            self.press(link, "link")
        self.sees("h1", f"Files / family / {MARKUP}")
        self.sees("table", "day 1/")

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
        self.page.get_by_label("Find here").fill("PICT")
        self.page.get_by_title("picture.png").click()
        expect(self.page.locator(".pane img")).to_have_js_property("naturalWidth", 1200)

    def make_key(self):
        self.press("Access", "link")
        self.press("New key")
        self.page.get_by_label("Bucket or folder").fill("family")
        self.answer("For whom", "anna", "Make key")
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
        self.look("access")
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

    def test_healing(self):
        """With a chunk server killed the page says what heals and when it will be done, and is right."""
        self.open_console(5, DFS_MOVE_RATE="2MiB", DFS_DEAD_AFTER="10")
        self.upload(self.local("film", 100 << 20), "films/one", "--chunk-size", "512KiB")
        self.sees("h1", "Every file has all its copies.")
        self.sees(".legend", "200 chunks")
        self.look("safe")
        chunks = self.document("stat", "films/one")["chunks"]
        held = sum(replica["node"] == "chunk-4" for chunk in chunks for replica in chunk["replicas"])
        self.page.click("[name=chunk-4]")
        self.sees("main", "Without chunk-4, no file would be lost")
        self.sees(".legend", f"{held} with too few")
        self.look("what-if")
        self.press("Away for an hour")
        self.sees("dialog", "may be away")
        self.press("Away for an hour")
        self.sees("h1", "chunk-4 is in maintenance.")
        self.dfs("node", "maintenance", "chunk-4", "--end")

        self.kill("chunk-4")
        self.sees("h1", "chunk-4 is silent.")
        self.look("silent")
        self.sees("h1", "healed in about")
        self.sees(".verdict", "chunk-4 is dead. All files can be read.")
        promised = []
        while found := re.match(r"(\d+) chunks? lacks? a copy(?:; healed in about (\d+))?", self.page.inner_text("h1")):
            if found[2]:
                promised.append((time.monotonic(), int(found[2])))
            self.assertTrue(sum(each < 3 for each in self.live_copies("films/one")) <= int(found[1]) <= held)
            if len(promised) == 8:
                self.look("healing")
            expect(self.page.locator("h1")).not_to_contain_text(re.compile(f"^{found[1]} "))
        healed = time.monotonic()
        self.sees("h1", "Every file has all its copies.")
        self.assertEqual(set(self.live_copies("films/one")), {3})
        self.assertGreater(len(promised), 5)
        for at, seconds in promised:  # DFS_MOVE_RATE sets the pace, not the machine; the page rounds up to 5 s
            self.assertApproximates(seconds, healed - at, 6 + (healed - at) / 3)

        self.kill("meta-1")
        self.page.reload()
        self.sees("h1", "The cluster does not answer.")
        self.sees("main", "As it was on")
        self.look("away")
        self.heal()
        self.sees("h1", "Every file has all its copies.")
