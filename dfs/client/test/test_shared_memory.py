"""Slots in the memory that a client shares with the chunk servers."""

from itertools import pairwise
from random import Random

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.context.shared_memory import IDLE_TIMEOUT, SMALL_FILE_RESERVE, SharedMemory
from dfs.simulation.world.machine import SimulatedMachine

SIZE = 128 << 20


class SlotTests(SynchronousTestCase):
    def setUp(self):
        self.clock, self.machine = Clock(), SimulatedMachine()
        self.shared = SharedMemory(self.clock, self.machine, SIZE)
        self.shared.is_offered = True

    def test_any_order(self):
        """Slots never overlap, and all that is given back is one gap again."""
        dice, slots = Random(1), []
        for _ in range(2000):
            if slots and dice.random() < 0.5:
                self.shared.give_back(slots.pop(dice.randrange(len(slots))), is_done=True)
            elif slot := self.shared.take(int(2 ** dice.uniform(0, 26))):
                slots.append(slot)
            ranges = sorted((each.offset, each.offset + len(each.view)) for each in slots)
            self.assertTrue(all(one[1] <= other[0] for one, other in pairwise(ranges)))
        for slot in slots:
            self.shared.give_back(slot, is_done=True)
        self.assertEqual(
            (len(self.shared.take(SIZE + SMALL_FILE_RESERVE).view), self.shared.take(1)),
            (SIZE + SMALL_FILE_RESERVE, None),
        )

    def test_small_files_leave_room(self):
        """Two large chunks fit beside them."""
        self.assertTrue(all(map(self.shared.take, (4096, SIZE // 2, 65536, SIZE // 2))))

    def test_slot_without_an_answer(self):
        """A disk may still be written from it, so no byte of that memory is given out again (S83)."""
        first, second = self.shared.take(1), self.shared.take(1)
        self.shared.give_back(first, is_done=False)
        self.assertEqual((self.shared.take(1), list(self.machine.memories)), (None, [first.address]))
        self.shared.give_back(second, is_done=True)
        self.assertNotEqual(self.shared.take(1).address, first.address)

    def test_idle(self):
        """The memory ends only when no slot has been used for a while."""
        slot = self.shared.take(1)
        self.clock.advance(2 * IDLE_TIMEOUT)
        self.shared.give_back(slot, is_done=True)
        self.clock.advance(IDLE_TIMEOUT - 1)
        self.assertTrue(self.machine.memories)
        self.clock.advance(1)
        self.assertEqual((self.machine.memories, self.clock.getDelayedCalls()), ({}, []))
