"""Posts the events of all buckets to their targets, from the feeds.

Nothing is queued here.  Each turn reads a target's position in one bucket from the cluster, posts what lies behind it,
and then stores how far it came.  So a sender may end at any moment, and the next one repeats at most that turn.

Each target has a loop and a thread of its own, so a dead one holds up no other.  Its buckets take turns, and one whose
event it refuses waits alone.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from typing import Protocol

from attrs import define
from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger

from dfs.client.base import BaseClient
from dfs.client.concurrency import pause
from dfs.client.errors import DFSError, HistoryGone
from dfs.client.event_rules import asks_for
from dfs.client.events.documents import Document, for_webhook
from dfs.client.watch import POLL, FileEvent, events_of
from dfs.protocol import messages as m
from dfs.runtime.errors import SettingError
from dfs.runtime.interfaces import Runtime

FIRST_PAUSE, LONGEST_PAUSE = 0.5, 30.0  # seconds between two attempts
TURN = 1.0  # seconds after which a turn posts nothing more

_log = Logger()


class Receiver(Protocol):
    """The connection to a target.  Its methods block."""

    def post(self, documents: Iterable[Document], seconds: float) -> tuple[int, str]:
        """Post one after the other, until one fails or so much time has passed.

        Returns how many were taken, and why the next one was not, or ""."""

    def close(self) -> None: ...


Connect = Callable[[m.NotifyTarget], Receiver]


@define
class _Bucket:
    """What is remembered of a bucket while events of it wait.

    :ivar last: the stamp and the name of the last event that was taken.  A position cannot say that within a step
        that changes many names.
    """

    last: tuple[int, str] = (0, "")
    failure: str = ""
    delay: float = 0.0
    not_before: float = 0.0


class Sender:
    """The loops of all targets.

    :param client: gives one with a gateway's rights.
    :param report: is told after each attempt why the target fails, or "".
    """

    def __init__(
        self,
        runtime: Runtime,
        client: Callable[[], Awaitable[BaseClient]],
        connect: Connect,
        report: Callable[[m.NotifyTarget, str], None],
    ) -> None:
        self._runtime, self._client, self._connect, self._report = runtime, client, connect, report
        self._loops: dict[m.NotifyTarget, tuple[_Loop, Deferred[None]]] = {}

    def serve(self, targets: Sequence[m.NotifyTarget]) -> None:
        """Send to these targets from now on, and to no others."""
        for target in [each for each in self._loops if each not in targets]:
            loop, running = self._loops.pop(target)
            loop.close()
            running.cancel()
        for target in targets:
            if target not in self._loops:
                loop = _Loop(self._runtime, target.name, self._connect(target))
                self._loops[target] = loop, Deferred.fromCoroutine(self._run(target, loop))

    async def _run(self, target: m.NotifyTarget, loop: _Loop) -> None:
        failure = ""
        with suppress(CancelledError):
            while not loop.is_closed:
                has_more, former = False, loop.attempts
                try:
                    has_more = await loop.round(await self._client())
                except (DFSError, SettingError):
                    """The cluster is away, which status reports.  The events wait there."""
                except CancelledError:
                    raise
                except Exception:  # noqa: BLE001 - one bad round must not end the target's events
                    _log.failure("sending events to {target} failed", target=target.name)
                    await pause(self._runtime.reactor, LONGEST_PAUSE)
                if loop.attempts != former or (failure and not loop.failure):
                    self._report(target, failure := loop.failure)
                await pause(self._runtime.reactor, 0.0 if has_more else POLL)


class _Loop:
    """The turns of one target."""

    def __init__(self, runtime: Runtime, name: str, receiver: Receiver) -> None:
        self._reactor, self._name, self._receiver = runtime.reactor, name, receiver
        self._lane = runtime.threads.lane(f"events-{name}")
        self._buckets: dict[str, _Bucket] = {}
        self.attempts, self.is_closed = 0, False

    @property
    def failure(self) -> str:
        return next((each.failure for each in self._buckets.values() if each.failure), "")

    def close(self) -> None:
        self.is_closed = True
        _ = self._lane.run(self._receiver.close).addErrback(lambda _: None)  # the threads may have stopped already
        _ = self._lane.stop()

    async def round(self, client: BaseClient) -> bool:
        """A turn for each bucket with new changes.  Returns whether more could be posted at once."""
        self._buckets = {each: self._buckets.get(each) or _Bucket() for each in await client.notify.backlog(self._name)}
        has_more = False
        for folder, bucket in self._buckets.items():
            if self._reactor.seconds() >= bucket.not_before:
                with suppress(HistoryGone):  # the feed was trimmed just now, and that has moved the position
                    has_more |= await self._turn(client, folder, bucket)
        return has_more

    async def _turn(self, client: BaseClient, folder: str, bucket: _Bucket) -> bool:
        rules, stored = await self._subscription(client, folder)
        if not rules:
            return False
        page = await client.history.changes(folder, stored, properties=True)
        if await self._subscription(client, folder) != (rules, stored):  # a new rule may ask for some of the page
            return True
        events = [each for each in events_of(page) if (each.stamp, each.name) > bucket.last]
        due = [(event, rule) for event in events if (rule := _rule_for(rules, event, page.offset))]
        documents = (for_webhook(event, rule.name) for event, rule in due)
        count, bucket.failure = await self._lane.run(self._receiver.post, documents, TURN) if due else (0, "")
        self.attempts += bool(due)
        if count:
            bucket.last, bucket.delay = (due[count - 1][0].stamp, due[count - 1][0].name), 0.0
        if bucket.failure:
            bucket.delay = min(max(2 * bucket.delay, FIRST_PAUSE), LONGEST_PAUSE)
            bucket.not_before = self._reactor.seconds() + bucket.delay
        reached = due[count][0].stamp - page.offset - 1 if count < len(due) else page.position
        if reached > stored:
            await client.notify.keep_position(folder, self._name, reached, page.offset)
        return not bucket.failure and (page.more or count < len(due))

    async def _subscription(self, client: BaseClient, folder: str) -> tuple[list[m.DatedRule], int]:
        """This target's rules in a folder, and its position."""
        found = await client.notify.subscriptions(folder)
        stored = next((each.stamp for each in found.positions if each.target == self._name), 0)
        return [each for each in found.rules if each.rule.target == self._name], stored


def _rule_for(rules: Iterable[m.DatedRule], event: FileEvent, offset: int) -> m.EventRule | None:
    """The first one that asks for the event.  A target gets an event once, however many do."""
    return next((each.rule for each in rules if each.covers(event.stamp - offset) and asks_for(each.rule, event)), None)
