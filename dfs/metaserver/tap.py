"""``twistd dfs-meta``: from options to a running service.

twistd forks between makeService and startService, so nothing here opens a file, a thread or a socket for good.
"""

import os
from collections.abc import Callable

from twisted.application.service import IService

from dfs.disk.real import OpenFiles, RealDisk
from dfs.metaserver.options import Options as Options
from dfs.metaserver.server import MetaServer
from dfs.runtime.clock import install_monotonic
from dfs.runtime.daemon import end_process, outlast_hangup, restart_process, spare_garbage_collector
from dfs.runtime.interfaces import Runtime
from dfs.runtime.real import serving_runtime


def makeService(options: Options) -> IService:
    from twisted.internet import reactor  # noqa: PLC0415 - importing it installs the reactor

    install_monotonic(reactor)
    spare_garbage_collector(reactor)
    outlast_hangup(reactor)
    folder = os.getcwd()

    def end(message: str) -> None:
        """End the process after a fatal error, or restart it to replace damaged tables.  The message is already in the
        log.
        """
        if server.is_damaged and server.running:
            restart_process(reactor, folder, options.parent.get("pidfile") if options.parent else None)
        else:
            end_process(reactor)

    server = build(options, serving_runtime(reactor), end)
    service: IService = server
    return service


def build(options: Options, runtime: Runtime, end: Callable[[str], None], files: OpenFiles | None = None) -> MetaServer:
    """Build the server, for twistd and for `dfs serve`.  It calls ``end`` with a message when it cannot go on."""
    server = MetaServer(options["meta_config"], runtime, RealDisk(files), end)
    server.ready.addErrback(_already_logged)  # type: ignore[unused-awaitable]
    return server


def _already_logged(failure: object) -> None:
    """Ignore a failed start: it is already logged, and the process is exiting."""
