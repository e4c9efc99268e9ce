"""The console's calls for the past, ZIPs and settings, on a simulated cluster: their rights, limits and bad input."""

import io
import json
import re
import zipfile
from http.client import IncompleteRead
from urllib.parse import urlencode

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway.console import archive, past, trash
from dfs.gateway.console.cluster import health
from dfs.gateway.console.routes import API, CALLS
from dfs.gateway.test.simulated import GatewayCase
from dfs.health import layout
from dfs.protocol.messages import ExpiryRule, FileInfo, Right, Rule
from dfs.protocol.messages.folders import Schedule
from dfs.protocol.values import LINK, Properties

BOX = {"folder": "box/"}
DAY_MS = 86_400_000
CODE = re.compile(r" --[a-z]|`|Write ''|same command|^([A-Z][a-z]+){2,}[:.]\w* |too large to convert")


class ConsoleCase(GatewayCase):
    def setUp(self):
        super().setUp()
        self.admin = self.console(self.keys)

    def call(self, route, status=200, by=None, **arguments):
        """The document of the answer, or its sentence."""
        console = by or self.admin
        if route.startswith("GET"):
            query = {key: json.dumps(value) if key == "names" else value for key, value in arguments.items()}
            answer = console(f"{route}?{urlencode(query)}")
        else:
            answer = console(route, arguments)
        self.assertEqual(answer.status, status, f"{route}: {answer.content[:300]}")
        self.assertFalse(self.speaks_of_code(answer), f"{route}: {answer.content[:300]}")
        return json.loads(answer.content) if answer.getheader("Content-Type") == "application/json" else answer.content

    def steps(self, route, **arguments):
        """The answers of all steps of a restore."""
        answers = [self.call(route, **arguments)]
        while answers[-1]["next"]:
            answers.append(self.call(route, **arguments | answers[-1]["next"]))
        return answers

    def speaks_of_code(self, answer):
        """Whether a refusal has a flag, a backtick, an empty quotation, or a name or a message of the code."""
        return answer.status >= 400 and bool(CODE.search(answer.content.decode()))

    def store(self, *names, content=None):
        for name in names:
            self.cluster.run(self.fs.upload(name.encode() if content is None else content, name, replace=True))

    def delete(self, *names):
        for name in names:
            self.cluster.run(self.fs.delete(name))

    def wait(self, seconds):
        self.cluster.world.clock.advance(seconds)

    def contents(self, prefix="box/"):
        async def read():
            return {info.name: await self.fs.read(info.name) async for info in self.fs.list(prefix) if info.size}

        return self.cluster.run(read())

    def moment(self):
        return self.call("GET moment", **BOX, when="now")["token"]

    def historian(self, rights):
        """The console of a user who has these rights, and dfs:GetHistory."""
        history = {"Effect": "Allow", "Action": "dfs:GetHistory", "Resource": "*"}
        self.cluster.run(self.fs.users.set_policy("history", json.dumps({"Statement": [history]}).encode()))
        console = self.user_with(rights)
        self.cluster.run(self.fs.users.change_terms(f"user{rights}", attach="history"))
        return console

    def user_with(self, rights, prefix="box/"):
        return self.console(self.user(f"user{rights}", Rule(prefix, rights)))


class ListTests(ConsoleCase):
    def root(self, **arguments):
        return self.call("GET files", **{"folder": "", "deep": "", "after": "", "moment": ""} | arguments)["entries"]

    def test_sizes_of_buckets(self):
        """A bucket has its size, but only now, and only for those who may list all of it."""
        self.store("box/a", "box/deep/b", "other/c", content=b"123")
        box = {"name": "box/", "size": 6}
        self.assertEqual(self.root(), [box, {"name": "other/", "size": 3}])
        self.assertEqual(self.root(by=self.user_with(Right.LIST)), [box])
        partial = self.user_with(Right.LIST | Right.READ, "box/deep/")
        self.assertEqual(self.root(by=partial), [{"name": "box/"}])
        self.assertNotIn("size", self.root(moment=self.moment())[0])


class RenameTests(ConsoleCase):
    def test_folder_with_a_marker(self):
        """A folder is renamed with its files, and never by its marker alone."""
        self.store("box/old/", content=b"")
        self.store("box/old/a")
        self.call("POST rename", 404, source="box/old", parent="box/", name="new")
        renamed = self.call("POST rename", source="box/old/", parent="box/", name="new")
        self.assertEqual(renamed, {"name": "box/new/", "left": 0})
        self.assertEqual(self.contents(), {"box/new/a": b"box/old/a"})
        self.assertFalse(self.cluster.run(self.fs.folders.exists("box/old")))


class PastTests(ConsoleCase):
    def test_restore(self):
        """A restore changes only what its preview showed, needs the right to write, and can be taken back."""
        self.store("box/a", "box/ab", "box/c")
        request = {**BOX, "names": [""], "moment": self.moment()}
        self.store("box/a", "box/ab", "box/c", "box/new", content=b"2")
        one = self.call("POST compare", **request | {"names": ["a"]})
        self.assertEqual(one["first"], [{"name": "box/a", "kind": "replaced"}])
        reader = self.historian(Right.READ | Right.LIST)
        preview = self.call("POST compare", by=reader, **request)
        self.assertEqual((preview["files"], preview["may_restore"]), ({"replaced": 3, "added": 1}, False))
        request |= {"seen": preview["seen"], "delete": True}
        refused = self.call("POST undo", by=reader, **request)
        self.assertEqual((refused["restored"], refused["failed"], refused["spared"]), (0, 3, True))

        self.store("box/c", "box/later", content=b"3")
        before = self.contents()
        done = self.call("POST undo", **request)
        self.assertEqual((done["restored"], done["deleted"], done["failures"][0]["name"]), (2, 0, "box/c"))
        self.assertEqual(self.contents(), before | {"box/a": b"box/a", "box/ab": b"box/ab"})
        self.steps("POST undo", **request | done["back"])
        self.assertEqual(self.contents(), before)
        self.patch(past, "MAX_CHANGES", 2)
        self.assertIn(b"dfs undo", self.call("POST compare", 400, **request))

    def test_incomplete(self):
        """A moment of which a file has ended says so, and a token that claims otherwise deletes nothing."""
        self.store("box/a")
        token, when = self.moment(), self.call("GET moment", **BOX, when="now")["at"]
        self.store("box/a", content=b"2")
        self.cluster.run(self.fs.history.drop("box/"))
        self.assertGreater(self.call("GET timeline", **BOX)["complete_from"], when)
        self.assertFalse(self.call("GET moment", **BOX, when="1d")["complete"])
        for claimed in (token, f"{token}~"):
            answer = self.admin(
                "POST undo", {**BOX, "names": [""], "moment": claimed, "seen": self.moment(), "delete": True}
            )
            self.assertIn(answer.status, (400, 410))
        self.assertEqual(self.contents(), {"box/a": b"2"})

    def test_deleted_folder(self):
        """A deleted folder is one row, and comes back with its last files but without those deleted long before."""
        self.store("top/old", "top/a/1", "top/a/2", "top/b", "box/kept")
        self.delete("top/old")
        self.wait(40)
        stranger = self.user_with(Right.ALL)
        self.store("top/b", "box/kept", content=b"2")
        before = self.contents("top/")
        self.delete(*before)
        rows = self.call("GET deleted", search="")["entries"]
        self.assertEqual(
            [(row["name"], row.get("files")) for row in rows], [("top/", 3), ("box/kept", None), ("top/", 1)]
        )
        self.assertIn("replaced_by", rows[1])
        self.assertEqual([row["name"] for row in self.call("GET deleted", search="A/")["entries"]], ["top/a/"])
        span = {"folder": "top/", "first": rows[0]["first"], "last": rows[0]["at"]}
        self.assertEqual(
            [row["name"] for row in self.call("GET deleted", by=stranger, search="")["entries"]], ["box/kept"]
        )
        self.assertNotEqual(stranger("POST restore-folder", span).status, 200)
        self.assertEqual(self.call("POST restore-folder", **span)["restored"], 3)
        self.assertEqual(self.contents("top/"), before)

    def test_deleted_folder_with_a_new_file(self):
        """It is still one row.  A folder whose files were only replaced is none, nor is one that had a single file."""
        self.store("box/kept", "box/d/a", "box/d/sub/b", "box/r/a", "box/r/b", "box/one/a")
        self.delete("box/d/a", "box/d/sub/b", "box/one/a")
        for _ in range(2):
            self.wait(1)
            self.store("box/r/a", "box/r/b")
        self.store("box/d/new", "box/one/a")
        rows = {row["name"]: row for row in self.call("GET deleted", search="")["entries"]}
        self.assertEqual(set(rows), {"box/d/", "box/r/a", "box/r/b", "box/one/a"})
        self.call("POST restore-folder", folder="box/d/", first=rows["box/d/"]["first"], last=rows["box/d/"]["at"])
        self.assertEqual(set(self.contents("box/d/")), {"box/d/a", "box/d/sub/b", "box/d/new"})

    def quota_after_restore(self, *stored_since):
        """Of a bucket with a quota of 100 that is deleted, and restored from the Deleted page."""
        run, folders = self.cluster.run, self.fs.folders
        run(folders.make("top"))
        run(folders.set_quota("top", 100))
        self.store("top/a")
        self.wait(2)
        self.delete("top/a", "top/")
        self.wait(2)
        (row,) = self.call("GET deleted", search="")["entries"]
        for name in stored_since:
            self.store(name)
        self.call("POST restore-folder", folder="top/", first=row["first"], last=row["at"])
        return self.call("GET settings", folder="top/")["usage"]["quota"]

    def test_deleted_bucket_gets_its_settings(self):
        """A bucket that is restored from the Deleted page has its quota again."""
        self.assertEqual(self.quota_after_restore(), 100)

    def test_new_bucket_keeps_its_settings(self):
        """The settings of a deleted bucket do not come over a new one of that name."""
        self.assertIsNone(self.quota_after_restore("top/new"))

    def deleted_bucket(self):
        """Delete top/, which has versions, no marker, a rule and public access, as the page does.  Its files."""
        self.store("top/a")
        self.call("POST versioning", folder="top/", on=True)
        self.call("POST expiry", folder="top/", prefix="top/", after="30d", versions_after="")
        self.call("POST public", prefix="top/", rights="read")
        self.wait(2)
        self.before = self.call("GET moment", folder="top/", when="now")["token"]
        files = self.call("GET files", folder="top/", deep="yes", after="")["entries"]
        self.call("POST delete", files=files)
        self.call("POST end-delete", folder="top/")
        self.assertEqual(self.ages_and_public(), ([], []))
        self.wait(2)
        return files

    def ages_and_public(self):
        shown = self.call("GET settings", folder="top/")
        return [rule["after_ms"] for rule in shown["expiry"]], shown["public"]

    def test_bucket_with_versions(self):
        """Delete ends its rules and its public access, and Restore brings only the rules back."""
        self.deleted_bucket()
        (row,) = self.call("GET deleted", search="")["entries"]
        self.call("POST restore-folder", folder="top/", first=row["first"], last=row["at"])
        self.assertEqual(self.ages_and_public(), ([30 * 86_400_000], []))

    def test_delete_of_a_bucket_is_undone(self):
        """The Undo that the page offers right after a delete does the same."""
        self.call("POST restore", files=self.deleted_bucket())
        self.call("POST restore-bucket", folder="top/", moment=self.before)
        self.assertEqual(self.ages_and_public(), ([30 * 86_400_000], []))

    def delete_many(self):
        """Nine files of a bucket with versions, a second apart and the last name first.  A search sees three."""
        self.patch(trash, "MAX_VERSIONS", 6)
        self.call("POST versioning", **BOX, on=True)
        self.store(*(f"box/d/{number}" for number in range(9)))
        before = self.contents()
        for name in reversed(before):
            self.delete(name)
            self.wait(1)
        return before

    def test_search_stops_early(self):
        """It says where, and going on from there finds the rest.  The moments of a folder say so too."""
        self.delete_many()
        found = [self.call("GET deleted", search="7", after=after) for after in ("", "box/d/2", "box/d/5")]
        self.assertEqual(
            [([row["name"] for row in each["entries"]], each["more"], each["stopped_at"]) for each in found],
            [([], True, "box/d/2"), ([], True, "box/d/5"), (["box/d/7"], False, "")],
        )
        self.assertEqual(self.call("GET timeline", **BOX)["stopped_at"], "box/d/2")

    def test_restore_is_whole(self):
        """The row of a search that stopped early restores the whole deletion, in several rounds, and can be undone."""
        before = self.delete_many()
        self.patch(past, "STEP", 4)
        (row,) = self.call("GET deleted", search="", after="box/d/2")["entries"]
        steps = self.steps("POST restore-folder", folder=row["name"], first=row["first"], last=row["at"])
        self.assertEqual((row["files"], [each["restored"] for each in steps], self.contents()), (3, [4, 4, 1], before))
        back = steps[-1]["back"] | {"moment": steps[0]["back"]["moment"]}
        self.steps("POST undo", folder="box/d/", names=[""], **back)
        self.assertEqual(self.contents(), {})

    def test_search_reaches_old_trash(self):
        """Of a large trash the newest files are listed, and a search finds the others."""
        self.patch(trash, "MAX_FILES", 2)
        self.store("box/old", "box/1", "box/2")
        self.delete("box/old", "box/1", "box/2")
        self.assertTrue(self.call("GET deleted", search="")["more"])
        self.assertEqual([row["name"] for row in self.call("GET deleted", search="old")["entries"]], ["box/old"])

    def test_user_of_a_subfolder(self):
        """They find their own deleted versions, and learn nothing of the past of the whole bucket."""
        self.call("POST versioning", **BOX, on=True)
        self.store("box/own/a", "box/own/b", "box/other")
        user = self.user_with(Right.ALL, "box/own/")
        self.delete("box/own/a", "box/other")
        rows = self.call("GET deleted", by=user, search="")["entries"]
        self.assertEqual([row["name"] for row in rows], ["box/own/a"])
        self.assertIn(b"the whole bucket", self.call("GET settings", 403, user, **BOX))

    def test_deleted_versions(self):
        """What is deleted in a bucket with versions is listed and restored too, although it is not in the trash."""
        self.call("POST versioning", **BOX, on=True)
        self.store("box/a/1", "box/a/2", "box/b")
        before, writer = self.contents(), self.user_with(Right.ALL)
        self.delete(*before)
        file, folder = self.call("GET deleted", search="")["entries"]
        self.assertEqual([each["size"] for each in self.call("GET versions", name="box/b")["versions"]], [None, 5])
        self.call("POST restore", by=writer, files=[file])
        self.call("POST restore-folder", by=writer, folder=folder["name"], first=folder["first"], last=folder["at"])
        self.assertEqual(self.contents(), before)


class ArchiveTests(ConsoleCase):
    def unzipped(self, **request):
        with zipfile.ZipFile(io.BytesIO(self.call("GET zip", **request))) as opened:
            return {name: opened.read(name) for name in opened.namelist()}

    def test_names(self):
        """Every file arrives, also from the past, under a name that stays in its folder; rights are checked first."""
        names = {"../up": "_/up", "/root": "_/root", "a": "a (2)", "a/é": "a/é", "C:\\x": "C__x", "C__x": "C__x (2)"}
        self.store(*(f"box/{name}" for name in names), "box/full/")
        self.store("box/empty/", content=b"")
        wanted = {path: f"box/{name}".encode() for name, path in names.items()} | {
            "empty/": b"",
            "full/_": b"box/full/",
        }
        token = self.moment()
        found = self.unzipped(**BOX, names=[""])
        notes = found.pop(archive.NOTES).decode()
        self.assertEqual(found, wanted)
        renamed = {name: path for name, path in names.items() if name != path} | {"full/": "full/_"}
        self.assertEqual(set(notes.splitlines()), {f'"{name}" is renamed to "{to}".' for name, to in renamed.items()})
        self.delete("box/a/é")
        self.assertEqual(self.unzipped(**BOX, names=["a/"], moment=token), {"a/é": wanted["a/é"]})
        self.call("GET zip", 404, **BOX, names=["a/"])
        self.assertIn(b"may not read", self.call("GET zip", 403, self.user_with(Right.LIST), **BOX, names=[""]))
        self.patch(archive, "MAX_INDEX", 2 * archive.INDEX_ENTRY_BYTES)
        self.assertIn(b"too many", self.call("GET zip-size", 400, **BOX, names=[""]))

    def test_left_out(self):
        """A link and a file that the user may not read stop no other, and are named in a file whose name is free."""
        self.store("box/own/a", f"box/{archive.NOTES}", "box/secret")
        self.cluster.run(self.fs.upload(b"", "box/own/link", properties=Properties().changed({LINK: "a"})))
        rules = Rule("box/", Right.LIST), Rule("box/own/", Right.READ), Rule("box/left", Right.READ)
        request = {"by": self.console(self.user("anna", *rules)), **BOX, "names": [""]}
        size = self.call("GET zip-size", **request)
        self.assertEqual((size["files"], size["changed"], size["notes"]), (2, 2, "left out or renamed (2).txt"))
        found = self.unzipped(**request)
        notes = b'"own/link" is left out: it is a link to "a".\n"secret" is left out: you may not read it.\n'
        self.assertEqual((found.pop(size["notes"]), set(found)), (notes, {"own/a", archive.NOTES}))

    def test_dates_and_empty_folders(self):
        """An upload keeps the date of a file and an empty folder, and so does the ZIP."""
        noon_ms = 1_000_036_800_000
        self.assertEqual(self.admin(f"PUT file?name=box/t/a&modified={noon_ms}", {"any": "bytes"}).status, 200)
        self.assertEqual(self.admin("PUT file?name=box/t/e/", None, {"Content-Length": "0"}).status, 200)
        for bad in "-1", "soon", "9" * 13:
            self.assertEqual(self.admin(f"PUT file?name=box/t/b&modified={bad}", {"any": "bytes"}).status, 400)
        with zipfile.ZipFile(io.BytesIO(self.call("GET zip", **BOX, names=["t/"]))) as opened:
            self.assertEqual((opened.namelist(), opened.getinfo("t/a").date_time[:2]), (["t/a", "t/e/"], (2001, 9)))

    def test_slow_reader_and_failure(self):
        """The gateway reads no faster than the client, and a file that ends meanwhile cuts the archive."""
        self.store("box/a", content=bytes(300_000))
        self.store(*(f"box/b{number:02}" for number in range(archive.READ_AHEAD_FILES)))
        login = self.ask(
            "POST",
            API + "login",
            json.dumps(dict(zip(("key", "secret"), self.keys, strict=True))).encode(),
            {"X-Dfs-Token": "x"},
        )
        query = urlencode({**BOX, "names": '[""]'})
        socket = self.begin("GET", f"{API}zip?{query}", headers={"Cookie": login.getheader("Set-Cookie")}, room=1000)
        self.wait(3)
        self.assertTrue(socket.connected)
        self.delete(f"box/b{archive.READ_AHEAD_FILES - 1}")
        self.cluster.run(self.fs.history.drop("box/"))
        socket.room = 1 << 30
        socket.protocol.resumeProducing()
        self.assertRaises(IncompleteRead, self.answer, socket)
        self.assertGreater(len(socket.value()), 300_000)
        self.assertFalse(zipfile.is_zipfile(io.BytesIO(socket.value())))
        pool = self.gateway.services.http.memory.users
        self.assertEqual(pool.free, pool.size)


class HeaderTests(SynchronousTestCase):
    def test_zip64(self):
        """A file of 4 GiB gets a ZIP64 header, and a time that a ZIP cannot hold is no error."""
        info = FileInfo("a", 1, 1, bytes(32), 1, 1, 1, 0)
        for size, version in ((1, 20), (4 << 30, zipfile.ZIP64_VERSION)):
            out = io.BytesIO()
            with zipfile.ZipFile(out, "w") as opened, opened.open(archive.header_of("a", evolve(info, size=size)), "w"):
                self.assertEqual(out.getvalue()[4], version)


CHANGES = {
    "redundancy": {"scheme": "1"},
    "inherit-window": {},
    "inherit-schedules": {},
    "window": {"keep": "30d"},
    "snapshot": {"label": "first"},
    "delete-snapshot": {"label": "first"},
    "schedule": {"every": "1d", "count": 3},
    "versioning": {"on": True},
    "locking": {"mode": "compliance", "length": "1d"},
    "expiry": {"prefix": "box/", "after": "1s", "versions_after": ""},
    "mirror": {"name": "offsite", "user": ""},
    "remove-mirror": {"name": "offsite"},
    "public": {"prefix": "box/up/", "rights": "read,write"},
}


class SettingsTests(ConsoleCase):
    def shown(self, by=None):
        return self.call("GET settings", by=by, **BOX) | {"complete_from": None}

    def test_shared_disk(self):
        """Where all servers share one disk, the settings and a file's details promise as little as the Safety page."""
        self.store("box/old")
        [stored] = self.call("GET details", name="box/old")["storage"]
        self.assertEqual((stored["spare"], stored["shares_disks"]), (2, False))
        self.assertEqual(self.shown()["redundancy"]["scheme"]["disks"], 2)
        one = layout._disk
        self.patch(layout, "_disk", lambda *given: evolve(one(*given), drive=("", 1)))
        for by in None, self.user_with(Right.LIST):
            redundancy = self.shown(by)["redundancy"]
            self.assertEqual(redundancy["scheme"]["disks"], 0)
            self.assertIn("share a disk", redundancy["scheme"]["limits"])
        self.wait(health.LAYOUT_SECONDS + 1)
        for by in None, self.user_with(Right.READ):
            [stored] = self.call("GET details", by=by, name="box/old")["storage"]
            self.assertEqual((stored["live"], stored["spare"], stored["shares_disks"]), (3, 0, True))

    def history(self):
        """The window in days and the counts of the schedules that are in force, each with whether it is inherited."""
        shown = self.shown()
        window = shown["window_ms"] // DAY_MS, shown["inherits"]["window"]
        return window, ([each["count"] for each in shown["schedules"]], shown["inherits"]["schedules"])

    def test_inherited_history(self):
        """A bucket shows what it inherits, and leaves or follows the default for its window and its schedules apart.
        A way to less history asks first.
        """
        self.store("box/old")
        self.cluster.run(self.fs.history.configure("/", keep=7 * 86400, schedules=[Schedule(DAY_MS, 5)]))
        self.assertEqual(self.history(), ((7, True), ([5], True)))
        self.assertIn("ask", self.call("POST window", **BOX, keep="1d"))

        self.call("POST window", **BOX, keep="30d")
        self.assertEqual(self.history(), ((30, False), ([5], True)))
        self.call("POST schedule", **BOX, every="1d", count=9, instead_of="1d")
        self.assertEqual(self.shown()["default"]["window_ms"], 7 * DAY_MS)
        self.assertIn("ask", self.call("POST inherit-window", **BOX))
        self.assertEqual(self.history(), ((30, False), ([9], False)))
        self.call("POST inherit-window", **BOX, confirmed=True)
        self.assertEqual(self.history(), ((7, True), ([9], False)))

        self.call("POST window", **BOX, keep="", confirmed=True)
        self.call("POST schedule", **BOX, every="1d", count=0)
        self.assertEqual(self.history(), ((0, False), ([], False)))
        self.assertEqual(self.call("POST inherit-schedules", **BOX), {})
        self.assertEqual(self.history(), ((0, False), ([5], True)))

    def test_default_and_former_snapshots(self):
        """Snapshots stay when their schedule ends.  Following a default that would erase them asks first."""
        self.store("box/old")
        self.call("POST schedule", **BOX, every="5s", count=9)
        self.cluster.world.clock.advance(16)
        self.call("POST schedule", **BOX, every="5s", count=0)
        self.cluster.run(self.fs.history.configure("/", schedules=[Schedule(5000, 1)]))
        self.assertIn("ask", self.call("POST inherit-schedules", **BOX))

    def test_one_rule_of_several(self):
        """Change and Remove concern one rule of a prefix, and Add takes no age away."""
        stored = [ExpiryRule("box/", 1000, enabled=False), ExpiryRule("box/", 0, older_after_ms=2000)]
        self.cluster.run(self.fs.folders.set_expiry("box/", stored))
        first, second = (rule["name"] for rule in self.shown()["expiry"])
        for change, expected in (
            ({"rule": first, "after": "3s"}, [(3000, 0, False), (0, 2000, True)]),
            ({"rule": "", "after": "1h"}, [(3000, 0, False), (3_600_000, 2000, True)]),
            ({"rule": second, "after": ""}, [(3000, 0, False)]),
        ):
            self.call("POST expiry", **BOX, prefix="box/", versions_after="", **change)
            found = [(rule["after_ms"], rule["older_after_ms"], rule["enabled"]) for rule in self.shown()["expiry"]]
            self.assertEqual(found, expected)

    def test_rights_and_questions(self):
        """A reader changes nothing.  What lowers safety or cannot be undone is made only after a question."""
        self.store("box/old")
        self.call("POST snapshot", **BOX, **CHANGES["delete-snapshot"])
        self.wait(2)
        reader, before = self.user_with(Right.READ | Right.LIST), self.shown()
        for route, change in CHANGES.items():
            self.call(f"POST {route}", 403, reader, **BOX, **change, confirmed=True)
        asking = ("redundancy", "delete-snapshot", "locking", "expiry", "remove-mirror", "public")
        for route in asking:
            self.assertIn("ask", self.call(f"POST {route}", **BOX, **CHANGES[route]))
        self.assertEqual(self.shown(), before)
        self.call("POST delete-snapshot", **BOX, **CHANGES["delete-snapshot"], confirmed=True)
        for route, change in CHANGES.items():
            answer = self.call(f"POST {route}", **BOX, **change, confirmed=route in asking)
            self.assertEqual(answer, {"wider": []} if route == "public" else {})
        self.assertIn("ask", self.call("POST window", **BOX, keep=""))
        seen = self.shown(reader)
        self.assertEqual(seen["may"], {"admin": False, "manage": False, "delete": False, "write": False})
        self.assertEqual((seen["redundancy"]["scheme"]["word"], seen["window_ms"]), ("1", 30 * 86_400_000))
        self.assertEqual(seen["locking"], {"mode": "compliance", "default_ms": 86_400_000})
        self.call("GET settings", 403, self.user_with(Right.ALL, "box/up/"), **BOX)
        self.call("GET settings", 403, self.user_with(Right.READ, "other/"), **BOX)

    def test_bad_input(self):
        """Each is refused with a sentence, and nothing changes."""
        before, moment = self.shown(), {"names": [""], "moment": "1"}
        for route, change in (
            ("POST redundancy", {"scheme": "12+4"}),
            ("POST redundancy", {"scheme": "many"}),
            ("POST window", {"keep": "30"}),
            ("POST window", {"keep": "9" * 18 + "w"}),
            ("POST window", {"folder": "box/deep/", "keep": "1d"}),
            ("POST snapshot", {"label": "10m"}),
            ("POST snapshot", {"label": "x" * 256}),
            ("POST schedule", {"every": "1d", "count": 1001}),
            ("POST locking", {"mode": "strict", "length": "1d"}),
            ("POST locking", {"mode": "compliance", "length": "4000d"}),
            ("POST expiry", {"prefix": "other/", "after": "1d", "versions_after": ""}),
            ("POST expiry", {"prefix": "box/", "after": "9" * 18 + "w", "versions_after": ""}),
            ("POST expiry", {"prefix": "box/" + "x" * 5000, "after": "1d", "versions_after": ""}),
            ("POST public", {"prefix": "box/", "rights": "manage"}),
            ("POST mirror", {"name": "a; b", "user": ""}),
            ("POST public", {"prefix": "box", "rights": "read"}),
            ("POST compare", moment | {"moment": "soon"}),
            ("POST compare", moment | {"names": [1]}),
            ("POST compare", moment | {"folder": "x" * 5000 + "/"}),
            ("GET zip", {"names": {}}),
            ("GET zip", {"names": ["\ud800"]}),
            ("GET moment", {"when": "2999-01-01"}),
            ("GET moment", {"when": "no such snapshot"}),
            ("GET timeline", {"folder": "x" * 5000 + "/"}),
            ("GET settings", {"folder": "x" * 5000 + "/"}),
        ):
            self.assertRegex(self.call(route, 400, **BOX | change, confirmed=True), rb"\.\n$")
        for route in CALLS:
            if route.startswith("POST") and route != "POST test-notifications":  # that one takes no input
                self.call(route, 400, name=1)
        self.assertEqual(self.shown(), before)
