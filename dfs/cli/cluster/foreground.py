"""`dfs cluster run`: a local cluster in the foreground, as containers and service managers want it."""

from __future__ import annotations

import argparse
import os
import sys
import time

from attrs import evolve, frozen

from dfs.cli.cluster import config as layouts
from dfs.cli.cluster.lifecycle import STOP_TIMEOUT, Say, alone, down, start_all, start_nodes
from dfs.cli.cluster.processes import exit_message, running_pid, stop
from dfs.cli.connect import cluster_folder, is_starting, key_login
from dfs.cli.errors import CommandFailed
from dfs.cli.first_key import FirstKey, from_environment
from dfs.runtime.concurrency import pause
from dfs.runtime.interfaces import Runtime
from dfs.runtime.supervisor import Ending, Supervisor, stop_signals

POLL_INTERVAL = 1.0  # seconds between two polls of the processes


async def run(options: argparse.Namespace, runtime: Runtime, say: Say) -> int:
    """`dfs cluster run`: start the cluster as `up` does, restart servers that crash, and stop all on SIGTERM or
    Ctrl-C."""
    folder = cluster_folder(options)
    first = from_environment(os.environ)
    found = layouts.read(folder)
    ran_before = found is not None and any(running_pid(node) for node in found.processes)
    signals = stop_signals()
    is_provided = not first

    async def provide() -> None:
        nonlocal is_provided
        is_provided = is_provided or await _provide(first, folder, runtime)

    try:
        await start_all(options, runtime, say, must_be_whole=False, before_gateway=provide)
    except CommandFailed:
        if not ran_before and (layout := layouts.read(folder)) is not None and not is_starting(folder):
            await runtime.threads.run(stop, list(layout.processes), STOP_TIMEOUT)  # nobody would supervise them
        raise
    supervisor = Supervisor(time.monotonic, _warn)
    while not signals and await runtime.threads.run(_supervise, folder, supervisor):
        await provide()
        await pause(runtime.reactor, POLL_INTERVAL)
    return await down(options, runtime, say)


async def _provide(first: FirstKey, folder: str, runtime: Runtime) -> bool:
    layout = await runtime.threads.run(layouts.must_read, folder)
    admin = await runtime.threads.run(key_login, layout.key_file)
    meta = tuple(node.address for node in layout.of_kind("meta"))
    return await first.provide(evolve(admin, meta=meta), runtime, _warn)


def _warn(message: str) -> None:
    print(f"dfs: {message}", file=sys.stderr)


def _supervise(folder: str, supervisor: Supervisor) -> bool:
    """Restart the nodes that have crashed.  Returns whether any node runs or is started again. Blocks."""
    layout = layouts.must_read(folder)
    supervisor.keep(_Daemon(layout, node) for node in layout.processes)
    return any(running_pid(node) or os.path.exists(node.pid_file) for node in layout.nodes)


@frozen
class _Daemon:
    """A node in the form in which the supervisor watches it.  A node that crashed has left its pid file.  One that
    stopped in order stays stopped, because `dfs cluster down` and `restart` stop nodes from outside.
    """

    layout: layouts.Layout
    node: layouts.Node

    @property
    def name(self) -> str:
        return self.node.name

    def ending(self) -> Ending | None:
        if running_pid(self.node) is not None:
            return None
        if os.path.exists(self.node.pid_file):
            return Ending("it died")
        return Ending(exit_message(self.node) or f"see {self.node.log}", is_final=True)

    def start(self) -> None:
        try:
            with alone(self.layout.folder):
                start_nodes(self.layout, [self.node])
        except CommandFailed as failure:
            _warn(failure.message)
