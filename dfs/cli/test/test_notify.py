"""`dfs notify` for the events of buckets, on a simulated cluster."""

import io
import sys
from argparse import Namespace

from dfs.cli.admin import notify
from dfs.cli.errors import UsageError
from dfs.cli.test.test_history import HistoryCase
from dfs.protocol.messages import Delivery, EventId, NotifyTarget, PollNotifications

HOOK = "http://hook.invalid/"  # never connected to


class EventTests(HistoryCase):
    def test_targets_and_rules(self):
        """A target is added, changed after a yes, and removed by its name.  Its token is never shown."""
        self.assertIn("arn:minio:sqs::app:webhook", self.dfs(f"notify add {HOOK} --name app"))
        self.dfs(f"notify add {HOOK} --name app")
        for other in f"{HOOK}new", f"{HOOK} --token SECRET":
            self.dfs(f"notify add {other} --name app", 2)
            self.assertIn("there is a target app already", self.err)
        shown = self.dfs(f"notify add {HOOK}new --name app --token SECRET --json --yes")
        self.assertEqual((shown.count(HOOK), f"{HOOK}new" in shown, "SECRET" in shown), (1, True, False))
        for _ in range(2):
            self.dfs("notify events p --to app --on put --suffix .jpg")
        rule = {"target": "app", "events": ["s3:ObjectCreated:*"], "prefix": "", "suffix": ".jpg"}
        self.assertEqual(self.document("notify events p/"), [{"bucket": "p", "rules": [rule]}])
        self.dfs("notify remove app", 1)
        self.assertIn("*.jpg", self.dfs("notify events p --off --to other"))
        self.assertIn("no target", self.dfs("notify events p --off"))
        self.assertEqual(self.document("notify remove app")[0]["targets"], [])

    def test_skip(self):
        """The list names a stuck event, and the command that it prints passes over that one."""
        self.dfs(f"notify add {HOOK} --name app")
        self.dfs("notify events p --to app")
        self.dfs("notify skip app", 3)
        self.assertIn("no event is stuck", self.err)

        run = self.cluster.run
        run(self.fs.upload(b"", "p/broken"))
        stuck = EventId(run(self.fs.history.changes("p")).position, 0, "p/broken")
        failed = Delivery(NotifyTarget(HOOK, name="app"), "it answered 500", stuck)
        run(self.fs.monitor.poll_notifications(PollNotifications("gateway", 0, (failed,))))
        shown = self.dfs("notify list")
        self.assertIn("app has not taken the event of p/broken", shown)
        self.assertIn("will not get the event of p/broken", self.dfs(shown.split("`dfs ")[-1].partition("`")[0]))
        (target,) = self.document("notify list")[0]["targets"]
        self.assertEqual((target["stuck"], target["skipped"]), (None, "p/broken"))

    def test_token_from_stdin(self):
        """It is read as it was pasted.  An empty one does not take the place of the target's token."""
        self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO("\ufeffSECRET\r\n".encode())))
        notify._read_token(options := Namespace(name="app", token="-"))
        self.assertEqual(options.token, "SECRET")
        self.assertRaises(UsageError, notify._read_token, Namespace(name="app", token="-"))

    def test_refusals(self):
        """Each says what is wrong."""
        self.dfs(f"notify add {HOOK} --name app")
        for line, code, words in (
            (f"add {HOOK} --name a:b", 2, "cannot be the name"),
            (f"add {HOOK} --token t", 2, "only a target with a name"),
            (f"add {HOOK} --name a --token é", 2, "ASCII"),
            ("add --command true --name a", 2, "only to webhooks"),
            ("events p --to nobody", 1, "no target named"),
            ("events p --to app --on get", 1, "is not an event"),
            ("events p --suffix .jpg", 2, "with --to"),
            ("events p/sub --to app", 2, "only a bucket"),
            ("events none --to app", 3, "no folder"),
        ):
            self.dfs(f"notify {line}", code)
            self.assertIn(words, self.err)
