"""A mirror of all buckets between simulated clusters, and its restore into a third one."""

import json
import re
from base64 import b64decode, b64encode
from datetime import UTC, datetime
from pathlib import Path

from attrs import evolve
from twisted.internet.defer import CancelledError

from dfs.cli.admin import audit
from dfs.cli.admin.status import unprotected_lines
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.mirror import clusters as command
from dfs.client.api import ClientOptions, connect
from dfs.client.backup.rounds.bucket_run import BucketRunner
from dfs.client.backup.target.state import OWN_FILES, STATE
from dfs.client.backup.test.test_rounds import MirrorCase
from dfs.client.context import Context
from dfs.client.errors import (
    BadRequest,
    FileExists,
    FileNotFound,
    Forbidden,
    Locked,
    PermissionDenied,
    PreconditionFailed,
)
from dfs.client.results import RoundResult
from dfs.client.sync import bucket_settings as table
from dfs.client.sync import options as transfers
from dfs.client.sync.bucket_settings import Stored
from dfs.client.sync.cluster import ToCluster
from dfs.client.sync.route import MAX_SMALL_FILE
from dfs.client.sync.test.test_bucket_settings import SAMPLES
from dfs.metaserver.tables import schema, unprotected
from dfs.protocol import messages as m
from dfs.protocol.security.backup_keys import BackupKey
from dfs.protocol.values import MAX_OWN, LockMode, Properties
from dfs.runtime.concurrency import gather
from dfs.simulation.cluster.cluster import SimulatedCluster

RUN = "run all dfs:backup --from source --interval 1"
DENIAL = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::a/old"}


class WholeCase(MirrorCase):
    """``fs`` is a client of the source, which has the bucket a/, and ``far`` one of the target."""

    def setUp(self):
        super().setUp()
        self.do(self.fs.mirrors.remove("m"))
        self.target, self.far = self.another("far-")
        self.clusters = {None: self.target, "source": self.cluster, "far": self.target}
        self.patch(command, "_client", lambda *given: self.client_of(self.clusters[given[-1]]))
        self.key_file = self.mktemp()
        self.mirror(f"add all --all --backup-key {self.key_file}")

    def another(self, site):
        cluster = SimulatedCluster(self.world, self.cluster.settings, site)
        cluster.start()
        self.do(cluster.wait_ready())
        client = self.do(self.client_of(cluster).__aenter__())
        self.world.run(2.0)
        return cluster, client

    def client_of(self, cluster):
        options, host = ClientOptions(login=cluster.login, state_folder="/state"), self.host
        return connect(cluster.meta_addresses, runtime=host.runtime, disk=host.disk, options=options)

    def round(self, code=0, more=""):
        self.clusters[None] = self.target
        return self.mirror(f"{RUN} --once {more}", code)

    def files(self, client, prefix=""):
        async def read():
            names = [info.name async for info in client.list(prefix) if not info.name.endswith(("/", *OWN_FILES))]
            return {name.removeprefix(prefix): await client.read(name) for name in names}

        return self.do(read())

    def restore_words(self, more="", has_key=True):
        if not hasattr(self, "new"):
            self.fresh, self.new = self.another("new-")
        self.clusters[None] = self.fresh
        return f"restore dfs:backup --all --from far {more}" + f" --backup-key {self.key_file}" * has_key

    def restore(self, code=0, more="", has_key=True):
        return self.mirror(self.restore_words(more, has_key), code)

    def said(self):
        return self.out.getvalue() + self.errors.getvalue()

    def works(self, login, client=None):
        """Whether the S3 keys of a login sign as they did."""
        day = f"{datetime.fromtimestamp(self.host.runtime.wall_time(), UTC):%Y%m%d}"
        users = (client or self.new).users.only("")
        try:
            return self.do(users.signing_key(login.access_key_id, day, "here")) == login.signing_key(day, "here")
        except PermissionDenied:
            return False

    def unprotected(self, client=None):
        return [each.folder for each in self.do((client or self.fs).mirrors.unprotected()).buckets]

    def top_state(self):
        return json.loads(self.do(self.far.read("backup/" + STATE)))

    def write_at_target(self, name, content):
        self.do(self.far.upload(content, "backup/" + name, replace=True, replication=1))


class BucketTests(WholeCase):
    def test_default_history(self):
        """The default comes back although no file lies outside a bucket, and so does a bucket's exception from it."""
        self.put("x", folder="b/")
        self.round()
        self.do(self.fs.history.configure("/", keep=3600, schedules=[m.Schedule(86_400_000, 3)]))
        self.do(self.fs.history.configure("b", keep=0, schedules=[]))
        self.round()
        self.restore()
        for folder in ("", "a/", "b/"):
            source, restored = (self.do(client.folders.info(folder)) for client in (self.fs, self.new))
            self.assertEqual((restored.settings.history, restored.history), (source.settings.history, source.history))

    def test_present_and_future(self):
        """Each bucket comes back, whatever its name, and so do the files outside buckets."""
        self.round()
        odd = ("new/x", "loose", "/x", "../x", ".dfs-outside/x", "*/x", f"{STATE}/x")
        self.put(*odd, folder="")
        self.do(self.fs.folders.make("empty"))
        self.assertEqual(self.round()["files"], len(odd))
        self.assertEqual(self.do(self.far.read("backup/new/x")), b"new/x")
        self.put("loose2", folder="")
        self.round()
        self.do(self.fs.delete("loose"))
        self.assertEqual(self.round()["deleted"], 1)
        self.assertEqual(self.mirror("check all dfs:backup --from source")["same"], len(odd) + 3)

        self.restore()
        self.assertEqual(self.files(self.new), self.files(self.fs))
        self.assertTrue(self.do(self.new.folders.exists("empty")))
        self.assertEqual(self.status().state, "current")

    def test_deleted_and_renamed(self):
        """Their copies stay until that is confirmed.  Then the cluster keeps nothing of them."""
        self.put("x", folder="b/")
        self.round()
        self.delete("kept", "old", "gone")
        self.do(self.fs.folders.rename("b", "c"))
        self.assertEqual(self.round(1)["held_deletes"], 4)
        self.assertEqual(set(self.files(self.far, "backup/")), {"a/kept", "a/old", "a/gone", "b/x", "c/x"})
        self.assertIn("a/", self.status().problem)

        self.assertRaises(PreconditionFailed, self.mirror, "confirm all --count 3")
        self.assertEqual(self.mirror("confirm all --bucket b --count 1")["deletes"], 1)
        self.assertEqual(self.round(1)["held_deletes"], 3)
        self.mirror("confirm all --count 3")
        self.round()
        self.assertEqual(self.top_state()["settings"]["buckets"], ["c/"])
        self.assertEqual(self.do(self.fs.history.snapshots("a")), ())
        self.restore()
        self.assertEqual(self.files(self.new), {"c/x": b"x"})
        self.assertFalse(self.do(self.new.folders.exists("a")))

    def test_made_anew_and_public(self):
        """The files of the private bucket are still in the copy, so it does not come back public."""
        self.round()
        self.delete("kept", "old", "gone")
        self.put("index.html")
        self.do(self.fs.users.set_public("a/", m.Right.READ))
        self.round(1)
        self.restore()
        self.assertEqual(set(self.files(self.new)), {"a/kept", "a/old", "a/gone", "a/index.html"})
        self.assertEqual(self.do(self.new.users.public()), [])
        self.assertIn("a/ is private", self.said())

    def test_one_odd_bucket(self):
        """A bucket whose copy is damaged stops neither the round nor the restore of the others, and is named."""
        self.put("x", folder="b/")
        self.round()
        self.write_at_target("a/" + STATE, b"junk")
        self.put("new")
        self.put("new", folder="b/")
        self.assertFalse(self.round(1)["finished"])
        self.assertRegex(self.status().problem, "a/.* is damaged")
        self.assertFalse(self.restore(1)["complete"])
        self.assertEqual(set(self.files(self.new)), {"b/x", "b/new"})

    def test_slow_bucket(self):
        """While one bucket hangs, later changes of the others and of the users reach the target."""
        copy = ToCluster._copy

        async def hang_in_a(route, change, advance):
            if route.prefix == "a/":
                await self.cluster.sleep(10_000)
            return await copy(route, change, advance)

        self.patch(ToCluster, "_copy", hang_in_a)
        running = self.begin(RUN)
        self.world.run(5)
        digest = self.top_state()["settings"]["digest"]
        self.put("x", folder="b/")
        self.do(self.fs.users.revoke("reader"))
        self.world.run(10)
        self.assertEqual(self.files(self.far, "backup/"), {"b/x": b"x"})
        self.assertNotEqual(self.top_state()["settings"]["digest"], digest)
        self.assertEqual((self.unprotected(), self.status().state), (["a/"], "first round"))
        running.cancel()
        self.assertRaises(CancelledError, self.world.run_until, running, 10)

    def test_large_files_share_their_turns(self):
        """The buckets that are copied at once have no more large files in flight than one bucket would."""
        copy, in_flight, counts = ToCluster._copy, set(), []

        async def counted(route, change, advance):
            if change.path == "large":
                in_flight.add(route.prefix)
                counts.append(len(in_flight))
                await self.cluster.sleep(1)
                in_flight.remove(route.prefix)
            return await copy(route, change, advance)

        self.patch(ToCluster, "_copy", counted)
        for folder in ("a/", "b/", "c/"):
            self.put("large", folder=folder, content=bytes(MAX_SMALL_FILE + 1))
        self.patch(transfers, "AT_ONCE", 2)
        self.round()
        self.assertEqual(max(counts), 2)

    def test_other_target(self):
        """A target that the mirror has not left like this gets all buckets, although none has changed."""
        self.round()
        self.assertEqual(self.mirror("run all dfs:second --from source --once")["files"], 3)

    def test_no_copy_of_itself(self):
        """A target in the same cluster is refused.  Two clusters that back each other up come to rest."""
        self.clusters["here"] = self.cluster
        self.assertRaises(UsageError, self.mirror, "run all dfs:backup --from source --to here --once")
        self.assertRaises(UsageError, self.mirror, "run all dfs:shared/backup --from source --once")
        self.round()
        self.do(self.far.mirrors.add_all("back"))
        back = "run back dfs:backup --from far --to source --once"
        self.mirror(back, 1)
        self.assertIn("dfs mirror exempt backup/", self.do(self.far.mirrors.list())[0].problem)
        for client in (self.fs, self.far):
            self.do(client.mirrors.exempt("backup"))
        for _ in range(2):
            self.world.run_until(self.begin(back), 300)
            self.world.run_until(self.begin(f"{RUN} --once"), 300)
        self.mirror(back)
        self.round()
        self.assertEqual([self.do(each.mirrors.list())[0].state for each in (self.fs, self.far)], ["current"] * 2)
        self.assertEqual((self.files(self.fs, "backup/"), self.top_state()["settings"]["buckets"]), ({}, ["a/"]))

    def test_removal(self):
        """The snapshots and the feeds end with the mirror."""
        self.put("loose", folder="")
        self.put("x", folder="b/")
        self.round()
        self.mirror("remove all")
        self.world.run(10)
        self.assertEqual([self.do(self.fs.history.snapshots(each)) for each in ("", "a", "b")], [(), (), ()])
        self.assertRaises(BadRequest, self.do, self.fs.history.changes("b"))

    def test_reader(self):
        """A user who may only read and list can run it, and is shown no secret."""
        login = self.do(self.fs.users.add("site2", ["*:read,list"]))
        self.do(self.fs.mirrors.add_all("pull", key=self.fs.mirrors.new_key(), another_key=True, user="site2"))
        self.patch(command, "_client", lambda *given: self.client(login) if given[-1] else self.client_of(self.target))
        self.assertEqual(self.mirror("run pull dfs:backup --from site2 --once")["files"], 3)
        self.assertNotIn(login.secret, b64decode(self.top_state()["settings"]["users"]))
        self.assertRaises(PermissionDenied, self.mirror, "run all dfs:other --from site2 --once")

    def test_audit_log(self):
        """It shows each time that the users left the cluster, and no round that did not fetch them."""
        self.round()
        self.put("new")
        self.round()
        self.world.run(2)

        async def read():
            return [line async for line in self.fs.users.audit() if line.get("request") == "GetSealedUsers"]

        (line,) = self.do(read())
        self.assertRegex(audit._shown(line), "admin .* GetSealedUsers  all  ok$")


class SourceTests(WholeCase):
    def test_empty_source(self):
        """It is refused.  If it takes the target over, the buckets and the users there can still be restored."""
        self.round()
        self.clusters["source"], empty = self.another("empty-")
        self.do(empty.mirrors.add_all("all"))
        self.assertRaises(CommandFailed, self.round)
        self.round(more="--take-over")
        self.do(empty.folders.set_quota("a", 1))  # so that a/ gets a round
        self.round()
        self.assertIn("keeps the users", self.do(empty.mirrors.list())[0].problem)
        self.restore()
        self.assertEqual(self.files(self.new), self.files(self.fs))
        self.assertTrue(self.works(self.reader))

    def test_last_user_removed(self):
        """That is the source's own change, so the key does not come back."""
        self.round()
        self.do(self.fs.users.remove("reader"))
        self.round()
        self.restore()
        self.assertFalse(self.works(self.reader))

    def test_put_back(self):
        """The mirror waits, and the target keeps the newer bucket and users.  After a confirmation it goes on."""
        self.round()
        image = self.cluster.take_image()
        self.world.run(30.0)
        self.put("x", folder="b/")
        self.put("old", content=b"newer")
        self.do(self.fs.users.revoke("reader"))
        self.round()
        before = self.top_state()
        self.cluster.put_back(image)
        self.world.run(15.0)
        self.put("later")
        self.assertIn("dfs mirror confirm all", self.assertRaises(CommandFailed, self.round).hint)
        self.assertEqual((self.top_state(), self.do(self.far.read("backup/a/old"))), (before, b"newer"))
        self.mirror("confirm all")
        self.round()
        self.assertEqual(self.files(self.far, "backup/"), self.files(self.fs) | {"b/x": b"x"})

    def test_goes_on_after_restore(self):
        """The new cluster takes the target over, and copies nothing again."""
        self.round()
        self.restore()
        self.do(self.new.mirrors.add_all("all", key=Path(self.key_file).read_text("ascii")))
        self.clusters["source"] = self.fresh
        self.assertEqual(self.round(more="--take-over")["bytes"], 0)
        self.assertEqual(self.do(self.new.mirrors.list())[0].problem, "")


class RestoreTests(WholeCase):
    def make_users(self):
        users = self.fs.users
        self.do(users.set_policy("deny", json.dumps({"Version": "2012-10-17", "Statement": [DENIAL]}).encode()))
        self.app = self.do(users.add("app", ["a/:all"], s3_keys=("chosen", "chosen-secret")))
        self.do(users.change_group("staff", add=["app"], attach=["deny"], create=True))
        self.do(users.new_key("app", settings=m.KeySettings(own_policy=self.do(users.policy("readonly")))))
        self.do(users.add("off", ["*:all"], disabled=True))
        self.revoked = self.do(users.new_key("app"))

    def access(self, client):
        return [self.do(each()) for each in (client.users.list, client.users.groups, client.users.policies)]

    def test_users(self):
        """They come back as they were, and a key that was revoked before or after the restore stays so."""
        self.make_users()
        self.round()
        self.do(self.fs.users.revoke("app", self.revoked.key))
        self.assertEqual(self.status().state, "copying")
        self.round()
        self.assertEqual(self.restore()["users"], 3)
        self.assertEqual(self.access(self.new), self.access(self.fs))
        self.assertEqual((self.works(self.app), self.works(self.revoked)), (True, False))
        self.assertTrue(self.do(self.new.users.has_secret("chosen", "chosen-secret")))

        self.do(self.new.users.remove("app"))
        self.restore()
        self.assertEqual([each.user.name for each in self.do(self.new.users.list())], ["admin", "off", "reader"])

    def test_past(self):
        """With --at the files are those of that time, but no key comes back that has ended since."""
        self.round()
        self.world.run(5)
        then = datetime.fromtimestamp(self.host.runtime.wall_time(), UTC).isoformat()
        self.world.run(5)
        self.put("old", content=b"encrypted")
        self.do(self.fs.users.revoke("reader"))
        self.round()
        self.restore(more=f"--at {then}")
        self.assertEqual((self.do(self.new.read("a/old")), self.works(self.reader)), (b"old", False))

    def test_other_policy_of_that_name(self):
        """The members of a group that needs it get no keys, because they would lose its denial."""
        self.make_users()
        self.round()
        words = self.restore_words()
        self.do(self.new.users.set_policy("deny", ["b/:read"]))
        self.mirror(words, 4)
        self.assertEqual((self.works(self.app), self.works(self.reader)), (False, True))
        self.assertIn("the keys of app", self.said())

    def test_settings_and_locks(self):
        """Each row of the table comes back, and each file has its own lock, also one that was set later."""
        self.do(self.fs.notify.add("http://hook.invalid/", name="app", token="secret-token"))
        self.do(self.fs.users.set_public_policy("a/", None, m.Right.LIST))
        self.do(self.fs.folders.set_redundancy("a", "1"))
        self.round()
        for row, value in (SAMPLES | {table.LOCKING: m.Locking(LockMode.GOVERNANCE, 10**9)}).items():
            self.do(row.set(self.fs, "a/", value))
        self.put("locked")
        self.round()
        self.do(self.fs.versions.set_lock("a/old", legal_hold=True))
        self.round()
        self.assertNotIn(b"secret-token", self.do(self.far.read("backup/" + STATE)))

        self.restore()
        self.assertEqual(self.do(Stored.read(self.new, "a/")), self.do(Stored.read(self.fs, "a/")))
        for name in ("a/locked", "a/old", "a/kept"):
            self.assertEqual(self.do(self.new.stat(name)).lock, self.do(self.fs.stat(name)).lock, name)
        self.assertRaises(Locked, self.do, self.new.versions.erase("a/old", self.do(self.new.stat("a/old")).version_id))
        (delivery,) = self.do(self.new.notify.list()).deliveries
        self.assertEqual(delivery.target.name, "app")

    def test_keys(self):
        """A wrong key or changed users end it before anything changes.  Without a key the files come back."""
        self.round()
        right, self.key_file = self.key_file, self.mktemp()
        Path(self.key_file).write_text(BackupKey(bytes(32)).line(), "ascii")
        self.assertIn("another backup key", self.assertRaises(PermissionDenied, self.restore).message)
        Path(self.key_file).write_text(BackupKey(bytes(32)).line()[:-1] + "7", "ascii")
        self.assertIn("mistyped", self.assertRaises(CommandFailed, self.restore).message)

        self.key_file, state = right, self.top_state()
        sealed = bytearray(b64decode(state["settings"]["users"]))
        sealed[-20] ^= 1
        changed = state | {"settings": state["settings"] | {"users": b64encode(sealed).decode()}}
        self.write_at_target(STATE, json.dumps(changed).encode())
        self.assertIn("damaged", self.assertRaises(BadRequest, self.restore).message)
        self.assertEqual(self.files(self.new), {})

        self.assertFalse(self.restore(1, has_key=False)["complete"])
        self.assertEqual((self.files(self.new), self.works(self.reader)), (self.files(self.fs), False))
        self.write_at_target(STATE, json.dumps(state).encode())
        self.restore()
        self.assertTrue(self.works(self.reader))

    def test_public_folder_stays_tied(self):
        """A restored rule of `dfs public` still ends with its folder."""
        self.do(self.fs.users.set_public("a/pub/", m.Right.READ))
        self.round()
        self.restore()
        self.assertEqual(self.do(self.new.users.public()), [m.Rule("a/pub/", m.Right.READ.value)])
        self.do(self.new.folders.remove("a/pub/"))
        self.assertEqual(self.do(self.new.users.public()), [])

    def test_past_outside_buckets_ends(self):
        """The snapshots that earlier rounds took of the files outside buckets are released, and do not pile up."""
        for content in b"first", b"second":
            self.put("loose", content=content, folder="")
            self.round()
        self.world.run(30)
        self.assertEqual(schema.FOLDERS.get(self.cluster.leader().program._machine.store, "").dropped, ())

    def test_killed_at_each_change(self):
        """No key works before all that limits it is back, and the same command finishes the work."""
        self.make_users()
        self.do(self.fs.folders.set_quota("a", 10**6))
        self.do(self.fs.users.set_public("a/", m.Right.READ))
        self.do(self.fs.users.set_public_block("a/", m.PublicBlock(31)))
        self.round()
        words, mutate, allowed = self.restore_words(), Context.mutate, [0]

        async def mutate_until_killed(context, *arguments, **options):
            if allowed[0] == 0:
                raise CancelledError
            allowed[0] -= 1
            return await mutate(context, *arguments, **options)

        self.patch(Context, "mutate", mutate_until_killed)
        for attempt in range(1, 100):
            allowed[0] = attempt
            try:
                self.mirror(words)
                break
            except CancelledError:
                self.assertEqual(self.do(self.new.users.public()), [])
                if self.works(self.app):
                    self.assertEqual(self.access(self.new)[1:], self.access(self.fs)[1:])
                    self.assertEqual(self.do(Stored.read(self.new, "a/")).quota, 10**6)
        self.assertGreater(attempt, 5)
        self.assertEqual((self.access(self.new), self.files(self.new)), (self.access(self.fs), self.files(self.fs)))
        restored = self.do(Stored.read(self.new, "a/"))
        self.assertEqual(restored.settings.public, self.do(Stored.read(self.fs, "a/")).settings.public)

    def lock_bucket(self, locking):
        self.do(self.fs.versions.enable("a"))
        self.do(self.fs.versions.set_locking("a", locking))

    def test_public_access_comes_last(self):
        """Guests get in only when the locks and the quota are back.  The policy's denials hold from the first file."""
        self.lock_bucket(m.Locking())
        self.do(self.fs.versions.set_lock("a/old", legal_hold=True))
        self.do(self.fs.folders.set_quota("a", 10**6))
        self.make_users()
        (denial,) = self.do(self.fs.users.policy("deny")).statements
        policy = m.PublicPolicy(statements=(denial, evolve(denial, denies=False)), binds_keys=True)
        self.do(self.fs.users.set_public_policy("a/", policy, m.Right.ALL))
        self.round()
        words, mutate, seen = self.restore_words(), Context.mutate, []

        async def watched(context, *arguments, **options):
            answer = await mutate(context, *arguments, **options)
            stored = await Stored.read(self.new, "a/")
            locks = [info.lock async for info in self.new.list("a/old")]
            seen.append((stored, locks))
            return answer

        self.patch(Context, "mutate", watched)
        self.mirror(words)
        for stored, locks in seen:
            if locks:
                self.assertIn(denial, stored.settings.public.statements)
            if stored.settings.public.rules("a/"):
                self.assertEqual((stored.quota, [bool(each) for each in locks]), (10**6, [True]))
        self.assertEqual(seen[-1][0].settings.public, self.do(Stored.read(self.fs, "a/")).settings.public)

    def test_bucket_with_other_files(self):
        """The files that a bucket has already become neither public nor subject to the backup's expiry."""
        self.do(self.fs.users.set_public("a/", m.Right.READ))
        self.do(table.LIFECYCLE.set(self.fs, "a/", SAMPLES[table.LIFECYCLE]))
        self.round()
        words = self.restore_words("--rights --yes")
        self.do(self.new.upload(b"private", "a/diary", replication=1))
        self.mirror(words, 4)
        self.assertEqual((self.do(self.new.users.public()), self.do(self.new.folders.expiry("a"))), ([], ()))
        self.assertIn("1 file that the backup does not have", self.said())

        self.do(self.new.delete("a/diary"))
        self.mirror(words)
        self.assertEqual(self.do(Stored.read(self.new, "a/")).expiry, SAMPLES[table.LIFECYCLE])
        self.assertEqual(self.do(self.new.users.public()), self.do(self.fs.users.public()))

    def test_bucket_that_failed(self):
        """A later run gives it its settings, also if it exists by then, and leaves those of the others alone."""
        self.put("x", folder="b/")
        for folder in ("a", "b"):
            self.do(self.fs.folders.set_quota(folder, 10**6))
        self.round()
        state = self.do(self.far.read("backup/a/" + STATE))
        self.write_at_target("a/" + STATE, b"junk")
        self.restore(1)
        self.do(self.new.folders.make("a"))
        self.do(self.new.folders.set_quota("b", None))
        self.write_at_target("a/" + STATE, state)
        self.restore()
        self.assertEqual([self.do(Stored.read(self.new, each)).quota for each in ("a/", "b/")], [10**6, None])

    def test_late_file_gets_its_own_lock(self):
        """A file that comes in a later run does not keep the bucket's weaker default lock."""
        self.lock_bucket(m.Locking(LockMode.GOVERNANCE, 10**8))
        until_ms = int(self.host.runtime.wall_time() * 1000) + 10**9
        self.do(self.fs.versions.set_lock("a/old", retention=m.Retention(LockMode.COMPLIANCE, until_ms)))
        self.round()
        self.do(self.far.rename("backup/a/old", "backup/away"))
        self.restore(1)
        self.do(self.far.rename("backup/away", "backup/a/old"))
        self.restore()
        self.assertEqual(self.do(self.new.stat("a/old")).lock, self.do(self.fs.stat("a/old")).lock)

    def test_full_properties(self):
        """A file whose lock did not fit into its copy is named."""
        self.lock_bucket(m.Locking())
        self.put("full", properties=Properties().changed({f"k{number}": "v" for number in range(MAX_OWN)}))
        self.do(self.fs.versions.set_lock("a/full", legal_hold=True))
        self.round()
        self.restore()
        self.assertEqual(re.findall(r"([\w/]+) may have lost a lock", self.said()), ["a/full"])

    def test_keys_of_admin(self):
        """The keys that `dfs serve` took from its environment work again, whether or not the new one has them.
        A secret that the new cluster was given in place of the former one stays."""
        keys = [("root", "root-secret"), ("former", "former-secret"), ("changed", "first-secret")]
        for each in keys:
            self.do(self.fs.users.new_key("admin", s3_keys=each))
        self.round()
        words = self.restore_words()
        keys[2] = ("changed", "second-secret")
        for each in (keys[0], keys[2]):
            self.do(self.new.users.new_key("admin", s3_keys=each))
        self.mirror(words)
        self.assertEqual(re.findall(r"access key (\w+) keeps", self.said()), ["changed"])
        self.assertEqual([self.do(self.new.users.has_secret(*each)) for each in keys], [True] * 3)

    def test_lost_key(self):
        """A refused command leaves no key that opens nothing.  A mirror that is added again seals the users anew."""
        self.round()
        Path(self.key_file).unlink()
        add = f"add all --all --backup-key {self.key_file}"
        self.assertRaises(FileExists, self.mirror, add)
        self.assertFalse(Path(self.key_file).exists())

        self.mirror("remove all")
        self.assertTrue(self.mirror(add)["new_key"])
        self.assertEqual(self.round()["bytes"], 0)
        self.restore()
        self.assertTrue(self.works(self.reader))

    def test_wrong_kind_of_copy(self):
        """Each kind of restore names the other one."""
        self.round()
        self.restore_words()
        self.assertIn("--all", self.assertRaises(UsageError, self.mirror, "restore dfs:backup dfs:x --from far").hint)
        error = self.assertRaises(UsageError, self.mirror, "restore dfs:backup/a --all --from far")
        self.assertIn("dfs:FOLDER", error.hint)
        self.mirror("restore dfs:backup/a dfs:x --from far")
        self.assertEqual(self.files(self.new, "x/"), self.files(self.fs, "a/"))


class StatusTests(WholeCase):
    def test_unprotected(self):
        """A bucket is named until a round of it has finished, or it is marked.  Users see only their own."""
        self.put("x", folder="b/", content=bytes(2048))
        self.put("x", folder="scratch/")
        self.do(self.fs.mirrors.add("one", "b"))
        self.mirror("exempt scratch")
        health = self.do(self.fs.monitor.health())
        self.assertEqual(unprotected_lines(health)[0], "backup  missing for b/ (2.0 KiB), a/ (11 B)")
        reader = self.do(self.client(self.reader).__aenter__())
        self.assertEqual(self.unprotected(reader), ["a/"])
        self.assertRaises((PermissionDenied, Forbidden), self.do, reader.mirrors.exempt("a"))

        self.mirror("run one dfs:one --from source --once")
        self.mirror("exempt scratch --off")
        self.assertEqual(self.unprotected(), ["a/", "scratch/"])
        self.round()
        self.put("new")
        self.assertEqual(self.unprotected(), [])
        self.put("x", folder="later/")
        self.assertEqual((self.unprotected(), self.unprotected(reader)), (["later/"], []))

    def test_advice_during_a_first_copy(self):
        """Nobody is told to add a mirror for a bucket that one is about to copy."""

        def is_mirror_advised():
            health = self.do(self.fs.monitor.health())
            return "mirror add" in unprotected_lines(health)[1]

        self.assertTrue(is_mirror_advised())  # the mirror has never run
        self.round()
        self.put("x", folder="later/")
        self.assertFalse(is_mirror_advised())

    def test_times_before_a_first_copy(self):
        """The command says that there is no copy, and does not advise to run itself."""
        self.round()
        error = self.assertRaises(FileNotFound, self.mirror, "times dfs:backup/later")
        self.assertIn("no mirror has written", error.message)


class ScaleTests(WholeCase):
    BUCKETS = 1000

    def count_requests(self):
        sent, ask = [], Context.ask

        def counted(context, request, *arguments, **options):
            sent.append(type(request).__name__)
            return ask(context, request, *arguments, **options)

        self.patch(Context, "ask", counted)
        return sent

    def test_thousand_buckets(self):
        """A round without changes asks two questions, and the status reads one page.  The rounds of the buckets
        are only recorded at the source: to run them would take a minute."""
        names = [f"b{number:04}/" for number in range(self.BUCKETS)]
        self.do(gather(self.host.reactor, (self.fs.upload(b"x", f"{name}x", replication=1) for name in names)))
        found = self.do(self.fs.mirrors.unprotected())
        self.assertEqual((len(found.buckets), found.is_cut), (m.MAX_UNPROTECTED, True))

        async def record_round(runner, client, location, former_owners, since):
            mirror = m.Mirror("all", runner._folder, "", 0, 0)
            for step in (m.MirrorStep.BEGIN, m.MirrorStep.FINISH):
                await client.mirrors.move(mirror, runner._number, step)
            return [RoundResult(runner._folder, 0, 1, 1, 0, 0, 0, True, True, 0.0)]

        patch = self.patch(BucketRunner, "catch_up", record_round)
        self.assertEqual(self.round()["files"], self.BUCKETS + 1)
        patch.restore()
        running = self.begin(RUN)
        self.world.run(5)

        sent = self.count_requests()
        self.world.run(10.5)
        self.assertEqual(set(sent), {"ListMirrors", "ListMirrorBuckets"})
        self.assertLessEqual(len(sent), 2 * 11)

        pages, page = [], unprotected.page
        self.patch(unprotected, "page", lambda *arguments: pages.append(1) or page(*arguments))
        self.assertEqual((self.unprotected(), len(pages)), ([], 1))

        self.put("y", folder=names[500])
        self.world.run(5)
        self.assertEqual(set(self.files(self.far, "backup/")), {f"{names[500]}x", f"{names[500]}y"})
        running.cancel()
        self.assertRaises(CancelledError, self.world.run_until, running, 10)
        self.mirror("remove all")
        self.assertEqual((self.do(self.fs.mirrors.list()), self.do(self.fs.history.snapshots(names[-1]))), ([], ()))
