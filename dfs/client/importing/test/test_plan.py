"""What a name needs.  Here a letter is a version, a digit a delete marker, and ``n`` or ``m`` a null version."""

from random import Random

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.importing.listing import SourceVersion, TagsAndLock
from dfs.client.importing.options import ImportOptions
from dfs.client.importing.plan import Plan, Planner
from dfs.client.importing.versions import Totals
from dfs.client.sync.objects import with_receipt
from dfs.protocol.messages import ExpiryFilter, ExpiryRule, FileInfo, Version
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import FileSpec, Lock, LockMode, Properties, Provenance
from dfs.runtime.errors import UsageError

PLANNER = Planner("b/", 7, has_versions=True, has_locks=True)
NOW = 100_000


def original(sign, **mutable):
    size = None if sign.isdigit() else 1
    return SourceVersion("k", "null" if sign in "nm" else sign, ord(sign), size, "", TagsAndLock(**mutable))


def copy(sign, number=1, lock=None, **more):
    """``W`` is a file that was written in dfs, and ``-`` such a marker."""
    found = None if sign in "W-" else Provenance(ord(sign), 0, 7, original(sign).fingerprint, **more)
    if sign.isdigit() or sign == "-":
        return Version("b/k", number, False, ord(sign), None, number, found)
    info = FileInfo("b/k", number, 1, bytes(32), 1, 1, 1, ord(sign), spec=FileSpec(lock, provenance=found))
    return Version("b/k", 0 if sign in "nm" else number, False, ord(sign), info, number)


def plan(theirs, ours, former="", **options):
    copies = [copy(each, number) if isinstance(each, str) else each for number, each in enumerate(ours, 1)]
    originals = [original(each) if isinstance(each, str) else each for each in theirs]
    return evolve(PLANNER, **options).plan(originals, copies, NOW, [copy(each, 99).info for each in former])


def signs(versions):
    return "".join(chr(each.changed_ms if isinstance(each, Version) else each.time_ms) for each in versions)


def steps(*arguments, **options):
    found = plan(*arguments, **options)
    return found.conflict or (signs(found.missing), signs(found.replaced), signs(found.gone))


class PlanTests(SynchronousTestCase):
    def test_only_changes(self):
        """What is here is not copied again, unless something is missing below it."""
        self.assertEqual(steps("a1b", "a1b"), ("", "", ""))
        self.assertEqual(steps("a1b", "a"), ("1b", "", ""))
        self.assertEqual(steps("bc", "a1b"), ("c", "", "a1"))
        self.assertEqual(steps("abc", "ac"), ("bc", "c", ""))
        self.assertEqual(steps("m", "n"), ("m", "", ""))

    def test_interrupted_anywhere(self):
        """However often a run is cut off, it never drops a version that the source has, and the last one ends equal."""
        for seed in range(500):
            draw = Random(seed)
            theirs, ours = ("".join(draw.sample("abc12" + draw.choice("nm"), draw.randrange(6))) for _ in range(2))
            for limit in (*draw.choices(range(5), k=3), 99):
                found, kept = plan(theirs, ours), set(ours) & set(theirs)
                here = dict(enumerate(ours, 1))
                for number, step in enumerate([*found.missing, *found.replaced, *found.gone][:limit], 100):
                    if isinstance(step, Version):
                        del here[step.stamp]
                    else:
                        here = {at: sign for at, sign in here.items() if not (step.is_null and sign in "nm")}
                        here[number] = signs([step])
                ours = "".join(here.values())
                self.assertLessEqual(kept, set(ours), seed)
            self.assertEqual(ours, theirs, seed)

    def test_conflicts(self):
        """What an application did in dfs stays, unless the source is to win."""
        self.assertEqual(steps("ab", "aW"), "it was written in dfs")
        self.assertEqual(steps("a", "a-"), "it was deleted in dfs")
        self.assertEqual(steps("n", "", "n"), "it was imported, and then deleted or renamed in dfs")
        self.assertEqual(steps("a", "a", import_id=8), "it was written in dfs")
        self.assertEqual(steps("ab", "aW", force=True), ("b", "W", ""))
        self.assertEqual(plan("", "aW", force=True), Plan(is_own=True))

    def test_restored(self):
        """A marker that was erased here does not come back, but a later one does."""
        back = evolve(copy("a"), info=evolve(copy("a").info, restored_ms=ord("2")))
        self.assertEqual(steps("a1", [back], "a"), "it was restored in dfs")
        self.assertEqual(steps("a3", [back], "a"), ("3", "", ""))

    def test_copy_of_sync(self):
        """A file that `dfs sync` has copied is no conflict."""
        properties = with_receipt(Properties(), original("b").entry, "")
        synced = evolve(copy("W"), info=evolve(copy("W").info, properties=properties))
        self.assertEqual(steps("ab", [synced]), ("ab", "W", ""))

    def test_tags_and_locks(self):
        """They follow the source unless they were changed here.  A lock that has ended counts as none."""
        for changed in original("a", tags=(("k", "v"),)), original("a", lock=Lock(legal_hold=True)):
            self.assertEqual(len(plan([changed], "a").outdated), 1)
            self.assertIn("changed in dfs", steps([changed], [copy("a", is_amended=True)]))
        self.assertFalse(plan([original("a", lock=Lock(LockMode.COMPLIANCE, NOW))], "a").has_steps)
        self.assertIn("locked", steps("ab", [copy("b", lock=Lock(legal_hold=True))]))

    def test_expiry_here_first(self):
        """What a rule has deleted here is neither a conflict nor copied again."""
        files, older = ExpiryRule("b/", 1000), ExpiryRule("b/", 0, older_after_ms=1000, keep_older=1)
        expired = Plan(expired=1, dropped=(original("n"),))
        self.assertEqual(plan("n", "", "n", rules=(files,), has_versions=False), expired)
        self.assertEqual(steps("abc", "", rules=(older,)), ("bc", "", ""))
        self.assertEqual(steps("a", "a-", rules=(files,)), ("", "", ""))
        self.assertEqual(steps("a1", "a-", rules=(files,)), ("1", "-", ""))

    def test_rules_may_change(self):
        """What the survey took for expired is looked at again after the settings were made."""
        (totals := Totals()).add(plan("n", "", rules=(ExpiryRule("b/", 1000),), has_versions=False), Scheme(1, 0))
        self.assertEqual((totals.differing, totals.has_work), (0, True))

    def test_bucket_names(self):
        """A path or a list is refused before anything is planned."""
        for name in "", "media/2024", "one,two":
            self.assertRaises(UsageError, ImportOptions, "http://nas", (name,))

    def test_not_expired(self):
        """A rule that does not cover a version does not keep it from being copied."""
        rule = ExpiryRule("b/", 1000, older_after_ms=1000)
        others = {"enabled": False, "prefix": "b/x", "after_ms": NOW, "filter": ExpiryFilter(larger_than=1)}
        for name, value in others.items():
            self.assertEqual(steps("n", "", rules=(evolve(rule, **{name: value}),), has_versions=False)[0], "n")
        self.assertEqual(steps([original("a", lock=Lock(legal_hold=True)), "b"], "", rules=(rule,))[0], "ab")
