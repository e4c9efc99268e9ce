"""fsck: what is wrong with files, and nothing that is not."""

import contextlib
from typing import Any

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.admin.erasing import Holders, steps
from dfs.cli.admin.fsck import advice, closing
from dfs.client.admin.check import Damage, DeepCheck, Finding
from dfs.client.admin.fsck import Report
from dfs.client.test.fakes import CHUNK, FakeCluster, sample
from dfs.protocol import messages as m
from dfs.protocol.errors import Disconnected, FileNotFound
from dfs.protocol.values import NodeState


class FsckCase(SynchronousTestCase):
    """Three servers, three files; one of them is empty, one is longer than a page."""

    def setUp(self) -> None:
        self.cluster = FakeCluster()
        self.metadata = self.cluster.metadata
        self.cluster.store("a/long", sample(4 * CHUNK + 3))
        self.cluster.store("a/empty", b"")
        self.cluster.store("b", sample(CHUNK))
        self.found: list[Finding] = []

    def check(self, prefix: str = "", **options: Any) -> Report:
        self.found = []
        return self.cluster.run(self.cluster.client.check(prefix, self.found.append, **options), 300.0)

    def told(self) -> list[tuple[str, int | None, Damage, str]]:
        return [(each.name, each.index, each.damage, each.node) for each in self.found]

    def file(self, name: str) -> m.FileInfo:
        info = self.metadata.file(name).info
        assert info is not None
        return info


class RecordTests(FsckCase):
    """What the record alone tells."""

    def test_whole(self) -> None:
        """Files that are whole are counted and nothing is told of them."""
        report = self.check()
        self.assertEqual((report.files, report.chunks, report.bytes), (3, 6, 5 * CHUNK + 3))
        self.assertEqual((self.found, report.exit_code, report.replicas), ([], 0, 0))

    def test_prefix(self) -> None:
        """Only files whose name begins so are looked at."""
        self.assertEqual(self.check("a/").files, 2)
        self.assertEqual(self.check("nothing").files, 0)

    def test_dead_nodes(self) -> None:
        """A dead node's replicas do not count: short, at one copy, lost; exit code 1 until something is lost (S42)."""
        for dead, damage, code in (
            (["chunk-1"], Damage.SHORT, 1),
            (["chunk-1", "chunk-2"], Damage.SINGLE, 1),
            (["chunk-1", "chunk-2", "chunk-3"], Damage.LOST, 6),
        ):
            self.metadata.states = dict.fromkeys(dead, NodeState.DEAD)
            report = self.check("b")
            self.assertEqual((self.told(), report.exit_code), ([("b", 0, damage, "")], code))

    def test_none_is_sound(self) -> None:
        """Where every replica was found damaged and struck off, no node is to be brought back (S42)."""
        self.metadata.file("b").chunks[0].nodes = []
        report = self.check("b")
        self.assertEqual((self.told(), report.exit_code), ([("b", 0, Damage.UNSOUND, "")], 6))
        self.assertIn("quarantine", advice(report, "", repaired=False))

    def test_replaced_already(self) -> None:
        """A damaged file in the trash is to be erased, and only a present one is to be restored."""
        self.metadata.file("b").chunks[0].nodes = []
        report = self.check("b")
        for is_all_past in (True, False):
            said = closing(report, "", False, is_all_past)
            self.assertEqual("from a backup" in said, not is_all_past)
        trashed = [Holders("b", file_id, has_trash=True) for file_id in (7, 9)]
        self.assertEqual([each.lines() for each in steps(trashed)], [["dfs rm --id 7 --id 9"]])
        self.assertEqual(steps([]), [])

    def test_suspect_nodes_count(self) -> None:
        """A node that is only suspect, or in maintenance, still holds what it holds."""
        self.metadata.states = {"chunk-1": NodeState.SUSPECT, "chunk-2": NodeState.MAINTENANCE}
        report = self.check()
        self.assertEqual((report.exit_code, report.silent), (0, {"chunk-1": 6}))
        self.assertIn("6 replicas on chunk-1 cannot be reached", closing(report, "", repaired=False))

    def test_record_contradicts_itself(self) -> None:
        """A missing chunk, another length or another hash is found from the record alone, and is exit code 6."""
        file = self.metadata.file("a/long")
        whole = dict(file.chunks)

        def broken() -> list[tuple[int | None, Damage]]:
            report = self.check("a/long")
            self.assertEqual(report.exit_code, 6)
            return [(each.index, each.damage) for each in self.found]

        del file.chunks[2]
        self.assertEqual(broken(), [(2, Damage.BROKEN), (None, Damage.BROKEN)])
        file.chunks = {**whole, 4: evolve(whole[4], committed=evolve(whole[4].committed, length=2))}
        self.assertEqual(broken(), [(None, Damage.BROKEN)])
        file.chunks = {**whole, 1: evolve(whole[1], committed=evolve(whole[1].committed, sha256=bytes(32)))}
        self.assertEqual(broken(), [(None, Damage.BROKEN)])

    def test_renamed_meanwhile(self) -> None:
        """A long file that is renamed into the prefix or out of it while its pages are fetched is shown whole or not at
        all, and no healthy file is told of as broken."""
        self.cluster.store("a/z", sample(CHUNK))
        for prefix in ("a/", "c/"):
            self.metadata.between_pages = lambda: self.rename("a/long", "c/long")
            self.assertEqual((self.check(prefix).exit_code, self.told()), (0, []))
            self.rename("c/long", "a/long")

    def rename(self, name: str, target: str) -> None:
        """Unless that was done already."""
        with contextlib.suppress(FileNotFound):
            self.metadata.rename(name, target)

    def test_deleted_meanwhile(self) -> None:
        """A file that is deleted while its pages are fetched is not told of as broken (S47)."""
        file_id = self.file("a/long").file_id

        def delete() -> None:
            self.metadata.files.pop(file_id, None)

        self.metadata.between_pages = delete
        report = self.check()
        self.assertEqual((self.found, report.exit_code), ([], 0))


class DeepTests(FsckCase):
    """What reading every replica tells."""

    def test_small_files_are_read_together(self) -> None:
        """As many replicas are read at once as was asked for, also where each file has only three."""
        for number in range(100):
            self.cluster.store(f"small/{number}", sample(10))
        read, reading, counts = DeepCheck._read, set(), []

        async def counting(check: DeepCheck, part: Any, chunk: Any, node: Any, destination: Any) -> Any:
            reading.add(key := (part.info.name, node.name))
            counts.append(len(reading))
            try:
                return await read(check, part, chunk, node, destination)
            finally:
                reading.remove(key)

        self.patch(DeepCheck, "_read", counting)
        report = self.check("small/", deep=True, parallel=5)
        self.assertEqual((report.files, report.replicas, max(counts), self.found), (100, 300, 5, []))

    def reports(self) -> list[m.ReportCorrupt]:
        return self.metadata.of(m.ReportCorrupt)

    def test_every_replica_is_read(self) -> None:
        """Deep reads each replica of each chunk, and finds nothing wrong where nothing is."""
        report = self.check(deep=True)
        self.assertEqual((report.replicas, self.found, report.exit_code), (18, [], 0))
        gets = [event for event in self.cluster.events if event.startswith("get")]
        self.assertEqual(len(gets), 18)

    def test_bit_rot(self) -> None:
        """One flipped bit in one of three replicas is found, and its node and chunk are named (S11)."""

        def rotten(data: bytes) -> bytes:
            return data[:-1] + bytes([data[-1] ^ 1])

        self.cluster.servers["chunk-2"].served = rotten
        report = self.check("b", deep=True)
        self.assertEqual((self.told(), report.exit_code), ([("b", 0, Damage.CORRUPT, "chunk-2")], 6))
        self.assertEqual(self.reports(), [])

    def test_repair_reports(self) -> None:
        """With repair, and only then, metadata is told of the bad replica."""
        self.cluster.servers["chunk-2"].served = bytes.upper
        self.check("b", deep=True, repair=True)
        self.assertEqual([(each.index, each.node) for each in self.reports()], [(0, "chunk-2")])

    def test_missing_replica(self) -> None:
        """A replica that is recorded and not there is told of, with its node."""
        self.cluster.servers["chunk-3"].data.clear()
        self.check("b", deep=True)
        self.assertEqual(self.told(), [("b", 0, Damage.MISSING, "chunk-3")])

    def test_missing_and_soon_struck_off(self) -> None:
        """A node reports the loss that our read has shown it.  That is told although other files are still read."""
        for number in range(20):
            self.cluster.store(f"small/{number:02}", sample(10))
        first, data = self.file("small/00").file_id, self.cluster.servers["chunk-3"].data
        del data[next(key for key in data if key[0] == first)]
        read, nodes = DeepCheck._read, self.metadata.file("small/00").chunks[0].nodes

        async def striking(check: DeepCheck, part: Any, chunk: Any, node: Any, destination: Any) -> Any:
            if (part.info.name, node.name) == ("small/10", "chunk-3"):
                nodes.remove("chunk-3")
            return await read(check, part, chunk, node, destination)

        self.patch(DeepCheck, "_read", striking)
        self.check("small/", deep=True)
        self.assertEqual(self.told(), [("small/00", 0, Damage.MISSING, "chunk-3")])

    def test_missing_and_repaired(self) -> None:
        """A replica that is struck off because of our own report is told of."""
        self.cluster.servers["chunk-3"].data.clear()
        nodes = self.metadata.file("b").chunks[0].nodes
        self.patch(self.metadata, "_ReportCorrupt", lambda report: nodes.remove(report.node))
        self.check("b", deep=True, repair=True)
        self.assertEqual((self.told(), len(self.reports())), ([("b", 0, Damage.MISSING, "chunk-3")], 1))

    def test_moved_meanwhile(self) -> None:
        """A replica that has moved to another node is not told of."""
        self.cluster.servers["chunk-3"].data.clear()
        self.struck_off_meanwhile(lambda: self.metadata.file("b").chunks[0].nodes.append("chunk-4"))
        self.assertEqual(self.found, [])

    def test_moved_while_another_holder_died(self) -> None:
        """That death is not blamed on the node whose replica has moved."""
        self.cluster.servers["chunk-3"].data.clear()

        def meanwhile() -> None:
            self.metadata.file("b").chunks[0].nodes.append("chunk-4")
            self.metadata.states = {"chunk-2": NodeState.DEAD}

        self.struck_off_meanwhile(meanwhile)
        self.assertEqual(self.found, [])

    def test_trimmed_meanwhile(self) -> None:
        """A replica that its file no longer asks for is not told of."""
        self.cluster.servers["chunk-3"].data.clear()
        file = self.metadata.file("b")
        self.struck_off_meanwhile(lambda: setattr(file, "info", evolve(file.info, replication=2)))
        self.assertEqual(self.found, [])

    def test_missing_and_struck_off_at_once(self) -> None:
        """The node's own report is faster than our question.  The chunk is short, so the replica has not moved."""
        self.cluster.servers["chunk-3"].data.clear()
        self.struck_off_meanwhile()
        self.assertEqual(self.told(), [("b", 0, Damage.MISSING, "chunk-3")])

    def test_missing_beside_a_dead_holder(self) -> None:
        """A dead holder that is still on record does not make up for the missing replica."""
        self.missing_beside(NodeState.DEAD)

    def test_missing_beside_a_drained_holder(self) -> None:
        """Neither does a drained one."""
        self.missing_beside(NodeState.DRAINED)

    def missing_beside(self, state: NodeState) -> None:
        self.cluster.servers["chunk-3"].data.clear()
        self.cluster.servers["chunk-4"] = self.cluster.servers["chunk-1"]
        self.metadata.states = {"chunk-4": state}
        self.metadata.file("b").chunks[0].nodes.append("chunk-4")
        self.struck_off_meanwhile()
        self.assertEqual(self.told(), [("b", 0, Damage.MISSING, "chunk-3")])

    def test_set_aside_meanwhile(self) -> None:
        """Bad bytes that their node noticed, too, when it read them for us, and set aside, are told of (S11)."""
        self.cluster.servers["chunk-3"].served = bytes.upper
        self.struck_off_meanwhile()
        self.assertEqual(self.told(), [("b", 0, Damage.CORRUPT, "chunk-3")])

    def struck_off_meanwhile(self, and_then=lambda: None) -> None:
        """Look at a file whose replica on chunk-3 is struck off the record after that was read."""
        stored = self.metadata.file("b").chunks[0]
        nodes = list(stored.nodes)
        page = self.metadata._Survey

        def survey(request: m.Survey) -> m.SurveyPage:
            stored.nodes[:] = nodes
            answer = page(request)
            stored.nodes.remove("chunk-3")
            and_then()
            return answer

        self.metadata._Survey = survey  # type: ignore[method-assign]
        self.check("b", deep=True)

    def test_unreachable(self) -> None:
        """A node that cannot be reached is a lack of certainty, not of bytes: exit code 1, and nothing is reported."""
        self.cluster.servers["chunk-1"].down = Disconnected("refused")
        report = self.check("b", deep=True, repair=True)
        self.assertEqual((self.told(), report.exit_code), ([("b", 0, Damage.UNREACHABLE, "chunk-1")], 1))
        self.assertEqual(self.reports(), [])

    def test_connection_ends_once(self) -> None:
        """A server is not unreachable because one connection to it has ended."""
        server = self.cluster.servers["chunk-1"]
        server.get_faults = [Disconnected("ended")]
        report = self.check("b", deep=True)
        self.assertEqual((self.told(), report.exit_code, report.replicas), ([], 0, 3))
        self.assertEqual(server.get_faults, [])
