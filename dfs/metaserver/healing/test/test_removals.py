"""When a folder may leave the cluster."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.healing.removals import Inspection, Objection, Removals, objection
from dfs.protocol.limits import MAX_CHUNK_SERVERS

BOOT, EARLIER_BOOT = b"this process", b"an earlier one"
CLEAN = Inspection(BOOT, unknown=0)
WITH_UNKNOWN = Inspection(BOOT, unknown=1)
GIVEN_UP = Inspection(BOOT, unknown=1, may_discard=True)

CASES = (
    # the inspection, is_forked, is_contained, the objection
    (CLEAN, False, True, None),
    (CLEAN, True, True, Objection.FORK),
    (CLEAN, False, False, Objection.NOT_INSPECTED),
    (None, False, True, Objection.NOT_INSPECTED),
    (None, True, False, Objection.FORK),
    (Inspection(EARLIER_BOOT, unknown=0), False, True, Objection.NOT_INSPECTED),
    (Inspection(EARLIER_BOOT, unknown=1, may_discard=True), False, True, Objection.NOT_INSPECTED),
    (WITH_UNKNOWN, False, True, Objection.UNKNOWN_REPLICAS),
    (WITH_UNKNOWN, True, True, Objection.FORK),
    (GIVEN_UP, False, True, None),
    (GIVEN_UP, True, True, Objection.FORK),
    (GIVEN_UP, False, False, Objection.NOT_INSPECTED),
)


class RemovalTests(SynchronousTestCase):
    def test_objections(self):
        """A folder leaves only if its present process has shown nothing that the served state lacks (S85)."""
        for inspection, is_forked, is_contained, expected in CASES:
            found = objection(inspection, BOOT, is_forked, is_contained)
            self.assertEqual(found, expected, (inspection, is_forked, is_contained))

    def test_discarding_ends(self):
        """The owner's word holds for one node and one process, until the removal is over or cancelled."""
        removals = Removals()
        removals.allow_discarding(1, BOOT)
        self.assertTrue(removals.may_discard(1, BOOT))
        self.assertFalse(removals.may_discard(1, EARLIER_BOOT))
        self.assertFalse(removals.may_discard(2, BOOT))
        removals.forget(1)
        self.assertFalse(removals.may_discard(1, BOOT))

    def test_forgotten_while_dead(self):
        """An inspection from an earlier try does not count for a node that has died since."""
        removals = Removals()
        removals.keep_inspection(b"folder", CLEAN)
        removals.keep_inspection(b"folder", None)
        self.assertIsNone(removals.last_inspection(b"folder"))

    def test_bounded(self):
        """The oldest inspection makes room."""
        removals = Removals()
        for number in range(MAX_CHUNK_SERVERS + 1):
            removals.keep_inspection(b"%d" % number, CLEAN)
        self.assertEqual([removals.last_inspection(folder) for folder in (b"0", b"1")], [None, CLEAN])
