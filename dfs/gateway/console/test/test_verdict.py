"""The sentence and the three lines for each state of a cluster."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway.console.picture import bands, room
from dfs.gateway.console.tokens import Token
from dfs.gateway.console.verdict import judge
from dfs.protocol.messages import Overview


def status(*states, free=(100,) * 4, **figures):
    servers = [
        {"name": name, "address": f"{name}:1", "state": state, "rack": "", "chunks": 75, "used": 75, "free": space}
        for name, state, space in zip("abcd", (*states, *["alive"] * 4), free, strict=False)
    ]
    debt = {"chunks": 0, "bytes": 0, "single_copy": 0, "no_copy": 0}
    healing = {"counting": False, "aside": 0, "rate": 0, "limit": "", "seconds_left": None}
    rest = {"files": 9, "bytes": 100, "alarms": [], "meta": [], "chunk_servers": servers}
    return {"debt": debt | figures, "healing": healing | figures, **rest}


class VerdictTests(SynchronousTestCase):
    def test_served_cluster(self):
        """A cluster of `dfs serve` is not advised the units or the commands of other clusters."""
        served = status("dead") | {"meta": [{"name": "nas-1.m1", "address": "a:1", "role": "leader"}]}
        advice = judge(served, None, 3).advice
        self.assertIn("`dfs serve` runs on a", advice[0].text)
        self.assertEqual([each.command for each in advice if each.command], ["dfs retire a"])

    def test_headlines(self):
        """The worst that holds decides, and only a whole cluster has no tone."""
        for document, tone, headline in (
            (status(), "", "Every file has all its copies."),
            (status("dead"), "", "Every file has all its copies."),
            (status() | {"alarms": ["a disk fails"]}, "doubt", "Every file has all its copies."),
            (status("suspect", "suspect"), "doubt", "a and b are silent."),
            (status("maintenance"), "doubt", "a is in maintenance."),
            (status("dead", counting=True), "doubt", "The copies are being counted."),
            (status("dead", chunks=1), "missing", "1 chunk lacks a copy."),
            (status(chunks=5, seconds_left=118), "missing", "5 chunks lack a copy; healed in about 2\xa0min."),
            (status(chunks=5, aside=5), "missing", "5 chunks lack a copy; no server can take another."),
            (status(chunks=5, single_copy=2), "missing", "2 chunks have one copy left."),
            (status(chunks=5, single_copy=2, no_copy=1), "missing", "1 chunk cannot be read now."),
        ):
            found = judge(document, None, 3)
            self.assertEqual((found.tone, found.headline), (tone, headline))

    def test_no_promise_in_doubt(self):
        """Files are called readable only where that is known."""
        self.assertIn("can be read", judge(status("dead", chunks=5), None, 3).detail)
        for document in (status("dead", "suspect", chunks=5), status("dead", chunks=5, counting=True)):
            self.assertNotIn("can be read", judge(document, None, 3).detail)

    def test_failed_disk(self):
        """A failed disk is named with its folder, and nobody is told to start a server that runs."""
        for state, headline in (("suspect", "1 disk has failed."), ("dead", "Every file has all its copies.")):
            document = status(state) | {"alarms": ["a: the disk of /mnt/a has failed"]}
            document["chunk_servers"][0]["disk"] = {"folder": "/mnt/a", "device": 1, "state": "failed"}
            found = judge(document, None, 3)
            self.assertEqual(found.headline, headline)
            self.assertIn("The disk of a (/mnt/a) has failed.", found.detail)
            self.assertNotIn("systemctl start", repr(found.advice))

    def test_shared_disks(self):
        """Free space counts once for each disk, however many servers of one machine use it."""
        for devices, expected in (((1, 1, 1, 1), 40), ((1, 2, 3, 4), 160)):
            document = status(free=(120,) * 4)
            for server, device in zip(document["chunk_servers"], devices, strict=True):
                server |= {"address": "127.0.0.1:1", "disk": {"device": device}}
            self.assertEqual(room(document, 3), expected)

    def test_no_leader(self):
        """It names the members to start."""
        document = status() | {"meta": [{"name": "m", "address": "nas:7000", "role": "unreachable"}]}
        del document["healing"]
        self.assertEqual(judge(document, None, 3).advice[0].command, "ssh nas sudo systemctl start dfs-meta")

    def test_lines(self):
        """Copies that are missing, out of reach or were never wanted are not drawn as there."""
        for document, replicas, expected in (
            (status(), 300, [(100, 3, "")]),
            (status(), 100, [(100, 1, "unwanted")]),
            (status("suspect"), 300, [(25, 3, ""), (75, 2, "doubt")]),
            (status("suspect", "suspect", "suspect"), 300, [(100, 0, "doubt")]),
            (status(chunks=9, single_copy=2), 289, [(91, 3, ""), (7, 2, "missing"), (2, 1, "missing")]),
        ):
            found = bands(document, Overview(100, replicas, (), None, 0))
            self.assertEqual([(band.chunks, band.copies, band.gap) for band in found], expected)

    def test_room(self):
        """A large server holds one copy only."""
        self.assertEqual([room(status(free=free), 3) for free in ((90,) * 4, (900, 10, 10, 10), ())], [120, 15, 0])

    def test_shards(self):
        """Four servers with 100 B free hold 200 B at 2+2, and only copies at 4+2."""
        coded, wide = ({"redundancy": {"folders": {"/": scheme}}} for scheme in ("2+2", "4+2"))
        self.assertIn("room for about 200 B", judge(status() | coded, None, 3).detail)
        self.assertIn("room for about 133 B", judge(status() | wide, None, 3).detail)
        found = judge(status("dead", chunks=2, single_copy=2) | coded, None, 3)
        self.assertEqual(found.headline, "2 copies or shards are missing.")
        self.assertIn("would not survive the loss of another disk", found.detail)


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
