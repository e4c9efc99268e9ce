"""Wreck a folder with a user's key, and measure how long `dfs undo` takes to restore it.

python -m bench.undo [--files 10000]
"""

from __future__ import annotations

import argparse
import os
import signal
import time
from datetime import UTC, datetime

from bench.local import LocalCluster
from dfs.client import blocking
from dfs.client.api import Client
from dfs.client.logins import ADMIN_FILE
from dfs.protocol.values import Properties

FOLDER = "victim/"
AT_ONCE = 64


def name_of(number: int) -> str:
    return f"{FOLDER}{number:06}"


def properties_of(number: int) -> Properties:
    return Properties(modified_ns=number + 1, content_type="text/plain")


async def store(fs: Client, number: int) -> None:
    await fs.upload(b"%d" % number, name_of(number), properties=properties_of(number))


async def wreck(fs: Client, number: int) -> None:
    """Overwrite, rename or delete it, and erase the version that this leaves."""
    name = name_of(number)
    version_id = (await fs.stat(name)).version_id
    if number % 3 == 0:
        await fs.upload(b"wrecked", name, replace=True)
    elif number % 3 == 1:
        await fs.rename(name, f"{name}.locked")
    else:
        await fs.delete(name)
    await fs.versions.erase(name, version_id)


async def is_whole(fs: Client, number: int) -> bool:
    file = await fs.open(name_of(number))
    return (await file.read(), file.info.properties) == (b"%d" % number, properties_of(number))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--files", type=int, default=10_000)
    numbers = range(parser.parse_args().files)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind
    with LocalCluster(1, 3) as cluster:  # it has no trash, so only the window keeps the files
        with blocking.connect(cluster.meta(), login=os.path.join(cluster.dir, ADMIN_FILE)) as admin:
            login = admin.users.add("user", [f"{FOLDER}:all"])
            admin.versions.enable(FOLDER)
            admin.history.configure(FOLDER, keep=86_400)
        with blocking.connect(cluster.meta(), login=login) as fs:
            fs.each(store, numbers, AT_ONCE)
            before = datetime.fromtimestamp(fs.history.moment(FOLDER).wall_ms / 1000, UTC).isoformat()
            fs.each(wreck, numbers, AT_ONCE)
            meter = cluster.cpu_meter()
            began, cpu = time.monotonic(), meter()
            sums, used = cluster.start("undo", FOLDER, "--to", before, "--delete", "--yes").end()
            seconds, cpu = time.monotonic() - began, meter() - cpu + used.cpu
            whole, names = sum(fs.each(is_whole, numbers, AT_ONCE)), len(fs.list(FOLDER))
    print(
        f"restored {sums['restored']} and deleted {sums['deleted']} in {seconds:.1f} s, with {cpu:.1f} s of CPU in all"
    )
    print(f"{whole} of {len(numbers)} files have their bytes and properties; the folder has {names} names")
    if not whole == names == len(numbers):
        raise SystemExit(1)


if __name__ == "__main__":
    main()
