"""The loop that polls the cluster for problems, and keeps a queue of notices for each target."""

from collections import deque
from collections.abc import Callable
from contextlib import suppress

from attrs import Factory, define
from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger

from dfs.client.errors import DFSError, Unavailable
from dfs.client.events.sender import Connect, Sender
from dfs.gateway.notify import delivery
from dfs.gateway.notify.all_clears import AllClearFile, from_shared, to_share
from dfs.gateway.notify.evidence import Evidence
from dfs.gateway.notify.notices import OUTAGE, Notice, Problems
from dfs.gateway.services import Services, within
from dfs.health import Health, Problem, ProblemKind, Tone
from dfs.health.words import sentence_of
from dfs.protocol import messages as m
from dfs.protocol.messages.audit import cut
from dfs.runtime.concurrency import pause
from dfs.runtime.errors import SettingError
from dfs.runtime.periodic import IDLE_TEMPO, until_next

POLL_INTERVAL = 2.0
IDLE_AFTER = 30.0  # seconds without any target, after which the leader is asked only each IDLE_INTERVAL
IDLE_INTERVAL = 2 * IDLE_TEMPO
POLL_TIMEOUT = 5.0
HEALTH_TIMEOUT = 10.0  # a slow leader is no outage
RETRY_AFTER = 30.0
HEARTBEAT_INTERVAL = 60.0
MAX_WAITING = 100
"""Notices that wait for one target; beyond that the oldest are dropped."""
TEST = Notice("test", "This is a test. Notices of problems will come this way.")
BEAT = Notice("test", "")
"""What waits for a heartbeat target while all is well.  Its fields are not sent."""

_log = Logger()


@define
class _Outbox:
    waiting: deque[Notice] = Factory(lambda: deque(maxlen=MAX_WAITING))
    failure: str = ""
    stuck: m.EventId | None = None
    not_before: float = 0.0
    is_sending: bool = False
    test: Notice | None = None  # a test or an admin's message, whose outcome somebody waits for


class Notifier:
    """Sends the notifications of one gateway.  Every gateway keeps the targets, but only the one that the leader names
    as the sender reports problems and the events of buckets.

    An outage may take the sender with it, so then the remaining members name a gateway that reports the outage alone.
    That gateway also reports its end.

    The others keep a copy of the all-clears that the sender owes.  They send from it only if they become the sender.

    :param deliver: blocks; see :func:`dfs.gateway.notify.delivery.deliver`.
    :param connect: gives the connection to a target of events.
    """

    def __init__(
        self,
        services: Services,
        all_clears: AllClearFile,
        deliver: Callable[[m.NotifyTarget, dict[str, str]], str] = delivery.deliver,
        connect: Connect = lambda target: delivery.Webhook(target.text, target.token),
    ) -> None:
        self._all_clears = all_clears
        self._services = services
        self._reactor = services.runtime.reactor
        self._deliver = deliver
        self._name = ""
        self._is_sender = self._reports_outage = self._has_heard_leader = False
        self._health: Health | None = None
        self._outboxes: dict[m.NotifyTarget, _Outbox] = {}
        self._problems = Problems()
        self._owed_by_sender: list[Notice] = []  # empty while this gateway is the sender
        self._test = 0
        self._had_target_at = self._reactor.seconds()
        self._events = Sender(services.runtime, services.client, connect, self._note_delivery)
        self._running: Deferred[None] | None = None

    def start(self, name: str) -> None:
        """Start polling.

        :param name: of this gateway.
        """
        self._name = name
        self._running = Deferred.fromCoroutine(self._run())

    def stop(self) -> None:
        running = self._running
        self._running = None
        self._outboxes = {}
        self._events.serve(())
        if running is not None:
            running.cancel()

    async def _run(self) -> None:
        with suppress(CancelledError):
            await pause(self._reactor, POLL_INTERVAL)
            owed = await self._all_clears.load(self._services.login.cluster, self._name)
            self._problems.inherit(owed)
            while self._running is not None:
                try:
                    await self._round()
                    await self._all_clears.save(self._owed())
                except CancelledError:
                    raise
                except Exception:  # noqa: BLE001 - one bad round must not end all notifications
                    _log.failure("looking for problems failed")
                await pause(self._reactor, self._until_next_round())

    def _until_next_round(self) -> float:
        now = self._reactor.seconds()
        if self._outboxes:
            self._had_target_at = now
        return until_next(now, IDLE_INTERVAL if now - self._had_target_at >= IDLE_AFTER else POLL_INTERVAL)

    async def _round(self) -> None:
        """Learn the targets and who sends, and then send what this gateway has to."""
        try:
            self._follow_leader(await within(self._services, POLL_TIMEOUT, self._poll_leader()))
        except DFSError, SettingError:  # no leader, which the health then shows
            self._follow_members(await self._poll_members())
        for target, outbox in self._outboxes.items():
            if target.name and outbox.test:
                self._begin_sending(target, outbox)

        for_notices = {target: outbox for target, outbox in self._outboxes.items() if not target.name}
        if for_notices and (self._reports_outage or self._is_sender or self._problems.owed()):
            await self._queue_notices(for_notices)

    async def _queue_notices(self, outboxes: dict[m.NotifyTarget, _Outbox]) -> None:
        """Read the cluster's health, queue the notices that are due, and start sending them."""
        problems, evidence = await self._read_health()
        now = self._reactor.seconds()
        own = [each for each in problems if (self._reports_outage if each.kind is OUTAGE else self._is_sender)]
        notices = self._problems.update(own, now, evidence)
        is_well = self._is_sender and evidence.is_well

        for target, outbox in outboxes.items():
            if target.is_heartbeat:
                outbox.waiting = deque([BEAT] if is_well else [])
            else:
                outbox.waiting.extend(notices)
            if outbox.test or (outbox.waiting and now >= outbox.not_before):
                self._begin_sending(target, outbox)

    def _begin_sending(self, target: m.NotifyTarget, outbox: _Outbox) -> None:
        if not outbox.is_sending:
            sending = Deferred.fromCoroutine(self._send(target, outbox))
            _ = sending.addErrback(lambda failure: _log.failure("a notice was not sent", failure))

    def _owed(self) -> list[Notice]:
        return [*self._problems.owed(), *self._owed_by_sender]

    def _poll(self, has_been_sending: bool) -> m.PollNotifications:
        deliveries = tuple(m.Delivery(target, each.failure, each.stuck) for target, each in self._outboxes.items())
        tested = 0 if any(outbox.test for outbox in self._outboxes.values()) else self._test
        return m.PollNotifications(self._name, tested, deliveries if has_been_sending else (), to_share(self._owed()))

    async def _poll_leader(self) -> m.Notifications:
        monitor = (await self._services.client()).monitor
        return await monitor.poll_notifications(self._poll(self._is_sender))

    async def _poll_members(self) -> list[m.Notifications]:
        poll = self._poll(self._is_sender or bool(self._problems.reported()))
        try:
            client = await within(self._services, POLL_TIMEOUT, self._services.client())
        except DFSError, SettingError:  # no member has answered since the gateway started
            return []
        return await client.monitor.poll_members(poll)

    def _follow_leader(self, answer: m.Notifications) -> None:
        was_sender = self._is_sender
        self._has_heard_leader = True
        self._is_sender = self._reports_outage = answer.sender == self._name
        if self._is_sender:
            self._problems.inherit(self._owed_by_sender)
        self._owed_by_sender = [] if self._is_sender else from_shared(answer.owed)
        self._set_targets(answer)
        if not was_sender:  # a target that failed before a restart or a takeover fails until it takes a notice
            for each in answer.deliveries:
                if not each.target.name:
                    self._outboxes[each.target].failure = each.failure
        self._events.serve([each for each in self._outboxes if each.name and self._is_sender and self._running])
        if not self._is_sender:
            self._problems.keep_only_outage()
            for outbox in self._outboxes.values():
                outbox.waiting = deque((each for each in outbox.waiting if each.kind == OUTAGE), MAX_WAITING)
                outbox.test = None
        elif answer.test and answer.test != self._test:
            self._test = answer.test
            notice = Notice("message", answer.message) if answer.message else TEST
            for target, outbox in self._outboxes.items():
                is_meant = target.gets_notices or not answer.message
                outbox.test = notice if is_meant and answer.tested != answer.test else None

    def _follow_members(self, answers: list[m.Notifications]) -> None:
        """Learn from the members who reports an outage.  The first member that answers chooses; if none does, every
        gateway reports it.
        """
        self._reports_outage = not answers or answers[0].sender == self._name
        if answers and not self._has_heard_leader:  # a member may lag, so a leader's list is the better one
            self._set_targets(max(answers, key=lambda answer: len(answer.deliveries)))

    def _set_targets(self, answer: m.Notifications) -> None:
        targets = [each.target for each in answer.deliveries]
        if all(target.name for target in targets):
            self._problems = Problems()
        self._outboxes = {target: self._outboxes.get(target) or self._new_outbox(target) for target in targets}

    def _new_outbox(self, target: m.NotifyTarget) -> _Outbox:
        return _Outbox(deque(() if target.name else self._problems.reported(), MAX_WAITING))

    async def _read_health(self) -> tuple[tuple[Problem, ...], Evidence]:
        """Fetch the cluster's problems, and the evidence on whether others have ended."""
        try:
            self._health = await within(self._services, HEALTH_TIMEOUT, self._services.health(counts=False))
        except Unavailable as error:
            health = await self._services.health_without_members(self._health, error.message)
            return health.problems, Evidence()
        except DFSError as error:  # the cluster answers, but has revoked the login, for example
            summary = f"The gateway {self._name} cannot watch the cluster."
            problem = Problem(ProblemKind.GATEWAY, self._name, Tone.DOUBT, summary, sentence_of(error.message))
            return (problem,), Evidence()
        return self._health.problems, Evidence(self._health, await self._gateways())

    async def _gateways(self) -> set[str]:
        """
        The names of the running gateways.  The leader is asked only if an all-clear depends on them.  A new leader
        misses no gateway that it never heard.
        """
        if any(each.kind == ProblemKind.GATEWAY and each.subject != self._name for each in self._problems.owed()):
            with suppress(DFSError):
                return {self._name, *await within(self._services, POLL_TIMEOUT, self._ask_gateways())}
        return {self._name}

    async def _ask_gateways(self) -> list[str]:
        return [each.name for each in await (await self._services.client()).monitor.gateways()]

    async def _send(self, target: m.NotifyTarget, outbox: _Outbox) -> None:
        """Send a target's queued notices in order, until one fails.  A test is tried once, and a message that
        fails joins the queue.
        """
        outbox.is_sending = True
        try:
            if (test := outbox.test) is not None:
                is_sent = await self._send_one(target, outbox, test)
                if outbox.test is test:  # unless another has taken its place meanwhile
                    outbox.test = None
                if not is_sent and test is not TEST:
                    outbox.waiting.append(test)
                    return
            while outbox.waiting and self._outboxes.get(target) is outbox:
                notice = outbox.waiting[0]
                if not await self._send_one(target, outbox, notice):
                    break
                if outbox.waiting and outbox.waiting[0] is notice:  # unless it was dropped meanwhile
                    outbox.waiting.popleft()
        finally:
            outbox.is_sending = False

    async def _send_one(self, target: m.NotifyTarget, outbox: _Outbox, notice: Notice) -> bool:
        runtime = self._services.runtime
        body = delivery.document(notice, self._services.login.cluster.hex(), self._name, runtime.wall_time())
        failure = await runtime.threads.run(self._deliver, target, body)
        self._note_failure(target, failure)
        if failure:
            outbox.not_before = self._reactor.seconds() + RETRY_AFTER
        elif target.is_heartbeat:
            outbox.not_before = self._reactor.seconds() + HEARTBEAT_INTERVAL
        return not failure

    def _note_delivery(self, attempt: m.Delivery) -> None:
        self._note_failure(attempt.target, attempt.failure)
        if outbox := self._outboxes.get(attempt.target):
            outbox.stuck = attempt.stuck

    def _note_failure(self, target: m.NotifyTarget, failure: str) -> None:
        """Keep the outcome of the last attempt for `dfs notify list`, and log a failure that is new."""
        failure = cut(failure, 500)
        if (outbox := self._outboxes.get(target)) and failure != outbox.failure:
            outbox.failure = failure
            if failure:
                _log.warn("{target} was not notified: {failure}", target=target.label, failure=failure)
