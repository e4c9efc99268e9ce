"""How long jobs end, and what a user's panel says, in Chromium."""

from playwright.sync_api import expect

from dfs.gateway.console.test.browser_past import FamilyCase


class OutcomeTests(FamilyCase):
    def test_outcomes(self):
        """Each message tells what the cluster has done, and offers a way on or back."""
        self.open_family(1)
        self.dfs("snapshot", "create", "family", "before")
        self.visit("files/family/")
        self.rename_and_go_back()
        self.file_came_meanwhile()
        self.long_folder()
        self.right_of_a_group()

    def rename_and_go_back(self):
        before = self.stored()
        self.press("Choose recipes.md", "checkbox")
        self.press("Rename")
        self.page.keyboard.type("bread")
        self.page.keyboard.press("Enter")
        self.sees("#toast", "recipes.md renamed to bread.md")
        self.dfs("mv", "family/budget 2026.csv", "taxes/budget.csv")

        self.visit("files/family/?at=before")
        self.sees("table", "recipes.mdmoved since")
        self.press("Choose recipes.md", "checkbox")
        self.press("Restore")
        self.sees("dialog", "recipes.mdis now named bread.md")
        self.press("Cancel")
        self.press("Choose recipes.md", "checkbox")
        self.press("Restore this folder")
        self.sees("dialog", "budget 2026.csvis now in taxes/")
        self.press("Restore")
        self.sees("#toast", "1 file restored, 1 moved file left in place")
        self.assertEqual(before.keys() ^ self.stored().keys(), {"family/budget 2026.csv"})

    def file_came_meanwhile(self):
        self.press("Choose photos/", "checkbox")
        self.press("Delete")
        self.sees("dialog", "2 files")
        self.put("family/photos/late", b"late")
        self.press("Delete")
        self.sees("dialog", "The folder is still there")
        self.press("Try the rest again")
        self.sees("dialog", "1 file, 4")

        held = []
        address = "**/api/delete?*"
        self.page.route(address, lambda each: held.append(each))
        with self.page.expect_request(address):
            self.press("Delete")
        self.page.get_by_role("button", name="Stop").hover()
        self.page.mouse.down(click_count=2)  # the second half of a double click
        self.page.mouse.up(click_count=2)
        expect(self.page.locator("dialog.late[open]")).to_have_count(1)
        self.page.unroute(address)  # lets it through
        self.sees("#toast", "photos/ deleted")
        self.press("Undo")
        self.sees("#toast", "3 files restored")  # of both tries

    def long_folder(self):
        """The listing is made up, because storing so many files takes too long."""
        self.put("family/long/a", b"a")
        self.page.reload()
        self.press("Choose long/", "checkbox")
        entries = [{"name": f"family/long/{number}", "version": "1", "size": 1} for number in range(6000)]
        pages = iter(["a", "b", ""])
        self.page.route(
            "**/api/files?*deep=yes*", lambda it: it.fulfill(json={"entries": entries, "after": next(pages)})
        )
        self.press("Delete")
        self.sees("dialog", "18,000 files")
        self.press("Cancel")

    def right_of_a_group(self):
        self.dfs("user", "add", "anna", "--allow", "family/:read,list")
        self.dfs("user", "group", "viewers", "--add", "anna", "--policy", "readonly")
        self.press("Access", "link")
        self.press("anna")
        self.press("read in family/", "checkbox")
        self.sees("#toast", "anna may still read in family/: the policy readonly of the group viewers")
        self.sees(".effect", "May lista rule of anna")
        self.look("rights")
