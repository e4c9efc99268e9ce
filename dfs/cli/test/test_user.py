"""`dfs user` with named policies, on a simulated cluster."""

import json
from pathlib import Path

from dfs.cli.test import test_history
from dfs.gateway.test.attempts import policy, statement


class PolicyTests(test_history.HistoryCase):
    def setUp(self):
        def parse_and_read(words):
            options = parse(words)
            if before := options.chosen.before:
                before(options)
            return options

        super().setUp()
        parse = test_history.parse
        self.patch(test_history, "parse", parse_and_read)

    def test_policies(self):
        """They are set, attached, shown and removed."""
        self.assertIn("p/:read,list", self.dfs("user policy team --allow p/:read,list"))
        self.dfs("user add ann --policy team")
        key = json.loads(self.dfs("user key ann --policy readonly --json"))["access_key_id"]
        self.dfs(f"user disable ann --key {key}")
        self.dfs("user disable ann")
        self.assertRegex(self.dfs("user list"), rf"\(disabled\) policy team .*{key} within readonly \(disabled\)")
        self.dfs("user enable ann")
        self.dfs("user change ann --detach taem", 2)
        self.assertEqual(
            self.dfs("user change ann --detach team --policy readwrite"), "rights of ann: policy readwrite\n"
        )
        self.dfs("user policy team --off")
        self.assertNotIn("team", self.dfs("user policy"))

    def test_document(self):
        """An IAM document is read from a file, as PowerShell saves it."""
        path, text = Path(self.mktemp()), policy(statement("GetObject", "p/*"), statement("*", "q/*", effect="Deny"))
        self.dfs(f"user policy team --file {path}", 2)
        path.write_text(text, "utf-16")
        self.assertIn("p/:GetObject not q/:*", self.dfs(f"user policy team --file {path}"))
        self.assertEqual(json.loads(self.dfs("user policy team --json"))["document"], json.loads(text))
