"""tools/long.py counts what the long checks found."""

import importlib
import sys
from argparse import Namespace

from twisted.trial.unittest import SynchronousTestCase

from dfs.test.pieces import ROOT

WELL = '{"scope": "a", "states": 1, "violation": "", "violations": [], "runs": 1, "trace": "t"}\n1 passed, 0 failed\n'


class StageTests(SynchronousTestCase):
    def test_a_program_that_dies_fails_its_stage(self) -> None:
        """A stage fails where its program ended with an error or in no time, though all that it printed is well."""
        self.patch(sys, "path", [str(ROOT / "tools"), *sys.path])
        long = importlib.import_module("long")
        self.patch(long, "list_tests", lambda names: ["a test"])  # the real ones take half an hour
        for name, stage in long.STAGES.items():
            for status in (0, 1, None):
                line = Namespace(outcome="passed" if status == 0 else "failed", test="a test", detail="")
                self.patch(long, "run_on_processes", lambda *_, line=line: [line])
                self.patch(long, "run", lambda *_, status=status, **__: (status, WELL))
                failed = stage(Namespace(states=1, seeds=1))[1]
                self.assertEqual(failed > 0, status != 0, f"{name}, status {status}")
