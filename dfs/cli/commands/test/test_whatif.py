"""`dfs whatif`: whom a question is about."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.commands.whatif import _lost_members, whatif
from dfs.cli.errors import CommandFailed
from dfs.cli.parse import parse
from dfs.client.admin.whatif import metadata_loss


class FakeClient:
    """A cluster without chunk servers."""

    chunk_servers = members = ()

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


def server(name, host, disk, folder):
    place = SimpleNamespace(folder=f"/mnt/{disk}/{folder}", device=disk)
    return SimpleNamespace(name=name, address=f"{host}:7000", rack=host, disk=place)


class MetadataTests(SynchronousTestCase):
    def test_what_is_left(self):
        """A member is lost with its machine, its mount point, or the disk of its chunk server."""
        places = [("nas", "a"), ("nas", "b"), ("pi", "a"), ("pi", "ab")]
        status = SimpleNamespace(
            chunk_servers=[server(f"c{n}", *place, "chunks") for n, place in enumerate(places)],
            members=[server(f"m{n}", *place, "metadata") for n, place in enumerate(places[:3])],
        )
        document = {"meta": [{"name": each.name, "role": "follower"} for each in status.members]}
        for question, lost, outcome in (
            ("--lose /mnt/ab", [], "serves"),
            ("--lose c1", ["m1"], "serves"),
            ("--lose pi:/mnt/a/", ["m2"], "serves"),
            ("--lose /mnt/a", ["m0", "m2"], "stops"),
            ("--lose-rack nas", ["m0", "m1"], "stops"),
            ("--lose nas,m2", ["m0", "m1", "m2"], "lost"),
        ):
            found = metadata_loss(document, _lost_members(parse(["whatif", *question.split()]), status))
            self.assertEqual((found["lost"], found["outcome"]), (lost, outcome), question)
