"""Files whose bytes the source has lost: a mirror keeps their copies, and a restore brings them back."""

import json
import os
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.admin.fsck import fsck
from dfs.cli.errors import UsageError
from dfs.cli.parse import parse
from dfs.client.admin.mirror_records import status_of
from dfs.client.backup.test.test_rounds import MirrorCase
from dfs.client.backup.test.test_whole import WholeCase
from dfs.client.download.chunk_map import ChunkMap
from dfs.client.errors import ChunkUnreadable, PreconditionFailed
from dfs.client.results import LostResult
from dfs.client.sync.cluster import ToCluster
from dfs.client.sync.test.services import AMAZON
from dfs.client.sync.test.test_services import TARGET, ServiceCase
from dfs.health.advice import restore_lost
from dfs.health.mirror_status import MirrorStatus
from dfs.protocol import messages as m
from dfs.protocol.messages import Mirror, MirrorLag, MirrorReport
from dfs.protocol.values import ETAG, TAG, LockMode, Properties
from dfs.simulation.mirror.losses import lose

LARGE = bytes(range(256)) * 600
PROPERTIES = Properties(5, 0o640, "image/jpeg").changed({"camera": "x", TAG + "year": "2026", ETAG: "abc-2"})


def lose_files(case, *names):
    for name in names:
        case.do(lose(case.cluster, case.fs, name))


def failures(case):
    """The messages of the failures that the commands have printed."""
    documents = map(json.loads, (case.out.getvalue() + case.errors.getvalue()).splitlines())
    return "\n".join(json.dumps(each) for each in documents if "files" not in each)


def described(info):
    return info.digest, info.properties, info.lock, info.created_ms


class RestoreTests(MirrorCase):
    LOST = "restore dfs:b --lost"

    def test_only_the_lost(self):
        """The lost files come back as they were.  Deleted and changed ones stay as they are."""
        self.put("large", content=LARGE, chunk_size=1 << 16, properties=lambda: PROPERTIES)
        self.put("grown")
        self.do(self.fs.upload(b" more", "a/grown", append=True, replication=1))
        self.round()
        self.delete("gone")
        self.put("old", content=b"newer")
        before = self.do(self.fs.stat("a/large"))
        lose_files(self, "a/large", "a/grown")

        self.assertEqual(self.mirror(self.LOST)["files"], 2)
        self.assertEqual(self.tree("a/"), {"kept": b"kept", "old": b"newer", "large": LARGE, "grown": b"grown more"})
        self.assertEqual(described(self.do(self.fs.stat("a/large"))), described(before))
        self.assertEqual(self.mirror(self.LOST)["files"], 0)
        self.assertEqual(self.round()["held_deletes"], 0)
        self.assert_mirrored()

    def test_other_versions(self):
        """A copy of another version is named and not taken, even if it has the same size.  --force takes it."""
        self.round()
        self.put("old", content=b"new")
        self.put("gone", content=b"longer")
        self.put("fresh")
        lose_files(self, "a/old", "a/gone", "a/fresh", "a/kept")

        result = self.mirror(self.LOST, 6)
        self.assertEqual((result["files"], result["failed"], result["complete"]), (1, 3, False))
        self.assertRegex(failures(self), "a/old: .* another version: its bytes do not have the recorded digest")
        self.assertRegex(failures(self), "a/fresh: .* does not have it")
        self.assertRaises(ChunkUnreadable, self.do, self.fs.read("a/old"))

        self.assertEqual(self.mirror(f"{self.LOST} --force", 6)["failed"], 1)
        self.assertEqual([self.do(self.fs.read(name)) for name in ("a/old", "a/gone")], [b"old", b"gone"])

    def test_written_meanwhile(self):
        """--force does not replace a file that somebody has written since the lost one was found."""
        self.round()
        self.put("old", content=b"longer")
        lose_files(self, "a/old")
        copy = ToCluster._copy

        async def write_then_copy(route, change, advance):
            await self.fs.upload(b"written meanwhile", "a/old", replace=True, replication=1)
            return await copy(route, change, advance)

        self.patch(ToCluster, "_copy", write_then_copy)
        self.assertEqual(self.mirror(f"{self.LOST} --force", PreconditionFailed.exit_code)["failed"], 1)
        self.assertEqual(self.do(self.fs.read("a/old")), b"written meanwhile")

    def test_plain_restore(self):
        """It mends a lost file, and does not count it among those that were there already."""
        self.round()
        lose_files(self, "a/old")
        result = self.mirror("restore dfs:b dfs:a --from admin")
        self.assertEqual((result["files"], result["skipped"]), (1, 2))
        self.assertEqual(self.do(self.fs.read("a/old")), b"old")

    def test_python(self):
        """The Python call does what the command does."""
        self.round()
        lose_files(self, "a/old")
        self.do(self.fs.folders.set_redundancy("a", "1"))
        self.assertEqual(self.do(self.fs.mirrors.restore_lost("dfs:b")), LostResult(1, 0))

    def test_flags_that_do_not_fit(self):
        """They are refused, not ignored."""
        for more in ("--rights", "--without-locks", "dfs:a --all"):
            self.assertRaises(UsageError, self.mirror, f"{self.LOST} {more}")


class WholeTests(WholeCase):
    def test_all_buckets(self):
        """One command mends all buckets and the files outside them.  A locked file keeps its lock."""
        self.do(self.fs.versions.enable("a"))
        self.do(self.fs.versions.set_locking("a", m.Locking()))
        self.put("locked")
        retention = m.Retention(LockMode.COMPLIANCE, int(self.host.runtime.wall_time() * 1000) + 10**9)
        self.do(self.fs.versions.set_lock("a/locked", retention=retention, legal_hold=True))
        self.put("b/x", "loose", folder="")
        self.round()
        files, locked = self.files(self.fs), self.do(self.fs.stat("a/locked"))
        lose_files(self, "a/locked", "b/x", "loose")

        self.clusters[None] = self.cluster
        self.assertEqual(self.mirror("restore dfs:backup --lost --from far")["files"], 3)
        self.assertEqual(self.files(self.fs), files)
        self.assertEqual(described(self.do(self.fs.stat("a/locked")))[2:], described(locked)[2:])
        self.assertEqual(self.round()["bytes"], 0)

    def test_held(self):
        """A mirror of all buckets holds the delete of a lost file back too."""
        self.round()
        lose_files(self, "a/old")
        self.delete("old")
        self.assertEqual(self.round(1)["held_deletes"], 1)
        self.mirror("confirm all --count 1")
        self.assertEqual(self.round()["deleted"], 1)


class CodedTests(WholeCase):
    """c/large is stored as 2+1 on five servers, and mirrored."""

    CHUNK_SERVERS = 5

    def setUp(self):
        super().setUp()
        self.do(self.fs.folders.make("c"))
        self.do(self.fs.folders.set_redundancy("c", "2+1"))
        self.content = Random(1).randbytes(600_000)
        self.do(self.fs.upload(self.content, "c/large"))
        self.do(self.fs.upload(b"stays", "c/other"))
        self.round()
        self.info = self.do(self.fs.stat("c/large"))
        chunk = self.do(ChunkMap(self.fs._context, self.info).locate(0, 1))[1].chunk
        self.holders = [self.cluster.chunks[shard.replicas[0].node] for shard in chunk.stripe.shards]

    def cut_power(self, count, seconds):
        for node in self.holders[:count]:
            node.crash()
        self.world.run(seconds)

    def restore_large(self):
        self.clusters[None] = self.cluster
        return self.mirror("restore dfs:backup/c/large --lost --from far")["files"]

    def test_dead_disks(self):
        """The file is lost with its second shard, and comes back with its digest."""
        self.cut_power(2, 20.0)
        self.assertEqual(self.restore_large(), 1)
        self.assertEqual(self.do(self.fs.read("c/large")), self.content)
        self.assertEqual(self.do(self.fs.stat("c/large")).digest, self.info.digest)

    def test_one_shard(self):
        """The file can still be read without it, so it is left alone."""
        self.cut_power(1, 8.0)
        self.assertEqual(self.restore_large(), 0)

    def test_silent_disks(self):
        """They may never answer again, so the delete is held.  It goes on once they are back."""
        self.do(self.fs.delete("c/large"))
        self.cut_power(2, 8.0)
        self.assertEqual(self.round(1)["held_deletes"], 1)
        self.assertEqual(self.do(self.far.read("backup/c/large")), self.content)
        for node in self.holders:
            node.start()
        self.world.run(10.0)
        self.assertEqual(self.round()["deleted"], 1)


class AdviceTests(SynchronousTestCase):
    def test_commands(self):
        """The command has the flags that the mirror runs with, and no other word of its report."""
        cases = {
            "s3://b/ at h:1 (with --profile 'my own')": "s3://b/ --lost --profile 'my own'",
            "s3://b/ (with --endpoint-url http://h:1)": "s3://b/ --lost --endpoint-url http://h:1",
            "s3://b/x at y/ at h": "'s3://b/x at y/' --lost",
            "dfs:b/ at h:1 (with --from /etc/far.login)": "dfs:b/ --lost --from /etc/far.login",
            "dfs:b/ at h:1": "dfs:b/ --lost --from second.login",
            "s3://b/ at h (with --profile cut-o": "s3://b/ --lost",
            "s3://b/ at h (with --force --all)": "s3://b/ --lost",
        }
        for target, words in cases.items():
            mirror = Mirror("m", "*", "", 900_000, 1, position=2, report=MirrorReport(target))
            (advice,) = restore_lost([status_of(MirrorLag(mirror, None))])
            self.assertEqual(advice.lines(), [f"dfs mirror restore {words}"])
        self.assertEqual(
            restore_lost([MirrorStatus("m", "*", "", "", "first round", 0, 900, None, 0, 0, "", None)]), ()
        )


class BucketTests(ServiceCase):
    def test_as_printed(self):
        """Status and fsck print one command, and it works in a shell that knows nothing of the service."""
        self.serve(AMAZON)
        self.mirror(f"run m {TARGET} --once --endpoint-url {os.environ.pop('AWS_ENDPOINT_URL')}")
        lose_files(self, "a/old")
        self.world.run(70)
        problems = self.do(self.fs.monitor.health()).problems
        (line,) = (line for each in problems for todo in each.advice for line in todo.lines() if "--lost" in line)
        self.assertEqual(self.do(fsck(self.fs, parse(["fsck"]))), 6)
        self.assertIn(f" {line}\n", self.out.getvalue())
        self.assertRegex(self.mirror("list")["target"], rf"^{TARGET}/ at \S+$")
        self.mirror(line.removeprefix("dfs mirror "))
        self.assertEqual(self.do(self.fs.read("a/old")), b"old")

    def test_from_a_service(self):
        """A file that was sent in parts comes back with its digest and its properties, and is not sent again."""
        self.serve(AMAZON)
        self.put("large", content=LARGE, chunk_size=1 << 16, properties=lambda: PROPERTIES)
        self.run_once()
        before = self.do(self.fs.stat("a/large"))
        lose_files(self, "a/large", "a/old")
        self.assertEqual(self.mirror(f"restore {TARGET} --lost")["files"], 2)
        self.assertEqual(self.do(self.fs.read("a/large")), LARGE)
        self.assertEqual(described(self.do(self.fs.stat("a/large"))), described(before))
        self.assertEqual(self.run_once()["files"], 0)


class HoldTests(MirrorCase):
    def setUp(self):
        super().setUp()
        self.round()
        lose_files(self, "a/old")

    def assert_held(self):
        """The copy stays round after round, while other changes go on."""
        for name in ("one", "two"):
            self.put(name)
            self.assertEqual(self.round(1)["held_deletes"], 1)
        self.assertEqual([self.tree("b/").get(name) for name in ("old", "two")], [b"old", b"two"])
        self.assertRegex(failures(self), "a/old: it was .* while it could not be read")

    def test_deleted(self):
        """The other deletes go on, and the copy still counts as complete.  A confirmation releases the held one."""
        self.delete("old", "gone")
        self.assert_held()
        self.assertNotIn("gone", self.tree("b/"))
        self.mirror("restore dfs:b dfs:c --from admin")
        self.mirror("confirm m --count 1")
        self.round()
        self.assert_mirrored()

    def test_replaced(self):
        """The copy is replaced only after a confirmation."""
        self.put("old", content=b"new")
        self.assert_held()
        self.mirror("confirm m --count 1")
        self.round()
        self.assert_mirrored()

    def test_trash_emptied(self):
        """The copy stays although the owner erases what is left of the file."""
        self.do(self.fs.history.configure("a", keep=3600))
        self.delete("old")
        self.do(self.fs.history.empty_trash("a/"))
        self.world.run(10.0)
        self.assert_held()

    def test_delete_marker(self):
        """The copy stays if the file has become an older version."""
        self.do(self.fs.versions.enable("a"))
        self.delete("old")
        self.assert_held()

    def test_version_erased(self):
        """The copy stays if the file is erased by its version id."""
        self.do(self.fs.versions.enable("a"))
        self.do(self.fs.versions.erase("a/old", self.do(self.fs.stat("a/old")).version_id))
        self.world.run(10.0)
        self.assert_held()

    def test_renamed(self):
        """The new name cannot be copied, so the former one stays."""
        self.do(self.fs.rename("a/old", "a/older"))
        self.assert_held()

    def test_ends_when_the_file_is_back(self):
        """A restore of the file releases the hold without a confirmation."""
        self.delete("old")
        self.round(1)
        self.mirror("restore dfs:b/old dfs:a --from admin")
        self.round()
        self.assert_mirrored()

    def test_confirmation_covers_no_later_loss(self):
        """A file that is lost and deleted after a confirmation is held by itself."""
        self.delete("old")
        self.round(1)
        self.mirror("confirm m")
        lose_files(self, "a/gone")
        self.delete("gone")
        self.assertEqual(self.round(1)["held_deletes"], 1)
        self.assertEqual(set(self.tree("b/")), {"kept", "gone"})
