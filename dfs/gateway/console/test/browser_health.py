"""The Safety page in the states of dfs.test.functional.test_health, in Chromium."""

from playwright.sync_api import expect

from dfs.gateway.console.test.chromium import BrowserCase
from dfs.test.functional.test_health import States


class HealthPageTests(States, BrowserCase):
    page = None

    def sign_in(self):
        super().sign_in()
        if self.page is None:
            self.open_console(f"http://{self.address(1)}:9000")

    def look_at(self, state, health):
        """The page leads with the headline of `dfs status`, and has its advice."""
        expect(self.page.locator("h1")).to_have_text(health["headline"])
        for problem in health["problems"]:
            self.sees(".advice >> nth=0", problem["advice"][0]["text"].replace("`", ""))
        if state == "nearly full":  # of other programs' files
            box = self.page.locator(".disk .box").first
            self.sees(".disk", "MiB left")
            self.assertGreater(box.locator("i").bounding_box()["height"], 0.85 * box.bounding_box()["height"])
        if state == "no leader":  # before the lines say "can be read"
            self.sees(".picture > :first-child", "As it was on")
        self.look(state.replace(" ", "-"))
