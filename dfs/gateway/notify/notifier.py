"""The loop that looks for problems and keeps a queue of notices for each target."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import suppress

from attrs import Factory, define
from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger

from dfs.client.admin.notify import label
from dfs.client.concurrency import pause
from dfs.client.errors import DFSError, Unavailable
from dfs.gateway.console.call import within
from dfs.gateway.notify import delivery
from dfs.gateway.notify.notices import Notice, Problems
from dfs.gateway.services import Services
from dfs.protocol import messages as m
from dfs.runtime.errors import SettingError

INTERVAL = 2.0
WAIT = 5.0
RETRY = 30.0
MAX_WAITING = 100
"""Notices that wait for one target; beyond that the oldest are dropped."""
TEST = Notice("test", "This is a test. Notices of problems will come this way.")
AWAY = "no metadata server answers, so no file can be read or stored"

_log = Logger()


@define
class _Outbox:
    waiting: deque[Notice] = Factory(lambda: deque(maxlen=MAX_WAITING))
    failure: str = ""
    not_before: float = 0.0
    is_sending: bool = False
    wants_test: bool = False


class Notifier:
    """While no leader answers, it keeps the targets and the role that it had last.

    :param deliver: blocks; see :func:`dfs.gateway.notify.delivery.deliver`.
    """

    def __init__(
        self, services: Services, deliver: Callable[[m.NotifyTarget, dict[str, str]], str] = delivery.deliver
    ) -> None:
        self._services, self._reactor, self._deliver = services, services.runtime.reactor, deliver
        self._name = self._cluster = ""
        self._outboxes: dict[m.NotifyTarget, _Outbox] = {}
        self._problems = Problems()
        self._test = 0
        self._running: Deferred[None] | None = None

    def start(self, name: str) -> None:
        """:param name: of this gateway."""
        self._name, self._running = name, Deferred.fromCoroutine(self._run())

    def stop(self) -> None:
        running, self._running, self._outboxes = self._running, None, {}
        if running is not None:
            running.cancel()

    async def _run(self) -> None:
        with suppress(CancelledError):
            await pause(self._reactor, INTERVAL)
            while self._running is not None:
                try:
                    await self._round()
                except CancelledError:
                    raise
                except Exception:  # noqa: BLE001 - one bad round must not end all notifications
                    _log.failure("looking for problems failed")
                await pause(self._reactor, INTERVAL)

    async def _round(self) -> None:
        with suppress(DFSError, SettingError):  # no leader, which the look below reports, or one of an older version
            self._follow(await within(self._services, WAIT, self._poll()))
        if not self._outboxes:
            return
        try:
            sentences, is_complete = await within(self._services, WAIT, self._look())
        except DFSError as error:
            sentences, is_complete = [AWAY if isinstance(error, Unavailable) else error.message], False
        notices = self._problems.look(sentences, self._reactor.seconds(), is_complete)
        for target, outbox in self._outboxes.items():
            outbox.waiting.extend(notices)
            is_due = outbox.wants_test or (outbox.waiting and self._reactor.seconds() >= outbox.not_before)
            if is_due and not outbox.is_sending:
                sending = Deferred.fromCoroutine(self._send(target, outbox))
                _ = sending.addErrback(lambda failure: _log.failure("a notice was not sent", failure))

    async def _poll(self) -> m.Notifications:
        deliveries = tuple(m.Delivery(target, outbox.failure) for target, outbox in self._outboxes.items())
        tested = 0 if any(outbox.wants_test for outbox in self._outboxes.values()) else self._test
        monitor = (await self._services.client()).monitor
        return await monitor.poll_notifications(m.PollNotifications(self._name, tested, deliveries))

    def _follow(self, answer: m.Notifications) -> None:
        targets = [each.target for each in answer.deliveries] if answer.sender == self._name else []
        if not targets:
            self._problems = Problems()
        self._outboxes = {target: self._outboxes.get(target) or self._new_outbox() for target in targets}
        if answer.test and answer.test != self._test:
            self._test = answer.test
            for outbox in self._outboxes.values():
                outbox.wants_test = answer.tested != answer.test

    def _new_outbox(self) -> _Outbox:
        return _Outbox(deque(self._problems.told(), MAX_WAITING))

    async def _look(self) -> tuple[list[str], bool]:
        health = await (await self._services.client()).monitor.health(counts=False)
        self._cluster = health.cluster_id
        return [problem.summary for problem in health.problems], health.is_complete

    async def _send(self, target: m.NotifyTarget, outbox: _Outbox) -> None:
        """In order, until one fails.  A test is tried once."""
        outbox.is_sending = True
        try:
            if outbox.wants_test:
                await self._send_one(target, outbox, TEST)
                outbox.wants_test = False
            while outbox.waiting and self._outboxes.get(target) is outbox:
                notice = outbox.waiting[0]
                if not await self._send_one(target, outbox, notice):
                    break
                if outbox.waiting[0] is notice:  # unless newer ones pushed it out meanwhile
                    outbox.waiting.popleft()
        finally:
            outbox.is_sending = False

    async def _send_one(self, target: m.NotifyTarget, outbox: _Outbox, notice: Notice) -> bool:
        runtime = self._services.runtime
        body = delivery.document(notice, self._cluster, self._name, runtime.wall_time())
        failure = await runtime.threads.run(self._deliver, target, body)
        outbox.failure = failure.encode(errors="replace")[:500].decode(errors="ignore")
        if failure:
            outbox.not_before = self._reactor.seconds() + RETRY
            _log.warn("{target} was not notified: {failure}", target=label(target), failure=failure)
        return not failure
