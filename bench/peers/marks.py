"""This tree, an earlier commit and the peers in alternating rounds: small files and one delete, or a large upload.

    python -m bench.peers.marks small|large [--before COMMIT] [--rounds N] [--files N] [--size MIB] [--no-peers]

It prints medians with their spread, and this tree's figure divided by each other one.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from bench import data
from bench.local import warm
from bench.peers import etcd
from bench.peers.install import Missing
from bench.peers.moosefs import MooseFS
from bench.peers.run import FilePeer, Round, Store, moose_small, weed_small
from bench.peers.seaweedfs import SeaweedFS
from bench.round import DELETES

ROOT = Path(__file__).parents[2]


def ours(tree: str | Path, arguments: list[str], number: int) -> dict[str, float]:
    """A round of the code in that tree."""
    command = [sys.executable, "-P", str(ROOT / "bench" / "round.py"), *arguments]
    return dict(json.loads(subprocess.check_output(command, cwd=tree, env={**os.environ, "PYTHONPATH": str(tree)})))


def small_peers(stack: ExitStack, files: int) -> dict[str, Round]:
    weed, moose, store = (
        stack.enter_context(SeaweedFS()), stack.enter_context(MooseFS()), stack.enter_context(etcd.Etcd())
    )  # fmt: skip

    def named(side: Callable[[int, int], dict[str, float]]) -> Round:
        return lambda number: {f"4 KiB {way}, files/s": rate for way, rate in side(files, number).items()}

    return {
        "SeaweedFS": named(partial(weed_small, weed)),
        "SeaweedFS, fsync=true": named(partial(weed_small, weed, synced=True)),
        "MooseFS": named(partial(moose_small, moose)),
        "etcd": lambda _: {"one write, ms": etcd.operations(store, {1: DELETES})["1"]["write"]["p50_ms"]},
    }


def large_peers(stack: ExitStack, source: str) -> dict[str, Round]:
    weed, moose, size = stack.enter_context(SeaweedFS()), stack.enter_context(MooseFS()), os.path.getsize(source)

    def upload(peer: FilePeer, up: Store, number: int) -> dict[str, float]:
        warm(data.COPIES * size)
        began = time.perf_counter()
        up(source, number)
        seconds = time.perf_counter() - began
        peer.forget(number)
        return {"up, MiB/s": size / data.MIB / seconds}

    return {"SeaweedFS, its client": partial(upload, weed, weed.copy), "MooseFS": partial(upload, moose, moose.up)}


def measure(options: argparse.Namespace) -> dict[str, dict[str, list[float]]]:
    """By figure and side."""
    found: dict[str, dict[str, list[float]]] = {}
    with ExitStack() as stack:
        before = stack.enter_context(TemporaryDirectory(prefix="dfs-before-"))
        arguments, source = [str(options.files)], os.path.join(before, "source")
        if options.work == "large":
            data.make_file(source, options.size << 20)
            arguments.append(source)
        sides: dict[str, Round] = {"dfs": partial(ours, ROOT, arguments)}
        if options.before:
            archive = subprocess.check_output(["git", "archive", options.before], cwd=ROOT)
            subprocess.run(["tar", "x", "-C", before], input=archive, check=True)
            sides["before"] = partial(ours, before, arguments)
        if not options.no_peers:
            sides |= large_peers(stack, source) if options.work == "large" else small_peers(stack, options.files)
        for number in range(options.rounds):
            for name, side in sides.items():
                os.sync()
                for figure, value in side(number).items():
                    found.setdefault(figure, {}).setdefault(name, []).append(value)
                    print(f"round {number + 1}, {name}: {figure}: {value:.2f}", file=sys.stderr)
    return found


def main() -> int:
    """0, or 1 where a peer or the commit is missing."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("work", choices=("small", "large"))
    parser.add_argument("--before", metavar="COMMIT", help="measure this commit too")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--files", type=int, default=2000)
    parser.add_argument("--size", type=int, default=1024, metavar="MIB")
    parser.add_argument("--no-peers", action="store_true")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind
    try:
        found = measure(parser.parse_args())
    except (Missing, subprocess.CalledProcessError) as error:
        print(error, file=sys.stderr)
        return 1
    for figure, sides in found.items():
        print(figure)
        for name, values in sides.items():
            ratio = "" if name == "dfs" else f"  dfs has {median(sides['dfs']) / median(values):.2f} times that"
            print(f"  {name:24}{median(values):9.2f}  ({min(values):.2f} to {max(values):.2f}){ratio}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
