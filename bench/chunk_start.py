"""How long a chunk server's store takes to open with many files, after a kill and after a clean stop.

    python -m bench.chunk_start [--files 200000] [--dir FOLDER]

The files are tiny and in the page cache, so this is the cost in CPU.  With a cold cache a start after a kill also needs
about two random reads for each file.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from collections.abc import Coroutine
from typing import Any, TypeVar

from dfs.chunkserver.files.writer import WriteRules
from dfs.chunkserver.test.fakes import fake_runtime, opened, put
from dfs.disk.real import RealDisk
from dfs.protocol.values import ChunkRef, FileId, Generation

T = TypeVar("T")


def run(work: Coroutine[Any, Any, T]) -> T:
    """The runtime's threads are inline, so nothing ever waits."""
    try:
        work.send(None)
    except StopIteration as stop:
        return stop.value  # type: ignore[no-any-return]
    raise RuntimeError("the store waited")


def timed(what: str, work: Coroutine[Any, Any, T]) -> T:
    began, used = time.monotonic(), time.process_time()
    result = run(work)
    print(f"{what}: {time.monotonic() - began:.2f} s, {time.process_time() - used:.2f} s of CPU", flush=True)
    return result


def main() -> None:
    parser = argparse.ArgumentParser(description="Time the start of a chunk server's store.")
    parser.add_argument("--files", type=int, default=200_000)
    parser.add_argument("--dir", help="where the files are made")
    options, runtime, disk = parser.parse_args(), fake_runtime(), RealDisk()
    with tempfile.TemporaryDirectory(dir=options.dir) as root:
        store = run(opened(runtime, disk, root, rules=WriteRules(reserve=0, durable=False)))
        for number in range(options.files):
            run(put(store, ChunkRef(FileId(1 + number // 16), number % 16, Generation(1)), b"shard"))
        store = timed("start after a kill", opened(runtime, disk, root))
        timed("saving the index", store.save_index())
        assert len(timed("start after a clean stop", opened(runtime, disk, root)).index) == options.files


if __name__ == "__main__":
    main()
