"""What the owner is told of a fork."""

import re

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands
from dfs.metaserver.background.forks import fork_message
from dfs.metaserver.test.bench import Bench
from dfs.protocol import messages as m
from dfs.protocol.errors import FileNotFound
from dfs.protocol.lineage import EVIDENCE_RUNS, LINEAGE_CODEC, Lineage, Run, without_runs
from dfs.protocol.messages import Fork
from dfs.protocol.messages.table import request_for_level
from dfs.protocol.tally import MAX_TALLIES, Tally
from dfs.raft.storage.mirrored_record import MAX_PAYLOAD


class SentenceTests(SynchronousTestCase):
    def test_side_without_runs(self):
        """Each of its entries counts as a change, although it may be none.  So no change is claimed or counted."""
        served = Lineage((Run(0), Run(1, 5, 4)), 9, 6)
        for epoch in 0, 7:
            said = fork_message(served, Fork(without_runs(epoch, 6), "nas:/old", has_member=True))
            self.assertRegex(said, r"may have forked: nas:/old .* before 0\.5\.0, and may have changes [a-z ]*$")


class DifferenceTests(SynchronousTestCase):
    """Two sides that have applied the same entries, with the files "old" and "older", and then part."""

    def setUp(self):
        self.served, self.other = sides = Bench(), Bench()
        for side in sides:
            side.upgrade()
            side.nodes(3)
            self.begin_run(side, 1)
            side.store_file("old")
            side.store_file("older")

    def begin_run(self, side, run_id):
        side.do(commands.BeginRun(run_id, side.time_ms, 0, 1, 0))

    def delete(self, side, name):
        side.do(m.DeleteFile(side.operation(), name, None))

    def said(self, lineage=None):
        """What each side is said to have done: the other one, and the served one."""
        fork = Fork(lineage or self.other.machine.lineage, "nas:/old", has_member=True)
        told = fork_message(self.served.machine.lineage, fork)
        return re.search(r"only there: (.*)\. Done only in the served metadata: (.*)", told).groups()

    def test_kinds(self):
        """Each side tells what its changes did, also one that went on in the shared run.  A refusal did nothing."""
        self.served.store_file("a")
        self.served.store_file("b")
        self.begin_run(self.other, 2)
        self.delete(self.other, "old")
        self.assertRaises(FileNotFound, self.delete, self.other, "never")
        self.begin_run(self.other, 3)
        self.other.do(m.RenameFile(self.other.operation(), "older", "newer", False))
        self.other.do(m.SetQuota(self.other.operation(), "box/", 1))
        self.assertEqual(self.said(), ("1 file deleted, 1 rename, 1 other change", "2 files stored"))

    def test_side_without_tallies(self):
        """Nothing is guessed about a side of 0.5.0, nor about a tally that reaches across the parting."""
        self.served.store_file("a")
        self.begin_run(self.other, 2)
        self.delete(self.other, "old")
        unknown = "1 change whose kind was not recorded"
        self.assertEqual(self.said(evolve(self.other.machine.lineage, tallies=())), (unknown, unknown))

    def test_gap(self):
        """A member that has saved its tallies before its last changes counts on, and admits the gap."""
        self.begin_run(self.other, 2)
        self.other.store_file("a")
        saved = self.other.machine.lineage.tallies
        self.other.store_file("b")
        self.other.machine.resume_tallies(saved)
        self.delete(self.other, "old")
        expected = "1 file stored, 1 file deleted, 1 change whose kind was not recorded"
        self.assertEqual(self.said(), (expected, "nothing"))

    def test_bytes(self):
        """Tallies follow the bytes of level 7, fit a member's file, and are kept from older servers."""
        older = Lineage((Run(1),) * EVIDENCE_RUNS)
        tally = Tally(1, 2, (3, 4, 5, 6, 7, 8))
        added = LINEAGE_CODEC.encode(evolve(older, tallies=(tally,))).removeprefix(LINEAGE_CODEC.encode(older))
        self.assertEqual(added.hex(), f"0001{1:016x}{2:016x}0006" + "".join(f"{n:08x}" for n in range(3, 9)))

        full = Fork(evolve(older, tallies=(tally,) * MAX_TALLIES), "")
        self.assertLessEqual(len(LINEAGE_CODEC.encode(full.lineage)), MAX_PAYLOAD)
        self.assertEqual(request_for_level(m.ReportWitness(full), 7).witness, Fork(older, ""))
        self.assertEqual(request_for_level(m.EndForks((full,)), 7).forks, (full.without_tallies(),))
