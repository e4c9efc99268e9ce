"""How long `dfs undo` takes for a million deleted files, and how much memory.

Prints the figures of doc/internals/scale.md.

One empty file is stored in `dfs serve` on one folder, and deleted.  Copies of its rows are written straight into the
tables of the stopped member, as if an hour of their time in the trash had passed.  All else is the real service.
"""

import argparse
import os
import re
import signal
import time
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from subprocess import TimeoutExpired

from attrs import evolve

from bench.scale.tables import IN_A_FOLDER, MODEL, Jobs, fill, name_of
from bench.sides.serve import Dfs
from bench.sides.side import BUCKET
from dfs.kv.interfaces import Batch, IKeyValueStore
from dfs.kv.state_hash import updated
from dfs.metaserver.tables.records import NumberRecord
from dfs.metaserver.tables.schema import FILES, FORMER, HEAD, USAGE, WAITING
from dfs.metaserver.tables.table import MARK
from dfs.protocol.messages.folders import top_folder
from dfs.test.harness import pause, require

AGE_MS = 3_600_000


def add_deleted(store: IKeyValueStore, count: int) -> None:
    """Add so many files that are like the deleted MODEL, and count them in the head, its hash and the usage."""
    ((until, row),) = FORMER.page(store, 1, MODEL + "\0")
    head = HEAD.get(store)
    model = FILES.get(store, row.number)
    usage = USAGE.get(store, top_folder(MODEL))
    assert head is not None and model is not None and usage is not None and usage.past is not None
    model = evolve(model, name=name_of(0), ends_ms=model.ends_ms - AGE_MS)
    template = FILES.codec.encode(model)
    for first in range(0, count, IN_A_FOLDER):
        rows = {}
        for number in range(first, min(count, first + IN_A_FOLDER)):
            name = name_of(number)
            file_id = row.number + (1 << 32) + number
            rows[FILES.key(file_id)] = template.replace(model.name.encode(), name.encode())
            rows[FORMER.key(name, until)] = FORMER.codec.encode(NumberRecord(file_id))
            rows[WAITING.key(model.ends_ms, file_id)] = MARK
        head.hash = updated(head.hash, dict.fromkeys(rows), rows)
        store.apply(Batch(dict(rows), dict.fromkeys(rows, False)))
    key = USAGE.key(top_folder(MODEL))
    counted = USAGE.codec.encode(evolve(usage, past=evolve(usage.past, trashed=usage.past.trashed + count)))
    head.waiting = head.waiting + count
    head.hash = updated(head.hash, {key: store.get(key)}, {key: counted})
    store.apply(Batch({key: counted, HEAD.key(): HEAD.codec.encode(head)}))


class OneDisk(Dfs):
    def is_whole(self) -> bool:
        return any(each["state"] == "alive" for each in self.cluster.status()["chunk_servers"])


def undo(side: Dfs, moment: str) -> str:
    """Run `dfs undo`, and sample the memory twice a second.  Returns the figures as text."""
    began = time.monotonic()
    cpu = side.cpu_seconds()
    served = 0.0
    own = 0
    own_cpu = 0.0
    process = side.cluster.begin("undo", f"{BUCKET}/", "--to", moment, "--yes", "--json")
    while process.poll() is None:
        served = max(served, side.memory())
        peaks = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text())
        own = max([own, *map(int, peaks)])
        ticks = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()[11:13]
        own_cpu = sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
        with suppress(TimeoutExpired):
            process.wait(0.5)
    require(process.returncode == 0, f"dfs undo failed: {process.communicate()}")
    return (
        f"{time.monotonic() - began:,.0f} s; the command: {own_cpu:,.0f} CPU s, {own / 1024:,.0f} MiB; "
        f"the service: {side.cpu_seconds() - cpu:,.0f} CPU s, {served:,.0f} MiB"
    )


def main(words: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.scale.trash", description=__doc__)
    parser.add_argument("--files", type=int, default=1_000_000)
    count = parser.parse_args(words).files
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind
    with OneDisk((1,)) as side:
        side.begin()
        (jobs := Jobs(side, count)).request("PUT", MODEL)
        pause(1)  # times are exact to half a second
        moment = datetime.now(UTC).isoformat()
        pause(1)
        side.command("rm", MODEL)
        side.stop()
        fill(jobs.members(), partial(add_deleted, count=count))
        jobs.measure("start", side.start_again, is_serving=False)
        jobs.measure("`dfs status`", lambda: side.command("status"), is_serving=False)
        jobs.measure("`dfs trash restore`", lambda: side.command("trash", "restore", MODEL), is_serving=False)
        figures = undo(side, moment)
        require((files := side.command("status")["files"]) >= count, f"only {files} files are there")
        print(f"`dfs undo` of {count:,} files: {figures}")


if __name__ == "__main__":
    main()
