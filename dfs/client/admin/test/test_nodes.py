"""What operators ask for, page after page."""

from typing import Any

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.admin import nodes as operating
from dfs.client.admin.nodes import Operator
from dfs.metaserver.apply import commands
from dfs.metaserver.apply.cluster import events as eventlog
from dfs.metaserver.test.bench import Bench
from dfs.protocol.messages import EventKind, EventPage, ListEvents


class EventTests(SynchronousTestCase):
    """Pages of ten."""

    def setUp(self) -> None:
        self.patch(operating, "PAGE_SIZE", 10)
        self.bench = Bench()
        context: Any = self  # it is asked, as a client's is
        self.operator = Operator(context)

    async def ask(self, request: ListEvents, answer: type[EventPage]) -> EventPage:
        return eventlog.page(self.bench.machine.store, request.after, request.limit)

    def told(self, after: int, limit: int) -> list[int]:
        async def collect() -> list[int]:
            return [event.sequence async for event in self.operator.events(after, limit)]

        return self.successResultOf(Deferred.fromCoroutine(collect()))

    def test_more_than_a_page(self) -> None:
        """The newest are as many as were asked for, oldest first, however many pages they take."""
        self.assertEqual(self.told(0, 25), [])
        for _ in range(35):
            self.bench.do(commands.NoteEvent(int(EventKind.COPIED), 0, 1, 2, ""))
        self.assertEqual(self.told(0, 3), [33, 34, 35])
        self.assertEqual(self.told(0, 25), list(range(11, 36)))
        self.assertEqual(self.told(0, 1000), list(range(2, 36)))
        self.assertEqual(self.told(4, 12), list(range(5, 17)))
