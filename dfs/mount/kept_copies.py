"""Tells the cluster of the local copies that were not stored, so that its status has a problem while they are there.

The folder of the copies is the only record.  So this also finds what a killed mount has left, and the problem ends
when the user has moved or removed the files.
"""

import socket

from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.mount.local_copy import abandoned
from dfs.protocol.messages.metrics import KEPT_REPORT_INTERVAL, ReportKeptCopies
from dfs.runtime.interfaces import Runtime
from dfs.runtime.periodic import Periodic


class KeptCopies:
    """Looks into the folder of a mount's local copies, and reports to the leader while it holds any that are left.

    :ivar job: does so at intervals.  The mount starts and stops it.
    """

    def __init__(self, client: Client, runtime: Runtime, folder: str) -> None:
        self._client = client
        self._threads = runtime.threads
        self._folder = folder
        self._seen: set[str] = set()
        self._is_reported = False
        expected = DFSError, OSError  # the cluster is away or older, or the folder is unreadable
        self.job = Periodic(runtime.reactor, "report of kept copies", KEPT_REPORT_INTERVAL, self._report, expected)

    async def _report(self) -> bool:
        found = set(await self._threads.run(abandoned, self._folder))
        kept = found & self._seen  # a new copy looks abandoned until it is locked
        self._seen = found
        if kept or self._is_reported:
            folder = self._folder.encode(errors="replace").decode()
            await self._client.monitor.report_kept_copies(ReportKeptCopies(socket.gethostname(), folder, len(kept)))
            self._is_reported = bool(kept)
        return False
