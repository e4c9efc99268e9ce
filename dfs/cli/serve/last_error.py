"""Keeps the error with which `dfs serve` has ended, for `dfs status`.  A service has nobody who reads its output.

A start may fail before it has read a disk, for example without the disk key.  So the cluster is found by the note of
what this user has served from these paths.  Everything here blocks.
"""

import argparse
import os
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager

from dfs.cli.output import show_time
from dfs.client import outage_file
from dfs.protocol.errors import DFSError
from dfs.protocol.messages import OutageCause, ServeLine, ServeOutage
from dfs.runtime.errors import CommandFailed, SettingError, UsageError
from dfs.serve import labels, mounts
from dfs.serve.last_served import entries_of
from dfs.serve.machine import host_name
from dfs.serve.system import SERVED


@contextmanager
def kept(options: argparse.Namespace) -> Iterator[None]:
    """Keep the error that passes through, unless this `dfs serve` is no ordinary start."""
    try:
        yield
    except (CommandFailed, DFSError, SettingError, UsageError) as error:
        if not (options.install or options.recover or options.read_only):
            _keep(options, error)
        raise


def forget(cluster: str) -> None:
    """Forget the kept error of this cluster, whose disks are served now or were until now."""
    outage_file.forget_end(bytes.fromhex(cluster))


def _keep(options: argparse.Namespace, error: Exception) -> None:
    reason = "; ".join(filter(None, (getattr(error, "message", str(error)), getattr(error, "hint", ""))))
    note = f"At {show_time(int(time.time() * 1000))} it said: {reason}"
    line = ServeLine(options.name or host_name(), ())
    outage = ServeOutage(OutageCause.SERVE_ENDED.value, "", line, notes=labels.messages([note]))

    # Links are followed only if need be, because that may hang on a failing disk.
    paths = [options.witness] if options.witness else options.names
    for cluster in _served_at(paths) or _served_at([os.path.realpath(path) for path in paths]):
        outage_file.leave(bytes.fromhex(cluster), outage)


def _served_at(paths: Collection[str]) -> list[str]:
    """The clusters that this user has served from one of these paths."""
    notes = mounts.remembered(SERVED).items()
    return [cluster for cluster, note in notes if any(set(paths) & set(each.paths) for each in entries_of(note))]
