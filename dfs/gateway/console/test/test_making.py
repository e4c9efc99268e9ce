"""What the console makes replaces nothing, and opens nothing, unless the user is asked.  On a simulated cluster."""

from dfs.gateway.console.test.test_files import BOX, ConsoleCase
from dfs.protocol.messages import Right, Rule

HOOK = "http://hook.invalid/"  # never connected to


class TakenNameTests(ConsoleCase):
    def test_policy_and_group(self):
        """A new one cannot have the name of a present one, nor of a built-in policy.  Editing replaces a policy."""
        self.call("POST policy", name="team", text="box/:read")
        self.call("POST group", name="staff", step="create", word="")
        before = self.call("GET access")

        for name in "team", "readonly":
            self.assertIn(b"There is a policy", self.call("POST policy", 409, name=name, text="box/:all"))
        self.assertIn(b"There is a group", self.call("POST group", 409, name="staff", step="create", word=""))
        self.assertEqual(self.call("GET access"), before)

        self.call("POST policy", name="team", text="box/:all", confirmed=True)
        self.assertNotEqual(self.call("GET access"), before)

    def test_target_of_events(self):
        """The target keeps its URL until the admin agrees."""

        def urls():
            return [each.target.text for each in self.cluster.run(self.fs.notify.list()).deliveries]

        self.call("POST add-notification", name="app", url=HOOK)
        self.assertIn("a target app already", self.call("POST add-notification", name="app", url=f"{HOOK}new")["ask"])
        self.assertEqual(urls(), [HOOK])
        self.call("POST add-notification", name="app", url=f"{HOOK}new", confirmed=True)
        self.assertEqual(urls(), [f"{HOOK}new"])

    def test_public_rule(self):
        """Making a folder public asks before it takes a right out of its present rule."""
        self.call("POST public", prefix="box/", rights="read,list")
        self.assertIn("may read and list here", self.call("POST public", prefix="box/", rights="read")["ask"])
        self.call("POST public", prefix="box/", rights="read", is_change="yes")
        self.assertEqual(self.call("GET public")["rules"], [{"prefix": "box/", "rights": ["read"]}])

    def test_schedule(self):
        """A new schedule asks before it replaces that of its period.  A changed one takes only its own place."""

        def schedules():
            return [
                (each["every_ms"] // 3600_000, each["count"]) for each in self.call("GET settings", **BOX)["schedules"]
            ]

        self.call("POST schedule", **BOX, every="1d", count=30)
        self.call("POST schedule", **BOX, every="1h", count=24)
        for more in {}, {"instead_of": "1h"}:
            self.assertIn("keeps the last 30", self.call("POST schedule", **BOX, every="1d", count=7, **more)["ask"])
        self.assertEqual(self.call("POST schedule", **BOX, every="2h", count=12, instead_of="1h"), {})
        self.assertEqual(schedules(), [(2, 12), (24, 30)])


class PlaceTests(ConsoleCase):
    def test_restore_as(self):
        """A replaced file comes back in its own folder, and under a public name only after a question."""
        self.store("box/tax/a", content=b"first")
        version = str(self.cluster.run(self.fs.stat("box/tax/a")).file_id)
        self.store("box/tax/a", content=b"second")
        self.call("POST public", prefix="box/tax/open-", rights="read")
        file = {"source": "box/tax/a", "version": version, "parent": "box/tax/"}

        self.assertIn(b"cannot contain", self.call("POST restore-as", 400, **file, name="pub/a"))
        self.assertIn(b"already exists", self.call("POST restore-as", 409, **file, name="a"))
        self.assertIn("is public", self.call("POST restore-as", **file, name="open-a")["ask"])
        self.call("POST restore-as", **file, name="b")
        self.assertEqual(self.contents(""), {"box/tax/a": b"second", "box/tax/b": b"first"})

    def test_upload_makes_no_odd_bucket(self):
        """A dropped folder gets the check of a new bucket.  A top folder that exists takes files under any name."""
        check = {"name": "Holiday 2026/a", "size": 1, "replace": False}
        self.assertIn(b"lowercase", self.call("POST check-upload", 400, **check))
        for name in "Holiday%202026/a", "Holiday%202026/":
            self.assertEqual(self.admin(f"PUT file?name={name}", {"any": "bytes"}).status, 400)
        self.assertFalse(self.cluster.run(self.fs.folders.exists("Holiday 2026")))

        self.store("Holiday 2026/first")
        for name in "Holiday%202026/a", "holiday-2026/a", "Loose%20File":
            self.assertEqual(self.admin(f"PUT file?name={name}", {"any": "bytes"}).status, 200)

    def test_upload_makes_no_namesake(self):
        """An upload puts no file beside a folder of its name, nor the reverse.  A pair that is there takes changes."""
        self.store("box/report/a", "box/plan", "box/both", "box/both/a")
        for name, words in (
            ("box/report", b"A folder has this name"),
            ("box/plan/", b"a file box/plan."),
            ("box/plan/deep/a", b"a file box/plan."),
        ):
            self.assertIn(words, self.call("POST check-upload", 400, name=name, size=1, replace=True))
            self.assertEqual(self.admin(f"PUT file?name={name}", {"any": "bytes"}).status, 400)
        for name in "box/both", "box/both/b", "box/rep", "box/plans/a":
            self.assertEqual(self.admin(f"PUT file?name={name}&replace=yes", {"any": "bytes"}).status, 200)
        writer = self.user_with(Right.WRITE)
        self.assertEqual(writer("PUT file?name=box/new/a", {"any": "bytes"}).status, 200)

    def test_private_within_public(self):
        """A rule within a public folder can be removed, and the answer says what anyone may still do."""
        self.call("POST public", prefix="box/tmp/", rights="write", confirmed=True)
        self.call("POST public", prefix="box/", rights="read")
        left = self.call("POST public", prefix="box/tmp/", rights="")
        self.assertEqual(left, {"wider": [{"prefix": "box/", "rights": ["read"]}]})
        self.assertEqual(self.cluster.run(self.fs.users.public()), [Rule("box/", Right.READ)])
        self.assertIn(b"lies within", self.call("POST public", 400, prefix="box/tmp/", rights=""))
