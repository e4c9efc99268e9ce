"""The names that have changed since a mirror's last round.  That their copies differ is no fault of the target."""

from dfs.client.base import BaseClient
from dfs.protocol.messages import Mirror


class ChangedNames:
    def __init__(self, client: BaseClient, mirror: Mirror) -> None:
        self._client = client
        self._folder = mirror.folder
        self._after = mirror.position
        self._hashes = set[int]()

    def __contains__(self, name: str) -> bool:
        return hash(name) in self._hashes

    async def read_on(self) -> None:
        """Read the change feed to its end.  Call this after reading both sides, so that it covers every change that
        they showed.  Raises HistoryGone.
        """
        while True:
            page = await self._client.history.changes(self._folder, self._after)
            self._hashes.update(hash(each.name) for each in page.changes)
            self._after = page.position
            if not page.more:
                return
