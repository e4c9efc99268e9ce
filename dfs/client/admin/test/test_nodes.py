"""What operators ask for, page after page."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.admin import nodes as operating
from dfs.client.admin.nodes import Operator
from dfs.metaserver.apply import commands
from dfs.metaserver.apply.cluster import events as eventlog
from dfs.metaserver.test.bench import Bench
from dfs.protocol.levels import LEVEL
from dfs.protocol.messages import EventKind, EventPage, ListEvents
from dfs.protocol.messages.table import for_level


class EventTests(SynchronousTestCase):
    """Pages of ten."""

    def setUp(self) -> None:
        self.patch(operating, "PAGE_SIZE", 10)
        self.bench = Bench()
        context: Any = self  # it is asked, as a client's is
        self.operator = Operator(context)
        self.level = LEVEL
        self.runtime = SimpleNamespace(wall_time=lambda: 1_800_000_000.0)

    async def cluster_time_ms(self) -> int:
        return self.bench.machine.head.time_ms + 5000

    async def ask(self, request: ListEvents, answer: type[EventPage]) -> EventPage:
        page: Any = for_level(eventlog.page(self.bench.machine.store, request.after, request.limit), self.level)
        return page

    def told(self, after: int, limit: int) -> list[int]:
        async def collect() -> list[int]:
            return [event.sequence async for event in self.operator.events(after, limit)]

        return self.successResultOf(Deferred.fromCoroutine(collect()))

    def test_leader_without_wall_times(self) -> None:
        """The times of a leader of 0.5.0 are counted back from now."""
        self.level = 7
        self.bench.do(commands.NoteEvent(int(EventKind.COPIED), 0, 1, 2, ""))

        async def first() -> int:
            return (await anext(self.operator.events())).wall_ms

        self.assertEqual(self.successResultOf(Deferred.fromCoroutine(first())), 1_799_999_995_000)

    def test_more_than_a_page(self) -> None:
        """The newest are as many as were asked for, oldest first, however many pages they take."""
        self.assertEqual(self.told(0, 25), [])
        for _ in range(35):
            self.bench.do(commands.NoteEvent(int(EventKind.COPIED), 0, 1, 2, ""))
        self.assertEqual(self.told(0, 3), [33, 34, 35])
        self.assertEqual(self.told(0, 25), list(range(11, 36)))
        self.assertEqual(self.told(0, 1000), list(range(2, 36)))
        self.assertEqual(self.told(4, 12), list(range(5, 17)))
