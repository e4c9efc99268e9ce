"""The leader's part in notifications: it keeps the targets, chooses the gateway that sends, and passes on tests
and the messages of admins.  It also passes the all-clears that the sender owes to the other gateways, and tells it
which buckets have events.

While there is no leader, any member names the targets and chooses the gateway that tells of the outage.
"""

from collections.abc import Callable

from attrs import evolve

from dfs.codec.record import record
from dfs.metaserver.access.user_keys import UserKeys, reseal_notify_targets
from dfs.metaserver.database import Cached
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.services import Services
from dfs.metaserver.tables import subscriptions
from dfs.protocol import messages as m
from dfs.protocol.errors import PermissionDenied
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.security.logins import FIRST_USER_KEY

SENDER_SILENCE = 15.0
"""Seconds without a poll after which another gateway becomes the sender."""

TEST_PATIENCE = 30.0
"""Seconds for which an unfinished test keeps one with another message waiting."""

UNKNOWN_FAILURE = "the next attempt will show why"
"""Stands for the reason of a failure after a restart.  The tables do not keep it, because it may quote a secret."""


@record
class _Sender:
    """A gateway that sends notifications or could do so, with its last poll."""

    poll: m.PollNotifications
    polled_at: float

    @property
    def has_sent(self) -> bool:
        """Whether this gateway has been sending.  It knows what was told, so it keeps its role under a new leader."""
        return bool(self.poll.deliveries)

    def delivery(self, target: m.NotifyTarget, has_failed: bool) -> m.Delivery:
        """The outcome of this gateway's last attempt to notify a target.

        :param has_failed: what the tables say.  It counts until the gateway reports on the target.
        """
        stored = m.Delivery(target, UNKNOWN_FAILURE if has_failed else "")
        return next((each for each in self.poll.deliveries if each.target == target), stored)


def _with_skipped(delivery: m.Delivery, progress: list[subscriptions.Progress], now_ms: int) -> m.Delivery:
    """Add to a delivery the last event that was skipped for its target.  The sender may still report that event as
    stuck.
    """
    skipped = [each.skipped for each in progress if each.target == delivery.target.name and each.skipped]
    recent = [each for each in skipped if each.is_recent(now_ms)]
    if not recent:
        return delivery
    is_stuck = all(each.last != delivery.stuck for each in recent)
    newest = max(recent, key=lambda each: each.at_ms)
    return evolve(delivery, stuck=delivery.stuck if is_stuck else None, skipped=newest.last)


class NotifyRequests:
    """
    Handles the targets of notifications, and chooses the gateway that sends.

    :param leading: the present leadership; raises DFSError where there is none.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._leading = leading
        self._sender = _Sender(m.PollNotifications("", 0, ()), float("-inf"))
        self._test = self._tested = 0
        self._message = ""  # of the last test
        self._test_began = float("-inf")
        self._progress = Cached(services.database, services.machine.feed_progress)
        self._keys = UserKeys(services)

    async def change(self, peer: PeerInfo, request: m.ChangeNotifyTarget) -> m.Done:
        """Add or remove a target of notifications.  A command runs on the gateway's machine, so adding one takes the
        cluster's key, and not just an admin.
        """
        leader = self._leading()
        if request.target.is_command and not request.remove and not (peer.trusted or peer.key < FIRST_USER_KEY):
            raise PermissionDenied(
                "permission denied: a command runs on a server, so only the holder of the cluster's key may add one",
                "add a webhook instead, or log in with `dfs login --key-file FILE`",
            )

        await reseal_notify_targets(leader)  # the rule finds a target by its sealed form, so all need the same key
        target = self._keys.seal_notify_target(evolve(request.target, sealed=b""))
        return await self._services.database.propose(evolve(request, target=target), m.Done)

    async def get(self, request: m.GetNotifications) -> m.Notifications:
        leader = self._leading()
        if request.test:
            self._begin_test(request.message)
        progress = await self._progress.read_stale()
        found = self._notifications()
        deliveries = tuple(_with_skipped(each, progress, leader.now_ms()) for each in found.deliveries)
        return evolve(found, deliveries=deliveries)

    def _begin_test(self, message: str) -> None:
        """Ask the sender for a test, unless that would replace another message which it has not sent yet."""
        now = self._services.seconds()
        is_unfinished = self._tested != self._test and now - self._test_began < TEST_PATIENCE
        if is_unfinished and message != self._message:
            return
        # It is numbered by time, so that a new leader does not repeat the number of a finished test.
        self._test = max(self._test + 1, int(1000 * self._services.runtime.wall_time()))
        self._message = message
        self._test_began = now

    async def change_events(self, request: m.SetEventRules | m.KeepPosition | m.KeepFeed) -> m.Done:
        self._leading()
        return await self._services.database.propose(request, m.Done)

    async def skip_event(self, request: m.SkipEvent) -> m.Done:
        """Record that an event was skipped.  The status names only the last such event, and the audit log keeps them
        all.
        """
        self._leading()
        return await self._services.database.propose(request, m.Done, request)

    async def subscriptions(self, request: m.GetSubscriptions) -> m.Subscriptions:
        self._leading()
        return await self._services.database.read(subscriptions.of_folder, request.folder)

    async def backlog(self, request: m.GetBacklog) -> m.Backlog:
        """List the buckets with events that wait for a target.  The sender asks twice a second, so the answer comes
        from a cache while the cluster is idle.
        """
        self._leading()
        found = await self._progress.read_stale()
        return m.Backlog(tuple(each.folder for each in found if each.target == request.target and each.waiting))

    async def poll(self, request: m.PollNotifications) -> m.Notifications:
        leader = self._leading()
        answer = await self._polled(request)
        if answer.sender == request.gateway and request.deliveries:
            failed = (each.target for each in request.deliveries if each.failure)
            leader.failed_targets = {target for target in failed if not target.name}
        return answer

    async def poll_without_leader(self, request: m.PollWithoutLeader) -> m.Notifications:
        return await self._polled(request.poll)

    async def _polled(self, poll: m.PollNotifications) -> m.Notifications:
        """Answer a gateway's poll, and elect the sender.  The first gateway that polls is the sender until it falls
        silent, or until one polls that has been sending while the first has not.
        """
        candidate = _Sender(poll, self._services.seconds())
        takes_over = candidate.has_sent and not self._sender.has_sent
        if self._sender_name() in (None, poll.gateway) or takes_over:
            self._sender = candidate
            if poll.tested == self._test:
                self._tested = self._test
        return self._notifications()

    def _sender_name(self) -> str | None:
        is_recent = self._services.seconds() - self._sender.polled_at < SENDER_SILENCE
        return self._sender.poll.gateway if is_recent else None

    def _notifications(self) -> m.Notifications:
        """List the targets with their deliveries, and name the sender."""
        accounts = self._services.machine.accounts
        deliveries = tuple(
            self._sender.delivery(self._keys.unseal_notify_target(stored), stored in accounts.failing_targets)
            for stored in accounts.notify_targets
        )
        owed = self._sender.poll.owed
        return m.Notifications(deliveries, self._sender_name(), self._test, self._tested, owed, self._message)
