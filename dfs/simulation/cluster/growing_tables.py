"""Simulates members that convert their tables to another storage engine.  Only the memory engine runs on a simulated
disk, so it is converted to itself.
"""

from attrs import evolve

from dfs.disk.interfaces import IDisk
from dfs.kv.engines import MEMORY
from dfs.kv.folder import IStoreFolder, StoreFolder
from dfs.metaserver.config import MetaConfig, open_tables


class GrowingFolder:
    """A folder of tables that counts as provisional, so that its tables are converted a few times.  It passes
    everything else on to a real folder.

    :param times: how often its tables are replaced before they stay.
    """

    def __init__(self, folder: StoreFolder, times: int) -> None:
        self._folder = folder
        self._times = times
        self.open = folder.open
        self.begin = folder.begin
        self.switch = folder.switch
        self.abandon = folder.abandon
        self.close = folder.close

    @property
    def is_provisional(self) -> bool:
        return self._folder.marker is not None and self._folder.marker.generation <= self._times

    def successor(self) -> str | None:
        return MEMORY


def growing(config: MetaConfig, above: int, times: int = 3) -> MetaConfig:
    """Return a member's configuration, changed so that it converts its tables ``times`` times once they have more than
    ``above`` records.
    """

    def open_growing(disk: IDisk, path: str, engine: str) -> IStoreFolder:
        folder = open_tables(disk, path, engine)
        assert isinstance(folder, StoreFolder)
        return GrowingFolder(folder, times)

    return evolve(config, convert_above=above, open_tables=open_growing)
