"""Decides when a round *gives way*: it stops between two parts of its long files, so that newer small files can pass.

The round then begins again with a new snapshot, and resumes its long files.  It has not ended in between, so the
target's state is still that of one moment.

A round does not give way while a long file that it has begun was replaced in the source.  The new snapshot would have
other bytes, and a file that is replaced more often than it can be sent would never arrive.
"""

from twisted.internet.interfaces import IReactorTime

from dfs.client.base import BaseClient
from dfs.client.sync.long_files import LONG_FILE, LongFiles
from dfs.protocol.messages import ChangeKind, Mirror

REST_FACTOR = 4
MAX_REST = 3600.0
"""The next try compares the same names again.  So the long files first go on alone for REST_FACTOR times as long as the
other files took, and at most this many seconds."""


class GivingWay:
    """Follows the changes after the snapshot of one round."""

    def __init__(self, clock: IReactorTime, client: BaseClient, mirror: Mirror, long_files: LongFiles) -> None:
        self._clock = clock
        self._client = client
        self._folder = mirror.folder
        self._long_files = long_files
        self._after = mirror.round
        self._began = self._busy_until = clock.seconds()
        self._replaced: set[str] = set()  # the paths of the round's long files
        self._is_wanted = False

    async def is_due(self, interval: float) -> bool:
        """Whether the round should give way now.  Call it every few seconds.  Raises DFSError.

        :param interval: the least age of the round, in seconds.
        """
        long_files = self._long_files
        now = self._clock.seconds()
        if not long_files.are_alone:
            self._busy_until = now
            return False
        rest = min(REST_FACTOR * (self._busy_until - self._began), MAX_REST)
        if not long_files.paths or now < max(self._began + interval, self._busy_until + rest):
            return False

        await self._read_feed()
        return self._is_wanted and not self._replaced & long_files.begun

    async def _read_feed(self) -> None:
        while True:
            page = await self._client.history.changes(self._folder, self._after)
            for each in page.changes:
                if each.kind is not ChangeKind.PUT:
                    continue
                path = each.name.removeprefix(self._folder)
                if path in self._long_files.paths:
                    self._replaced.add(path)
                elif each.size <= LONG_FILE:
                    self._is_wanted = True
            self._after = page.position
            if not page.more:
                return
