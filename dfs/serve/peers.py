"""`dfs serve --peers`: automatic bootstrap of a cluster.  Machines that share a secret invite each other, and tell each
other where their members are.

A machine without disks of a cluster joins any peer that has some.  It makes a new cluster only if *all* peers say that
they have none, and its name sorts first.  Silence never counts, so a machine that returns empty cannot make a
second cluster.  Peers are counted by the names in their answers, because stale DNS may lead two host names to one.
That holds only while the list is complete, so a machine does not enter unless its own list names it.

The machines use the connections of servers, with the hash of the secret in the place of the cluster's key.  The two
are independent.  So either can be changed without the other, and two clusters never get one id.
"""

import hashlib
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from typing import NoReturn

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.internet.error import CannotListenError
from zope.interface import implementer

from dfs.client.admin.invitations import make_invitation
from dfs.client.api import connect
from dfs.client.logins import Login
from dfs.protocol.connecting import dial
from dfs.protocol.connecting.listen import ServerFactory
from dfs.protocol.errors import BadRequest, DFSError, Forbidden
from dfs.protocol.interfaces import IConnection, Identity, IService
from dfs.protocol.messages import AskPeer, PeerMember, PeerState
from dfs.protocol.security.keys import KeyRing
from dfs.protocol.values import Purpose, Role
from dfs.runtime.address import Address
from dfs.runtime.concurrency import cancellable, gather, pause
from dfs.runtime.disk_names import machine_of
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import Runtime
from dfs.serve.joining import InvitationRefused, join
from dfs.serve.machine import Machine
from dfs.serve.network import PEER_PORT

MIN_SECRET = 24  # characters
MAX_CONNECTIONS = 128
ASK_INTERVAL = 2.0
CONNECT_TIMEOUT = 3.0
CALL_TIMEOUT = 10.0
OTHER_LIST = "has other --peers: give all machines the same list"


def obstacle(own: PeerState, answers: Mapping[str, PeerState], silent: Mapping[str, DFSError]) -> str:
    """Return why a new machine must wait before it enters a cluster.  With "" it joins the cluster in the answers, or
    else makes one.  Pure.
    """
    for host, answer in answers.items():
        if answer.name == own.name and answer.start != own.start:
            return f"{host} is called {own.name} too: give each machine its own --name"

    names = {answer.name for answer in answers.values()}
    clusters = {answer.cluster: host for host, answer in answers.items() if answer.cluster}
    if clusters and own.name in names:  # there is a cluster to join, so silent peers do not matter
        return f"{' and '.join(clusters.values())} belong to different clusters" if len(clusters) > 1 else ""

    # A new cluster is made only if every peer says that it has none, and all have the same list.
    if silent:
        return "; ".join(error.message for error in silent.values())
    if len(names) < len(answers) or own.name not in names:
        return "--peers must name each machine once, this one too (with the Helm chart, set `replicas`)"
    for host, answer in answers.items():
        if answer.hosts != own.hosts:
            return f"{host} {OTHER_LIST}"
    return "" if own.name == min(names) else f"{min(names)} makes the cluster"


@implementer(IService)
class Peers:
    def __init__(self, machine: Machine, secret: bytes, runtime: Runtime, log: Callable[[str], None]) -> None:
        self._machine = machine
        self._runtime = runtime
        self._log = log
        self._start = runtime.entropy(16)
        self._identity = Identity(Role.META, machine.name, b"", b"", KeyRing(hashlib.sha256(secret).digest()))

    def listen(self) -> None:
        """Start to answer the peers, until the process ends.  Call it after the disks were looked for.  Raises
        CommandFailed.
        """
        machine = self._machine
        listener = ServerFactory(self._runtime, self._identity, self, max_connections=MAX_CONNECTIONS)
        if not machine.key:
            machine.first_disk()  # a machine whose disks are unmounted or unreadable must not say that it has none
        try:
            self._runtime.reactor.listenTCP(PEER_PORT, listener, interface=machine.interface)
        except CannotListenError as error:
            message = f"--peers needs port {PEER_PORT}: {error.socketError}"
            raise CommandFailed(message, "stop the program that has it") from None

    async def enter(self) -> None:
        """Wait until this new machine has joined the cluster of its peers, or has made it.  Raises CommandFailed."""
        logged = ""
        while reason := await self._try_to_enter():
            if reason != logged:
                self._log(f"waiting for the peers: {reason}")
            logged = reason
            await pause(self._runtime.reactor, ASK_INTERVAL)

    async def watch(self) -> None:
        """Keep the machine's ``peer_members`` and ``has_foreign_peer`` up to date, until this is cancelled."""
        machine = self._machine
        logged: list[str] = []
        while True:
            answers, silent = await self._ask_all()
            machine.peer_members = {
                member.name: member.address
                for each in answers.values()
                if each.cluster == machine.cluster and each.epoch >= machine.config.epoch and each.start != self._start
                for member in each.members
            }
            foreign = [host for host, each in answers.items() if each.cluster not in ("", machine.cluster)]
            machine.has_foreign_peer = bool(foreign)
            faults = [f"{host} belongs to another cluster: check its disks and --peers" for host in foreign]
            faults += [f"{host} {OTHER_LIST}" for host, each in answers.items() if each.hosts != self._state().hosts]
            faults += [error.message for error in silent.values() if isinstance(error, Forbidden)]
            for fault in faults:
                if fault not in logged:
                    self._log(f"the peer {fault}")
            logged = faults
            await pause(self._runtime.reactor, ASK_INTERVAL)

    async def _try_to_enter(self) -> str:
        """Try once to join the peers' cluster or to make it.  Returns why that has to be tried again, or ""."""
        answers, silent = await self._ask_all()
        if reason := obstacle(self._state(), answers, silent):
            return reason
        inviters = [host for host, answer in answers.items() if answer.cluster]
        if not inviters:
            self._machine.bootstrap()
        for host in inviters:
            try:
                if (answer := await self._ask(host, wants_invitation=True)).invitation:
                    await join(self._machine, Login.parse(answer.invitation), self._runtime, answer.disks)
                    return ""
                reason = f"the cluster of {host} has no leader"
            except (DFSError, InvitationRefused) as error:
                reason = f"the cluster of {host} cannot be joined: {error.message}"
        return reason

    async def _ask(self, host: str, wants_invitation: bool = False) -> PeerState:
        """Ask one peer for its state, and for an invitation if one is wanted.  Raises DFSError."""
        address = str(Address(host, PEER_PORT))
        dialing = dial.connect(self._runtime, address, self._identity, Purpose.CONTROL, timeout=CONNECT_TIMEOUT)
        try:
            with closing(await cancellable(dialing, lambda late: late.close())) as connection:
                answer = await cancellable(connection.call(AskPeer(wants_invitation), CALL_TIMEOUT))
        except Forbidden:
            raise Forbidden(f"{host} has another DFS_PEER_SECRET") from None
        assert isinstance(answer, PeerState)
        return answer

    async def _ask_all(self) -> tuple[dict[str, PeerState], dict[str, DFSError]]:
        """Ask all peers at once.  Returns the answers, and the errors of the other hosts, both by host."""

        async def one(host: str) -> tuple[str, PeerState | DFSError]:
            try:
                return host, await self._ask(host)
            except DFSError as error:
                return host, error

        outcomes = await gather(self._runtime.reactor, map(one, self._machine.options.peers))
        answers = {host: each for host, each in outcomes if isinstance(each, PeerState)}
        return answers, {host: each for host, each in outcomes if isinstance(each, DFSError)}

    def _state(self) -> PeerState:
        machine = self._machine
        own = [record for _, record in machine.in_use() if machine.has_current_member(record)]
        members = tuple(PeerMember(record.member, str(Address(machine.host, record.member_port))) for record in own)
        cluster = machine.cluster if machine.key else ""
        hosts = tuple(sorted(machine.options.peers))
        return PeerState(machine.name, self._start, cluster, machine.config.epoch, hosts, members)

    async def _answer(self, asker: str, request: AskPeer) -> object:
        answer = self._state()
        if request.wants_invitation and self._machine.in_use():
            admin = self._machine.login
            with suppress(DFSError):  # the peer tells that it got no invitation, and asks again
                async with connect(admin.meta, runtime=self._runtime, patience=CONNECT_TIMEOUT, login=admin) as client:
                    disks = tuple(node.name for node in await client.operator.nodes() if machine_of(node.name) == asker)
                    login = evolve(await make_invitation(client.users, self._runtime), meta=admin.meta)
                    answer = evolve(answer, invitation=login.line(), disks=disks)
        return answer

    # ---- IService

    def handle(self, connection: IConnection, request: object) -> Deferred[object]:
        """Answer a peer's request.  The table of messages lets AskPeer through only from those who have proven the
        secret.
        """
        if not isinstance(request, AskPeer):
            self._refuse()
        return Deferred.fromCoroutine(self._answer(connection.peer.name, request))

    def connected(self, connection: IConnection) -> None:
        """Nothing is kept of a connection."""

    def _refuse(self, *_: object) -> NoReturn:
        raise BadRequest(f"port {PEER_PORT} serves only `dfs serve --peers`", "name the port of a metadata server")

    disconnected = connected
    put_opened = get_opened = message_received = _refuse
