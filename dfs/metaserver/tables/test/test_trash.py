"""Listings of the trash."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands
from dfs.metaserver.tables.trash import list_trash
from dfs.metaserver.test.bench import Bench
from dfs.protocol.messages import DeleteFile, ListTrash, RestoreFile, Right, Rule, TrashOrder, User
from dfs.protocol.rights.evaluation import Principal

ADMIN = User("admin", admin=True)


class ListingTests(SynchronousTestCase):
    def setUp(self):
        """Forty deleted files, several in each millisecond, and one that was restored."""
        self.bench = bench = Bench()
        bench.nodes(3)
        bench.upgrade()
        bench.do(commands.SetTrashTime(60_000))
        self.names = [f"{'ab'[number % 2]}/{number * 7 % 31}" for number in range(40)]
        for number, name in enumerate([*self.names, "a/restored"]):
            bench.store_file(name)
            last = bench.do(DeleteFile(bench.operation(), name, None))
            bench.time_ms += 100 * (number % 9 == 0)
        bench.do(RestoreFile(bench.operation(), last.file_id, ""))

    def pages(self, limit, order, prefix="", user=ADMIN):
        pages = []
        while not pages or pages[-1].token:
            request = ListTrash(pages[-1].token if pages else b"", limit, order, prefix)
            pages.append(list_trash(self.bench.machine.store, request, Principal(user)))
        return pages

    def test_orders(self):
        """Each order shows every file once, with pages of any length and with a prefix."""
        orders = {TrashOrder.OLDEST: self.names, TrashOrder.NEWEST: self.names[::-1]}
        for order, names in (orders | {TrashOrder.BY_NAME: sorted(self.names)}).items():
            for limit, prefix in ((1, ""), (3, "b/"), (7, ""), (100, "a/1")):
                listed = [each.info.name for page in self.pages(limit, order, prefix) for each in page.files]
                self.assertEqual(listed, [name for name in names if name.startswith(prefix)])

    def test_token_shows_no_hidden_name(self):
        """A listing by name passes over what the user may not list."""
        pages = self.pages(2, TrashOrder.BY_NAME, user=User("anna", (Rule("b/", Right.ALL.value),)))
        self.assertEqual({page.token[:2] for page in pages}, {b"b/", b""})
