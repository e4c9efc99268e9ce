"""What history costs, on real processes.

python -m bench.history undo [--files 10000]    wreck a folder with a user's key, and time `dfs undo`
python -m bench.history cost [--files 100000]   a snapshot of so many files; then listings and small uploads beside
                                                so many dead versions, as ratios to a versioned folder
                                                that has none, and to a plain folder
"""

from __future__ import annotations

import argparse
import os
import signal
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from operator import truediv

from attrs import frozen

from bench.local import LocalCluster
from dfs.client import blocking
from dfs.client.api import Client
from dfs.client.logins import ADMIN_FILE
from dfs.protocol.messages import FilePageAt, ListFiles, ListFilesAt
from dfs.protocol.values import Properties

FOLDER = "victim/"
AT_ONCE = 64
LIVING = 1000  # names that stay between the dead versions
ROUNDS = 11
SMALL = os.urandom(4096)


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


@contextmanager
def admin_of(cluster: LocalCluster) -> Iterator[blocking.BlockingClient]:
    with blocking.connect(cluster.meta(), login=os.path.join(cluster.dir, ADMIN_FILE)) as admin:
        yield admin


def measure_undo(files: int) -> None:
    numbers = range(files)
    with LocalCluster(1, 3) as cluster:  # it has no trash, so only the window keeps the files
        with admin_of(cluster) as admin:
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


def fill(fs: blocking.BlockingClient, numbers: range) -> None:
    fs.each(lambda client, number: client.upload(b"", name_of(number)), numbers, 4 * AT_ONCE)


def log_index(fs: blocking.BlockingClient) -> int:
    """From a listing, because the status may be a second old."""
    request = ListFilesAt(0, ListFiles(FOLDER, b"", 1))
    return fs._run(lambda client: client._context.ask(request, FilePageAt)).applied


def time_snapshot(fs: blocking.BlockingClient, files: int) -> None:
    index, began = log_index(fs), time.monotonic()
    fs.history.create_snapshot(FOLDER, "whole")
    milliseconds = 1000 * (time.monotonic() - began)
    print(f"a snapshot of {files} files: {milliseconds:.0f} ms; log entries: {log_index(fs) - index}")


@frozen
class Side:
    """A cluster and its admin's client."""

    cluster: LocalCluster
    fs: blocking.BlockingClient


def ls(side: Side) -> None:
    side.cluster.dfs("ls", FOLDER)


def listings(side: Side) -> None:
    for _ in range(10):
        if len(side.fs.list(FOLDER)) != LIVING:
            raise SystemExit("the listing is wrong")


def uploads(side: Side) -> None:
    prefix = f"{FOLDER}{os.urandom(4).hex()}-"
    side.fs.each(lambda client, number: client.upload(SMALL, f"{prefix}{number}"), range(1000), AT_ONCE)


def compare(work: Callable[[Side], None], past: Side, **others: Side) -> None:
    """Time the work on each cluster, in alternating rounds."""
    seconds: dict[Side, list[float]] = {side: [] for side in (past, *others.values())}
    for turn in range(ROUNDS):
        for side in list(seconds)[:: 1 if turn % 2 else -1]:
            began = time.monotonic()
            work(side)
            seconds[side].append(time.monotonic() - began)
    for name, side in others.items():
        low, median, high = statistics.quantiles(map(truediv, seconds[side], seconds[past]))
        print(f"{work.__name__}: {median:.2f} times the rate of the {name} folder (quartiles {low:.2f} and {high:.2f})")


def measure_cost(files: int) -> None:
    step = files // LIVING + 1
    numbers = range(step * LIVING)
    with ExitStack() as stack:
        clusters = [stack.enter_context(LocalCluster(1, 3)) for _ in range(3)]
        past, versioned, plain = (Side(cluster, stack.enter_context(admin_of(cluster))) for cluster in clusters)
        for side in (past, versioned):
            side.fs.versions.enable(FOLDER)
            side.fs.history.configure(FOLDER, keep=86_400)
        fill(plain.fs, numbers[::step])
        fill(versioned.fs, numbers[::step])
        fill(past.fs, numbers)
        time_snapshot(past.fs, len(numbers))
        dead = [name_of(number) for number in numbers if number % step]
        past.fs.each(lambda client, name: client.delete(name), dead, 4 * AT_ONCE)
        print(f"{len(dead)} dead versions and their delete markers lie between {LIVING} names")
        for work in (ls, listings, uploads):
            compare(work, past, versioned=versioned, plain=plain)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=["undo", "cost"])
    parser.add_argument("--files", type=int)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind
    if options.what == "undo":
        measure_undo(options.files or 10_000)
    else:
        measure_cost(options.files or 100_000)


if __name__ == "__main__":
    main()
