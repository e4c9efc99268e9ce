"""`dfs whatif`: questions about nobody."""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.commands.whatif import whatif
from dfs.cli.errors import CommandFailed
from dfs.cli.parse import parse


class FakeClient:
    """A cluster without chunk servers."""

    chunk_servers = ()

    async def status(self) -> FakeClient:
        return self


class NobodyTests(SynchronousTestCase):
    def test_exit_code(self) -> None:
        """A chunk server or rack that is not there is exit code 3, as it is for `dfs node`."""
        client: Any = FakeClient()
        for words in (["--drain", "chunk-9"], ["--lose", "chunk-9"], ["--lose-rack", "r9"]):
            asking = Deferred.fromCoroutine(whatif(client, parse(["whatif", *words]), client))
            error = self.failureResultOf(asking, CommandFailed).value
            assert isinstance(error, CommandFailed)
            self.assertEqual((error.exit_code, words[-1] in error.message), (3, True))
