"""The model of files that share stored bytes, explored to the end."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.test.models.extents import APPENDING, COMPOSING, EDITING, RETRYING, SCOPES, Rules, explore
from dfs.test.marks import slow


class ExtentsModelTests(SynchronousTestCase):
    """Each test but the first takes one rule away and wants to see the hole."""

    @slow
    def test_all_rules_keep_the_promise(self):
        """With every rule in force no order of uploads, copies, appends, edits, deletes and restores loses bytes that
        a file shows, or keeps bytes that nobody can reach."""
        explored = [explore(scope) for scope in SCOPES]
        self.assertEqual([(each.hole, each.road) for each in explored], [("", ())] * len(SCOPES))
        self.assertGreater(sum(each.states for each in explored), 10_000)

    def without(self, rule, scope, hole):
        self.assertIn(hole, explore(scope, evolve(Rules(), **{rule: False})).hole)

    def test_owner_is_checked(self):
        """A part that is stored after its upload was aborted would be kept for ever."""
        self.without("owner_is_checked", COMPOSING, "kept for nobody")

    def test_source_is_checked(self):
        """A copy of a file that was deleted since would show garbage."""
        self.without("source_is_checked", COMPOSING, "garbage")

    def test_rows_are_counted(self):
        """The end of a file would take the bytes of its copies along."""
        self.without("rows_are_counted", APPENDING, "garbage")

    def test_name_is_looked_at(self):
        """The end of a copy would take the bytes of the file along."""
        self.without("name_is_looked_at", COMPOSING, "garbage")

    def test_lists_are_counted(self):
        """The former version of a file would take the rows of the present one along."""
        self.without("lists_are_counted", APPENDING, "a file shows")

    def test_only_the_end_grows(self):
        """Two files that show one list would see each other's appended bytes."""
        self.without("only_the_end_grows", APPENDING, "a file shows")

    def test_copied_parts_count(self):
        """A part would lose its bytes with the file that it was copied from."""
        self.without("copied_parts_count", RETRYING, "garbage")

    def test_list_changes_owner(self):
        """An abort that comes late would destroy the completed file."""
        self.without("list_changes_owner", RETRYING, "a file shows")

    def test_branches_hold(self):
        """The former version of an edited file would take along the lists that the present one shares."""
        self.without("branches_hold", EDITING, "a file shows")

    def test_branches_let_go(self):
        """The lower lists of a tree would be kept for ever."""
        self.without("branches_let_go", EDITING, "kept for nobody")

    def test_trees_never_grow(self):
        """An append to a truncated file would show in the middle of its former version."""
        self.without("trees_never_grow", EDITING, "a file shows")
