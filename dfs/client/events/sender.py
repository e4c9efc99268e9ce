"""Posts the events of all buckets to their targets, from the feeds.

Nothing is queued here.  Each turn reads a target's position in one bucket from the cluster, posts what lies behind it,
and then stores how far it came.  So a sender may end at any moment, and the next one repeats at most that turn.

Each target has a loop and a thread of its own, so a dead one holds up no other.  Its buckets take turns, and one whose
event it refuses waits alone.

An event is passed over only if the receiver blames it and has taken a later one.  A misconfigured proxy blames every
event, and must lose none.  So after MAX_REFUSALS tries the sender looks ahead: it posts the next events until one is
taken.  Those before that one get a last try.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import groupby
from typing import NamedTuple, Protocol

from attrs import define
from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger

from dfs.client.base import BaseClient
from dfs.client.errors import DFSError, HistoryGone
from dfs.client.event_rules import asks_for
from dfs.client.events.documents import Document, for_webhook
from dfs.client.watch import POLL_INTERVAL, FileEvent, events_of
from dfs.protocol import messages as m
from dfs.protocol.messages.audit import cut
from dfs.protocol.messages.notify import MAX_EVENT_NAME
from dfs.runtime.concurrency import pause
from dfs.runtime.errors import SettingError
from dfs.runtime.interfaces import Runtime

FIRST_BACKOFF = 0.5  # seconds between two attempts
MAX_BACKOFF = 30.0
TURN_SECONDS = 1.0  # seconds after which a turn posts nothing more
MAX_REFUSALS = 5  # of one event
MAX_SKIPS_IN_A_ROW = 20  # so far the sender looks ahead

_log = Logger()


class Posted(NamedTuple):
    """The outcome of posting events: how many the receiver took, and why it did not take the next one, or "".

    :ivar blames_event: the answer says that this very event is wrong, so another try would not help.
    """

    taken: int
    failure: str = ""
    blames_event: bool = False


class Receiver(Protocol):
    """The connection to a target.  Its methods block."""

    def post(self, documents: Iterable[Document], seconds: float) -> Posted:
        """Post the documents one after the other, until one fails or ``seconds`` have passed."""

    def close(self) -> None: ...


type Connect = Callable[[m.NotifyTarget], Receiver]


class _Due(NamedTuple):
    """An event that is to be sent, with the rule that matches it.  ``order`` is as in an EventId."""

    order: tuple[int, int]
    event: FileEvent
    rule: m.EventRule


@define
class _Bucket:
    """The delivery state of one bucket for one target, while events of it wait.

    :ivar last: the order of the last event that was taken.  A position cannot say that within a step that changes many
        names.
    :ivar stuck: the event whose last attempt ended with ``failure``.
    :ivar refusals: how many answers have blamed that event.
    :ivar taken_ahead: the order of an event that was taken while earlier ones were refused.
    """

    last: tuple[int, int] = (0, 0)
    failure: str = ""
    stuck: m.EventId | None = None
    refusals: int = 0
    taken_ahead: tuple[int, int] = (0, 0)
    delay: float = 0.0
    not_before: float = 0.0

    def note(self, due: Sequence[_Due], posted: Posted, now: float) -> None:
        """Record the outcome of an attempt to post these events, and the backoff until the next attempt."""
        if posted.taken:
            self.last = due[posted.taken - 1].order
        self.failure = posted.failure

        stuck = None
        if posted.failure:
            failed = due[posted.taken]
            stuck = m.EventId(*failed.order, cut(failed.event.name, MAX_EVENT_NAME))
        if stuck != self.stuck:
            self.stuck = stuck
            self.refusals = 0
            self.delay = 0.0

        if posted.blames_event:
            self.refusals += 1
            if self.refusals == 1:  # the target is back, so the pauses of an outage are over
                self.delay = 0.0
        if posted.failure:
            self.delay = min(max(2 * self.delay, FIRST_BACKOFF), MAX_BACKOFF)
            self.not_before = now + self.delay


class Sender:
    """Runs one delivery loop for each notification target.

    :param client: gives one with a gateway's rights.
    :param report: is called with the outcome of each attempt.
    """

    def __init__(
        self,
        runtime: Runtime,
        client: Callable[[], Awaitable[BaseClient]],
        connect: Connect,
        report: Callable[[m.Delivery], None],
    ) -> None:
        self._runtime = runtime
        self._client = client
        self._connect = connect
        self._report = report
        self._loops: dict[m.NotifyTarget, tuple[_Loop, Deferred[None]]] = {}

    def serve(self, targets: Sequence[m.NotifyTarget]) -> None:
        """Send to these targets from now on, and to no others."""
        for target in [each for each in self._loops if each not in targets]:
            loop, running = self._loops.pop(target)
            loop.close()
            running.cancel()
        for target in targets:
            if target not in self._loops:
                loop = _Loop(self._runtime, target, self._connect(target))
                self._loops[target] = loop, Deferred.fromCoroutine(self._run(target, loop))

    async def _run(self, target: m.NotifyTarget, loop: _Loop) -> None:
        reported = m.Delivery(target)
        with suppress(CancelledError):
            while not loop.is_closed:
                has_more = False
                former = loop.attempts
                try:
                    has_more = await loop.round(await self._client())
                except DFSError, SettingError:
                    """The cluster is away, which status reports.  The events wait there."""
                except CancelledError:
                    raise
                except Exception:  # noqa: BLE001 - one bad round must not end the target's events
                    _log.failure("sending events to {target} failed", target=target.name)
                    await pause(self._runtime.reactor, MAX_BACKOFF)
                if loop.attempts != former or loop.delivery != reported:
                    reported = loop.delivery
                    self._report(reported)
                await pause(self._runtime.reactor, 0.0 if has_more else POLL_INTERVAL)


class _Loop:
    """Delivers the events of all buckets to one target.  The buckets take turns."""

    def __init__(self, runtime: Runtime, target: m.NotifyTarget, receiver: Receiver) -> None:
        self._reactor = runtime.reactor
        self._target = target
        self._name = target.name
        self._receiver = receiver
        self._executor = runtime.threads.serial_executor(f"events-{target.name}")
        self._buckets: dict[str, _Bucket] = {}
        self.attempts = 0
        self.is_closed = False

    @property
    def delivery(self) -> m.Delivery:
        """The target's delivery status: the failure of the first bucket that has one, or no failure."""
        failed = (m.Delivery(self._target, each.failure, each.stuck) for each in self._buckets.values() if each.failure)
        return next(failed, m.Delivery(self._target))

    def close(self) -> None:
        self.is_closed = True
        _ = self._executor.run(self._receiver.close).addErrback(lambda _: None)  # the threads may have stopped already
        _ = self._executor.stop()

    async def round(self, client: BaseClient) -> bool:
        """Give each bucket with new changes one turn to post its events.  Returns whether more could be posted at
        once."""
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
        page = await client.history.changes(folder, stored.stamp, properties=True)
        if await self._subscription(client, folder) != (rules, stored):  # a new rule may ask for some of the page
            return True

        done = max(bucket.last, stored.skipped.last.order) if stored.skipped else bucket.last
        due = [each for each in _due_in(page, rules) if each.order > done and each.order != bucket.taken_ahead]
        posted = await self._post(due) if due else Posted(0)
        bucket.note(due, posted, self._reactor.seconds())

        has_rest = posted.taken < len(due)
        reached = due[posted.taken].event.stamp - page.offset - 1 if has_rest else page.position
        if reached > stored.stamp:
            await client.notify.keep_position(folder, self._name, reached, page.offset)

        if posted.blames_event and due[posted.taken].order < bucket.taken_ahead:
            await self._skip(client, bucket)
            return True
        if posted.blames_event and bucket.refusals >= MAX_REFUSALS:
            later = due[posted.taken + 1 :]
            while page.more and len(later) < MAX_SKIPS_IN_A_ROW:
                page = await client.history.changes(folder, page.position, properties=True)
                later += _due_in(page, rules)
            return await self._look_ahead(bucket, later[:MAX_SKIPS_IN_A_ROW])
        return not posted.failure and (page.more or has_rest)

    async def _post(self, due: Sequence[_Due]) -> Posted:
        documents = (for_webhook(each.event, each.rule.name) for each in due)
        posted: Posted = await self._executor.run(self._receiver.post, documents, TURN_SECONDS)
        self.attempts += 1
        return posted

    async def _look_ahead(self, bucket: _Bucket, later: Sequence[_Due]) -> bool:
        """Post the events behind the stuck one, for as long as the receiver rejects each as wrong.  Returns whether it
        took one.
        """
        for each in later:
            posted = await self._post([each])
            if posted.taken:
                bucket.taken_ahead = each.order
                bucket.not_before = 0.0
                return True
            if not posted.blames_event:
                break
        return False

    async def _skip(self, client: BaseClient, bucket: _Bucket) -> None:
        """Skip the stuck event.  It is tried again if the cluster cannot record the skip, so no loss goes
        unreported."""
        assert bucket.stuck is not None
        await client.notify.skip(self._name, bucket.stuck)
        bucket.not_before = 0.0
        _log.warn(
            "passed over the event of {name!r} for the target {target}: {failure}",
            name=bucket.stuck.name,
            target=self._name,
            failure=bucket.failure,
        )

    async def _subscription(self, client: BaseClient, folder: str) -> tuple[list[m.DatedRule], m.FeedPosition]:
        """This target's notification rules in a folder, and its position in the folder's feed."""
        found = await client.notify.subscriptions(folder)
        stored = next((each for each in found.positions if each.target == self._name), m.FeedPosition(self._name, 0))
        return [each for each in found.rules if each.rule.target == self._name], stored


def _due_in(page: m.ChangePage, rules: Sequence[m.DatedRule]) -> Iterator[_Due]:
    """Yield the events of a feed page that a rule matches.  A page has all changes of a stamp, so their order is
    stable.
    """
    for stamp, events in groupby(events_of(page), lambda event: event.stamp):
        for place, event in enumerate(events):
            if rule := _rule_for(rules, event, page.offset):
                yield _Due((stamp, place), event, rule)


def _rule_for(rules: Iterable[m.DatedRule], event: FileEvent, offset: int) -> m.EventRule | None:
    """The first rule that matches the event, or None.  A target gets an event once, however many rules match."""
    return next((each.rule for each in rules if each.covers(event.stamp - offset) and asks_for(each.rule, event)), None)
