"""Files that were deleted while no mirror ran: what a first round does with them, and `dfs mirror prune`."""

from functools import partial
from operator import itemgetter

from dfs.cli.errors import CommandFailed, UsageError
from dfs.client.backup.test.test_rounds import CHECK, RUN, MirrorCase
from dfs.client.backup.test.test_whole import WholeCase
from dfs.client.errors import BadRequest, FileNotFound, PreconditionFailed
from dfs.client.results import PruneResult
from dfs.client.sync.aliases import alias_of
from dfs.client.sync.cluster import ToCluster
from dfs.client.sync.test.services import MINIO
from dfs.client.sync.test.test_services import TARGET, ServiceCase

PRUNE = "prune m dfs:b --from reader"
PRUNE_ALL = "prune all dfs:backup --from source --yes"
outcome = itemgetter("deleted", "left")


class OneBucketTests(MirrorCase):
    KEEP_DELETED = 3600.0

    def add_again(self, *deleted, is_erased=False, name="m"):
        self.round()
        self.do(self.fs.mirrors.remove("m"))
        self.delete(*deleted)
        if is_erased:
            self.do(self.fs.history.empty_trash("a/"))
            self.world.run(5.0)
        self.do(self.fs.mirrors.add(name, "a", user="reader"))

    def test_in_the_trash(self):
        """The first round deletes the copy of such a file, and copies nothing."""
        self.add_again("gone")
        self.assertEqual(itemgetter("deleted", "bytes")(self.round()), (1, 0))
        self.assert_mirrored()

    def test_take_over(self):
        """That holds too for a mirror that takes the target over."""
        self.add_again("gone", name="other")
        self.assertEqual(self.mirror(f"{RUN.replace(' m ', ' other ')} --once --take-over")["deleted"], 1)

    def test_held_before(self):
        """To add the mirror again does not release the deletes that it held."""
        self.round()
        self.delete("kept", "old", "gone")
        self.round(1)
        self.do(self.fs.mirrors.remove("m"))
        self.put("kept", "old")
        self.do(self.fs.mirrors.add("m", "a", user="reader"))
        for _ in range(2):
            self.round()
        self.assertIn("gone", self.tree("b/"))

    def test_other_file_of_that_name(self):
        """It stays, whatever the source has deleted."""
        self.add_again("gone")
        self.put("gone", content=b"mine", folder="b/")
        self.round()
        self.assertEqual(self.tree("b/")["gone"], b"mine")

    def test_erased(self):
        """Without a record the file stays, and the round and the check name the command that deletes it."""
        self.add_again("gone", is_erased=True)
        self.assertRaises(CommandFailed, self.mirror, f"{PRUNE} --yes")
        self.round()
        self.mirror(CHECK, 1)
        self.assertEqual(self.errors.getvalue().count("dfs mirror prune"), 2)
        self.assertRaises(UsageError, self.mirror, PRUNE)
        self.assertIn("gone", self.tree("b/"))
        self.assertEqual(outcome(self.mirror(f"{PRUNE} --yes")), (1, 0))
        self.assert_mirrored()

    def test_emptied(self):
        """Neither a round nor a plain prune empties the copy.  New files do not make the round do it."""
        before = self.tree("a/")
        self.add_again(*before)
        self.round()
        self.assertEqual(outcome(self.mirror(f"{PRUNE} --yes", 1)), (0, 3))
        self.add_again()
        self.put("1", "2", "3", "4")
        self.round()
        self.assertEqual(self.tree("b/"), self.tree("a/") | before)

    def test_pending_deletes(self):
        """Prune leaves them to the mirror, which may hold them back."""
        self.round()
        before = self.tree("b/")
        self.delete(*before)
        self.assertEqual(outcome(self.mirror(f"{PRUNE} --yes --force")), (0, 0))
        self.assertEqual(self.tree("b/"), before)

    def test_former_name_of_a_refused_file(self):
        """Prune leaves it, because it is the only copy of that file."""

        async def refuse(*given):
            raise BadRequest("the target refuses this name")

        self.round()
        self.do(self.fs.rename("a/old", "a/renamed"))
        self.patch(ToCluster, "_copy", refuse)
        self.round(1)
        self.assertEqual(outcome(self.mirror(f"{PRUNE} --yes")), (0, 0))
        self.assertEqual(self.tree("b/")["old"], b"old")


class ServiceTests(ServiceCase):
    def test_prune(self):
        """The Python call names the leftovers of a bucket, also one under an alias, and deletes them once approved."""
        self.serve(MINIO)
        self.put("x//y")
        self.run_once()
        self.do(self.fs.mirrors.remove("m"))
        self.delete("gone", "x//y")
        self.world.run(5.0)
        self.do(self.fs.mirrors.add("m", "a", user="reader"))
        self.do(self.fs.mirrors.accept("m", plain=True, no_history=True))
        self.run_once()
        before = set(self.service.objects())

        prune = partial(self.fs.mirrors.prune, "m", TARGET)
        self.assertRaises(PreconditionFailed, self.do, prune(lambda question: False))
        self.assertEqual(set(self.service.objects()), before)
        named = []
        self.assertEqual(self.do(prune(lambda question: True, found=named.append)), PruneResult(2, 0))
        self.assertEqual([each.name for each in named], ["a/gone", "a/x//y"])
        self.assertEqual(set(self.service.objects()), before - {"p/gone", f"p/{alias_of('x//y')}"})


class AllBucketsTests(WholeCase):
    def test_former_bucket(self):
        """Its copy is named, and stays until it is pruned by force.  Then no restore brings it."""
        self.put("x", folder="b/")
        self.round()
        self.mirror("remove all")
        self.do(self.fs.delete("b/x"))
        self.delete("gone")
        self.do(self.fs.history.empty_trash(""))
        self.mirror(f"add all --all --backup-key {self.key_file}")
        self.round()
        self.assertIn("has 1 bucket that the source lacks", self.said())

        self.restore()
        self.assertRegex(self.said(), "all files of b/ are from an earlier mirror")
        self.assertRegex(self.said(), "a/ has 1 file that the source no longer had")
        self.clusters[None] = self.target
        for name in self.files(self.new):
            self.do(self.new.delete(name))

        self.mirror(PRUNE_ALL, 1)
        self.assertEqual(set(self.files(self.far, "backup/")), {"a/kept", "a/old", "b/x"})
        self.assertRaises(FileNotFound, self.mirror, f"{PRUNE_ALL} --bucket c")
        self.assertEqual(outcome(self.mirror(f"{PRUNE_ALL} --bucket b --force")), (1, 0))
        self.round()
        self.assertEqual(self.top_state()["settings"]["buckets"], ["a/"])
        self.restore()
        self.assertEqual(self.files(self.new), self.files(self.fs))
