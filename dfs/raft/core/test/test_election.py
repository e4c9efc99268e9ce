"""Elections: the sentences of the thesis."""

import random

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.codec import encode_entry
from dfs.raft.core import Config, Configuration, CoreHalted, HardState, LogView, RaftCore, SnapshotMark
from dfs.raft.messages import AppendRequest, Entry, EntryKind, VoteReply, VoteRequest
from dfs.raft.test.simulator.member_states import NoRandomness


class ElectionTests(SynchronousTestCase):
    """One member at a time."""

    def _core(self, **config: int) -> RaftCore:
        return RaftCore(
            Config("a", **config), HardState(), LogView(), NoRandomness(), configuration=Configuration(("a", "b", "c"))
        )

    def test_timeouts_are_drawn_anew_from_one_to_two(self) -> None:
        """R11, thesis 3.4: every timer lies in 10 to 20 ticks and consecutive ones differ."""
        core = RaftCore(
            Config("a"), HardState(), LogView(), random.Random(3), configuration=Configuration(("a", "b", "c"))
        )
        drawn = []
        for _ in range(200):
            core.state.draw_timeout()
            drawn.append(core.state.timeout)
        self.assertEqual((min(drawn), max(drawn)), (10, 20))
        self.assertEqual(len(set(drawn)), 11)

    def test_early_campaigns(self) -> None:
        """A member that starts asks at once and three more times soon, and then once in a time-out.  Its term stays."""
        core, asked = self._core(), []
        core.started()
        for tick in range(1, 35):
            core.tick()
            asked += [tick] * (core.state.elapsed == 0)
        self.assertEqual((asked, core.term), ([1, 7, 13, 19, 34], 0))

    def test_messages_of_an_unknown_member_are_no_votes(self) -> None:
        """R06, R53: grants from outside the configuration do not count; its requests are answered."""
        core = self._core()
        core.campaign()
        core.step("x", VoteReply(1, True, True))
        core.step("y", VoteReply(1, True, True))
        self.assertEqual(core.role, "pre-candidate")
        core.step("x", VoteRequest(9, 5, 5, pre=False))
        self.assertEqual(core.term, 9)

    def test_restart_remembers_the_vote(self) -> None:
        """R03: a member started from its hard state refuses another candidate of that term."""
        core = RaftCore(
            Config("a"), HardState(7, "b"), LogView(), NoRandomness(), configuration=Configuration(("a", "b", "c"))
        )
        core.step("c", VoteRequest(7, 99, 7, pre=False))
        core.step("b", VoteRequest(7, 99, 7, pre=False))
        ready = core.take_ready()
        assert ready is not None
        replies = [(item.to, item.message) for item in ready.messages_now]
        self.assertEqual(replies, [("c", VoteReply(7, False, False)), ("b", VoteReply(7, True, False))])
        self.assertIsNone(ready.hard_state)

    def test_a_log_beyond_the_stored_term_halts(self) -> None:
        """R03: a term record that went back is found at start."""
        view = LogView(last_index=1, runs=((1, 5),))
        with self.assertRaises(CoreHalted):
            RaftCore(Config("a"), HardState(4), view, NoRandomness(), configuration=Configuration(("a",)))

    def test_a_halted_core_stays_halted(self) -> None:
        """R14: after a broken invariant no input is taken any more."""
        core = self._core()
        with self.assertRaises(CoreHalted):
            core.applied(5)
        with self.assertRaises(CoreHalted):
            core.tick()

    def test_state_beyond_the_log_begins_it_anew(self) -> None:
        """R37: after a crash between installing a snapshot and beginning the log anew, the first Ready does it."""
        core = RaftCore(
            Config("a"),
            HardState(3),
            LogView(last_index=4, runs=((1, 1),)),
            NoRandomness(),
            configuration=Configuration(("a", "b", "c")),
            applied=SnapshotMark(9, 2),
        )
        ready = core.take_ready()
        assert ready is not None
        self.assertEqual((ready.reset_to, core.last_index, core.commit_index), (SnapshotMark(9, 2), 9, 9))

    def test_a_stored_commit_beyond_the_log_is_clamped(self) -> None:
        """R36: a commit hint that outlived its entries is cut to the log."""
        view = LogView(last_index=4, runs=((1, 1),))
        core = RaftCore(
            Config("a"), HardState(1), view, NoRandomness(), configuration=Configuration(("a", "b", "c")), commit=9
        )
        self.assertEqual(core.commit_index, 4)

    def test_nonsense_from_a_peer_is_ignored(self) -> None:
        """R24: appends with holes, terms out of order or beyond the message's leave the log alone."""

        def entry(index: int, term: int) -> Entry:
            return encode_entry(index, term, EntryKind.COMMAND, b"x", 0)

        for entries in [(entry(2, 1),), (entry(1, 1), entry(3, 1)), (entry(1, 2), entry(2, 1)), (entry(1, 9),)]:
            core = self._core()
            core.step("b", AppendRequest(2, 0, 0, 9, 0, entries))
            self.assertEqual((core.last_index, core.commit_index), (0, 0))
