"""Who is meant by a name, and where a node lies."""

from types import SimpleNamespace

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.probe import DiskState
from dfs.metaserver.cluster.roster import Roster
from dfs.metaserver.placement.policy import has_free_space
from dfs.metaserver.tables.records import NodeRecord, Standing
from dfs.protocol.messages import ReportHealth
from dfs.protocol.values import CHUNK_SIZE, NodeState


class NameTests(SynchronousTestCase):
    def test_two_folders_of_one_name(self) -> None:
        """The living node has the name, also where the folder that was lost is back and its successor is dead (S19)."""
        roster = Roster(1.0)
        for number, name, standing in (
            (1, "a", Standing.ALIVE), (2, "b", Standing.DEAD), (3, "a", Standing.DEAD), (4, "b", Standing.DEAD),
        ):  # fmt: skip
            roster.recorded(number, NodeRecord(name, "h:1", "", bytes(16), int(standing), 0, 0, 0, 0))
        self.assertEqual([roster.find(name) for name in ("a", "b", "c", "a/3", "a/2")], [1, 4, None, 3, None])


class PlaceTests(SynchronousTestCase):
    def test_shared_machines(self):
        """Nodes that share a machine lie there; one that is alone lies in its rack, as soon as the others have gone."""
        roster = Roster(1.0)
        for number, host in ((1, "h1"), (2, "h1"), (3, "h2")):
            roster.recorded(number, NodeRecord(f"n{number}", f"{host}:{number}", "r", bytes(16), 1, 0, 0, 0, 0))
        self.assertEqual(roster.place(1), roster.place(2))
        self.assertNotEqual(roster.place(1), roster.place(3))
        self.assertEqual(roster.place(3), "r")
        roster.changed.clear()
        roster.forget(2)
        self.assertEqual((roster.place(1), roster.changed), ("r", {1, 2}))


class RoomTests(SynchronousTestCase):
    def test_last_room(self):
        """With just room for one chunk, a small file does not make the next wait for a heartbeat.  A chunk does."""
        roster = Roster(1.0)
        roster.recorded(1, NodeRecord("a", "h:1", "", bytes(16), 1, 0, 0, 0, 0))
        entry = roster.entry(1)
        entry.total = 1 << 30
        entry.available = roster.watermarks(entry).uploads + CHUNK_SIZE + 1000
        for length, is_left in ((60_000, True), (CHUNK_SIZE, False)):
            roster.promise((1,), length)
            self.assertEqual(has_free_space(roster.view(1, NodeState.ALIVE), CHUNK_SIZE, is_upload=True), is_left)

    def test_broken_disk_is_not_full(self) -> None:
        """A failed or read-only disk reports no free space, but the limit for a machine does not give way to it."""
        roster = Roster(1.0)
        roster.recorded(1, NodeRecord("a", "h:1", "", bytes(16), 1, 0, 0, 0, 0))
        roster.entry(1).total = 1 << 30
        for state in (DiskState.SOUND, DiskState.READ_ONLY, DiskState.SOUND, DiskState.FAILED):
            disk = SimpleNamespace(state=state)
            roster.health(evolve(ReportHealth(1, bytes(16), "", 0, 0, 0, 0, 0), disk=disk))
            self.assertEqual(roster.disks_with_space(), [] if state is DiskState.SOUND else [1], state)

    def test_short_appends(self) -> None:
        """Short appends are no streams, and a node counts as changed just when they take its room away."""
        roster = Roster(1.0)
        roster.recorded(1, NodeRecord("a", "h:1", "", bytes(16), 1, 0, 0, 0, 0))
        entry = roster.entry(1)
        entry.total = entry.available = 1 << 40
        for _ in range(200):
            before = roster.view(1, NodeState.ALIVE)
            roster.changed.clear()
            roster.promise((1,), 60_000, is_stream=False)
            after = roster.view(1, NodeState.ALIVE)
            self.assertEqual(
                (after.streams, 1 in roster.changed), (0, after.free_for_uploads != before.free_for_uploads)
            )
