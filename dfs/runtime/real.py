"""The Runtime of production, as opposed to the simulator's."""

import os
import random
import resource
import time
from typing import Any

from attrs import evolve

from dfs.runtime import own_hosts
from dfs.runtime.budget import CODING_MEMORY, Budget
from dfs.runtime.capacity import usable_memory
from dfs.runtime.errors import SettingError
from dfs.runtime.interfaces import UNBOUNDED, LocalServers, Runtime
from dfs.runtime.names import Names
from dfs.runtime.options import one_of
from dfs.runtime.settings import Setting, resolve
from dfs.runtime.threads import PoolThreads

MAX_LOOKUPS = 16
"""Host names looked up at once."""

ENCRYPT = Setting("DFS_ENCRYPT", one_of("auto", "always"), "auto", "always: encrypt loopback connections too.")
"""From the environment only, so that it holds for every program that uses dfs."""

# Of this process:
_MEMORY = usable_memory()
_BUDGET = Budget(min(CODING_MEMORY, _MEMORY // 8))
_LOCAL_SERVERS: LocalServers = {}
_CHANGE_COUNTERS: dict[bytes, Any] = {}
_CHUNK_SERVERS: dict[tuple[bytes, str], Any] = {}


def real_runtime(reactor: Any, threads: PoolThreads | None = None) -> Runtime:
    """Make a Runtime with the kernel's clocks and entropy, and real threads.

    :param reactor: a real reactor, already monotonic (:func:`dfs.runtime.clock.install_monotonic`).
    :raises SettingError: DFS_ENCRYPT is malformed.
    """
    encrypt = resolve([ENCRYPT], environment=os.environ)[ENCRYPT]
    threads = threads or PoolThreads(reactor)
    return Runtime(
        reactor=reactor,
        threads=threads,
        random=random.Random(os.urandom(32)),
        wall_time=time.time,
        entropy=os.urandom,
        names=Names(reactor, threads.workers("names", MAX_LOOKUPS).run),  # slow ones keep no disk waiting
        seals_loopback=encrypt == "always",
        cores=os.cpu_count() or 1,
        memory=_MEMORY,
        pages_read=pages_read,
        budget=_BUDGET,
        neighbours=_LOCAL_SERVERS,
        chunk_servers=_CHUNK_SERVERS,
        change_counters=_CHANGE_COUNTERS,
        own_hosts=own_hosts.find(),
    )


def serving_runtime(reactor: Any, threads: PoolThreads | None = None) -> Runtime:
    """Like :func:`real_runtime`, for a server: it also raises the limit on open files as far as allowed."""
    try:
        return evolve(real_runtime(reactor, threads), descriptors=allow_descriptors())
    except SettingError as error:
        raise SystemExit(str(error)) from error


def pages_read() -> int:
    """How many pages of 4 KiB the calling thread has had read from disks so far."""
    return resource.getrusage(resource.RUSAGE_THREAD).ru_inblock // 8  # the kernel counts blocks of 512 bytes


def allow_descriptors() -> int:
    """Raise the soft limit on file descriptors to the hard one.  Returns the limit now in force."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    except OSError, ValueError:  # some kernels name a hard limit that they do not grant
        hard = soft
    return UNBOUNDED if hard == resource.RLIM_INFINITY else hard
