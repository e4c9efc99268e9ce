"""`dfs cluster run`: a local cluster in the foreground, as containers and service managers want it."""

from __future__ import annotations

import argparse
import os
import signal
import sys

from dfs.cli.cluster import config as layouts
from dfs.cli.cluster.lifecycle import STOP_TIMEOUT, Say, alone, down, start_all, start_nodes
from dfs.cli.cluster.processes import last_words, running_pid, stop
from dfs.cli.connect import cluster_folder, is_starting
from dfs.cli.errors import CommandFailed
from dfs.client.concurrency import pause
from dfs.runtime.interfaces import Runtime

INTERVAL = 1.0  # seconds between two looks at the processes


async def run(options: argparse.Namespace, runtime: Runtime, say: Say) -> int:
    """As `up`; then start again what crashes, and on SIGTERM or Ctrl-C do as `down`."""
    folder = cluster_folder(options)
    found = layouts.read(folder)
    ran_before = found is not None and any(running_pid(node) for node in found.processes)
    signals: list[int] = []
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, _: signals.append(number))
    try:
        await start_all(options, runtime, say, must_be_whole=False)
    except CommandFailed:
        if not ran_before and (layout := layouts.read(folder)) is not None and not is_starting(folder):
            await runtime.threads.run(stop, list(layout.processes), STOP_TIMEOUT)  # nobody would supervise them
        raise
    stopped: set[str] = set()
    while not signals and await runtime.threads.run(_supervise, folder, stopped):
        await pause(runtime.reactor, INTERVAL)
    return await down(options, runtime, say)


def _supervise(folder: str, stopped: set[str]) -> bool:
    """Whether any server runs.  One that crashed left its pid file; one that stopped in order had a reason, such as a
    failed disk, and stays stopped.  ``stopped`` are those that were reported.  Blocks."""
    layout = layouts.must_read(folder)
    for node in layout.processes:
        if running_pid(node) is not None:
            stopped.discard(node.name)
        elif os.path.exists(node.pid_file):
            print(f"dfs: {node.name} died and is started again", file=sys.stderr)
            try:
                with alone(folder):
                    start_nodes(layout, [node])
            except CommandFailed as failure:
                print(f"dfs: {failure.message}", file=sys.stderr)
        elif node.name not in stopped:
            stopped.add(node.name)
            print(f"dfs: {node.name} stopped: {last_words(node) or f'see {node.log}'}", file=sys.stderr)
    return any(node.name not in stopped for node in layout.nodes)
