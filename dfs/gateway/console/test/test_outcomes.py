"""The console reports what the cluster has done, and what a user can really do.  On a simulated cluster."""

import json

from dfs.gateway.console import past
from dfs.gateway.console.test.test_changes import ChangeCase
from dfs.gateway.console.test.test_files import BOX
from dfs.health import layout
from dfs.protocol.messages import Right, Rule


class RightsTests(ChangeCase):
    def rights(self, **arguments):
        places = self.call("GET rights", name="anna", **arguments)["places"]
        return {
            (place.get("pattern") or place["prefix"], each["right"]): (each["allowed"], each["why"])
            for place in places
            for each in place["rights"]
        }

    def test_group(self):
        """A right that her own rule no longer gives is still shown, with the group that gives it."""
        users = self.fs.users
        self.user("anna", Rule("box/", Right.READ | Right.WRITE))
        self.cluster.run(users.set_policy("viewers", ["box/:read", "other/in/:list"]))
        self.cluster.run(users.change_group("family", create=True, add=["anna"], attach=["viewers"]))
        by_group = "the policy viewers of the group family"
        self.assertEqual(
            self.rights(),
            {
                ("box/", "read"): (True, f"a rule of anna, and {by_group}"),
                ("box/", "write"): (True, "a rule of anna"),
                ("other/in/", "list"): (True, by_group),
            },
        )
        self.call("POST rights", name="anna", prefix="box/", rights=Right.READ | Right.WRITE, on=False)
        self.assertEqual(self.rights(prefix="box/"), {("box/", "read"): (True, by_group)})
        self.call("GET rights", 403, self.user_with(Right.ALL), name="anna")

    def test_denial(self):
        """A Deny has a row of its own, and a user who is shut out may do nothing."""
        self.user("anna", Rule("", Right.READ | Right.LIST | Right.MANAGE))
        denial = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/tax/*"}
        self.cluster.run(self.fs.users.set_policy("no-tax", json.dumps({"Statement": [denial]}).encode()))
        self.call("POST attach", name="anna", policy="no-tax", on=True)
        found = self.rights()
        self.assertEqual([key for key, (allowed, _) in found.items() if not allowed], [("box/tax/", "read")])
        self.assertIn("the policy no-tax", found["box/tax/", "read"][1])
        self.assertEqual([right for prefix, right in found if not prefix], ["read", "list", "manage"])
        self.call("POST enable", name="anna", key="", on=False)
        self.assertEqual({allowed for allowed, _ in self.rights().values()}, {False})

    def test_single_files_and_patterns(self):
        """A statement about one file or about a pattern has a row of its own, which is not that of a prefix."""
        self.user("anna", Rule("box/", Right.READ | Right.DELETE))
        statements = [
            {"Effect": effect, "Action": f"s3:{action}Object", "Resource": f"arn:aws:s3:::{resource}"}
            for effect, action, resource in [
                ("Deny", "Delete", "box/will.txt"),
                ("Deny", "Get", "*/tax/*"),
                ("Allow", "Get", "other/*.png"),
            ]
        ]
        self.cluster.run(self.fs.users.set_policy("odd", json.dumps({"Statement": statements}).encode()))
        self.call("POST attach", name="anna", policy="odd", on=True)
        self.assertEqual(
            {key: allowed for key, (allowed, _) in self.rights().items()},
            {
                ("box/", "read"): True,
                ("box/", "delete"): True,
                ("box/will.txt", "delete"): False,
                ("*/tax/*", "read"): False,
                ("other/*.png", "read"): True,
            },
        )

    def test_all_but_one_folder(self):
        """An Allow with a NotResource shows what it gives, and what it leaves out."""
        self.user("anna")
        statement = {"Effect": "Allow", "Action": "s3:GetObject", "NotResource": "arn:aws:s3:::box/tax/*"}
        self.cluster.run(self.fs.users.set_policy("most", json.dumps({"Statement": [statement]}).encode()))
        self.call("POST attach", name="anna", policy="most", on=True)
        found = {key: allowed for key, (allowed, _) in self.rights().items()}
        self.assertEqual(found, {("", "read"): True, ("box/tax/*", "read"): False})

    def test_invitation(self):
        """Access can tell an invitation from a user."""
        self.patch(layout, "_starter", lambda status: layout.Starter.SERVE)
        self.call("POST add-machine", folder="/mnt/a")
        users = self.call("GET access")["users"]
        self.assertEqual([each["name"][:10] for each in users if each["is_invitation"]], ["invitation"])


class JobTests(ChangeCase):
    def test_folder_over_a_quota(self):
        """A folder of which only a part fits stays whole, and a second try moves it."""
        self.store("box/d/1", "box/d/2", "box/d/3", "other/a", content=bytes(10))
        before = self.contents("")
        self.cluster.run(self.fs.folders.set_quota("other", 35))
        self.assertIn(b"quota", self.call("POST move", 403, files=self.shown(), to="other/"))
        self.assertEqual(self.contents(""), before)
        self.cluster.run(self.fs.folders.set_quota("other", 40))
        self.assertEqual(self.reasons("POST move", files=self.shown(), to="other/"), {})

    def test_no_merge_without_listing(self):
        """A user who may not list the target merges no folders either, because Undo would take too much back."""
        self.store("box/d/1", "other/d/2")
        anna = self.console(self.user("anna", Rule("box/", Right.ALL), Rule("other/", Right.WRITE)))
        self.assertIn(b"already exists", self.call("POST move", 409, anna, files=self.shown(), to="other/"))

    def test_file_came_meanwhile(self):
        """The end of a delete says whether the folder is gone."""
        self.store("box/d/1", "box/late/1")
        files = self.shown("box/d/") + self.shown("box/late/")
        self.store("box/late/2")
        self.call("POST delete", files=files)
        remains = [self.call("POST end-delete", folder=each)["remains"] for each in ("box/d/", "box/late/")]
        self.assertEqual(remains, [False, True])

    def test_name_with_a_space(self):
        """The undo of a rename gives back the very name.  A typed one is trimmed."""
        self.store("box/a ")
        self.assertEqual(self.call("POST rename", source="box/a ", parent="box/", name="b ")["name"], "box/b")
        self.call("POST rename", source="box/b", parent="box/", name="a ", is_exact=True)
        self.assertEqual([*self.contents()], ["box/a "])

    def test_search_of_deleted(self):
        """It finds a name however its accents are encoded."""
        names = ["box/Mu\u0308ller/a", "box/M\xfcller.txt"]
        self.store(*names, "box/other")
        self.delete(*names)
        for text in "m\xfcller", "mu\u0308ller":
            rows = self.call("GET deleted", search=text)["entries"]
            self.assertCountEqual([row["name"] for row in rows], ["box/Mu\u0308ller/", names[1]])


class MovedTests(ChangeCase):
    def setUp(self):
        super().setUp()
        self.patch(past, "STEP", 2)
        self.store("box/a", "box/b", "box/d/1", "box/d/2")
        self.before = self.contents("")
        self.request = {**BOX, "names": [""], "moment": self.moment()}

    def rename(self, name, target):
        self.cluster.run(self.fs.rename(name, target, replace=True))

    def restore(self, changes, **options):
        """Check the preview, and restore.  Returns the answers of the steps."""
        found = self.call("POST compare", **self.request)
        self.assertEqual(found["files"], changes)
        steps = self.steps("POST undo", **{"delete": False} | self.request | options, seen=found["seen"])
        self.assertEqual([each for step in steps for each in step["failures"]], [])
        return steps

    def test_within(self):
        """Files that have moved within the folder move back, and Undo moves them again."""
        self.rename("box/a", "box/z")
        self.cluster.run(self.fs.folders.rename("box/d", "box/c"))
        moved = self.contents("")
        steps = self.restore({"moved": 3})
        self.assertEqual((self.contents(""), sum(each["restored"] for each in steps)), (self.before, 3))

        back = steps[-1]["back"] | {"moment": steps[0]["back"]["moment"]}
        steps = self.steps("POST undo", **BOX, names=[""], **back)
        self.assertEqual([sum(each[key] for each in steps) for key in ("restored", "deleted", "failed")], [3, 0, 0])
        self.assertEqual(self.contents(""), moved)

    def test_elsewhere(self):
        """A file that has left the folder stays where it is, and gets a copy only on request."""
        self.rename("box/a", "other/a")
        moved = self.contents("")
        (step,) = self.restore({"moved_out": 1})
        self.assertEqual((self.contents(""), step["restored"], step["elsewhere"]), (moved, 0, 1))
        self.restore({"moved_out": 1}, copies=True)
        self.assertEqual(self.contents(""), moved | self.before)

    def test_gone_after_the_move(self):
        """A file comes back if it was deleted after its move, or if it has taken the name of another."""
        self.rename("box/d/1", "other/1")
        self.delete("other/1")
        self.rename("box/a", "box/b")
        self.restore({"deleted": 2, "replaced": 1})
        self.assertEqual(self.contents(""), self.before)


class ClusterTests(ChangeCase):
    def test_what_if(self):
        """The count of lost files leaves the trash out."""
        self.store("box/a", "box/b", "box/c", content=bytes(100_000))
        self.delete("box/b", "box/c")
        names = [disk.name for disk in self.cluster.run(self.fs.monitor.health()).layout.disks]
        answer = self.call("POST whatif", names=names)
        self.assertIn(" 1 file would be lost", answer["headline"])
        self.assertIn("The trash and the history would lose 2 files.", answer["detail"])

    def test_webhooks_of_one_service(self):
        """They differ by the end of a long path.  A short one stays hidden."""
        for path in "hooks/0123456789abc", "hooks/0123456789xyz?token=secret", "topic":
            self.cluster.run(self.fs.notify.add(f"http://127.0.0.1:1/{path}"))
        shown = [each["target"].rpartition("/")[2] for each in self.call("GET notifications")["targets"]]
        self.assertEqual(shown, ["***abc", "***xyz", "***"])
