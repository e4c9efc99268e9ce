"""Makes the two pictures of the README anew: `python -m twisted.trial dfs.gateway.console.test.pictures`."""

import subprocess
from pathlib import Path

from dfs.gateway.console.test.chromium import BrowserCase
from dfs.test.pieces import ROOT

CLIMATE = "day,room,temperature,humidity\n12-21,attic,14.2,61\n12-21,basement,12.8,70\n12-22,attic,13.9,62\n"


class Pictures(BrowserCase):
    def save(self, name):
        self.page.mouse.move(0, 0)
        self.page.screenshot(path=Path(ROOT, "doc/img", name))

    def test_pictures(self):
        """A folder with a preview, and a cluster that heals."""
        disks = self.drives(*(names := [f"disk{number}" for number in range(1, 6)]))
        self.open_served(*names, DFS_MOVE_RATE="2MiB")
        self.dfs("redundancy", "/", "3", "--yes")
        Path(self.folder, "family/holiday").mkdir(parents=True)
        Path(self.folder, "family/climate.csv").write_text(CLIMATE)
        for name, size in (("contract.pdf", 900_000), ("holiday/beach.jpg", 3_000_000), ("wedding.mp4", 60 << 20)):
            self.local(f"family/{name}", size)
        self.dfs("put", "-r", "family", "--chunk-size", "512KiB")
        self.page.goto(f"{self.url}/_console/#/files/family/")
        self.page.get_by_title("climate.csv").click()
        self.sees(".pane pre", "12-21,attic")
        self.save("console-files.png")
        self.press("Safety", "link")
        subprocess.run(["umount", "--lazy", disks[3]], check=True)
        self.sees(".verdict", "Healed in about")
        self.save("console-healing.png")
