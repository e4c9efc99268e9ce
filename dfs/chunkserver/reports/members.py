"""Keeps a connection and a reporter for every metadata server, as members are added and removed.

The first addresses are those of the settings.  Every few seconds the leader is asked who the members are: a new member
gets a connection and a reporter, a removed one loses them.  A member that is connected already, under another address,
is not connected twice.
"""

from collections.abc import Callable
from functools import partial

from attrs import evolve, frozen
from twisted.internet.defer import Deferred
from twisted.logger import Logger

from dfs.chunkserver.reports.heartbeat import NodeStatus, Reporter
from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.connecting.link import Link
from dfs.protocol.errors import DFSError, Forbidden, WrongCluster
from dfs.protocol.interfaces import Identity
from dfs.protocol.messages import GetMembers, MemberInfo, Members, ReportStopping
from dfs.protocol.values import Purpose
from dfs.runtime.periodic import Ticker
from dfs.runtime.supervisor import ExitCause

_log = Logger()

TICK_INTERVAL = 1.0

MEMBERS_INTERVAL = 5
"""Seconds between questions who the members are.  An unanswered question is repeated each second, because members are
often replaced just when there is no leader."""

CALL_TIMEOUT = 2.0
SIGN_OFF_TIMEOUT = 1.0


@frozen(eq=False)
class _Contact:
    """The link to one metadata server, and the reporter that uses it."""

    link: Link
    reporter: Reporter


class Reporters:
    """
    Runs one Reporter for each metadata server.

    :param addresses: the metadata servers as the flags name them.
    :param leader: whom to ask who the members are.
    :param refused: called with a message and the cause when metadata refuses this server for good.
    """

    def __init__(
        self,
        status: NodeStatus,
        identity: Identity,
        addresses: tuple[str, ...],
        leader: LeaderCaller,
        refused: Callable[[str, ExitCause], None],
    ) -> None:
        self._status = status
        self._identity = identity
        self._leader = leader
        self._on_refusal = refused
        self._given = addresses
        self._contacts: dict[str, _Contact] = {}
        self._names: dict[str, str] = {}  # who was found at an address
        self._refusing: set[str] = set()  # metadata servers that turned us away
        self._started = False
        self._ticks = 0
        self._asking: Deferred[None] | None = None
        self._ticker = Ticker(status.runtime.reactor, TICK_INTERVAL, self._tick, f"members for {identity.name}")
        for address in addresses:
            self._add(address)

    def start(self) -> None:
        """Start the heartbeats to all metadata servers."""
        self._started = True
        for contact in self._contacts.values():
            contact.reporter.start()
        self._ticker.start()

    def stop(self) -> None:
        """Stop all heartbeats, and close the links."""
        self._ticker.stop()
        if self._asking is not None:
            self._asking.cancel()
        for contact in self._contacts.values():
            contact.reporter.stop()
            contact.link.stopService()

    async def sign_off(self) -> None:
        """Stop the heartbeats, and tell the leader that this server stops, so that clients are sent elsewhere.

        Without a known leader nothing is waited for.  The cluster then notices the silence, as after a crash.
        """
        status = self._status
        has_leader = any(contact.reporter.leads for contact in self._contacts.values())
        self.stop()
        if not has_leader:
            return
        report = ReportStopping(status.number, status.who.incarnation, status.who.boot)
        try:
            await self._leader.call(report, SIGN_OFF_TIMEOUT, SIGN_OFF_TIMEOUT)
        except DFSError as error:  # the stop goes on, and the leader notices the silence
            _log.info("the leader was not told of this stop: {error}", error=error)

    def kick(self) -> None:
        """Send a heartbeat to the leader at once, or to all metadata servers if no leader is known."""
        reporters = [contact.reporter for contact in self._contacts.values()]
        for reporter in [reporter for reporter in reporters if reporter.leads] or reporters:
            reporter.kick()

    def introduce(self, founding: bytes) -> None:
        """Send this founding id, which identifies the cluster, in the handshake of every new connection."""
        self._identity = evolve(self._identity, founding=founding)
        for contact in self._contacts.values():
            contact.link.identity = self._identity

    # ---- who they are

    def _tick(self, _ticks: int) -> None:
        """Ask the leader for the list of metadata servers.  A server that stays unregistered asks too, because its
        flags may name only followers.
        """
        self._ticks += 1
        if self._asking is None and (self._status.number or self._ticks > MEMBERS_INTERVAL):
            asking = self._leader.call(GetMembers(True), CALL_TIMEOUT, CALL_TIMEOUT).addCallbacks(
                self._members_received, self._members_unknown
            )
            self._asking = asking
            asking.addBoth(self._asked)  # type: ignore[unused-awaitable]

    def _asked(self, _: object) -> None:
        self._asking = None

    def _members_unknown(self, failure: object) -> None:
        """Keep the known members if no leader has listed them, and ask again at the next tick."""
        self._ticker.rest(1)

    def _members_received(self, answer: object) -> None:
        assert isinstance(answer, Members)  # nothing else answers this request
        self._ticker.rest(MEMBERS_INTERVAL)
        self.follow(answer.members)

    def follow(self, members: tuple[MemberInfo, ...]) -> None:
        """Start and stop reporters to match the leader's list of all metadata servers."""
        connected = []
        for address, contact in self._contacts.items():
            if contact.link.connection is not None:
                self._names[address] = contact.link.connection.peer.name
                connected.append(address)

        reached = {self._names[address] for address in connected}
        for member in members:
            if member.address and member.name not in reached and member.address not in self._contacts:
                _log.info("{name} at {address} is a new metadata server", name=member.name, address=member.address)
                self._add(member.address)

        # An address that the leader does not list stays while its member is not connected at a listed one.
        listed = {member.address for member in members}
        reached_as_listed = {self._names[address] for address in connected if address in listed}
        still_needed = {member.name for member in members} - reached_as_listed
        for address in [each for each in self._contacts if each not in listed]:
            name = self._names.get(address)
            is_kept = address in self._given if name is None else name in still_needed
            if not is_kept:
                _log.info("{address} is no longer a metadata server", address=address)
                self._drop(address)

    def _add(self, address: str) -> None:
        runtime = self._status.runtime
        clock = self._status.clock
        link = Link(
            runtime,
            address,
            self._identity,
            Purpose.CONTROL,
            refused=partial(self._turned_away, address),
            cluster_time=lambda: clock.now_ms(runtime.reactor.seconds()),
        )
        link.startService()
        self._contacts[address] = contact = _Contact(link, Reporter(self._status, link, self._refused, self.kick))
        if self._started:
            contact.reporter.start()

    def _drop(self, address: str) -> None:
        contact = self._contacts.pop(address)
        self._names.pop(address, None)
        contact.reporter.stop()
        contact.link.stopService()

    def _refused(self, message: str, cause: ExitCause = ExitCause.OTHER) -> None:
        self._ticker.stop()
        self._on_refusal(message, cause)

    def _turned_away(self, address: str, error: DFSError) -> None:
        """Handle a metadata server that refuses the connection.  If all do and none ever accepted us, key or addresses
        are wrong.  If this server was registered before, metadata has changed: it waits until metadata is repaired or
        rebuilt.
        """
        if isinstance(error, Forbidden | WrongCluster):
            self._refusing.add(address)
        served = self._status.number or self._status.founding.known
        if not served and self._refusing.issuperset(self._given):
            self._refused(f"{error.message}; check --meta, and with twistd --key-file")
