"""Lineages, against a model that keeps every entry."""

from random import Random

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.lineage import (
    LINEAGE_CODEC,
    MAX_RUNS,
    Lineage,
    Order,
    Run,
    compare,
    contains,
    have_parted,
    is_too_old,
    parting,
    supersedes,
    without_runs,
)
from dfs.protocol.messages import Fork
from dfs.protocol.messages.forks import MAX_FORKS, with_evidence
from dfs.raft.storage.mirrored_record import MAX_PAYLOAD
from dfs.test.marks import slow

FOUNDED = Lineage((Run(0), Run(1, 5, 4)), 5, 4)


def with_run(lineage, run_id, time_ms=0, wall_ms=0, first_id=1):
    run = Run(run_id, lineage.index + 1, lineage.changes, time_ms, wall_ms, first_id)
    return Lineage((*lineage.runs, run), run.index, lineage.changes, lineage.changed_ms)


def with_entries(lineage, changes, others=0, time_ms=0):
    return Lineage(lineage.runs, lineage.index + changes + others, lineage.changes + changes, time_ms)


def states(random):
    """Lineages with the entries that led to them.  Any state may be put back, and then begins a run."""
    found = [(FOUNDED, ())]
    for number in range(2, 60):
        lineage, entries = found[-1]
        if random.random() < 0.3:
            lineage, entries = random.choice(found)
            found.append((with_run(lineage, number), (*entries, -number)))
        else:
            is_change = random.random() < 0.4
            entries = *entries, number if is_change else -number
            found.append((with_entries(lineage, is_change, not is_change), entries))
    return found


class OrderTests(SynchronousTestCase):
    @slow
    def test_model(self):
        """A state contains another exactly if it has all its changes, and a position says as much as its state."""
        seen = set()
        for seed in range(5):
            found = states(Random(seed))
            for ours, our_entries in found:
                for theirs, their_entries in found:
                    mine, others = ({each for each in entries if each > 0} for entries in (our_entries, their_entries))
                    order = Order.CONTAINED if others <= mine else Order.AHEAD if mine < others else Order.FORKED
                    self.assertIs(compare(ours, theirs), order)
                    self.assertEqual(compare(ours, theirs.position()) is Order.CONTAINED, order is Order.CONTAINED)
                    self.assertEqual(parting(ours, theirs).changes, FOUNDED.changes + len(mine & others))
                    shorter = min(len(our_entries), len(their_entries))
                    self.assertEqual(have_parted(ours, theirs), our_entries[:shorter] != their_entries[:shorter])
                    seen.add(order)
        self.assertEqual(seen, set(Order))

    def test_too_old(self):
        """Through thirty years of daily starts, an ancestor is either contained or too old."""
        later = with_entries(FOUNDED, 1)
        for day in range(1, 11_000):
            later = with_entries(with_run(later, day + 1), day % 2).tail(MAX_RUNS)
            if (day < 2 * MAX_RUNS and day % 8 in (0, 7)) or day % 1000 == 999:
                for old in FOUNDED, FOUNDED.position():
                    self.assertEqual((contains(later, old), is_too_old(later, old)), (day < MAX_RUNS, day >= MAX_RUNS))

    def test_no_ancestor_is_too_old(self):
        """Without a common run, more changes, a later run or a later term still show a fork.  So does a short list."""
        later = with_entries(FOUNDED, 1)
        for number in range(MAX_RUNS):
            later = with_run(later, number + 2).tail(MAX_RUNS)
        recovered = evolve(FOUNDED, runs=(*FOUNDED.runs, Run(0xE, 6, 4, term=1)))
        others = with_entries(FOUNDED, 2), with_run(with_entries(FOUNDED, 0, 9), 0xF), recovered
        self.assertEqual([supersedes(later, each) for each in (FOUNDED, *others)], [True, False, False, False])
        self.assertFalse(supersedes(later.tail(), FOUNDED))

    def test_only_reads(self):
        """A position stays contained while the run of the last change leaves the list."""
        lineage = with_entries(FOUNDED, 1)
        for number in range(2, 10):
            former, lineage = lineage.position(), with_run(lineage, number).tail(3)
            self.assertIs(compare(lineage, former), Order.CONTAINED)

    def test_before_runs(self):
        """Each entry counts then, and two epochs never contain each other."""
        orders = [compare(FOUNDED, without_runs(*each)) for each in ((0, 4), (0, 5), (7, 3))]
        self.assertEqual(orders, [Order.CONTAINED, Order.AHEAD, Order.FORKED])
        self.assertFalse(have_parted(FOUNDED, without_runs(7, 3)))

    def test_parting(self):
        """It gives the time at which the first side left the common run, and where our own ids begin."""
        common = with_entries(with_run(FOUNDED, 2, 1000, 50_000), 1, time_ms=2000)
        ours, theirs = with_run(common, 3, 4000, 900_000, 77), with_entries(common, 2, time_ms=9000)
        found = parting(ours, theirs)
        self.assertEqual((found.changes, found.wall_ms, found.first_id, theirs.changed_at), (5, 53_000, 77, 58_000))

    def test_bytes(self):
        """Members, chunk servers, backups and mirrors keep them."""
        lineage = Lineage((Run(*range(1, 8)),), 8, 9, 10, 11)
        self.assertEqual(LINEAGE_CODEC.encode(lineage).hex(), "010001" + "".join(f"{n:016x}" for n in range(1, 12)))

    def test_witness_fits_its_file(self):
        """A member keeps its lineage in a small record."""
        longest = Lineage((Run(1),) * MAX_RUNS).tail()
        self.assertLessEqual(len(LINEAGE_CODEC.encode(longest)), MAX_PAYLOAD)


class ForkTests(SynchronousTestCase):
    def setUp(self):
        self.served, self.other = with_entries(with_run(FOUNDED, 2), 1), with_entries(with_run(FOUNDED, 3), 2)

    def noted(self, *witnesses, forks=()):
        for witness in witnesses:
            forks = with_evidence(forks, self.served, witness)
        return forks

    def test_one_for_each_side(self):
        """It shows the folder that the cluster could go on from, in whatever order the witnesses come."""
        folder, position = Fork(self.other, "a:/1/metadata", True), Fork(with_entries(self.other, 1), "nas-2")
        witnesses = [Fork(FOUNDED, "contained"), position, Fork(self.other, "nas-1.m1", True), folder]
        self.assertEqual([self.noted(*witnesses), self.noted(*witnesses[::-1])], [(folder,)] * 2)

    def test_given_up(self):
        """A position in a run of that side is settled.  A member with further changes is not, nor a later run."""
        ended = (Fork(self.other, "a:/1/metadata", True, True),)
        further = with_entries(self.other, 1)
        self.assertEqual(self.noted(Fork(further, "nas-2"), Fork(self.other, "b:/1", True), forks=ended), ended)
        for witness in (Fork(further, "b:/1", True), Fork(with_entries(with_run(further, 4), 1), "nas-2")):
            self.assertEqual(self.noted(witness, forks=ended), (*ended, witness))

    def test_bounded(self):
        """One that was given up makes room, and an open one never does."""
        sides = [Fork(with_entries(with_run(FOUNDED, 10 + number), 1), "") for number in range(MAX_FORKS + 1)]
        self.assertEqual(self.noted(*sides, forks=(Fork(self.other, "", False, True),)), tuple(sides[:-1]))
