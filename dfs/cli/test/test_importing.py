"""`dfs import --abandon`, on a simulated cluster.  dfs.client.importing.test has the imports themselves."""

import json

from dfs.cli.test.test_history import FILES, HistoryCase
from dfs.protocol.messages import MOVE_NOTE, ProblemKind
from dfs.protocol.values import Properties

OLD = "http://127.0.0.1:9100"
OTHER = "http://127.0.0.1:9200"
RECORD = Properties().changed({"record": "x"})
"""Status ignores the note of a folder without properties.  A real move keeps its record there."""


class AbandonTests(HistoryCase):
    def setUp(self):
        super().setUp()
        self.put("r/e", b"e")
        for folder, source in ("p/", OLD), ("q/", OLD + "/"), ("r/", OTHER):
            self.cluster.run(self.fs.folders.set_properties(folder, RECORD, Properties()))
            self.cluster.run(self.fs.users.set_import_note(MOVE_NOTE + folder, source))

    def half_moved(self):
        self.wait(3)
        problems = self.cluster.run(self.fs.monitor.health()).problems
        return sorted(each.subject for each in problems if each.kind == ProblemKind.HALF_MOVED)

    def test_ends_the_problem(self):
        """It ends the problem for the named bucket, or for all of that source, and changes no file."""
        self.assertEqual(json.loads(self.dfs(f"import {OLD} --abandon --bucket q --yes --json")), {"abandoned": ["q"]})
        self.assertEqual(self.half_moved(), ["p/", "r/"])
        self.assertIn("The move of p is abandoned", self.dfs(f"import {OLD}/ --abandon --yes"))
        self.assertEqual((self.half_moved(), self.contents()), (["r/"], {**FILES, "r/e": b"e"}))

    def test_refusals(self):
        """Nothing changes without a yes, with a flag of a real import, or for a bucket of another source."""
        self.dfs(f"import {OLD} --abandon", code=2)
        self.assertIn("p and q", self.err)
        for flag in "--move", "--dry-run", "--parallel 2":
            self.dfs(f"import {OLD} --abandon --yes {flag}", code=2)
        self.dfs(f"import {OLD} --abandon --yes --bucket p --bucket r", code=3)
        self.assertIn(f"r from {OTHER}", self.err)
        self.dfs("import http://127.0.0.1:9300 --abandon --yes", code=3)
        self.assertEqual(self.half_moved(), ["p/", "q/", "r/"])
