"""The sentence, the picture and the advice for each state of a cluster."""

from types import SimpleNamespace

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.admin.survey import Part
from dfs.gateway.console.cluster import picture
from dfs.gateway.console.cluster.census import Census
from dfs.gateway.console.cluster.growth import disk_steps, forecast
from dfs.gateway.console.cluster.layout import Layout
from dfs.gateway.console.cluster.room import room
from dfs.gateway.console.cluster.verdict import Facts, away, for_user, judge
from dfs.gateway.console.tokens import Token
from dfs.gateway.http import HttpError
from dfs.protocol.messages import SpaceSample, SurveyedChunk, SurveyedNode, SurveyedShard, SurveyedStripe
from dfs.protocol.redundancy import PACKING, Scheme
from dfs.protocol.values import NodeState

THREE, CODED = Scheme.copies(3), Scheme(2, 2)


def status(*states, hosts="abcd", names="abcd", devices=(1, 2, 3, 4), free=(100,) * 4, member="m", **figures):
    """Four chunk servers, on a machine each unless ``hosts`` says otherwise."""
    servers = [
        {"name": name, "address": f"{host}:{port}", "state": state, "rack": "", "chunks": 75, "used": 75, "free": space}
        | {"disk": {"folder": f"/mnt/{port}/chunks", "device": device, "state": "sound", "reason": ""}}
        for port, name, host, device, state, space in zip(
            range(1, 5), names, hosts, devices, (*states, *["alive"] * 4), free, strict=False
        )
    ]
    debt = {"chunks": 0, "bytes": 0, "single_copy": 0, "no_copy": 0}
    healing = {"counting": False, "aside": 0, "rate": 0, "limit": "", "seconds_left": None}
    meta = [{"name": member, "address": f"{hosts[0]}:7001", "role": "leader"}]
    rest = {"files": 9, "bytes": 100, "alarms": [], "meta": meta, "chunk_servers": servers}
    return {"debt": debt | figures, "healing": healing | figures, **rest}


def served(*states, hosts="aaaa", **more):
    names = [f"nas{host}-{number}" for number, host in enumerate(hosts, 1)]
    return status(*states, hosts=hosts, names=names, member="nasa-1.m1", **more)


def census(document, *files):
    """Each file has one chunk, and is given as its scheme and the numbers of the servers that hold its pieces."""
    names = [server["name"] for server in document["chunk_servers"]]
    nodes = {number: SurveyedNode(number, name, "", NodeState.ALIVE, "") for number, name in enumerate(names)}
    found = Census(Layout(document))
    for scheme, holders in files:
        shards = tuple(SurveyedShard(bytes(32), (number,)) for number in holders)
        stripe = SurveyedStripe(scheme, shards) if scheme.is_coded else None
        chunk = SurveyedChunk(0, 1, 100, bytes(32), () if stripe else holders, None, stripe)
        found.take(Part(SimpleNamespace(replication=scheme.pieces), (chunk,), nodes, last=True))
    return found


def verdict(document, *files):
    return judge(Facts(document, Layout(document), THREE, census(document, *files) if files else None))


def commands(found):
    return [each.command for each in found.advice if each.command]


COPIES, SHARDS, SINGLE = (THREE, (0, 1, 2)), (CODED, (0, 1, 2, 3)), (Scheme.copies(1), (3,))


class VerdictTests(SynchronousTestCase):
    def test_headlines(self):
        """The worst that holds decides, and only a whole cluster has no tone."""
        for document, tone, headline in (
            (status(), "", "No file lacks a copy or a shard."),
            (status("dead"), "doubt", "No file lacks a copy or a shard."),
            (status() | {"alarms": ["a disk fails"]}, "doubt", "No file lacks a copy or a shard."),
            (status("suspect", "suspect"), "doubt", "a and b are silent."),
            (served("suspect"), "doubt", "/mnt/1 is silent."),
            (served("suspect", "suspect", "suspect", hosts="aabb"), "doubt", "nasa and nasb:/mnt/3 are silent."),
            (status("maintenance"), "doubt", "a is in maintenance."),
            (status("dead", counting=True), "doubt", "The copies are being counted."),
            (status("dead", chunks=1), "missing", "1 chunk lacks a copy."),
            (status(chunks=5, seconds_left=118), "missing", "5 chunks lack a copy; healed in about 2\xa0min."),
            (status(chunks=5, aside=5), "missing", "5 chunks lack a copy; healing needs another disk."),
            (status(chunks=5, single_copy=2), "missing", "2 chunks have one copy left."),
            (status(chunks=5, single_copy=2, no_copy=1), "missing", "Some files cannot be read now."),
        ):
            found = verdict(document)
            self.assertEqual((found.tone, found.headline), (tone, headline))

    def test_what_files_survive(self):
        """It is told from where the pieces lie, for the weakest file."""
        for document, files, headline in (
            (status(), [COPIES, SHARDS], "Every file survives the loss of two disks, or of a machine."),
            (status(hosts="aaaa"), [COPIES, SHARDS], "Every file survives the loss of two disks."),
            (status(hosts="aabb"), [SHARDS], "Every file survives the loss of two disks, or of a machine."),
            (status(hosts="aaab"), [SHARDS], "Every file survives the loss of two disks."),
            (status(hosts="aaaa"), [COPIES, (Scheme(2, 1), (0, 1, 2))], "Every file survives the loss of one disk."),
            (status(), [COPIES, SINGLE], "1 file would not survive a lost disk."),
            (status(hosts="aaaa", devices=(1, 1, 1, 1)), [COPIES], "All files are on one disk."),
            (status(hosts="aaaa", devices=(1, 1, 1, 2)), [COPIES], "1 file depends on one disk."),
            (status(hosts="aaaa", devices=(1, 1, 2, 2)), [COPIES], "Every file survives the loss of one disk."),
            (status("dead", "dead", chunks=2, single_copy=2), [SHARDS], "Some files would not survive another loss."),
            (status("dead", "dead", "dead", chunks=3, no_copy=3), [SHARDS, SINGLE], "1 file cannot be read now."),
            (status("dead", chunks=1, no_copy=1), [SINGLE], "Some deleted files cannot be restored now."),
        ):
            self.assertEqual(verdict(document, *files).headline, headline)

    def test_no_promise_in_doubt(self):
        """Files are called readable only where that is known."""
        self.assertIn("can be read", verdict(status("dead", chunks=5)).detail)
        for document in (status("dead", "suspect", chunks=5), status("dead", chunks=5, counting=True)):
            self.assertNotIn("can be read", verdict(document).detail)

    def test_shared_disk(self):
        """The page says why it draws several servers and speaks of one disk."""
        found = verdict(status(hosts="aaaa", devices=(1, 1, 1, 1)), COPIES)
        self.assertIn("The 4 servers below share it.", found.detail)

    def test_exposed(self):
        """Files that wait for a safer scheme are told of. It needs a person only if the conversion is stuck."""
        for exposed, obstacle, tone in ((0, "", ""), (2048, "", ""), (2048, "too few disks", "doubt")):
            coding = {"waiting_bytes": 4096, "exposed_bytes": exposed, "obstacle": obstacle}
            found = verdict(status() | {"redundancy": coding}, COPIES)
            self.assertEqual("2.0 KiB are less safe than their folder asks" in found.detail, exposed > 0)
            self.assertEqual((found.tone, commands(found)), (tone, ["dfs redundancy"] * bool(obstacle)))

    def test_nearly_full(self):
        """Little room is told before it runs out."""
        self.assertEqual(verdict(status(free=(3,) * 4)).advice[0].text, "Add a disk soon")


class AdviceTests(SynchronousTestCase):
    def test_fits_the_start(self):
        """Each kind of cluster is advised its own commands, and dfs-chunk only where that is the disk's unit."""
        for document, expected in (
            (served("dead"), ["dfs retire nasa-1"]),
            (status("dead", hosts=["127.0.0.1"] * 4), ["dfs cluster up", "dfs node remove a"]),
            (status("dead"), ["ssh a sudo systemctl start dfs-chunk", "dfs node remove a"]),
            (status("dead", hosts="aabb"), ["ssh a systemctl list-units --all 'dfs-*'", "dfs node remove a"]),
        ):
            self.assertEqual(commands(verdict(document)), expected)

    def test_disk_or_machine(self):
        """With `dfs serve`, a dead disk is to be replaced and a dead machine to be started."""
        self.assertEqual(verdict(served("dead")).advice[0].text, "Check or replace /mnt/1.")
        off = served("alive", "alive", "dead", "dead", hosts="aabb")
        self.assertIn("Check that nasb can be reached, and that `dfs serve` runs", verdict(off).advice[0].text)

    def test_failed_disk(self):
        """A failed disk has one alarm, and nobody is told to start a server that runs."""
        for state in ("suspect", "dead"):
            document = status(state) | {"alarms": ["a: the disk of /mnt/a has failed. Stop a"]}
            document["chunk_servers"][0]["disk"] |= {"state": "failed", "reason": "Input/output error"}
            found = verdict(document)
            self.assertEqual(
                [(each.disks, each.text) for each in found.alarms], [("a", "The disk has failed: Input/output error.")]
            )
            self.assertNotIn("systemctl start", repr(found.advice))

    def test_command_of_alarm(self):
        """The command that an alarm offers for copying can be run as it is."""
        alarms = ["a is slow; see `dfs node list`", "the mirror m is behind; check that `dfs mirror run` is running"]
        found = verdict(status() | {"alarms": alarms})
        self.assertEqual([each.command for each in found.alarms], ["dfs node list", "dfs mirror list"])

    def test_no_leader(self):
        """It names the members to start, and `dfs serve` is not advised units even when nothing answers."""
        document = status() | {"meta": [{"name": "m", "address": "nas:7000", "role": "unreachable"}]}
        del document["healing"]
        self.assertEqual(commands(verdict(document)), ["ssh nas sudo systemctl start dfs-meta"])
        self.assertEqual(commands(away(Layout(served()), "no answer")), [])

    def test_users(self):
        """Someone who is no admin gets neither commands nor the words of alarms."""
        shown = for_user(verdict(status("dead") | {"alarms": ["the mirror secret is behind"]}))
        self.assertEqual((commands(shown), len(shown.alarms)), ([], 1))
        self.assertNotIn("secret", repr(shown))


class PictureTests(SynchronousTestCase):
    def drawn(self, bands):
        return [(band.chunks, "".join(line[0] for line in band.lines), band.label) for band in bands]

    def test_counted_lines(self):
        """A chunk has a solid line for each loss that it takes to make it unreadable."""
        for states, expected in (
            ((), [(1, "sss", "coded 2+2"), (1, "sss", "with 3 copies"), (1, "s", "with 1 copy")]),
            (("dead",), [(1, "ssm", "with 2 of 3 copies"), (1, "ssm", "with 3 of 4 shards"), (1, "s", "with 1 copy")]),
            (
                ("dead", "suspect", "alive", "dead"),
                [(1, "sdm", "with 1 of 3 copies in reach"), (1, "m", "unreadable")]
                + [(1, "dmm", "with 1 of 4 shards in reach")],
            ),
        ):
            counted = census(status(*states), COPIES, SHARDS, SINGLE)
            self.assertEqual(self.drawn(picture.counted_bands(counted)), expected)

    def test_estimated_lines(self):
        """Without a census the worst case is drawn."""
        for document, scheme, expected in (
            (status(), Scheme.copies(1), [(100, "s")]),
            (status("suspect"), THREE, [(25, "sss"), (75, "ssd")]),
            (status("suspect", "suspect", "suspect"), THREE, [(100, "ddd")]),
            (status(chunks=9, single_copy=2), CODED, [(91, "sss"), (7, "ssm"), (2, "smm")]),
        ):
            bands = picture.estimated_bands(document, Layout(document), 100, scheme)
            self.assertEqual([each[:2] for each in self.drawn(bands)], expected)

    def test_alarm_marks_its_disk(self):
        """The alarm of a member marks the disk that it lies on, and no disk with a similar name."""
        document = served() | {"alarms": ["nasa-2.m1: little space is free", "nasa-10 is slow"]}
        (machine,) = picture.machines(document, Layout(document))
        self.assertEqual([disk["path"] for disk in machine["disks"] if disk["has_alarm"]], ["/mnt/2"])

    def test_read_only_disk(self):
        """It reports no free space, so its size is unknown and it is not called full."""
        document = status(free=(0, 100, 100, 0), hosts="aaaa")
        document["chunk_servers"][0]["disk"]["state"] = "read-only"
        (machine,) = picture.machines(document, Layout(document))
        self.assertEqual([disk["total"] for disk in machine["disks"]], [None, 175, 175, 75])

    def test_metadata(self):
        """The page says which loss stops the cluster, although the files survive it."""
        for hosts, ending in (
            ("abc", "One may fail without a pause. More would stop the cluster."),
            ("aab", "One may fail, but the cluster stops without a."),
            ("ab", "the cluster stops until it is back or recovered."),
        ):
            members = [{"name": str(at), "address": f"{host}:1", "role": "follower"} for at, host in enumerate(hosts)]
            document = status() | {"meta": members}
            self.assertTrue(picture.metadata_line(document, Layout(document)).endswith(ending), hosts)


class GrowthTests(SynchronousTestCase):
    def test_room(self):
        """A disk holds one piece and a machine only its share; a drive counts once; too few disks hold copies."""
        lopsided = status(hosts="aaab", free=(900, 900, 900, 10))
        lopsided["chunk_servers"].append(lopsided["chunk_servers"][3] | {"name": "e", "address": "c:5", "disk": None})
        for document, scheme, expected in (
            (status(free=(90,) * 4), THREE, 120),
            (status(free=(900, 10, 10, 10)), THREE, 15),
            (status(free=()), THREE, 0),
            (status(free=(120,) * 4, hosts="aaaa", devices=(1, 1, 1, 1)), THREE, 40),
            (status(), CODED, 200),
            (status(), Scheme(4, 2), 133),
            (lopsided, CODED, 20),
        ):
            self.assertEqual(room(Layout(document), scheme), int(PACKING * expected))

    def test_forecast(self):
        """It needs a day of samples, counts what copies take, and looks at the last week only."""

        def growing(hours):
            return [SpaceSample(hour, 30 * hour) for hour in range(hours + 1)]

        settled = [*growing(100), *(SpaceSample(hour, 3000) for hour in range(101, 400))]
        for samples, fits, words in (
            (growing(0), 2400, "A forecast follows"),
            (growing(23), 2400, "A forecast follows"),
            (growing(24), 2400, "full in about 10\xa0days"),
            (growing(24), 10**9, "last more than five years"),
            (growing(24), 0, "The disks are full"),
            (settled, 2400, "has not grown in the last 7\xa0days"),
        ):
            self.assertIn(words, " ".join(forecast(samples, fits, THREE)))

    def test_new_disk(self):
        """The command names all disks of that machine, quoted. A hand-started server gets a free name and port."""
        layout = Layout(served(hosts="aabb"))
        self.assertEqual(disk_steps(layout, "b", "/new disk")[0]["command"], "dfs serve /mnt/3 /mnt/4 '/new disk'")
        for host, folder in (("c", "/new"), ("b", "/mnt/3")):
            self.assertRaises(HttpError, disk_steps, layout, host, folder)
        document = status(names=["chunk-1", "chunk-2"])
        document["chunk_servers"][0]["address"] = "a:7002"
        (step,) = disk_steps(Layout(document), "a", "/new")
        self.assertIn("--node-id chunk-3 --listen tcp:7003 --advertise a:7003 --meta a:7001", step["command"])


class TokenTests(SynchronousTestCase):
    def test_valid(self):
        """A token holds for its key, purpose, subject and time alone."""
        token = Token.parse(str(Token("DFS0", "20260101", 100, 7).signed(b"key", "link")))
        self.assertTrue(token.is_valid(b"key", "link", 99))
        self.assertFalse(token.is_valid(b"key", "link", 100))
        self.assertFalse(token.is_valid(b"key", "session", 99))
        self.assertFalse(token.is_valid(b"other", "link", 99))
        for change in ({"subject": 8}, {"expires": 101}):
            self.assertFalse(evolve(token, **change).is_valid(b"key", "link", 99))


class SharedDiskTests(SynchronousTestCase):
    def test_survived(self):
        """What the settings promise for a scheme counts physical disks, however many servers each has."""
        for hosts, devices, scheme, survived in (
            ("aaaa", (1, 2, 3, 4), THREE, 2), ("aaaa", (1, 1, 1, 1), THREE, 0), ("aaaa", (1, 1, 2, 2), THREE, 1),
            ("aaaa", (1, 1, 1, 2), CODED, 0), ("aabc", (1, 1, 1, 1), THREE, 2), ("aa", (1, 2), THREE, 1),
        ):  # fmt: skip
            self.assertEqual(Layout(status(hosts=hosts, devices=devices)).survived(scheme), survived, (hosts, devices))
