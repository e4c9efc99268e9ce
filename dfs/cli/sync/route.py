"""What a run of `dfs sync` needs of its two sides."""

from __future__ import annotations

import argparse
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator

from attrs import frozen

from dfs.cli.sync.compare import Change
from dfs.client.api import Client
from dfs.client.many import OnFileDone
from dfs.client.progress import Observer
from dfs.runtime.interfaces import Runtime
from dfs.runtime.settings import Settings


@frozen
class Route(ABC):
    """Carries out changes in one direction between ``prefix`` in the cluster and another side."""

    client: Client
    options: argparse.Namespace
    settings: Settings
    runtime: Runtime
    prefix: str

    @abstractmethod
    async def transfer(self, changes: AsyncIterator[Change], told: OnFileDone, progress: Observer) -> None:
        """Copy files.  ``told`` hears of each under its name in the cluster.  Raises Unavailable."""

    @abstractmethod
    async def remove(self, change: Change) -> bool:
        """Delete from the target; whether it is gone.  Raises DFSError or OSError."""

    async def remove_stored(self, change: Change) -> bool:
        """Delete a file of the cluster, unless it was replaced since the comparison."""
        assert change.entry.info is not None
        await self.client.delete(self.prefix + change.path, if_version=change.entry.info.file_id)
        return True
