"""The search in all folders, in Chromium."""

from pathlib import Path

from playwright.sync_api import expect

from dfs.gateway.console.test.chromium import MARKUP, BrowserCase

FIND = "**/api/find?*"
LONG = "scans/a folder with a very long name that does not fit on a phone/2024"


class SearchTests(BrowserCase):
    def store(self, *names):
        for name in names:
            Path(self.folder, "home", name).parent.mkdir(parents=True, exist_ok=True)
            Path(self.folder, "home", name).write_text(f"in {name}")
        self.dfs("put", "-r", "home")

    def search(self, text):
        self.page.get_by_label("Find by name").fill(text)
        self.page.keyboard.press("Enter")

    def test_search(self):
        """A file is found below the folder and in the whole bucket, and opened.  A search stops, and goes on."""
        self.open_served("disk")
        logs = (f"logs/{number}.log" for number in range(250))
        self.store("papers/2025/Tax return.pdf", f"{LONG}/tax receipt.txt", f"taxi/{MARKUP}", *logs)
        self.page.goto(f"{self.url}/_console/#/files/home/papers/")
        self.sees("main", "1 entry")
        self.page.get_by_label("Find by name").fill("tax")
        self.sees("main", "Search all folders below")
        self.look("search-offered")
        self.page.keyboard.press("Enter")
        self.sees("table", "Tax return.pdf")
        self.press("Search all of home/", "link")
        self.sees("main", "3 found")
        self.sees("main", "Done.")
        self.look("search")

        self.page.get_by_title("tax receipt.txt").click()
        self.sees(".pane", f"in {LONG}/tax receipt.txt")
        self.look("search-file")
        self.press("Close")
        self.page.get_by_title("home/papers/2025/").click()
        self.sees("h1", "Files / home / papers / 2025")
        self.sees("tr.chosen", "Tax return.pdf")
        self.page.go_back()
        self.sees("main", "3 found")
        self.change_results()

        self.search("<u>")
        self.sees("table", MARKUP)
        self.search("nowhere")
        self.sees("main", "No name has this text.")
        self.look("search-nothing")
        self.stop_and_continue()

    def change_results(self):
        """A result is renamed, moved and deleted where it is found, and the list follows."""
        self.page.get_by_title("tax receipt.txt").click()
        self.press("Rename")
        self.answer("New name", "tax bill.txt", "Rename")
        self.page.get_by_title("tax bill.txt").click()
        self.press("Move")
        self.press("New folder")
        self.answer("Name", "paid", "Create")
        self.sees("dialog h3", f"{LONG}/paid/")
        self.look("search-move")
        self.press("Move here")
        self.sees("table", f"{LONG}/paid/")
        self.assertEqual(self.dfs("cat", f"home/{LONG}/paid/tax bill.txt"), f"in {LONG}/tax receipt.txt")
        self.page.get_by_title("tax bill.txt").click()
        self.press("Delete")
        self.sees("main", "2 found")

    def stop_and_continue(self):
        """The second piece of the answer is held back, so the search is stopped while it waits for that."""
        held = []
        self.page.route(FIND, lambda route: route.continue_() if "after=&" in route.request.url else held.append(route))
        with self.page.expect_request(lambda request: "api/find" in request.url and "after=&" not in request.url):
            self.search(".log")
        self.sees("main", "200 found")
        self.press("Stop")
        self.sees("main", "Stopped before the end.")
        self.page.unroute(FIND)  # lets the held piece through
        self.look("search-stopped")
        self.sees("main", "200 found")

        self.press("Continue")
        self.sees("main", "Done.")
        self.sees("main", "250 found")
        expect(self.page.get_by_role("button", name="Stop")).to_be_hidden()
