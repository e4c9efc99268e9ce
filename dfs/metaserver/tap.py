"""``twistd dfs-meta``: from options to a running service.

twistd forks between makeService and startService, so nothing here opens a file, a thread or a socket for good.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from twisted.application.service import IService

from dfs.disk.real import OpenFiles, RealDisk
from dfs.metaserver.options import Options as Options
from dfs.metaserver.server import MetaServer
from dfs.runtime.clock import install_monotonic
from dfs.runtime.daemon import end_process, spare_garbage_collector
from dfs.runtime.interfaces import Runtime
from dfs.runtime.real import serving_runtime


def makeService(options: Options) -> IService:
    from twisted.internet import reactor

    install_monotonic(reactor)
    spare_garbage_collector(reactor)
    return build(options, serving_runtime(reactor), partial(_ended, reactor))


def build(options: Options, runtime: Runtime, end: Callable[[str], None], files: OpenFiles | None = None) -> IService:
    """The server, for twistd and for `dfs serve`.  It calls ``end`` with a sentence when it cannot go on."""
    server = MetaServer(options["meta_config"], runtime, RealDisk(files), end)
    server.ready.addErrback(_told)  # type: ignore[unused-awaitable]
    service: IService = server
    return service


def _told(failure: object) -> None:
    """Why it did not start is in the log, and the process is ending."""


def _ended(reactor: object, sentence: str) -> None:
    """The sentence is in the log."""
    end_process(reactor)
