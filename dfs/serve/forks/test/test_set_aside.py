"""What becomes of a member's folder that is set aside (S85)."""

from itertools import product

from twisted.trial.unittest import SynchronousTestCase

from dfs.erasing.gate import try_permit
from dfs.metaserver.lineage_file import NOTHING, MemberLineage
from dfs.protocol import lineage
from dfs.protocol.messages import Fork, LineageReport
from dfs.raft.membership import Configuration
from dfs.raft.survivor import LogEnd
from dfs.serve.forks.set_aside import Standing, discard_proof, folder_proof, standing_of
from dfs.serve.test.histories import COMMON, LEFT, RIGHT, STATES


def leader(state, *forks):
    return LineageReport("a", 1, state.lineage, 0, forks)


class StandingTests(SynchronousTestCase):
    def test_search(self):
        """It is deleted exactly if its member was removed and its whole log is served.  Else the owner hears of it."""
        for served, own, is_removed, is_damaged in product(STATES, STATES, (False, True), (False, True)):
            member = MemberLineage(COMMON.lineage, own.lineage, None, is_damaged, is_removed)
            is_contained = own.changes <= served.changes and not is_damaged
            is_deleted = try_permit(folder_proof(member, leader(served))) is not None
            self.assertEqual(is_deleted, is_contained and is_removed)

            harmless = Standing.REMOVED if is_removed else Standing.SUPERSEDED
            self.assertIs(standing_of(member, leader(served)), harmless if is_contained else Standing.DOUBTFUL)

    def test_other_branch(self):
        """It is the fork while that is open, and a problem of its own once the owner has chosen against it."""
        given_up = Fork(LEFT.lineage, "a:/1/metadata", has_member=True, is_given_up=True)
        standings = [standing_of(LEFT.member(), served) for served in (leader(RIGHT), leader(RIGHT, given_up))]
        self.assertEqual(standings, [Standing.FORKED, Standing.DOUBTFUL])

    def test_discard(self):
        """The owner can discard the other branch only after choosing against it, and not during another fork."""
        given_up = Fork(LEFT.lineage, "a:/1/metadata", has_member=True, is_given_up=True)
        leaders = leader(RIGHT), leader(RIGHT, given_up), leader(RIGHT, given_up, Fork(LEFT.lineage, "b"))
        permits = [try_permit(discard_proof(LEFT.member(), served)) for served in leaders]
        self.assertEqual([each is not None for each in permits], [False, True, False])

    def test_end_of_the_log(self):
        """An entry that is not known to be committed opens a fork, if a recovery may have gone on without it."""
        before = COMMON.run(3)
        for voters, served, epoch, expected in (
            ("abc", before.run(9), 0, Standing.DOUBTFUL),
            ("abc", before.run(9), 1, Standing.FORKED),
            ("ab", before.run(9), 1, Standing.DOUBTFUL),
            ("ab", RIGHT, 1, Standing.FORKED),
        ):
            member = MemberLineage(before.lineage, LEFT.lineage, LogEnd(2, 9, Configuration(tuple(voters)), 0))
            self.assertIs(standing_of(member, LineageReport("a", 1, served.in_epoch(epoch), 0)), expected)

    def test_empty_or_unknown(self):
        """A member that has received nothing goes, unless a fork is open.  One that cannot be read never does."""
        forked = leader(LEFT, Fork(RIGHT.lineage, ""))
        cases = (NOTHING, leader(LEFT)), (NOTHING, forked), (None, leader(LEFT))
        self.assertEqual([try_permit(folder_proof(*case)) is not None for case in cases], [True, False, False])

    def test_too_old(self):
        """Without a proof only the owner can erase it.  It stays the other branch of a fork that was found in time."""
        self.patch(lineage, "MAX_RUNS", 2)
        aged = RIGHT.run(6).change("later").run(7).run(8).lineage.tail(2)
        served = LineageReport("a", 1, aged, 0)
        removed = MemberLineage(LEFT.lineage, LEFT.lineage, is_removed=True)
        self.assertIs(standing_of(removed, served), Standing.SUPERSEDED)
        self.assertIsNone(try_permit(folder_proof(removed, served)))
        self.assertIsNotNone(try_permit(discard_proof(removed, served)))

        forked = LineageReport("a", 1, aged, 0, (Fork(LEFT.lineage, "a:/1/metadata", has_member=True),))
        standings = [standing_of(state.member(), forked) for state in (LEFT, COMMON)]
        self.assertEqual(standings, [Standing.FORKED, Standing.SUPERSEDED])
