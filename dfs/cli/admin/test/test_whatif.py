"""`dfs whatif`: whom a question is about."""

from types import SimpleNamespace
from typing import Any

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.admin.whatif import _uploads, metadata_loss, whatif
from dfs.cli.errors import CommandFailed
from dfs.cli.parse import parse
from dfs.cli.serve.retire import meant
from dfs.cli.test.test_history import HistoryCase
from dfs.health.answer import Capacity
from dfs.health.layout import Disk, Layout, Member, Starter
from dfs.protocol.redundancy import Scheme
from dfs.simulation.cluster.cluster import ClusterSettings


class FakeClient:
    """A cluster without chunk servers."""

    chunk_servers, layout = (), Layout()

    @property
    def monitor(self) -> FakeClient:
        return self

    async def health(self, counts: bool) -> FakeClient:
        return self

    async def status(self) -> FakeClient:
        return self


class NobodyTests(SynchronousTestCase):
    def test_exit_code(self) -> None:
        """A chunk server or rack that is not there is exit code 3, as it is for `dfs node`."""
        client: Any = FakeClient()
        for words in (["--drain", "chunk-9"], ["--lose", "chunk-9"], ["--lose-rack", "r9"], ["--lose-site", "s9"]):
            asking = Deferred.fromCoroutine(whatif(client, parse(["whatif", *words]), client))
            error = self.failureResultOf(asking, CommandFailed).value
            assert isinstance(error, CommandFailed)
            self.assertEqual((error.exit_code, words[-1] in error.message), (3, True))


class UploadsTests(SynchronousTestCase):
    def test_one_disk_left(self) -> None:
        """Uploads are called refused only if the write quorum would not fall."""
        two = Scheme.copies(2)
        for lowers, expected in ((False, ["refused", "refused"]), (True, ["refused", "degraded"])):
            health: Any = SimpleNamespace(room=Capacity(two, two, 0, 2, lowers_quorum=lowers))
            self.assertEqual([_uploads(left, health, 3) for left in (0, 1)], expected)


class MovedDisksTests(SynchronousTestCase):
    def test_own_name(self) -> None:
        """A machine that has taken in another's disks is lost by its own name, and is never called by the other's."""
        names = ("nas1-1", "nas1-2", "nas1-3", "nas2-1")
        for hosts, called, lost in (("bbbb", "b", 4), ("abbb", "nas2", 3)):
            places = list(zip(names, hosts, strict=True))
            disks = tuple(Disk(name, f"{host}:1", f"/{name}", (host, name)) for name, host in places)
            members = tuple(Member(f"{disk.name}.m1", disk.address, disk.drive, disk.name) for disk in disks)
            layout = Layout(disks, members, Starter.SERVE)
            self.assertEqual(layout.disk_name(disks[3]), f"/nas2-1 on {called}")
            self.assertEqual(len(metadata_loss(parse(["whatif", "--lose", "nas2"]), layout)["lost"]), lost)

    def test_same_as_retire(self) -> None:
        """A machine is called as its `dfs serve` has told, and both commands take all disks that it has now.  A name
        that no machine has any more stands for the disks that have it."""
        places = {"nas-1": "nas", "nas-2": "box", "box-1": "box", "old-1": "box"}
        disks = tuple(Disk(name, f"{at}.lan:1", f"/{name}", (at, name), machine=at) for name, at in places.items())
        members = tuple(Member(f"{d.name}.m1", d.address, d.drive, d.name, path=d.path) for d in disks)
        layout = Layout(disks, members, Starter.SERVE)
        self.assertEqual(layout.disk_name(disks[1]), "/nas-2 on box")
        labels = [{"path": disk.path, "machine": disk.machine} for disk in disks]
        servers = [{"name": d.name, "address": d.address, "label": each} for d, each in zip(disks, labels, strict=True)]
        for word, names in (
            ("nas", {"nas-1"}),
            ("box", {"nas-2", "box-1", "old-1"}),
            ("box.lan", {"nas-2", "box-1", "old-1"}),
            ("box:/nas-2", {"nas-2"}),
            ("old", {"old-1"}),
        ):
            lost = metadata_loss(parse(["whatif", "--lose", word]), layout)["lost"]
            self.assertEqual((meant(word, servers), {each.removesuffix(".m1") for each in lost}), (names, names), word)

    def test_name_of_two_machines(self) -> None:
        """It retires neither, and the status calls both by their addresses."""
        hosts, label = {"nas-1": "a.lan", "nas-2": "b.lan"}, {"path": "/disk", "machine": "nas"}
        servers = [{"name": name, "address": f"{host}:1", "label": label} for name, host in hosts.items()]
        self.assertIn("may be any of a.lan, b.lan", self.assertRaises(CommandFailed, meant, "nas", servers).message)
        disks = tuple(Disk(name, f"{host}:1", "/disk", (host, name), machine="nas") for name, host in hosts.items())
        self.assertEqual([*map(Layout(disks, (), Starter.SERVE).machine_name, hosts.values())], ["a.lan", "b.lan"])

    def test_name_that_is_a_guess(self) -> None:
        """Before a machine has told its name, that of some of its disks does not retire the others."""
        servers = [{"name": name, "address": "[fd00::1]:1", "disk": None} for name in ("nas-1", "box-1")]
        self.assertRaises(CommandFailed, meant, "nas", servers)
        self.assertEqual(meant("fd00::1", servers), {"nas-1", "box-1"})


class MetadataTests(SynchronousTestCase):
    def test_what_is_left(self):
        """A member is lost with its machine, its mount point, or the disk of its chunk server."""
        places = [("nas", "a"), ("nas", "b"), ("pi", "a"), ("pi", "ab")]
        disks = tuple(
            Disk(f"c{n}", f"{host}:7000", f"/mnt/{disk}/chunks", (host, disk), rack=host)
            for n, (host, disk) in enumerate(places)
        )
        members = tuple(
            Member(f"m{n}", f"{host}:7000", (host, disk), path=f"/mnt/{disk}/metadata", site=host)
            for n, (host, disk) in enumerate(places[:3])
        )
        for question, lost, outcome in (
            ("--lose /mnt/ab", [], "serves"),
            ("--lose c1", ["m1"], "serves"),
            ("--lose pi:/mnt/a/", ["m2"], "serves"),
            ("--lose /mnt/a", ["m0", "m2"], "stops"),
            ("--lose-rack nas", ["m0", "m1"], "stops"),
            ("--lose-site nas", ["m0", "m1"], "stops"),
            ("--lose nas,m2", ["m0", "m1", "m2"], "lost"),
        ):
            found = metadata_loss(parse(["whatif", *question.split()]), Layout(disks, members))
            self.assertEqual((found["lost"], found["outcome"]), (lost, outcome), question)


class StopTests(HistoryCase):
    settings = ClusterSettings(meta_nodes=3)

    def test_names_the_recovery(self):
        """A healthy status leaves out which losses stop dfs, so `dfs whatif` says it."""
        self.cluster.run(self.fs.monitor.health())
        for question in ("--survey", "--lose chunk-1"):
            self.assertIn("After a greater loss, dfs may stop and need", self.dfs(f"whatif {question}"))
