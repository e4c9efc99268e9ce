"""The first page, in Chromium."""

import re
import time

from playwright.sync_api import expect

from dfs.gateway.console.test.chromium import BrowserCase


class SafetyTests(BrowserCase):
    def test_healing(self):
        """With a chunk server killed the page says what heals and when it will be done, and is right."""
        self.open_cluster(5, DFS_MOVE_RATE="2MiB", DFS_DEAD_AFTER="10")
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
