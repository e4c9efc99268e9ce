"""The commands of `dfs mirror` on a simulated cluster, from its folder a/ to its folder b/."""

import io
import json
from collections import Counter
from contextlib import redirect_stderr, redirect_stdout
from datetime import UTC, datetime
from functools import partial
from operator import itemgetter
from types import SimpleNamespace

from attrs import evolve
from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.logger import capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.main import call
from dfs.cli.mirror import clusters as command
from dfs.cli.mirror import restoring
from dfs.cli.output import Bar
from dfs.cli.parse import parse
from dfs.client.api import ClientOptions, connect
from dfs.client.backup.rounds import rounds
from dfs.client.backup.rounds.run import WATCH_INTERVAL
from dfs.client.backup.target import past
from dfs.client.backup.target.locations import FolderLocation
from dfs.client.backup.target.state import FENCE, STATE
from dfs.client.context import Context
from dfs.client.errors import BadRequest, Fenced, HistoryGone, PermissionDenied, PreconditionFailed, QuotaExceeded
from dfs.client.results import Mismatch
from dfs.client.sync.cluster import ToCluster
from dfs.client.sync.objects import UPLOADED
from dfs.metaserver.apply.files import feed
from dfs.protocol.messages import ExpiryFilter, ExpiryRule, MirrorStep, Schedule
from dfs.protocol.values import ETAG, TAG, Properties
from dfs.runtime.options import SHARED
from dfs.runtime.settings import resolve
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.scenarios.restoring import restored
from dfs.simulation.world.host import World
from dfs.test.marks import simulated

RUN = "run m dfs:b --from reader --interval 1"
CHECK = "check m dfs:b --from reader"
NEW = ("source", "ended_ms")  # in the state since 0.5.0
SETTINGS = resolve(SHARED, {}, {"DFS_REPLICATION": "1"}, "", "")


@simulated
class MirrorCase(SynchronousTestCase):
    KEEP_DELETED = 0.0
    CHUNK_SERVERS = 1

    def setUp(self):
        self.world = World(1)
        slow = {"tick": 0.5, "heartbeat_interval": 2.0, "suspect_after": 6.0, "dead_after": 12.0}
        settings = ClusterSettings(1, self.CHUNK_SERVERS, keep_deleted=self.KEEP_DELETED, **slow)
        self.cluster = SimulatedCluster(self.world, settings)
        self.cluster.start()
        self.do(self.cluster.wait_ready())
        self.host = self.world.host("laptop")
        self.fs = self.do(self.client(self.cluster.login).__aenter__())
        self.world.run(2.0)
        self.put("kept", "old", "gone")
        logins = {None: self.cluster.login, "reader": self.do(self.fs.users.add("reader", ["a/:read,list"]))}
        self.patch(command, "_client", lambda *given: self.client(logins[given[-1]]))
        logins["admin"] = self.cluster.login
        self.logins = logins
        self.reader = logins["reader"]
        self.do(self.fs.mirrors.add("m", "a", user="reader"))
        self.do(self.fs.mirrors.accept("m", plain=True, no_history=True))
        self.out = self.enterContext(redirect_stdout(io.StringIO()))
        self.errors = self.enterContext(redirect_stderr(io.StringIO()))

    def client(self, login):
        options = ClientOptions(login=login, state_folder="/state")
        return connect(self.cluster.meta_addresses, runtime=self.host.runtime, disk=self.host.disk, options=options)

    def do(self, work):
        return self.cluster.run(work)

    def put(self, *paths, content=None, folder="a/", **more):
        for path in paths:
            self.do(self.fs.upload(content or path.encode(), folder + path, replace=True, replication=1, **more))

    def delete(self, *paths):
        for path in paths:
            self.do(self.fs.delete("a/" + path))

    def tree(self, folder):
        async def read():
            names = [info.name async for info in self.fs.list(folder)]
            return {name[2:]: await self.fs.read(name) for name in names if name[2:] not in ("", STATE, FENCE)}

        return self.do(read())

    def begin(self, words):
        options, bar = parse(["mirror", *words.split(), "--json"]), Bar("", self.errors, False)
        work = call(options, client=self.fs, settings=SETTINGS, runtime=self.host.runtime, bar=bar)
        return Deferred.fromCoroutine(work)

    def mirror(self, words, code=0):
        """The last document that the command prints."""
        self.assertEqual(self.world.run_until(self.begin(words), 300), code, self.errors.getvalue())
        return json.loads(self.out.getvalue().splitlines()[-1])

    def round(self, code=0):
        return self.mirror(f"{RUN} --once", code)

    def status(self):
        return self.do(self.fs.mirrors.list())[0]

    def assert_mirrored(self):
        self.assertEqual(self.tree("b/"), self.tree("a/"))
        self.mirror(CHECK)
        self.assertEqual(self.status().state, "current")

    def hang_after(self, path):
        """Start the mirror.  It hangs once it has copied this path."""
        copy, copied = ToCluster._copy, []

        async def copy_and_hang(route, change, advance):
            size = await copy(route, change, advance)
            if change.path == path:
                copied.append(path)
                await Deferred()
            return size

        patch = self.patch(ToCluster, "_copy", copy_and_hang)
        running = self.begin(RUN)
        self.world.run_until(lambda: copied)
        patch.restore()
        return running

    def as_released(self, names):
        """Give the copy a state as the released version writes it."""
        state = json.loads(self.do(self.fs.read("b/" + STATE))) | {"files": names, "peak": names}
        known = {key: state[key] for key in state.keys() - {"census", "census_at", "missing", "own_epoch", *NEW}}
        self.put(STATE, content=json.dumps(known).encode(), folder="b/")

    def recover(self):
        """Restore the metadata from its backup.  Returns what that says."""
        env = SimpleNamespace(cluster=self.cluster, durability=SimpleNamespace(stop=lambda: None))
        said = self.do(restored(env, "meta-9"))
        self.fs = self.do(self.client(self.cluster.login).__aenter__())
        self.world.run(10.0)
        return said

    def stop(self, running):
        running.cancel()
        self.assertRaises(CancelledError, self.world.run_until, running)


class RoundTests(MirrorCase):
    def test_changes(self):
        """Each kind of change arrives, and a round that deletes nothing lists neither side."""
        self.put("theirs", folder="b/")
        self.put("large", content=bytes(range(256)) * 600, chunk_size=1 << 16)
        self.put("tagged", properties=lambda: Properties(5, 0o640).changed({ETAG: "e", f"{TAG}k": "v"}))
        self.assertEqual(self.round()["files"], 5)
        self.assertEqual(self.mirror(CHECK, 1)["extra"], 1)
        self.do(self.fs.delete("b/theirs"))
        file, copy = (self.do(self.fs.stat(name)) for name in ("a/tagged", "b/tagged"))
        self.assertEqual(copy.properties, file.properties.changed({UPLOADED: str(file.created_ms // 1000 * 1000)}))
        self.do(self.fs.rename("a/gone", "a/d/moved"))
        self.do(self.fs.upload(b"more", "a/old", append=True, replication=1))
        self.assertEqual(self.mirror(CHECK)["pending"], 3)
        self.assertEqual(self.round()["deleted"], 1)
        self.mirror(f"{CHECK} --quick")
        self.do(self.fs.set_properties("a/large", Properties(mode=0o600)))
        asked, ask = Counter(), Context._ask
        self.patch(Context, "_ask", lambda *given: asked.update([type(given[1]).__name__]) or ask(*given))
        self.assertEqual((self.round()["bytes"], asked["ListChanges"], asked["ListFiles"]), (0, 1, 0))
        self.assert_mirrored()

    def test_policy_of_get_and_list(self):
        """These two actions are enough for the mirror's user, as the rights to read and list are."""
        statement = {"Effect": "Allow", "Action": ["s3:GetObject", "s3:ListBucket"], "Resource": "arn:aws:s3:::a/*"}
        self.do(self.fs.users.set_policy("p", json.dumps({"Version": "2012-10-17", "Statement": [statement]}).encode()))
        self.do(self.fs.users.change_terms("reader", attach=["p"]))
        self.do(self.fs.users.change("reader", []))
        self.round()
        self.put("old", content=b"newer")
        self.delete("gone")
        self.round()
        self.assertEqual(self.tree("b/"), {"kept": b"kept", "old": b"newer"})

    def test_restored_source(self):
        """After a restore of the metadata the target may be newer than the source.  It stays as it is until an admin
        confirms that, and not a number of deletes.  Then the mirror compares everything and deletes nothing."""
        self.round()
        self.do(self.fs.folders.set_redundancy("", "1"))
        self.do(self.fs.backups.make())
        self.world.run(120.0)
        self.put("draft", content=b"newer")
        self.do(self.fs.rename("a/draft", "a/old", replace=True))
        self.round()
        before = self.tree("b/")
        said = self.recover()
        self.delete("gone")
        (refusal,) = self.world.run_until(self.begin(f"{RUN} --once").addBoth(lambda outcome: [outcome]), 300)
        self.assertEqual(self.tree("b/"), before)
        self.assertIn("dfs mirror confirm", refusal.value.hint)
        self.assertRaises(CommandFailed, self.mirror, f"{CHECK} --repair")
        self.assertEqual(self.tree("b/"), before)
        self.assertIn("Mirrors that wait", said[-1])
        self.assertIn("dfs mirror confirm m", "".join(self.do(self.fs.monitor.status())["alarms"]))
        self.assertRaises(PreconditionFailed, self.mirror, "confirm m --count 1")
        self.assertRaises(CommandFailed, self.round)
        self.mirror("confirm m")
        self.assertTrue(self.round()["compared_all"])
        self.assertEqual(self.tree("b/"), self.tree("a/") | {"gone": b"gone"})
        self.assertEqual(len(self.do(self.fs.history.snapshots("a"))), 1)

    def test_killed_and_gap(self):
        """A round that was cut short goes on after a gap in the feed, and leaves no file that the source has lost."""
        self.round()
        self.put("brief")
        self.stop(self.hang_after("brief"))
        self.patch(feed, "FEED_ROWS", 1)
        self.delete("brief", "gone")
        tags = Properties().changed({f"{TAG}k": "v"})
        self.do(self.fs.set_properties("a/kept", tags))
        self.put("old", "new", content=b"new")
        self.world.run(6.0)
        self.assertTrue(self.round()["compared_all"])
        self.assert_mirrored()

    def test_emptied_source(self):
        """A folder that is made anew does not empty the target until that is confirmed.  New files still arrive."""
        self.round()
        before = self.tree("b/")
        self.delete(*before)
        self.put("fresh")
        self.assertEqual(self.round(1)["held_deletes"], 3)
        self.assertEqual(self.tree("b/"), before | {"fresh": b"fresh"})
        self.mirror("confirm m")
        self.assertEqual(self.round()["deleted"], 3)
        self.delete("fresh")
        self.round(1)
        self.put("fresh")
        self.round()
        self.assert_mirrored()

    def test_slow_mass_delete(self):
        """Deletes are held back once half of the folder is gone, however many rounds that takes."""
        self.patch(rounds, "MASS_DELETE", 2)
        self.put("4", "5")
        self.round()
        for path, code in (("4", 0), ("5", 0), ("old", 1)):
            self.delete(path)
            self.round(code)
        self.assertEqual(set(self.tree("b/")), {"kept", "old", "gone"})

    def test_slow_mass_delete_and_a_wrong_clock(self):
        """A clock that jumps ahead does not end the day within which the losses are added up."""
        self.patch(rounds, "MASS_DELETE", 2)
        self.put("4", "5")
        self.round()
        self.delete("4", "5")
        self.round()
        self.cluster.meta["meta-1"].host.wall_offset = 3 * 86_400.0
        self.world.run(3.0)
        self.delete("old")
        self.assertEqual(self.round(1)["held_deletes"], 1)

    def test_drop_during_a_round(self):
        """`history drop` goes on if the mirror gives up a snapshot that it has just listed."""
        self.round()
        listed = self.do(self.fs.history.snapshots("a"))
        self.put("new")
        self.round()
        self.patch(type(self.fs.history), "snapshots", lambda *_: succeed(listed))
        self.assertEqual(self.do(self.fs.history.drop("a")), [])

    def test_held_until_undone(self):
        """Neither the end of the day nor new files release the deletes that are held.  Bringing the files back does."""
        self.patch(rounds, "MASS_DELETE", 2)
        self.put("4", "5")
        self.round()
        before = self.tree("b/")
        self.delete("4", "5")
        self.round()
        self.delete("old")
        self.round(1)
        self.patch(rounds, "DAY_MS", 0)
        self.round(1)
        self.put("x", "y", "z", "brief")
        self.delete("brief")
        self.round(1)
        self.assertEqual(self.tree("b/")["old"], before["old"])
        self.put("old")
        self.round()
        self.assert_mirrored()

    def test_new_target(self):
        """In a target that is new to the mirror, earlier deletes of the source remove nothing, even after a gap."""
        self.round()
        for path, rows in (("gone", feed.FEED_ROWS), ("old", 0)):
            self.patch(feed, "FEED_ROWS", rows)
            self.delete(path)
            self.do(self.fs.delete("b/" + STATE))
            self.world.run(6.0)
            self.round()
            self.assertIn(path, self.tree("b/"))

    def test_empty_folders(self):
        """A later round carries empty folders, and a file that takes the place of one."""
        self.round()
        self.do(self.fs.folders.make("a/d"))
        self.round()
        self.assertIn("d/", self.tree("b/"))
        self.delete("d/")
        self.put("d")
        self.round()
        self.assert_mirrored()

    def test_refused_name(self):
        """A refused name blocks no other, keeps the file under its former name, and is tried again by itself."""
        self.round()
        copy, refused = ToCluster._copy, {"bad"}

        async def picky(route, change, advance):
            if change.path in refused:
                raise BadRequest("no such name here")
            return await copy(route, change, advance)

        self.patch(ToCluster, "_copy", picky)
        self.do(self.fs.rename("a/gone", "a/bad"))
        self.delete("old")
        self.put("new")
        running = self.begin(RUN)
        self.world.run(6.0)
        self.assertEqual((set(self.tree("b/")), self.status().refused), ({"kept", "gone", "new"}, 2))
        self.assertIn("cannot copy or delete some", self.do(self.fs.status()).alarms[0])
        refused.clear()
        self.world.run(10.0)
        self.stop(running)
        self.assert_mirrored()

    def test_own_name(self):
        """A user's file that has the name of the mirror's state is reported until it is renamed."""
        self.put(STATE)
        for _ in range(2):
            self.assertEqual(self.round(1)["refused"], 1)
        self.assertIn(f"a/{STATE}: it is not copied", self.errors.getvalue())
        self.do(self.fs.rename(f"a/{STATE}", "a/mine.json"))
        self.round()
        self.put(STATE, content=self.do(self.fs.read(f"b/{STATE}")))
        self.round()
        self.assert_mirrored()

    def test_alarm_is_private(self):
        """The alarm of a mirror is shown to those who may list its folder and to gateways, and to nobody else."""
        self.do(self.fs.mirrors.add("late", "a", alarm_after=0.001))
        self.world.run(6.0)
        for name, rules, more in ("lists", ["a/:list"], {}), ("door", [], {"gateway": True}), ("other", ["b/:all"], {}):
            client = self.do(self.client(self.do(self.fs.users.add(name, rules, **more))).__aenter__())
            self.assertEqual("mirror late" in str(self.do(client.monitor.status())), name != "other", name)

    def test_full_target(self):
        """While a file does not fit nothing is deleted, but later files that fit still arrive."""
        self.round()
        self.do(self.fs.folders.set_quota("b", 3000))
        self.put("large", content=bytes(4000))
        self.delete("gone")
        self.assertRaises(QuotaExceeded, self.round)
        self.put("small")
        self.assertRaises(QuotaExceeded, self.round)
        self.assertEqual(set(self.tree("b/")), {"kept", "old", "gone", "small"})
        self.assertIn("quota", self.status().problem)
        self.do(self.fs.folders.set_quota("b", None))
        self.round()
        self.assert_mirrored()

    def test_wrong_target(self):
        """A target that is another mirror's is left alone, and one that was wiped is filled again."""
        self.round()
        state = json.loads(self.do(self.fs.read("b/" + STATE)))
        for content in (json.dumps(state | {"cluster": "00" * 16}), json.dumps(state | {"owed": 1}), "{"):
            self.put(STATE, content=content.encode(), folder="b/")
            self.assertRaises(CommandFailed, self.round)
        self.assertRaises(UsageError, self.mirror, "run m dfs:a/inside --from reader --once")
        self.mirror(f"{RUN} --once --take-over")
        self.do(self.fs.folders.rename("b", "c"))
        self.assertEqual(self.round()["files"], 3)
        self.put("kept", content=b"KEPT", folder="b/")
        self.assertEqual(self.mirror(CHECK, 1)["different"], 1)
        self.assertEqual(self.mirror(f"{CHECK} --repair")["repaired"], 1)
        self.assert_mirrored()

    def test_second_process(self):
        """The process that loses the mirror stops, and has everything compared in case it wrote late."""
        self.round()
        self.put("new")
        first = self.hang_after("new")
        self.round()
        self.assertIn("taken over", self.assertRaises(CommandFailed, self.world.run_until, first).message)
        self.assertEqual([self.round()["compared_all"] for _ in range(2)], [True, False])

    def test_promote(self):
        """Promotion undoes a torn round, applies the settings, and stops the mirror."""
        self.do(self.fs.history.configure("b", keep=3600))
        self.do(self.fs.folders.set_quota("a", 10**6))
        filters = None, ExpiryFilter.of([("k", "v")], 0)
        self.do(self.fs.folders.set_expiry("a", [ExpiryRule("a/tmp/", 10**9, filter=each) for each in filters]))
        self.round()
        before = self.tree("a/")
        self.put("old", "z", content=b"torn")
        running = self.hang_after("z")
        self.world.run(1.0)
        self.assertRaises(UsageError, self.mirror, "promote dfs:b")
        self.assertEqual(self.mirror("promote dfs:b --yes")["undone"], 2)
        self.assertIn("promoted", self.assertRaises(CommandFailed, self.world.run_until, running).message)
        self.put("mine", folder="b/")
        self.mirror("promote dfs:b")
        self.assertEqual(self.tree("b/"), before | {"mine": b"mine"})
        rules = tuple(ExpiryRule("b/tmp/", 10**9, filter=each) for each in filters)
        self.assertEqual(self.do(self.fs.folders.expiry("b")), rules)
        self.assertIn(10**6, [each.quota for each in self.do(self.usage("b/"))])

    def hold(self, cls, method):
        """Make calls of this method wait.  Returns a Deferred for each that lets it go on, and what ends this."""
        waiting, original = [], getattr(cls, method)

        async def held(*given, **options):
            waiting.append(turn := Deferred())
            await turn
            return await original(*given, **options)

        patch = self.patch(cls, method, held)
        return waiting, patch.restore

    def test_promote_shuts_out(self):
        """No kind of change that a live mirror has under way lands after the promotion."""
        self.round()
        before = self.tree("a/")
        self.put("new", "old", content=b"late")
        self.put("large", content=bytes(1 << 17), chunk_size=1 << 16)
        self.do(self.fs.upload(b"", "a/empty"))
        self.do(self.fs.set_properties("a/kept", Properties(mode=0o600)))
        waiting, restore = self.hold(ToCluster, "_copy")
        running = self.begin(RUN)
        self.world.run_until(lambda: len(waiting) == 5)
        restore()
        self.mirror("promote dfs:b")
        self.put("old", content=b"mine", folder="b/")
        for turn in waiting:
            turn.callback(None)
        self.assertIn("promoted", self.assertRaises(CommandFailed, self.world.run_until, running).message)
        self.assertEqual(self.tree("b/"), before | {"old": b"mine"})
        self.assertEqual(self.do(self.fs.stat("b/kept")).properties.mode, 0)

    def test_promote_before_state(self):
        """The last save of a round does not take back a promotion that came just before it."""
        self.round()
        self.put("new")
        waiting, restore = self.hold(FolderLocation, "save")
        running = self.begin(RUN)
        self.world.run_until(lambda: waiting)
        restore()
        self.mirror("promote dfs:b --keep-newer")
        waiting[0].callback(None)
        self.assertIn("promoted", self.assertRaises(CommandFailed, self.world.run_until, running, 60).message)

    def test_promote_while_asking(self):
        """Promotion goes by the round that was finished while it asked, and undoes what was written after that."""
        self.do(self.fs.history.configure("b", keep=3600))
        self.round()
        self.put("first")
        self.stop(self.hang_after("first"))
        self.patch(restoring, "ask_user", lambda *_: succeed(None))
        waiting, _ = self.hold(restoring, "ask_user")
        promoting = self.begin("promote dfs:b")
        self.world.run_until(lambda: waiting)
        self.round()
        finished = self.tree("a/")
        self.put("second")
        self.stop(self.hang_after("second"))
        waiting[0].callback(None)
        self.assertEqual(self.world.run_until(promoting), 0)
        self.assertEqual(self.tree("b/"), finished)

    def test_promote_bucket(self):
        """A copy that was written through S3 has no fence.  Promotion waits for its mirror, and says what stays."""
        self.round()
        state = json.loads(self.do(self.fs.read("b/" + STATE)))
        self.put(STATE, content=json.dumps(state | {"own_stamp": 0}).encode(), folder="b/")
        self.do(self.fs.delete("b/" + FENCE))
        promoting = self.begin("promote dfs:b")
        self.world.run(WATCH_INTERVAL)
        self.assertTrue(json.loads(self.do(self.fs.read("b/" + STATE)))["is_promoted"])
        self.put("late", folder="b/")
        self.assertEqual(self.world.run_until(promoting), 0)
        self.assertRegex(self.errors.getvalue(), "(?s)dfs user revoke.*keeps 1 file")

    def test_fence(self):
        """A fenced client changes nothing once its fence is gone, and a file does not keep the fence of its writer."""
        fenced = self.fs.fenced_by(self.do(self.fs.stat("a/gone")).file_id)
        upload = partial(fenced.upload, replication=1)
        self.do(upload(b"in time", "a/early"))
        self.delete("gone")
        self.do(self.fs.rename("a/early", "a/renamed"))
        before = self.tree("a/")
        for change in (
            upload(b"x", "a/new"), upload(b"x", "a/old", replace=True), upload(b"", "a/empty"),
            upload(bytes(1 << 17), "a/large", chunk_size=1 << 16), fenced.delete("a/old"),
            fenced.set_properties("a/old", Properties(mode=0o600)),
        ):  # fmt: skip
            self.assertRaises(Fenced, self.do, change)
        self.assertEqual(self.tree("a/"), before)

    def test_promote_without_history(self):
        """Where the target keeps no history, a file that a torn round replaced is not taken for a new one."""
        self.round()
        self.put("old", "z", content=b"torn")
        self.stop(self.hang_after("z"))
        self.world.run(1.0)
        self.assertEqual(self.mirror("promote dfs:b --yes")["undone"], 0)
        self.assertEqual(self.tree("b/"), self.tree("a/"))

    async def usage(self, folder):
        return [each async for each in self.fs.folders.usage(folder)]

    def test_python(self):
        """A program runs, checks and repairs a mirror.  It gets only errors of the client, and warnings in its log."""
        sides, found = {"source_login": evolve(self.reader, meta=tuple(self.cluster.meta_addresses.split(",")))}, []
        self.do(self.fs.folders.set_redundancy("", "1"))
        with capturedLogs() as logged:
            done = self.do(self.fs.mirrors.run("m", "dfs:b", **sides))
        self.assertIn("so it is no backup", "".join(each.get("text", "") for each in logged))
        self.assertEqual((done.files, done.is_complete), (3, True))
        self.put("old", content=b"OLD", folder="b/")
        self.assertFalse(self.do(self.fs.mirrors.check("m", "dfs:b", found=found.append, **sides)).is_equal)
        self.assertEqual(found, [Mismatch("different", "a/old", 3)])
        self.assertTrue(self.do(self.fs.mirrors.check("m", "dfs:b", repair=True, **sides)).is_equal)
        self.assert_mirrored()
        for target, given in (("dfs:b", {}), ("b", sides), ("dfs:a/inside", sides)):
            self.assertRaises(BadRequest, self.do, self.fs.mirrors.run("m", target, **given))

    def test_limit(self):
        """All transfers together stay within the rate limit, and use it."""
        self.put("1", "2", "3", "4", content=bytes(1 << 18))
        seconds = self.mirror(f"{RUN} --once --limit 2Mbit")["seconds"]
        self.assertTrue(0.9 < seconds / ((1 << 20) / 250_000) < 1.1, seconds)


class GuardTests(MirrorCase):
    def setUp(self):
        super().setUp()
        self.patch(rounds, "MASS_DELETE", 2)

    def hold_junk(self):
        self.put(*(junk := [f"junk/{number}" for number in range(4)]))
        self.round()
        self.delete(*junk)
        self.assertEqual(self.round(1)["held_deletes"], 4)

    def renewed_round(self, code=0):
        """As a mirror that keeps running makes it: of the present, without finishing the round that was held."""
        mirror = self.do(self.fs.mirrors.find("m")).mirror
        self.do(self.fs.mirrors.move(mirror, mirror.runner, MirrorStep.RENEW))
        self.round(code)
        return [json.loads(line) for line in self.out.getvalue().splitlines()][-2 if code else -1]

    def later_mistake(self, *steps):
        self.hold_junk()
        for step in steps:
            step()
        for deleted in (4, 0):
            self.assertEqual(itemgetter("deleted", "held_deletes")(self.renewed_round(1)), (deleted, 3))
            self.assertEqual(set(self.tree("b/")), {"kept", "old", "gone"})
        self.mirror("confirm m --count 3")
        self.round()
        self.assert_mirrored()

    def mistake(self):
        self.delete("kept", "old", "gone")

    def test_mistake_after_confirmation(self):
        """A confirmation releases the deletes that were held, and a later mass delete needs one of its own."""
        self.later_mistake(lambda: self.mirror("confirm m"), self.mistake)

    def test_mistake_before_confirmation(self):
        """Deletes that no round had counted when the admin confirmed are not covered."""
        self.later_mistake(self.mistake, lambda: self.mirror("confirm m"))

    def test_mistake_between_single_runs(self):
        """A run that first finishes the confirmed round holds the later deletes in its second."""
        self.hold_junk()
        self.mirror("confirm m")
        self.mistake()
        self.assertEqual(self.round(1)["held_deletes"], 3)
        self.assertEqual(set(self.tree("b/")), {"kept", "old", "gone"})

    def test_mistake_in_gap(self):
        """Where the feed cannot tell earlier deletes from later ones, a confirmation releases none."""
        self.hold_junk()
        self.mirror("confirm m")
        self.patch(feed, "FEED_ROWS", 1)
        self.mistake()
        self.world.run(6.0)
        self.assertEqual(self.renewed_round(1)["held_deletes"], 7)
        self.mirror("confirm m")
        self.assertEqual(self.round()["deleted"], 7)

    def test_half_a_restore(self):
        """A held delete does not end because other files come back."""
        self.hold_junk()
        for number in range(3):
            self.put(f"junk/{number}")
            self.assertEqual(self.renewed_round(1)["held_deletes"], 3 - number)
        self.assertIn("junk/3", self.tree("b/"))
        self.put("junk/3")
        self.renewed_round()
        self.assert_mirrored()

    def test_half_a_restore_after_confirmation(self):
        """That holds too for a mass delete that follows a confirmed one."""
        self.hold_junk()
        self.put("stays")
        self.renewed_round(1)
        self.mirror("confirm m")
        self.mistake()
        self.renewed_round(1)
        self.put("kept", "old")
        self.assertEqual(self.renewed_round(1)["held_deletes"], 1)

    def test_restore_before_any_round(self):
        """A mass delete is held although a part of it is back before a round has seen it, however small the folder."""
        self.patch(rounds, "MASS_DELETE", 100)
        self.round()
        self.mistake()
        self.put("kept", "old")
        self.assertEqual(self.round(1)["held_deletes"], 1)
        self.assertIn("gone", self.tree("b/"))

    def test_restore_in_gap(self):
        """That holds too where the feed does not reach back to the mass delete."""
        self.round()
        self.patch(feed, "FEED_ROWS", 1)
        self.mistake()
        self.put("kept", "old")
        self.world.run(6.0)
        self.assertEqual(self.round(1)["held_deletes"], 1)

    def test_another_file_takes_the_name(self):
        """Only the deleted file itself ends its hold.  Once it is back, it may be changed."""
        self.hold_junk()
        self.put("junk/0", "junk/1", "junk/2")
        self.put("junk/3", content=b"others")
        for _ in range(2):
            self.assertEqual(self.renewed_round(1)["held_deletes"], 1)
            self.assertEqual(self.tree("b/")["junk/3"], b"junk/3")
        self.put("junk/3", chunk_size=1 << 16)
        self.renewed_round()
        self.put("junk/3", content=b"others")
        self.round()
        self.assert_mirrored()

    def test_another_file_in_gap(self):
        """That hold outlasts the feed, which ends after a week.  A file that was never deleted may still be changed."""
        self.hold_junk()
        self.put("junk/3", content=b"others")
        self.renewed_round(1)
        self.patch(feed, "FEED_ROWS", 1)
        for content in (b"once", b"more"):
            self.put("kept", content=content)
            self.put("new")
            self.world.run(6.0)
            self.assertEqual(self.renewed_round(1)["held_deletes"], 4)
            self.assertEqual([self.tree("b/")[path] for path in ("junk/3", "kept")], [b"junk/3", content])
        self.mirror("confirm m")
        self.renewed_round()
        self.assert_mirrored()

    def test_another_file_before_any_round(self):
        """A disk that was in a drawer meets the mass delete and the other file at once, after a gap."""
        self.round()
        self.patch(feed, "FEED_ROWS", 1)
        self.mistake()
        self.put("kept", content=b"others")
        self.world.run(6.0)
        self.round(1)
        self.assertEqual(self.tree("b/")["kept"], b"kept")

    def test_count(self):
        """A confirmation of a number is refused once more deletes are held."""
        self.hold_junk()
        self.mistake()
        self.round(1)
        self.assertRaises(PreconditionFailed, self.mirror, "confirm m --count 4")
        self.assertEqual(self.round(1)["held_deletes"], 7)

    def test_held_beyond_the_feed(self):
        """A round compares only what has changed since the last one, and the deletes can still be confirmed."""
        self.hold_junk()
        self.patch(feed, "FEED_ROWS", 1)
        self.world.run(6.0)
        self.put("new")
        self.assertEqual(itemgetter("files", "held_deletes", "compared_all")(self.renewed_round(1)), (1, 4, False))
        self.mirror("confirm m --count 4")
        self.round()
        self.assert_mirrored()

    def test_ordinary_delete_after_confirmation(self):
        """One later delete is not held, but it counts towards the next mass delete."""
        self.hold_junk()
        self.mirror("confirm m")
        self.delete("gone")
        self.assertEqual(self.renewed_round()["deleted"], 5)
        self.delete("old")
        self.round(1)

    def markers(self, prepare):
        for number in range(4):
            self.do(self.fs.folders.make(f"a/{number}"))
            self.put(f"{number}/f")
        self.round()
        prepare()
        self.delete("0/f")
        self.round()
        self.delete("1/f", "2/f", "3/f", "3/")
        self.assertEqual(self.round(1)["held_deletes"], 3)

    def test_markers(self):
        """The markers of folders do not make up for lost files, and are not counted as deletes."""
        self.markers(lambda: None)

    def test_markers_of_released_state(self):
        """That holds too after a state of the released version, which counted markers."""
        self.markers(partial(self.as_released, 11))

    def test_only_markers_go(self):
        """Removing many empty folders is no mass delete."""
        for number in range(9):
            self.do(self.fs.folders.make(f"a/{number}"))
        self.round()
        self.delete(*(f"{number}/" for number in range(9)))
        self.assertEqual(self.round()["deleted"], 9)


class RecoveryTests(MirrorCase):
    def setUp(self):
        super().setUp()
        self.do(self.fs.history.configure("b", keep=3600))

    def test_repair_stays(self):
        """Promotion keeps what a check has repaired, also where an unfinished round replaced it."""
        self.round()
        self.do(self.fs.delete("b/gone"))
        self.put("old", "kept", content=b"damaged", folder="b/")
        self.round()
        self.assertEqual(self.mirror(f"{CHECK} --repair")["repaired"], 3)
        self.assert_mirrored()
        before = self.tree("a/")
        self.put("old", content=b"torn")
        self.stop(self.hang_after("old"))
        self.assertEqual(itemgetter("undone", "complete")(self.mirror("promote dfs:b --yes")), (1, True))
        self.assertEqual(self.tree("b/"), before)

    def test_short_copy(self):
        """Restore and promote exit with 1 if recorded files are gone, even if as many others have come."""
        self.round()
        self.put("new", "old")
        self.do(self.fs.rename("a/gone", "a/moved"))
        self.round()
        self.assertTrue(self.mirror("restore dfs:b dfs:c --from admin")["complete"])
        self.do(self.fs.rename("b/moved", "b/other"))
        self.round()
        for words in ("restore dfs:b dfs:d --from admin", "promote dfs:b", "promote dfs:b"):
            self.assertEqual(itemgetter("missing", "complete")(self.mirror(words, 1)), (1, False))

    def test_short_released_copy(self):
        """A copy of the released version is compared with its number of names."""
        self.do(self.fs.folders.make("a"))
        self.round()
        self.as_released(4)
        self.mirror("restore dfs:b dfs:c --from admin")
        self.do(self.fs.delete("b/old"))
        self.assertEqual(self.mirror("restore dfs:b dfs:d --from admin", 1)["missing"], 1)

    def test_held_files_are_recorded(self):
        """While deletes are held back, their files are still expected in the copy."""
        self.round()
        self.delete("kept", "old", "gone")
        self.round(1)
        self.do(self.fs.delete("b/old"))
        self.assertEqual(self.mirror("restore dfs:b dfs:c --from admin", 1)["missing"], 1)

    def recover_target(self):
        """Its metadata goes back to a backup from before the last round.  That round's files are added again."""
        self.round()
        self.do(self.fs.folders.set_redundancy("", "1"))
        self.do(self.fs.backups.make())
        self.put("new", "old", content=b"newer")
        self.round()
        self.world.run(120.0)
        before = self.tree("b/")
        self.recover()
        return before

    def test_recovered_target(self):
        """The files that a recovery of the target has added again are not taken for an unfinished round."""
        before = self.recover_target()
        self.mirror("restore dfs:b dfs:c --at now")
        self.assertEqual(self.mirror("promote dfs:b --yes")["undone"], 0)
        self.assertEqual((self.tree("b/"), self.tree("c/")), (before, before))
        self.assertNotIn("did not finish", self.errors.getvalue())

    def test_round_after_recovered_target(self):
        """A recovery may have lost changes of the copy, so the next round compares everything."""
        self.round()
        state = json.loads(self.do(self.fs.read("b/" + STATE)))
        self.put(STATE, content=json.dumps(state | {"own_epoch": 1}).encode(), folder="b/")
        self.do(self.fs.delete("b/old"))
        self.assertEqual([self.round()["compared_all"] for _ in range(2)], [True, False])
        self.assert_mirrored()

    def test_no_finished_round(self):
        """A copy whose first round did not end is not complete."""
        self.stop(self.hang_after("old"))
        self.assertFalse(self.mirror("restore dfs:b dfs:c --from admin", 1)["complete"])

    def test_promote_again(self):
        """What users delete after a promotion is not reported as missing.  Nor is the quota that it set in the way."""
        self.do(self.fs.folders.set_quota("a", 100))
        self.round()
        self.mirror("promote dfs:b")
        self.do(self.fs.delete("b/old"))
        self.mirror("promote dfs:b")


class PastTests(MirrorCase):
    def now(self):
        self.world.run(1.0)
        time = datetime.fromtimestamp(self.host.runtime.wall_time(), UTC).isoformat(timespec="milliseconds")
        self.world.run(1.0)
        return time

    def labels(self):
        return [each.label for each in self.do(self.fs.history.snapshots("b"))]

    def schedule(self, *schedules):
        self.do(self.fs.history.configure("b", schedules=[Schedule(*each, True) for each in schedules]))

    def restored(self, when, folder="c/"):
        self.assertTrue(self.mirror(f"restore dfs:b dfs:{folder} --at {when} --force")["complete"])
        return self.tree(folder)

    def test_default(self):
        """A new copy gets schedules.  After all files were overwritten and copied, the good ones come back."""
        early = self.now()
        self.round()
        self.assertEqual(self.do(self.fs.folders.info("b")).settings.history.schedules, past.SCHEDULES)
        good, time, (label, *_) = self.tree("a/"), self.now(), self.labels()
        self.put(*good, "ransom", content=b"encrypted")
        self.round()
        self.assert_mirrored()
        self.assertEqual((self.restored(time), self.restored(label, "d/")), (good, good))
        self.assertRaises(HistoryGone, self.restored, early)
        self.assertIs(self.status().keeps_past, True)

    def test_only_finished_rounds(self):
        """No snapshot is taken, or thinned out, during a round or while deletes are held."""
        self.schedule((1000, 2))
        self.round()
        first = self.labels()
        self.put("old", "z")
        self.stop(self.hang_after("z"))
        self.world.run(10.0)
        self.assertEqual((self.labels(), len(first)), (first, 1))
        self.round()
        second = self.labels()
        self.delete(*self.tree("a/"))
        self.world.run(3.0)
        self.round(1)
        self.assertEqual((self.labels(), len(second)), (second, 2))

    def test_thinning(self):
        """Each schedule keeps its number of snapshots, and a time gives the newest that is left from before it."""
        self.schedule((1000, 2), (3_600_000, 2))
        times = []
        for number in range(5):
            self.put("old", content=b"%d" % number)
            self.round()
            times.append(self.now())
        self.assertEqual(len(self.labels()), 3)
        self.assertEqual([self.restored(time)["old"] for time in times], [b"0", b"0", b"0", b"3", b"4"])

    def test_last_change_is_kept(self):
        """A round that ends before a snapshot is due gets one later, although nothing changes any more."""
        self.schedule((20_000, 5))
        running = self.begin(RUN)
        self.world.run(3.0)
        self.put("old", content=b"good")
        self.world.run(30.0)
        time = self.now()
        self.put("old", content=b"encrypted")
        self.world.run(3.0)
        self.stop(running)
        self.assertEqual(self.restored(time)["old"], b"good")

    def test_window(self):
        """With a window, a time within a round gives the end of the round before."""
        self.do(self.fs.history.configure("b", keep=3600))
        self.round()
        self.put("old", content=b"second")
        self.round()
        good = self.tree("a/")
        self.put("old", "z", content=b"torn")
        self.stop(self.hang_after("z"))
        self.assertEqual(self.restored(self.now()), good)

    def test_torn_round_without_window(self):
        """Where the history has lost the end of the round before, a time within a round gives the last snapshot."""
        self.round()
        good = self.tree("a/")
        self.put("old", "z", content=b"encrypted")
        self.stop(self.hang_after("z"))
        self.assertEqual(self.restored(self.now()), good)
        self.assertNotIn("did not finish", self.errors.getvalue())
        self.do(self.fs.history.create_snapshot("b", "torn"))
        self.assertEqual(self.restored("now", "e/"), good)
        self.assertFalse(self.mirror("restore dfs:b dfs:d --at torn", 1)["complete"])
        self.assertEqual(self.tree("d/")["old"], b"encrypted")
        self.assertIn("keeps 2 files of a round that did not finish", self.errors.getvalue())
        self.assertIn("choose another time for --at", self.errors.getvalue())

    def test_present_without_window(self):
        """A finished round that no snapshot has yet is still the newest copy."""
        self.round()
        self.put("old", content=b"newer")
        self.round()
        self.assertEqual(self.restored(self.now()), self.tree("a/"))

    def test_damaged_state(self):
        """A moment at which the state was encrypted too is passed over."""
        self.round()
        good = self.tree("a/")
        self.put(*good, STATE, content=b"encrypted", folder="b/")
        self.assertEqual(self.restored(self.now()), good)
        refusal = self.assertRaises(CommandFailed, self.mirror, "restore dfs:b dfs:d --from admin")
        self.assertEqual((refusal.exit_code, "--at" in refusal.hint), (6, True))

    def test_key_of_the_source(self):
        """A login with all rights in the copy cannot end, thin out or empty its snapshots."""
        self.logins["far"] = self.do(self.fs.users.add("far", ["b/:all"]))
        push = "run m dfs:b --to far --once"
        self.mirror(push)
        self.assertEqual((self.status().keeps_past, "keeps no past" in self.errors.getvalue()), (False, True))
        self.schedule((3_600_000, 1))
        self.mirror(push)
        good, time, labels = self.tree("a/"), self.now(), self.labels()
        far = self.do(self.client(self.logins["far"]).__aenter__())
        for refused in (
            far.history.delete_snapshot("b", labels[0]), far.history.configure("b", schedules=[]),
            far.history.drop("b"), far.history.create_snapshot("b", "one-more"), far.mirrors.finish_round("a/"),
        ):  # fmt: skip
            self.assertRaises(PermissionDenied, self.do, refused)
        for name in (*good, STATE, FENCE):
            self.do(far.delete(f"b/{name}"))
            self.do(far.mirrors.finish_round("b/"))
        self.do(far.folders.make("b"))
        self.do(far.folders.remove("b"))
        self.do(far.history.empty_trash("b/"))
        self.world.run(60.0)
        self.assertEqual((self.labels(), self.restored(time), self.restored("now", "d/")), (labels, good, good))

    def test_promotion(self):
        """The copy's schedules go on by the clock, and those of the source cannot thin its past out."""
        self.do(self.fs.history.configure("a", schedules=[Schedule(1000, 1)]))
        self.schedule((1000, 50))
        self.round()
        (first,) = self.labels()
        self.mirror("promote dfs:b")
        self.world.run(15.0)
        self.assertEqual((self.labels()[0], len(self.labels()) > 1), (first, True))
