"""Takes the console's pictures in doc/img anew: `sudo .venv/bin/python tools/pictures.py`, after `make setup-extras`.

It runs a real `dfs serve` on five ext4 images, stores some files, and then unmounts a disk.  It does so in namespaces
of its own, with an empty /mnt, the host name `nas` and no network.  So the pictures show nothing of this machine.
"""

import os
import random
import subprocess
import sys
from pathlib import Path

from playwright.sync_api import Page, expect, sync_playwright

from dfs.gateway.console.test.chromium import CHROMIUM, FLAGS
from dfs.test.harness import ServeCluster
from dfs.test.harness.processes import WAIT_TIMEOUT

PICTURES = Path(__file__).resolve().parents[1] / "doc" / "img"
INSIDE = "--in-namespaces"
ADDRESS = "192.168.1.5"
DISKS = [f"/mnt/disk{number}" for number in range(1, 6)]
DISK_SIZE = "2G"
SETTINGS = {"DFS_DEAD_AFTER": "10", "DFS_MOVE_RATE": "4MiB"}
"""The repair begins soon, and is still under way when its picture is taken."""
CLIMATE = "day,room,temperature,humidity\n12-21,attic,14.2,61\n12-21,basement,12.8,70\n12-22,attic,13.9,62\n"
SIZES = {"contract.pdf": 900_000, "wedding.mp4": 190_000_000} | {f"holiday/{n}.jpg": 5_000_000 for n in range(60)}


def run(*argv: str) -> None:
    subprocess.run(argv, check=True)


def make_machine(folder: Path) -> None:
    """Give the namespaces their host name, address and disks.  The images of the disks go into ``folder``."""
    run("hostname", "nas")
    run("ip", "link", "set", "lo", "up")
    run("ip", "address", "add", ADDRESS, "dev", "lo")
    run("mount", "-t", "tmpfs", "tmpfs", "/mnt")
    for disk in DISKS:
        image = str(folder / f"{Path(disk).name}.img")
        run("mkfs.ext4", "-q", image, DISK_SIZE)
        run("mount", "--mkdir", "-o", "loop", image, disk)


def store_files(cluster: ServeCluster) -> None:
    """Upload the bucket `family`."""
    family = Path(cluster.folder, "family")
    (family / "holiday").mkdir(parents=True)
    (family / "climate.csv").write_text(CLIMATE)
    draw = random.Random(0)
    for name, size in SIZES.items():
        (family / name).write_bytes(draw.randbytes(size))
    cluster.dfs("redundancy", "/", "2+2", "--yes")  # leaves a disk to repair to, which the default 3+2 would not
    cluster.dfs("put", "-r", "family")


def save(page: Page, name: str) -> None:
    page.mouse.move(0, 0)
    page.screenshot(path=PICTURES / name)


def take_pictures(cluster: ServeCluster, page: Page) -> None:
    """Take one picture of a folder with a preview, and one of the repair after the loss of a disk."""
    page.goto(cluster.document("console")["url"])
    expect(page.locator("#user")).to_contain_text("admin")

    page.goto(f"http://{ADDRESS}:9000/_console/#/files/family/")
    page.get_by_title("climate.csv").click()
    expect(page.locator(".pane pre")).to_contain_text("12-21,attic")
    save(page, "console-files.png")

    page.get_by_role("link", name="Safety", exact=True).click()
    run("umount", "--lazy", DISKS[3])
    expect(page.locator(".verdict")).to_contain_text("Healed in about")
    save(page, "console-healing.png")


def main() -> None:
    if INSIDE not in sys.argv:
        os.execvp("unshare", ["unshare", "--mount", "--net", "--uts", sys.executable, __file__, INSIDE])

    with ServeCluster() as cluster:
        make_machine(Path(cluster.folder))
        cluster.dir = DISKS[0]
        cluster.environment |= SETTINGS
        served = cluster.serving(cluster.start(["--address", ADDRESS, *DISKS]))
        cluster.at_end(served.stop)
        store_files(cluster)

        expect.set_options(timeout=1000 * WAIT_TIMEOUT)
        with sync_playwright() as playwright:
            browser = playwright.chromium.launch(executable_path=CHROMIUM, args=FLAGS)
            take_pictures(cluster, browser.new_page(viewport={"width": 1200, "height": 700}))


if __name__ == "__main__":
    main()
