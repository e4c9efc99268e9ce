"""The history is a right of its own, and a right has a beginning: the cases that the model does not draw."""

import re
import shlex

from twisted.internet.defer import succeed

from dfs.client.errors import BadRequest, FileNotFound
from dfs.client.parts import recipes
from dfs.gateway.test.attempts import policy, statement
from dfs.gateway.test.simulated import BOX, outcome
from dfs.gateway.test.test_rights import DENIED, USUAL, RightsCase
from dfs.gateway.test.test_sso import ProviderCase
from dfs.metaserver.access.test.test_guard import collect
from dfs.metaserver.tables import reach
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol import messages as m
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages.permits import PAST


class HistoryCase(RightsCase):
    def trash(self, fs, order=m.TrashOrder.OLDEST):
        return [each.info.name for each in self.do(fs.trash("", order))]

    def deleted(self, name):
        self.do(self.fs.upload(b"gone", name, replace=True))
        return self.do(self.fs.delete(name))

    def add(self, name, *rules, **more):
        return self.direct(self.do(self.users.add(name, rules, **more)))


class BeginningTests(HistoryCase):
    def test_restore(self):
        """A new user restores what was deleted since, and nothing older.  A user who only writes restores nothing."""
        early = self.deleted("box/early")
        ann, camera = self.add("ann", "box/:all"), self.add("camera", "box/:write,list")
        late = self.deleted("box/late")
        for name in "", "box/other":
            self.assertRaises(FileNotFound, self.do, ann.restore(early.file_id, name))
        self.assertRaises(FileNotFound, self.do, ann.at_deletion().read("box/early"))
        self.denied(camera.restore(late.file_id))
        self.denied(camera.at_deletion().list("box/"))
        self.assertEqual([each.name for each in self.do(ann.at_deletion().list("box/"))], ["box/late"])
        self.assertEqual(self.do(ann.restore(late.file_id)).name, "box/late")

    def test_undo(self):
        """An undo to a moment before some of the rights is refused, or it would take a replaced file for a new one."""
        ann = self.add("ann", "box/own/:all")
        self.do(self.fs.upload(b"first", "box/new/a"))
        self.do(self.fs.upload(b"own", "box/own/a"))
        moment = self.do(self.fs.history.moment("box/"))
        self.do(self.fs.upload(b"second", "box/new/a", replace=True))
        self.do(self.users.change("ann", ["box/own/:all", "box/new/:all"]))
        self.denied(ann.history.undo("box/", moment, delete=True))
        self.assertEqual(self.do(ann.read("box/new/a")), b"second")
        self.assertFalse(self.do(ann.history.undo("box/own/", moment, delete=True)).failed)
        self.assertTrue(self.do(ann.at(moment).folders.exists("box/")))

        self.do(self.users.change("ann", ["box/own/:all", "box/:list", "box/new/:delete"]))
        self.denied(ann.history.undo("box/", moment, delete=True))

    def test_policies(self):
        """``s3:*`` has a beginning, and a lifted Deny is a new right.  Only dfs:GetHistory by name has none."""
        self.deleted("box/early")
        self.ann(statement("*", "*"), statement("GetObject", "box/hidden*", effect="Deny"))
        ann = self.direct(self.login)
        self.deleted("box/hidden")
        self.deleted("box/late")
        for actions, names in (
            ("s3:*", ["late"]),
            ("*", ["late"]),
            (["s3:*", "dfs:GetHistory"], ["early", "hidden", "late"]),
        ):
            allowed = {"Effect": "Allow", "Action": actions, "Resource": "arn:aws:s3:::box/*"}
            self.do(self.users.set_policy("p", policy(allowed).encode()))
            for fs in ann, self.direct(self.do(ann.users.temporary_key())):
                self.assertEqual(self.trash(fs), [f"box/{name}" for name in names])

    def test_stored_policy(self):
        """In a policy of 0.8.0 dfs:GetHistory has no mark, and still reaches everything."""
        self.deleted("box/early")
        stored = m.NamedPolicy("p", statements=(m.Statement(False, m.Action.GET.value | PAST, ("box/*",)),))
        self.do(self.users.set_policy("p", stored))
        self.assertEqual(self.do(self.add("ann", policies=["p"]).at_deletion().read("box/early")), b"gone")

    def test_keys(self):
        """A key has the beginning of its user.  A key that only reads has no history."""
        self.add("ann", "box/:all")
        self.deleted("box/late")
        ann = self.direct(self.do(self.users.new_key("ann")))
        self.assertEqual(self.trash(ann), ["box/late"])
        self.assertEqual(self.trash(self.direct(self.do(ann.users.temporary_key(allow="box/:read,list")))), [])

    def test_feed(self):
        """The feed has the changes since the right to list began, and a further right hides none of them."""
        self.do(self.fs.history.configure("box/", feed=True))
        position = self.do(self.fs.history.changes("box/")).position
        self.deleted("box/early")
        ann = self.add("ann", "box/:list")
        self.deleted("box/late")
        self.do(self.users.change("ann", "box/:read,list"))
        self.assertEqual({each.name for each in self.do(ann.history.changes("box/", position)).changes}, {"box/late"})

    def test_recipe(self):
        """A writer gets the recipe of a replaced version only if she could write before it was replaced."""
        self.patch(recipes.RecipeQueue, "add", lambda *_: succeed(None))
        request = m.GetRecipe("box/c", self.do(self.fs.compose(["box/a", "box/a"], "box/c")).file_id)
        early = self.add("early", "box/:write")
        self.do(self.fs.upload(b"new", "box/c", replace=True))
        answers = [self.do(fs._context.ask(request, object)) for fs in (early, self.add("late", "box/:write"))]
        self.assertEqual([type(each) for each in answers], [m.Recipe, m.Done])

    def test_pages(self):
        """No token names a hidden file.  A query that would pass over too many is refused."""
        for number in range(5):
            self.deleted(f"box/early{number}")
        ann = self.add("ann", "box/:all")
        self.deleted("box/late")
        page = self.do(ann._context.ask(m.ListTrash(b"", 1, m.TrashOrder.BY_NAME, ""), m.TrashPage))
        self.assertEqual(([each.info.name for each in page.files], page.token), (["box/late"], b""))
        self.patch(reach, "MAX_HIDDEN", 4)
        self.assertRaises(BadRequest, self.trash, ann, m.TrashOrder.BY_NAME)


class VersionTests(HistoryCase):
    def setUp(self):
        super().setUp()
        self.s3.put_bucket_versioning(**BOX, VersioningConfiguration={"Status": "Enabled"})
        self.older, self.newer = (self.s3.put_object(**BOX, Key="v", Body=body)["VersionId"] for body in (b"1", b"2"))

    def test_documents(self):
        """An IAM document opens all versions, as in S3."""
        s3 = self.ann(USUAL[0], statement("GetObject", "box/*"))
        self.assertEqual(len(s3.list_object_versions(**BOX, Prefix="v")["Versions"]), 2)
        self.assertEqual(s3.get_object(**BOX, Key="v", VersionId=self.older)["Body"].read(), b"1")

    def test_no_way_around(self):
        """A hidden version is not copied, and does not come back by erasing the one above it."""
        s3 = self.boto(self.user("ann", "box/:all"))
        source = {"Bucket": "box", "Key": "v", "VersionId": self.older}
        self.assertEqual(outcome(s3.copy_object, Key="copy", CopySource=source), "NoSuchVersion")
        self.assertEqual(outcome(s3.delete_object, Key="v", VersionId=self.newer), DENIED)

        newest = s3.put_object(**BOX, Key="v", Body=b"3")["VersionId"]
        s3.copy_object(**BOX, Key="copy", CopySource=source | {"VersionId": self.newer})
        s3.delete_object(**BOX, Key="v", VersionId=newest)
        self.assertEqual(self.get("v"), b"2")


class SignInTests(ProviderCase):
    def test_person(self):
        """A person of an identity provider has the history since the sign-in, and a key for files has none."""

        def trash_after_a_delete(name, wish=None):
            self.wait(self.fs.upload(b"gone", f"box/a/before-{name}"))
            self.wait(self.fs.delete(f"box/a/before-{name}"))
            self.cluster.world.clock.advance(2)
            person = m.Person("id:ann", "id:1", "1", (self.added.rules[0].condition,))
            login = self.wait(self.fs.providers.admit(self.added, person, wish))
            self.cluster.world.clock.advance(2)
            self.wait(self.fs.upload(b"gone", f"box/a/after-{name}"))
            self.wait(self.fs.delete(f"box/a/after-{name}"))
            fs = self.fs.acting_as(login.session_token)
            return [each.info.name for each in self.wait(collect(fs.trash()))]

        self.assertEqual(trash_after_a_delete("sign-in"), ["box/a/after-sign-in"])
        self.assertEqual(trash_after_a_delete("key", m.KeyWish()), [])


class UpgradeTests(HistoryCase):
    def add_as_before(self, name, *rules, **more):
        """Add a user as 0.8.0 stored it."""
        has_level = Transaction.has_level
        older = self.patch(Transaction, "has_level", lambda state, level: level < LEVEL_11 and has_level(state, level))
        fs = self.add(name, *rules, **more)
        older.restore()
        return fs

    def commands(self):
        self.clock.advance(30)
        problems = [each for each in self.do(self.fs.monitor.health()).problems if each.kind == "open-history"]
        return [shlex.split(re.search("`(.*)`", each.summary)[1]) for each in problems]

    def test_reader(self):
        """A stored reader keeps the history, and is a problem until the rights are given again."""
        self.deleted("box/early")
        self.do(self.users.set_policy("viewers", "box/:read,list"))
        readers = self.add_as_before("ann", "box/:read,list"), self.add_as_before("ben", policies=["viewers"])
        self.do(self.users.new_key("ann"))
        self.assertEqual([self.do(fs.at_deletion().read("box/early")) for fs in readers], [b"gone"] * 2)
        change = ["dfs", "user", "change"]
        self.assertEqual(self.commands(), [[*change, "ann", "--allow=box/:read,list"], [*change, "ben", "--no-admin"]])

        self.do(self.users.change("ann", "box/:read,list"))
        self.do(self.users.change("ben", admin=False))
        self.assertEqual(([self.trash(fs) for fs in readers], self.commands()), ([[], []], []))

    def test_writer(self):
        """A stored user with all rights keeps all history and is no problem.  What she gains has today's meaning."""
        self.deleted("box/early")
        self.deleted("other/early")
        ann = self.add_as_before("ann", "box/:all")
        self.assertEqual(self.commands(), [])
        self.do(self.users.set_policy("viewers", "other/:read,list"))
        self.do(self.users.change_terms("ann", attach="viewers"))
        self.deleted("other/late")
        self.assertEqual((self.trash(ann), self.commands()), (["box/early"], []))
