"""`dfs user` with named policies and groups, and `dfs audit`, on a simulated cluster."""

import json
from pathlib import Path

from dfs.cli.test import test_history
from dfs.gateway.test.attempts import policy, statement
from dfs.protocol.messages import GatewayRefusal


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

    def test_policy_is_not_replaced_unasked(self):
        """That holds for a built-in one too.  A script may set the same policy again."""
        for _ in range(2):
            self.dfs("user policy team --allow p/:read")
        before = self.dfs("user policy")
        for name in "team", "readonly":
            self.dfs(f"user policy {name} --allow p/:all", 2)
            self.assertIn(f"there is a policy {name} already, and this replaces it", self.err)
        self.assertEqual(self.dfs("user policy"), before)
        self.dfs("user policy team --allow q/:read --yes")
        self.assertIn("q/:read", self.dfs("user policy team"))

    def test_document(self):
        """An IAM document is read from a file, as PowerShell saves it."""
        path, text = Path(self.mktemp()), policy(statement("GetObject", "p/*"), statement("*", "q/*", effect="Deny"))
        self.dfs(f"user policy team --file {path}", 2)
        path.write_text(text, "utf-16")
        self.assertIn("p/:GetObject not q/:*", self.dfs(f"user policy team --file {path}"))
        self.assertEqual(json.loads(self.dfs("user policy team --json"))["document"], json.loads(text))

    def test_add_to_group(self):
        """A new user may have no rights but those of a group.  A mistyped group makes no user."""
        self.dfs("user group staff --policy readonly")
        self.dfs("user add ann --group staf", 3)
        self.dfs("user add ann --group staff")
        self.assertRegex(self.dfs("user list ann"), "ann +group staff")

    def test_why(self):
        """A name means that user, also if another has it as an access key.  An object may be given as an ARN."""
        self.cluster.run(self.fs.users.add("ann", s3_keys=("bob", "long-secret")))
        self.dfs("user add bob --allow p/:read")
        for name in "p/a", "s3://p/a", "arn:aws:s3:::p/a":
            self.assertIn("allowed: a rule of bob", self.dfs(f"user why bob GetObject {name}"))
        self.dfs("user why '' GetObject p/a", 2)

    def test_audit_marks_an_unnamed_proxy(self):
        """Its address may be a proxy's, or that of a client who has sent a proxy's header."""
        refusal = GatewayRefusal("", "gone", "", "GetObject", "p/a", "InvalidAccessKeyId", "", 1, "10.5.0.1")
        self.cluster.run(self.fs.users.report_refusals([refusal], 0))
        self.assertIn("gone  10.5.0.1 (unnamed proxy)  GetObject", self.dfs("audit --refused"))

    def test_audit(self):
        """A line says which user, group, policy or bucket was changed."""
        self.dfs("user policy team --allow p/:read")
        self.dfs("user add ann --policy team")
        self.dfs("user group staff --add ann")
        lines = [line.split()[-3:-1] for line in self.dfs("audit").splitlines()[-3:]]
        self.assertEqual(lines, [["SetNamedPolicy", "team"], ["AddKey", "ann"], ["ChangeGroup", "staff"]])
        self.dfs("history set p --keep 1d")
        self.assertEqual(self.dfs("audit --name p/").split()[-3:-1], ["SetHistory", "p/"])
