"""A move from a fake MinIO into a simulated cluster."""

import contextlib  # trial takes a name `suppress` in this module for its own
import json
from types import SimpleNamespace

from attrs import evolve
from twisted.internet.defer import succeed

from dfs.client.api import connect
from dfs.client.errors import ClusterFull, PermissionDenied, Unavailable
from dfs.client.importing import move, run, versions
from dfs.client.importing.calls import ImportRecorder
from dfs.client.importing.free_space import Space
from dfs.client.importing.options import ImportOptions
from dfs.client.importing.test.minio import FakeMinio
from dfs.client.importing.transient import note_transient
from dfs.client.remote_file import RemoteFile
from dfs.gateway.test.simulated import GatewayCase
from dfs.protocol.messages import EventRule
from dfs.protocol.values import Properties
from dfs.runtime.errors import UsageError
from dfs.test.marks import simulated


class Observed(ImportRecorder):
    def __init__(self):
        super().__init__()
        self.errors = []
        self.warnings = []

    def warn(self, message, hint=""):
        self.warnings.append(message)

    def failed(self, name, error):
        self.errors.append(error.message)


@simulated
class MoveCase(GatewayCase):
    def setUp(self):
        super().setUp()
        self.minio, self.do = FakeMinio(), self.cluster.run
        self.patch(move, "WAIT_TIMEOUT", 5.0)

    def bring(self, move=True, confirm=None, **flags):
        self.observed, self.minio.is_dead = Observed(), False
        options = ImportOptions(self.minio.url, (self.minio.bucket,), move=move, **flags)
        return self.do(run._Import(self.fs, self.minio, options, self.fs._context.runtime, self.observed).run(confirm))

    def stored(self):
        """By key the bodies of the versions in dfs, oldest first."""

        async def read():
            found = {}
            async for each in self.fs.versions.list(f"{self.minio.bucket}/"):
                if key := each.name.partition("/")[2]:
                    body = each.info and await self.fs.at_version(each.version_id).read(each.name)
                    found.setdefault(key, []).insert(0, body)
            return found

        return self.do(read())

    def there(self):
        return {key: [each.body for each in found] for key, found in self.minio.objects.items()}

    def fill(self, objects):
        for key, bodies in objects.items():
            for body in bodies:
                self.minio.put(key, body)

    def once(self, step, action):
        def hook(name):
            if name == step:
                self.minio.hook = lambda name: None
                action()

        self.minio.hook = hook

    def kill(self):
        self.minio.is_dead = True

    def problems(self):
        self.cluster.world.clock.advance(3)
        return [each.kind for each in self.do(self.fs.monitor.health()).problems]

    def question(self, **flags):
        """Move, and return what was asked."""
        asked = []

        async def yes(consequence):
            asked.append(consequence)

        self.bring(confirm=yes, **flags)
        return asked[0]

    def versioning(self):
        return self.do(self.fs.folders.info(self.minio.bucket)).settings.versioning


class EncryptedBucketTests(MoveCase):
    def test_needs_decrypt(self):
        """A bucket that MinIO encrypts reaches disks without encryption only if the owner says so."""
        rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
        self.minio.get_bucket_encryption = lambda Bucket: {"ServerSideEncryptionConfiguration": {"Rules": [rule]}}
        self.fill({"a": [b"private"]})
        self.bring()
        self.assertIn("MinIO encrypts it", *self.observed.errors)
        self.assertEqual((self.stored(), self.there()), ({}, {"a": [b"private"]}))

        self.bring(move=False, decrypt=True)
        self.assertEqual((self.observed.errors, self.stored()), ([], {"a": [b"private"]}))

    def test_single_object(self):
        """So does an object that is encrypted by itself.  A move leaves it at the source, and takes the others."""
        get_object = self.minio.get_object

        def encrypting(Key, **at):
            answer = get_object(Key=Key, **at)
            if Key == "a":
                answer["ResponseMetadata"]["HTTPHeaders"]["x-amz-server-side-encryption"] = "AES256"
            return answer

        self.minio.get_object = encrypting
        self.fill({"a": [b"private"], "b": [b"plain"]})
        self.bring()
        self.assertIn("MinIO encrypts it", self.observed.errors[0])
        self.assertEqual((self.stored(), self.there()), ({"b": [b"plain"]}, {"a": [b"private"]}))

        self.bring(decrypt=True)
        self.assertEqual((self.observed.errors, self.stored()["a"], self.there()), ([], [b"private"], {}))


class DenyTests(MoveCase):
    def binds_keys(self, is_amazon, **changes):
        """Import a bucket in which nobody writes, and return whether that holds for every key."""
        denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::old/*"}
        self.minio.documents["policy"] = json.dumps({"Version": "2012-10-17", "Statement": [denial | changes]})
        self.minio.is_amazon = is_amazon
        self.fill({"a": [b"x"]})
        self.bring(move=False)
        self.assertEqual((self.observed.errors, self.stored()), ([], {"a": [b"x"]}))
        return self.do(self.fs.folders.info("old/")).settings.public.policy.binds_keys

    def test_meaning_of_the_source(self):
        """A Deny holds for every key only if it comes from Amazon, and means the same here."""
        self.assertFalse(self.binds_keys(False, Action="s3:DeleteObject"))
        self.assertFalse(self.binds_keys(True, Principal={"AWS": "arn:aws:iam::1:user/ann"}))
        self.assertFalse(self.binds_keys(True, Condition={"NotIpAddress": {"aws:SourceIp": "192.0.2.1"}}))
        self.assertTrue(self.binds_keys(True))
        self.bring(move=False)
        self.assertEqual(self.observed.errors, [])


class MoveTests(MoveCase):
    def test_second_source(self):
        """A move from another MinIO keeps all versions, although the first one had none and has not ended."""
        self.fill({"first": [b"0"], "stuck": [b"0"]})
        self.minio.uploads = ["stuck"]
        self.bring()
        self.minio = FakeMinio(deployment="second")
        self.minio.versioning = "Enabled"
        self.fill(wanted := {"a": [b"1", b"2"], "b": [b"3", None]})
        self.bring()
        self.assertEqual((self.stored(), self.there()), (wanted | {"first": [b"0"], "stuck": [b"0"]}, {}))

    def test_used_after_its_move(self):
        """The versioning that a move has left on comes along only once the source has versions."""
        self.fill({"a": [b"1"]})
        for _ in range(2):
            self.bring()
            self.assertFalse(self.versioning())
        self.fill({"a": [b"2", b"3"]})
        self.bring()
        self.assertEqual((self.stored(), self.there()), ({"a": [b"1", b"2", b"3"]}, {}))

    def test_record_of_the_last_release(self):
        """It does not say which move it is of, so no version is dropped by it."""
        self.do(self.fs.folders.make("old", Properties().changed({"dfs.move": f"1 {7:016x} 1 moved OFF"})))
        self.minio.versioning = "Enabled"
        self.fill(wanted := {"a": [b"1", b"2"], "b": [b"3", None]})
        self.bring()
        self.assertEqual((self.stored(), self.there()), (wanted, {}))

    def test_replaced_after_the_question(self):
        """A version that dfs does not keep stays at the source until a question has counted it."""
        self.fill({"a": [b"1"]})
        self.once("get_bucket_versioning", lambda: self.fill({"a": [b"2"], "later": [b"3"]}))
        self.assertNotIn("not keep", self.question())
        self.assertIn("dfs lacks 1 version", *self.observed.errors)
        self.assertEqual(self.there(), {"a": [b"1", b"2"]})
        self.assertIn("dfs will not keep 1:", self.question())
        self.assertEqual((self.stored(), self.there()), ({"a": [b"2"], "later": [b"3"]}, {}))

    def test_marker_that_was_not_stored(self):
        """A delete marker is erased only if dfs lists it."""
        self.minio.versioning = "Enabled"
        self.fill({"a": [b"1", None]})
        self.patch(type(self.fs.versions), "delete", lambda *_, **__: succeed(None))
        self.bring()
        self.assertEqual(self.there(), {"a": [b"1", None]})

    def test_unreadable_notifications(self):
        """They might pass the erasing on, so nothing is erased."""

        def refuse(step):
            if step == "notification":
                raise PermissionDenied("no right to the notifications")

        self.fill({"a": [b"1"]})
        self.minio.hook = refuse
        self.bring()
        self.assertEqual((self.observed.errors, self.there()), (["no right to the notifications"], {"a": [b"1"]}))

    def test_free_space_that_is_not_sure(self):
        """What is compressed, in a tier or of unknown parity frees nothing, unless the owner has measured it."""
        self.fill({key: [bytes(1000)] for key in "abcde"})
        self.patch(Space, "available", lambda space, drives=None, freed=0: 6000 + freed)  # for two, with three copies
        self.bring(dry_run=True)
        for name, value in (
            ("is_compressed", True),
            ("stored_as", "<Internal/>"),
            ("stored_as", self.minio.stored_as.replace("STANDARD", "COLD")),
            ("stored_as", self.minio.stored_as.replace("<M>2", "<M>1")),
        ):
            change = self.patch(self.minio, name, value)
            for dry_run in True, False:
                self.assertIn("--reclaimable", self.assertRaises(ClusterFull, self.bring, dry_run=dry_run).hint)
            self.assertRaises(ClusterFull, self.bring, reclaimable=8000)
            self.bring(dry_run=True, reclaimable=9000)
            change.restore()
        self.assertEqual((len(self.there()), self.minio.versioning), (5, ""))
        self.assertRaises(UsageError, self.bring, move=False, reclaimable=9000)

    def test_free_space_of_a_half_moved_bucket(self):
        """If its rest may not fit, the owner is warned before the question.  The move can still be finished."""
        self.fill({key: [bytes(1000)] for key in "abcde"})
        self.once("get_bucket_versioning", lambda: self.once("get_object", self.kill))
        self.assertRaises(Unavailable, self.bring)
        self.patch(Space, "available", lambda space, drives=None, freed=0: 6000 + freed)
        self.bring(dry_run=True)
        self.assertEqual(self.observed.warnings, [])
        self.minio.is_compressed = True
        self.bring(dry_run=True)
        self.assertIn("may stop again", *self.observed.warnings)
        self.assertEqual(self.bring().erased, 5)

    def test_half_moved_is_private(self):
        """Only those who may see the bucket learn that it is half moved."""

        async def seen_by(login):
            async with connect(self.cluster.meta_addresses, runtime=self.fs._context.runtime, login=login) as client:
                return [each.kind for each in (await client.monitor.health()).problems]

        self.fill({"a": [b"1"]})
        self.once("list_multipart_uploads", self.kill)
        self.assertRaises(Unavailable, self.bring)
        self.assertEqual(self.problems(), ["half-moved"])
        for name, rule, expected in ("intern", "scratch/:all", []), ("owner", "old/:all", ["half-moved"]):
            self.assertEqual(self.do(seen_by(self.do(self.fs.users.add(name, [rule])))), expected)

    def test_transient_disk(self):
        """Nothing is erased while a disk goes with its container.  A copy is made, and so is a move once it lasts."""
        self.fill({"a": [b"1"]})
        disk = self.do(self.fs.monitor.health()).layout.disks[0].name
        self.do(note_transient(self.fs, {disk: "/data", "removed": "/other"}))
        for dry_run in True, False:
            self.assertIn("'/data' is deleted", str(self.assertRaises(UsageError, self.bring, dry_run=dry_run)))
        self.bring(move=False)
        self.assertEqual((self.stored(), self.there()), ({"a": [b"1"]},) * 2)
        self.do(note_transient(self.fs, {disk: ""}))
        self.assertEqual(self.bring().erased, 1)

    def test_warns_of_mirrors(self):
        """The question names the jobs that would follow the erasing."""
        self.assertIn("stop every job that mirrors", self.question())

    def test_kills(self):
        """Killed after each kind of step, again and again, it loses nothing and never bares an older version."""
        wanted = {"a": [b"1", None, b"2"], "a/hidden": [b"3"], "b": [b"4", b"5", None], "c\n": [bytes(200_000)]}
        self.minio.versioning = "Enabled"
        self.fill(wanted)
        steps = ["put_bucket_versioning", "get_bucket_versioning", "get_object", "list_multipart_uploads"]
        for step in *steps, "delete_objects", *["erased"] * 8:
            self.once(step, self.kill)
            self.assertRaises(Unavailable, self.bring)
            stored, there = self.stored(), self.there()
            for key, bodies in wanted.items():
                left = there.get(key, [])
                self.assertEqual(left, bodies[len(bodies) - len(left) :])
                self.assertIn(bodies, (left, stored.get(key)))
        self.assertEqual(self.problems(), ["half-moved"])
        self.bring(move=False, delete=True, force=True)
        self.assertEqual((self.bring().differing, self.stored(), self.there(), self.problems()), (0, wanted, {}, []))

    def test_import_beside_it(self):
        """An import that began before the move does not follow its erasing."""
        self.fill({"a": [b"1"]})
        self.bring(move=False)
        buckets = []
        self.patch(run._Import, "_each", lambda importing, step: _note(buckets, importing, step))
        self.bring(move=False, delete=True)
        self.bring()
        self.do((self.do(buckets[0]._pass())).copy(None, buckets[0]._may_delete))
        self.assertEqual((self.stored(), self.there()), ({"a": [b"1"]}, {}))

    def test_writer(self):
        """A write stops the move before anything is erased.  The next one follows it, without versioning here."""
        self.fill({"changed": [b"1"], "deleted": [b"2"]})
        self.once("list_multipart_uploads", lambda: self.fill({"changed": [b"new"], "deleted": [None]}))
        self.bring()
        self.assertIn("'changed' was changed", *self.observed.errors)
        self.assertEqual(self.there(), {"changed": [b"1", b"new"], "deleted": [b"2", None]})
        self.bring()
        self.assertEqual((self.stored(), self.there()), ({"changed": [b"new"]}, {}))
        self.assertFalse(self.do(self.fs.folders.info("old/")).settings.versioning)

    def test_upload_in_flight(self):
        """An upload that began before the move could end just before the erasing, so the move does not get so far."""
        self.fill({"a": [b"1"]})
        self.minio.in_flight = {"old": 1}
        self.once("delete_objects", lambda: vars(self.minio.objects["a"][0]).update(body=b"late"))
        self.bring()
        self.assertEqual(self.there(), {"a": [b"1"]})
        self.assertEqual(self.observed.errors, ["the source is still receiving 1 upload"])

    def test_cached_metrics(self):
        """MinIO's metrics can be ten seconds old, and only newer ones show what was under way when the move began."""
        self.fill({"a": [b"1"]})
        later = self.cluster.world.clock.callLater
        self.once("put_bucket_versioning", lambda: later(10, self.minio.in_flight.update, {"old": 1}))
        self.bring()
        self.assertEqual(self.there(), {"a": [b"1"]})

    def test_upload_to_another_bucket(self):
        """It stops the move only if the metrics do not tell the buckets apart."""
        self.fill({"a": [b"1"]})
        self.minio.in_flight = {"other": 1}
        for self.minio.has_bucket_metrics, left in (False, {"a": [b"1"]}), (True, {}):
            self.bring()
            self.assertEqual(self.there(), left)

    def test_unreadable_metrics(self):
        """The move is refused before it changes anything."""

        def refuse():
            raise PermissionDenied("403")

        self.fill({"a": [b"1"]})
        self.once("metrics", refuse)
        self.assertIn("needs MinIO's metrics", str(self.assertRaises(PermissionDenied, self.bring)))
        self.assertEqual((self.minio.versioning, self.stored()), ("", {}))

    def test_slow_upload(self):
        """One that began before the move ends as version null with its old time, which is not erased unseen."""
        self.fill({"open": [b"1"], "slow": [b"2"]})
        self.minio.uploads = ["open"]
        late = {"body": b"late", "etag": "f" * 32 + "x"}
        self.once("list_multipart_uploads", lambda: vars(self.minio.objects["slow"][0]).update(late))
        self.bring()
        self.assertEqual(self.there(), {"open": [b"1"], "slow": [b"late"]})
        self.assertEqual(self.bring().differing, 1)
        self.assertEqual((self.stored()["slow"], self.there()), ([b"late"], {"open": [b"1"]}))

    def test_wrong_bytes(self):
        """Nothing is erased that reads back otherwise, whether it was copied just now or earlier."""

        async def read(file, size):
            return b"?"

        self.fill({"a": [b"1"]})
        self.patch(RemoteFile, "read", read)
        for _ in range(2):
            self.bring()
            self.assertIn("differs from the source", *self.observed.errors)
            self.assertEqual(self.there(), {"a": [b"1"]})

    def test_missing_copy(self):
        """Nothing is erased while a chunk lacks a copy, or while the cluster has a problem."""
        self.fill({"a": [b"1"]})
        spare = versions._spare_pieces
        lacking = self.patch(versions, "_spare_pieces", lambda chunk: spare(evolve(chunk, replicas=chunk.replicas[1:])))
        self.assertIn("all copies or shards of old/a", self.assertRaises(Unavailable, self.bring).message)
        lacking.restore()
        self.patch(move, "obstacle", lambda health: health.problems[0])
        self.assertRaises(Unavailable, self.bring)
        self.assertEqual(self.there(), {"a": [b"1"]})

    def test_what_stays(self):
        """Locked names and conflicts stay.  What was deleted before the move does not come back."""
        self.minio.versioning = "Enabled"
        self.fill({"deleted": [b"1"], "ours": [b"2"], "locked": [b"3"]})
        self.minio.put("locked", b"4", is_locked=True)
        self.bring(move=False)
        del self.minio.objects["deleted"]
        self.minio.put("ours", b"theirs")
        self.s3.put_object(Bucket="old", Key="ours", Body=b"ours")
        result = self.bring(delete=True)
        self.assertEqual((result.erased, result.locked, result.differing, result.may_hide), (0, 2, 1, True))
        self.s3.put_object(Bucket="old", Key="locked", Body=b"5")
        self.assertEqual(self.bring().differing, 1)
        self.assertEqual(self.stored(), {"locked": [b"3", b"4", b"5"], "ours": [b"2", b"ours"]})

    def test_full_disks(self):
        """Without room for a trash, an import follows no deletion."""
        self.fill({"a": [b"1"], "b": [b"2"]})
        self.bring(move=False)
        del self.minio.objects["a"]
        self.patch(Space, "keeps_trash", lambda space, cost: False)
        self.assertEqual((self.bring(move=False).differing, len(self.stored())), (1, 2))

    def test_deleted_while_half_moved(self):
        """A deletion that is said to be left out does not take the object from both sides."""
        self.fill({"a": [b"1"]})
        self.once("list_multipart_uploads", self.kill)
        self.assertRaises(Unavailable, self.bring)
        self.fill({"a": [None]})
        self.assertEqual((self.bring().differing, self.stored(), self.there()), (0, {"a": [b"1"]}, {}))

    def test_newer_version_here(self):
        """Versions below one that was written here are erased, so the question counts them and no error denies it."""
        self.minio.versioning = "Enabled"
        self.fill({"a": [b"1"]})
        self.bring(move=False)
        self.s3.put_object(Bucket="old", Key="a", Body=b"2")
        asked = self.question()
        self.assertEqual((self.observed.errors, self.stored(), self.there()), ([], {"a": [b"1", b"2"]}, {}))
        self.assertIn("erases 1 version", asked)

    def test_large_conflict(self):
        """The move does not wait for the room of a name that it will not copy."""
        self.fill({"large": [bytes(5000)], "small": [b"1"]})
        self.do(self.fs.upload(b"ours", "old/large"))
        self.patch(Space, "available", lambda *_: 1000)
        self.assertEqual((self.bring().erased, list(self.there())), (1, ["large"]))

    def test_source_without_versioning(self):
        """A bucket whose move could not begin is not called half moved."""
        self.fill({"a": [b"1"]})
        self.minio.put_bucket_versioning = lambda **_: None
        self.bring()
        self.assertIn("does not turn its versioning on", *self.observed.errors)
        self.assertEqual((self.there(), self.problems()), ({"a": [b"1"]}, []))
        del self.minio.put_bucket_versioning
        self.minio.versioning = "Enabled"  # by its owner
        self.fill({"a": [b"2"]})
        self.bring()
        self.assertEqual(self.stored(), {"a": [b"1", b"2"]})

    def test_folders_on_one_disk(self):
        """Copies in several folders of one disk do not stand in for MinIO's parity."""

        def on_one_disk(health):
            space = Space.of(health)
            return space and evolve(space, disks=[evolve(each, drive=("h", "1")) for each in space.disks])

        self.fill({"a": [b"1"]})
        self.minio.parity = 1
        self.bring(dry_run=True)
        self.patch(run, "Space", SimpleNamespace(of=on_one_disk))
        self.assertIn("share a disk", str(self.assertRaises(UsageError, self.bring)))

    def test_two_moves(self):
        """A move stops once a later one has begun, so a name with a delete marker is not stored twice."""
        self.minio.versioning = "Enabled"
        self.fill({"a": [b"1", None]})
        step = move.BucketMove._move

        async def overtaken(first, batch):
            patch.restore()
            options = ImportOptions(self.minio.url, ("old",), move=True)
            self.once("list_multipart_uploads", self.kill)
            with contextlib.suppress(Unavailable):
                await run._Import(self.fs, self.minio, options, self.fs._context.runtime, Observed()).run()
            self.minio.is_dead = False
            return await step(first, batch)

        patch = self.patch(move.BucketMove, "_move", overtaken)
        self.bring()
        self.assertEqual((self.stored(), self.there()), ({"a": [b"1", None]},) * 2)
        self.assertIn("taken over", *self.observed.errors)

    def test_refusals(self):
        """Nothing changes after a no, in a dry run, with less redundancy, or where replicas would follow."""

        async def no(consequence):
            raise UsageError(consequence)

        self.fill({"a": [b"1"]})
        self.assertIn("must pause", str(self.assertRaises(UsageError, self.bring, confirm=no)))
        self.bring(dry_run=True)
        self.minio.is_replicated = True
        self.assertIn("replication", str(self.assertRaises(UsageError, self.bring)))
        self.minio.is_replicated, self.minio.parity = False, 2
        self.do(self.fs.folders.set_redundancy("", "2"))
        self.assertIn("survives more", str(self.assertRaises(UsageError, self.bring)))
        self.assertEqual((self.stored(), self.minio.versioning), ({}, ""))

    def test_notifications(self):
        """Rules come along once dfs has their target.  A move is refused only if MinIO would tell of its erasing."""
        self.fill({"a": [b"1"]})
        created, removed = "s3:ObjectCreated:*", "s3:ObjectRemoved:*"
        self.minio.notifications = [("arn:minio:sqs::app:webhook", created), ("arn:minio:sqs::1:kafka", removed)]
        self.assertIn("notifications of deletes", str(self.assertRaises(UsageError, self.bring)))
        self.bring(move=False)
        self.assertEqual(sum("notification" in each for each in self.observed.omissions), 2)
        self.assertEqual(self.do(self.fs.notify.rules("old")), ())
        self.do(self.fs.notify.add("http://hook.invalid/", name="app"))
        del self.minio.notifications[1]
        self.bring()
        self.assertEqual((self.do(self.fs.notify.rules("old")), self.there()), ((EventRule("app", (created,)),), {}))


async def _note(buckets, importing, step):
    buckets += importing._buckets
    for bucket in importing._buckets:
        await step(bucket)
