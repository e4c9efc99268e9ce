"""The notes of earlier syncs."""

import os
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.sync import last_run
from dfs.client.sync.last_run import CLOCK_STEP_NS, LastRun, Seen

SECOND = 10**9


class LastRunTests(SynchronousTestCase):
    def setUp(self):
        self.state = Path(self.mktemp())
        self.now = 100.0

    def note(self, sync="one"):
        return LastRun(str(self.state), ".", sync, True, lambda: self.now)

    def test_times(self):
        """A run has seen its source until it began, and its target until it ended, unless the clock was set back."""
        self.note().save(90 * SECOND)
        self.assertEqual(self.note().seen(), Seen(90 * SECOND - CLOCK_STEP_NS, 100 * SECOND))
        self.now = 99.0
        self.assertEqual(self.note().seen(), Seen())

    def test_bound(self):
        """The notes that were not renewed for the longest time make room."""
        self.patch(last_run, "MAX_NOTES", 2)
        for sync in "abac":
            self.note(sync).save(90 * SECOND)
            for path in self.state.glob("synced/*"):
                os.utime(path, (0, path.stat().st_mtime - 10))
        self.assertEqual([self.note(sync).seen() != Seen() for sync in "abc"], [True, False, True])

    def test_distrust(self):
        """After former versions were fetched, no local file counts as seen."""
        self.note().save(90 * SECOND)
        self.note().distrust()
        self.assertEqual(self.note().seen().target_ns, 1)

    def test_no_state_folder(self):
        """Where no note can be written, each run is a first one."""
        self.state.touch()
        self.note().save(90 * SECOND)
        self.assertEqual(self.note().seen(), Seen())
