"""The leader's part in notifications: it keeps the targets, chooses the gateway that sends, and passes on tests."""

from __future__ import annotations

from collections.abc import Callable

from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.services import Services
from dfs.metaserver.tables import schema
from dfs.protocol import messages as m
from dfs.protocol.errors import PermissionDenied
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.security.logins import FIRST_USER_KEY

SENDER_SILENCE = 15.0
"""Seconds without a poll after which another gateway becomes the sender."""


class NotifyRequests:
    """:param leading: the present leadership; raises DFSError where there is none."""

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services, self._leading = services, leading
        self._sender = m.PollNotifications("", 0, ())
        self._polled_at = float("-inf")
        self._test = self._tested = 0

    async def change(self, peer: PeerInfo, request: m.ChangeNotifyTarget) -> m.Done:
        """A command runs on the gateway's machine, so being an admin of the files is not enough to add one."""
        self._leading()
        if request.target.is_command and not request.remove and not (peer.trusted or peer.key < FIRST_USER_KEY):
            raise PermissionDenied(
                "permission denied: a command runs on a server, so only the holder of the cluster's key may add one",
                "add a webhook instead, or log in with `dfs login --key-file FILE`",
            )
        return await self._services.database.propose(request, m.Done)

    async def get(self, request: m.GetNotifications) -> m.Notifications:
        self._leading()
        if request.test:  # numbered by time, so that a new leader does not repeat the number of a finished test
            self._test = max(self._test + 1, int(1000 * self._services.runtime.wall_time()))
        return await self._notifications()

    async def poll(self, request: m.PollNotifications) -> m.Notifications:
        """The first gateway that polls is the sender until it falls silent."""
        self._leading()
        if self._sender_name() in (None, request.gateway):
            self._sender, self._polled_at = request, self._services.seconds()
            if request.tested == self._test:
                self._tested = self._test
        return await self._notifications()

    def _sender_name(self) -> str | None:
        return self._sender.gateway if self._services.seconds() - self._polled_at < SENDER_SILENCE else None

    async def _notifications(self) -> m.Notifications:
        stored = await self._services.database.look(schema.NOTIFY_TARGETS.get)
        failures = {each.target: each.failure for each in self._sender.deliveries}
        deliveries = tuple(m.Delivery(each, failures.get(each, "")) for each in (stored.targets if stored else ()))
        return m.Notifications(deliveries, self._sender_name(), self._test, self._tested)
