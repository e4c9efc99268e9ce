"""Rename, move, delete and the steps of a restore in the console, on a simulated cluster."""

from dfs.gateway.console import past
from dfs.gateway.console.test.test_files import BOX, ConsoleCase
from dfs.protocol.messages import Right


class ChangeCase(ConsoleCase):
    def shown(self, folder="box/"):
        """The entries of a folder, as the page sends them back."""
        entries = self.call("GET files", folder=folder, deep="", after="")["entries"]
        return [{"name": each["name"], "version": each.get("version", "0")} for each in entries]

    def reasons(self, route, **arguments):
        return {each["name"]: each["reason"] for each in self.call(route, **arguments)["failures"]}


class RenameTests(ChangeCase):
    def test_only_a_rename(self):
        """A new name leads into no other folder, is not that of a folder, and for a bucket is one that S3 allows."""
        self.store("box/a", "box/ren/b")
        before = self.contents()
        for source, parent, name, status, words in (
            ("box/a", "box/", "family/2023/x.jpg", 400, b"use Move"),
            ("box/a", "box/", "ren/", 400, b"use Move"),
            ("box/ren/", "box/", "x/y", 400, b"use Move"),
            ("box/a", "box/", "ren", 409, b"A folder with this name"),
            ("box/", "", "Tax Papers", 400, b"lowercase letters"),
        ):
            self.assertIn(words, self.call("POST rename", status, source=source, parent=parent, name=name))
        self.assertEqual(self.contents(), before)

    def test_bucket_asks(self):
        """A bucket is renamed only after the user has heard what keeps the old name."""
        self.store("box/a")
        request = {"source": "box/", "parent": "", "name": "crate"}
        self.assertIn("S3 programs keep the bucket's old name", self.call("POST rename", **request)["ask"])
        self.assertIn("box/a", self.contents())
        self.assertEqual(self.call("POST rename", **request, confirmed=True)["name"], "crate/")

    def test_rights_left_behind(self):
        """A rename or a move of a folder says whose rights keep the old name, and that public access ends."""
        self.store("box/anna/a", "box/web/b", "box/to/c")
        self.user_with(Right.READ, "box/anna/")
        self.cluster.run(self.fs.users.set_public("box/web/", Right.READ))
        renaming = self.call("POST rename", source="box/anna/", parent="box/", name="ann")
        self.assertRegex(renaming["ask"], r"^The rights of the user \w+ stay with the name box/anna/")
        moving = self.call("POST move", files=[{"name": "box/web/", "version": "0"}], to="box/to/")
        self.assertEqual(moving["ask"], "Public access to box/web/ ends.")

    def test_public_asks(self):
        """A rename or a move asks if anyone could then do more with the files, and only then."""
        self.store("box/private/a", "box/web/b", "box/web/in/c")
        for prefix, rights in ("box/pub/2023/", Right.READ), ("box/web/", Right.READ), ("box/web/up/", Right.ALL):
            self.cluster.run(self.fs.users.set_public(prefix, rights))
        before = self.contents()
        renaming = self.call("POST rename", source="box/private/", parent="box/", name="pub")
        self.assertIn("box/pub/2023/ is public.", renaming["ask"])
        self.assertIn("files: read.", self.call("POST move", files=self.shown("box/private/"), to="box/web/")["ask"])
        for folder in "box/web/in/", "box/private/":
            opening = self.call("POST move", files=self.shown(folder), to="box/web/up/")
            self.assertIn("files: read, list, replace, delete.", opening["ask"])
        self.assertEqual(self.contents(), before)

        self.assertEqual(self.reasons("POST move", files=self.shown("box/web/in/"), to="box/pub/2023/"), {})
        self.assertEqual(self.call("POST rename", source="box/web/b", parent="box/web/", name="d")["name"], "box/web/d")

    def test_user_of_one_folder_is_asked(self):
        """She hears of the rules that would bind her files, although she may not list the bucket's settings."""
        self.store("box/anna/tax/a")
        self.cluster.run(self.fs.users.set_public("box/anna/web/", Right.READ))
        anna = self.user_with(Right.ALL, "box/anna/")
        renaming = self.call("POST rename", by=anna, source="box/anna/tax/", parent="box/anna/", name="web")
        self.assertIn("box/anna/web/ is public", renaming["ask"])
        moving = self.call("POST move", by=anna, files=self.shown("box/anna/tax/"), to="box/anna/web/")
        self.assertIn("box/anna/web/ is public", moving["ask"])

    def test_rules_out_of_reach(self):
        """The question tells of no rule in a folder where the user may not write."""
        self.store("box/anna/a")
        self.cluster.run(self.fs.users.set_public("box/bob/unlisted/", Right.READ))
        anna = self.user_with(Right.ALL, "box/anna")
        self.assertNotIn(
            b"unlisted", self.call("POST rename", 403, anna, source="box/anna/", parent="box/", name="bob")
        )

    def test_replaced_meanwhile(self):
        """A rename, and so its Undo, leaves a file alone that has taken the name of the one that the user saw."""
        self.store("box/a")
        request = {"source": "box/a", "parent": "box/", "name": "b"}
        (seen,) = self.shown()
        self.store("box/a", content=b"2")
        self.assertIn(b"replaced by another file", self.call("POST rename", 412, **request, version=seen["version"]))
        self.assertEqual(self.call("POST rename", **request, version=self.shown()[0]["version"])["name"], "box/b")


class MoveTests(ChangeCase):
    def test_down_and_up(self):
        """Files and folders move into a folder, and back up."""
        self.store("box/a", "box/d/e/f")
        before = self.contents()
        self.assertEqual(self.reasons("POST move", files=self.shown(), to="other/in/"), {})
        self.assertEqual(self.contents("other/"), {"other/in/a": b"box/a", "other/in/d/e/f": b"box/d/e/f"})
        self.assertEqual(self.reasons("POST move", files=self.shown("other/in/"), to="box/"), {})
        self.assertEqual(self.contents(), before)

    def test_bad_entries(self):
        """Nothing is replaced or merged.  Each entry that stays has its reason, and stops no other."""
        self.store("box/good", "box/taken", "box/replaced", "box/d/1", "box/to/taken", "box/to/d/2", "top/x")
        files = [*self.shown(), {"name": "top/", "version": "0"}]
        self.store("box/replaced", content=b"2")
        before = self.contents()
        self.assertEqual(
            self.reasons("POST move", files=files, to="box/to/"),
            {
                "box/taken": "A file with this name already exists.",
                "box/replaced": "It was replaced by another file meanwhile.",
                "box/d/": "A folder with this name already exists.",
                "box/to/": "A folder cannot be moved into itself.",
                "top/": "A bucket cannot be moved. Open it, and move what is in it.",
            },
        )
        before["box/to/good"] = before.pop("box/good")
        self.assertEqual(self.contents(), before)

    def test_rights(self):
        """Who may not write at the target moves nothing."""
        self.store("box/a")
        self.call("POST move", 403, self.user_with(Right.ALL), files=self.shown(), to="other/")
        self.assertEqual(self.contents(), {"box/a": b"box/a"})


class DeleteTests(ChangeCase):
    def test_changed_meanwhile(self):
        """A file that was moved, replaced or deleted meanwhile is not called deleted, and stops no other."""
        self.store("box/good", "box/moved", "box/replaced", "box/gone")
        files = self.shown()
        self.cluster.run(self.fs.rename("box/moved", "box/d/moved"))
        self.store("box/replaced", content=b"2")
        self.delete("box/gone")
        self.assertEqual(
            self.reasons("POST delete", files=files),
            {
                "box/moved": "It was moved to box/d/moved meanwhile.",
                "box/replaced": "It was replaced by another file meanwhile.",
                "box/gone": "It was deleted or moved meanwhile.",
            },
        )
        self.assertEqual(self.contents(), {"box/d/moved": b"box/moved", "box/replaced": b"2"})
        self.assertIn(b"deleted or moved", self.call("GET check-download", 404, name="box/good"))

    def test_new_name_stays_secret(self):
        """A user does not learn the new name of a file that was moved out of their folder."""
        self.store("box/a")
        files = self.shown()
        self.cluster.run(self.fs.rename("box/a", "other/secret"))
        self.assertNotIn(b"secret", self.call("POST delete", 404, self.user_with(Right.ALL), files=files))

    def test_undo_with_a_taken_name(self):
        """Undo restores the files whose names are still free."""
        self.store("box/a", "box/b")
        files = self.shown()
        self.call("POST delete", files=files)
        self.store("box/a", content=b"2")
        self.assertEqual(list(self.reasons("POST restore", files=files)), ["box/a"])
        self.assertEqual(self.contents(), {"box/a": b"2", "box/b": b"box/b"})


class StepTests(ChangeCase):
    def setUp(self):
        super().setUp()
        self.patch(past, "STEP", 2)
        self.store(*(f"box/d/{number}" for number in range(5)))
        self.before = self.contents()

    def lose_and_add(self):
        """Delete the files, and add one whose name comes first.  Returns the request that undoes that."""
        request = {**BOX, "names": ["added", "d/"], "moment": self.moment(), "delete": True}
        self.delete(*self.before)
        self.store("box/added", content=bytes(30))
        return request | {"seen": self.moment()}

    def test_deletes_come_last(self):
        """Each request makes one step, and no added file goes before all others are back."""
        steps = self.steps("POST undo", **self.lose_and_add())
        self.assertEqual([(each["restored"], each["deleted"]) for each in steps], [(2, 0), (2, 0), (1, 0), (0, 1)])
        self.assertEqual(self.contents(), self.before)

    def test_failure_spares(self):
        """After a failure in an early step the others are restored, and nothing is deleted."""
        request = self.lose_and_add()
        self.store("box/d/0", content=b"2")
        self.assertTrue(self.steps("POST undo", **request)[-1]["spared"])
        self.assertEqual(self.contents(), self.before | {"box/d/0": b"2", "box/added": bytes(30)})

    def test_quota(self):
        """Where the added files leave no room under the quota, they go first."""
        request = self.lose_and_add()
        self.cluster.run(self.fs.folders.set_quota("box", 52))
        steps = self.steps("POST undo", **request)
        self.assertEqual([sum(each[key] for each in steps) for key in ("restored", "deleted", "failed")], [5, 1, 0])
        self.assertEqual(self.contents(), self.before)

    def test_deleted_folder(self):
        """It comes back in steps, each name with its last file."""
        self.store("box/d/1", content=b"2")
        self.delete(*self.before)
        (row,) = self.call("GET deleted", search="d/")["entries"]
        steps = self.steps("POST restore-folder", folder=row["name"], first=row["first"], last=row["at"])
        self.assertEqual([(each["restored"], each["failed"]) for each in steps], [(2, 0), (2, 0), (1, 0)])
        self.assertEqual(self.contents(), self.before | {"box/d/1": b"2"})

    def test_stopped_folder(self):
        """The rest of a folder whose restore was stopped is still one row, which finishes it."""
        self.wait(2)
        self.delete(*reversed(self.before))
        self.wait(2)
        (row,) = self.call("GET deleted", search="d/")["entries"]
        self.call("POST restore-folder", folder=row["name"], first=row["first"], last=row["at"])
        (row,) = self.call("GET deleted", search="d/")["entries"]
        self.steps("POST restore-folder", folder=row["name"], first=row["first"], last=row["at"])
        self.assertEqual((row["files"], self.contents()), (3, self.before))

    def delete_bucket(self):
        """Delete top/, which has a quota and more files than one step restores.  Returns a moment before that."""
        self.store("top/a", "top/b", "top/c")
        self.cluster.run(self.fs.folders.set_quota("top", 100))
        self.wait(2)
        moment = self.call("GET moment", folder="", when="now")["token"]
        self.delete("top/a", "top/b", "top/c")
        self.call("POST end-delete", folder="top/")
        return moment

    def quota(self):
        return self.call("GET settings", folder="top/")["usage"]["quota"]

    def test_stopped_bucket(self):
        """A bucket gets its settings with its first files, so a closed tab does not lose them."""
        self.delete_bucket()
        (row,) = self.call("GET deleted", search="top")["entries"]
        step = self.call("POST restore-folder", folder="top/", first=row["first"], last=row["at"])
        self.assertEqual((step["restored"], self.quota()), (2, 100))

    def quota_after_going_back(self, name):
        request = {"folder": "", "names": [name], "moment": self.delete_bucket(), "delete": False}
        self.call("POST undo", **request, seen=self.call("POST compare", **request)["seen"])
        return self.quota()

    def test_bucket_from_the_past(self):
        """So does one that is restored by going back in time."""
        self.assertEqual(self.quota_after_going_back("top/"), 100)

    def test_file_from_the_past(self):
        """One file does not bring them back, as in `dfs undo`."""
        self.assertIsNone(self.quota_after_going_back("top/a"))
