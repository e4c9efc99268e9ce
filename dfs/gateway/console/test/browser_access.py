"""Groups, and the keys that users make for themselves."""

import re

from playwright.sync_api import expect

from dfs import __version__
from dfs.gateway.console.test.chromium import BrowserCase


class AccessTests(BrowserCase):
    def choose(self, opener, word, verb):
        self.press(opener)
        self.page.locator("dialog select").select_option(word)
        self.press(verb)

    def check_user_on_a_phone(self):
        """The chosen user comes right after the list of users."""
        self.page.set_viewport_size({"width": 360, "height": 500})
        self.press("anna")
        chosen = self.page.get_by_role("heading", name="anna")
        expect(chosen).to_be_in_viewport()
        self.assertLess(chosen.bounding_box()["y"], self.page.get_by_role("heading", name="Groups").bounding_box()["y"])

    def test_group_and_own_key(self):
        """An admin gives a user rights by a group.  She makes a key with a policy and an end, and revokes it."""
        self.open_served("a")
        login = self.document("user", "add", "anna", "--allow", "anna/:all")["login"]
        self.press("Access", "link")
        self.press("New group")
        self.answer("Name", "<u>staff", "Create")
        self.choose("Add a member", "anna", "Add")
        self.sees("main", "group <u>staff")
        self.choose("Add a policy", "readonly", "Add")
        row = self.page.get_by_role("row", name="Add a member")
        expect(row).to_contain_text("readonly")
        row.get_by_role("button", name="Disable").click()
        self.sees("main", "Its members are shut out")
        self.look("groups")
        self.check_user_on_a_phone()
        row.get_by_role("button", name="Enable").click()
        expect(row).not_to_contain_text("shut out")

        self.press("New policy")
        self.page.get_by_label("One rule on each line").fill("photos/:read")
        self.answer("Name", "readonly", "Save")
        self.sees("dialog", "There is a policy readonly already")
        self.answer("Name", "family", "Save")
        policy = self.page.get_by_role("row", name="family")
        name, delete = (policy.get_by_role("button", name=each).bounding_box() for each in ("family", "Delete"))
        self.assertGreater(delete["x"], name["x"] + name["width"] + 8)
        self.look("policies")
        self.press("family")
        self.answer("One rule on each line", "photos/:read,list", "Save")
        expect(policy).to_contain_text("read, list")

        self.press("Help", "link")
        self.sees("h1", f"dfs {__version__}")
        self.look("help")
        self.press("A disk has failed, or status shows a problem", "link")
        self.sees("h1", "Something is wrong")
        self.look("manual")
        self.press("Console", "link")

        self.press("Sign out")
        self.answer("Secret key", login, "Sign in")
        self.sees("#user", "anna")
        self.press("Keys")
        self.press("New key")
        self.page.get_by_label("For what").fill("laptop")
        self.page.locator("dialog select").select_option("30")
        self.answer("Limit it", "photos", "Make key")
        self.sees("dialog", "is not a rule")
        self.look("new-key")
        self.answer("Limit it", "photos/:read", "Make key")
        self.sees("dialog", "The key of anna")
        self.press("I have it")
        self.sees("main", re.compile("laptop, within its own policy, expires"))
        self.press("Disable")
        self.sees("main", "laptop, disabled")
        self.look("keys")
        self.press("Revoke")
        self.press("Revoke")
        self.sees("main", "There are none yet.")
