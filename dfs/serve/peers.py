"""`dfs serve --peers`: machines that share a secret invite each other, and tell each other where their members are.

A machine without disks of a cluster joins any peer that has some.  It makes a new cluster only if *all* peers say that
they have none, and its name sorts first.  Silence never counts, so a machine that returns empty cannot make a
second cluster.  Peers are counted by the names in their answers, because stale DNS may lead two host names to one.

The secret is not the cluster's key.  So either can be changed without the other, and two clusters never get one id.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from attrs import asdict, evolve, field, fields_dict, frozen
from twisted.internet.error import CannotListenError

from dfs.client.admin.invitations import make_invitation
from dfs.client.api import connect
from dfs.client.concurrency import gather, pause
from dfs.client.errors import DFSError
from dfs.client.logins import Login
from dfs.runtime.address import Address
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import Runtime
from dfs.serve import peer_protocol
from dfs.serve.joining import InvitationRefused, join
from dfs.serve.machine import Machine
from dfs.serve.network import PEER_PORT
from dfs.serve.peer_protocol import Listener, NoAnswer, Seal

MAX_PEERS = 32
MIN_SECRET = 24  # characters
INTERVAL = 2.0
PATIENCE = 3.0
STATE, INVITE = b"state", b"invite"


@frozen
class Answer:
    """What a machine says of itself, as JSON.  Unknown fields are left out, so later releases may add some.

    :ivar start: drawn at each start.  By it a machine knows its own answer.
    :ivar cluster: the id in hex, "" while it has none.
    :ivar members: the addresses of those on its disks, by name.
    :ivar invitation: a login, if one was asked for and the cluster has a leader.
    :ivar disks: the names of all the cluster's disks; only with an invitation.
    """

    name: str
    start: str
    cluster: str = ""
    epoch: int = 0
    members: Mapping[str, str] = field(factory=dict)
    invitation: str = field(default="", repr=False)
    disks: Sequence[str] = ()


def obstacle(own: Answer, answers: Mapping[str, Answer], silent: Mapping[str, str]) -> str:
    """Why a new machine must wait.  If that is "", it joins the cluster in the answers, or else makes one.  Pure."""
    for host, answer in answers.items():
        if answer.name == own.name and answer.start != own.start:
            return f"{host} is called {own.name} too: give each machine its own --name"
    if clusters := {answer.cluster: host for host, answer in answers.items() if answer.cluster}:
        return f"{' and '.join(clusters.values())} belong to different clusters" if len(clusters) > 1 else ""
    if silent:
        return "; ".join(f"{host} {reason}" for host, reason in silent.items())
    names = {answer.name for answer in answers.values()}
    if len(names) < len(answers) or own.name not in names:
        return "--peers must name each machine once, this one too"
    return "" if own.name == min(names) else f"{min(names)} makes the cluster"


class Peers:
    def __init__(self, machine: Machine, secret: bytes, runtime: Runtime, tell: Callable[[str], None]) -> None:
        self._machine, self._runtime, self._tell = machine, runtime, tell
        self._seal, self._start = Seal(secret, runtime.entropy), runtime.entropy(8).hex()

    def listen(self) -> None:
        """Answer until the process ends.  Call it after the disks were looked for.  Raises CommandFailed."""
        machine, listener = self._machine, Listener(self._runtime, self._seal, self._answer)
        if not machine.key:
            machine.first_disk()  # a machine whose disks are unmounted or unreadable must not say that it has none
        try:
            self._runtime.reactor.listenTCP(PEER_PORT, listener, interface=machine.interface)
        except CannotListenError as error:
            message = f"--peers needs port {PEER_PORT}: {error.socketError}"
            raise CommandFailed(message, "stop the program that has it") from None

    async def enter(self) -> None:
        """Wait until this new machine has joined the cluster of its peers, or has made it.  Raises CommandFailed."""
        told = ""
        while reason := await self._try_to_enter():
            if reason != told:
                self._tell(f"waiting for the peers: {reason}")
            told = reason
            await pause(self._runtime.reactor, INTERVAL)

    async def watch(self) -> None:
        """Keep the machine's ``peer_members`` up to date, until this is cancelled."""
        machine = self._machine
        strangers: set[str] = set()
        while True:
            answers, _ = await self._ask_all()
            members: dict[str, str] = {}
            for host, answer in answers.items():
                if answer.cluster == machine.cluster and answer.epoch >= machine.notes.epoch:
                    members |= answer.members if answer.start != self._start else {}
                elif answer.cluster not in ("", machine.cluster) and host not in strangers:
                    strangers.add(host)
                    self._tell(f"the peer {host} belongs to another cluster: check its disks and --peers")
            machine.peer_members = members
            await pause(self._runtime.reactor, INTERVAL)

    async def _try_to_enter(self) -> str:
        """Returns why it has to be tried again, or ""."""
        answers, silent = await self._ask_all()
        if reason := obstacle(self._state(), answers, silent):
            return reason
        inviters = [host for host, answer in answers.items() if answer.cluster]
        if not inviters:
            self._machine.found()
        for host in inviters:
            try:
                if (answer := await self._ask(host, INVITE)).invitation:
                    await join(self._machine, Login.parse(answer.invitation), self._runtime, answer.disks)
                    return ""
                reason = f"the cluster of {host} has no leader"
            except NoAnswer as error:
                reason = f"{host} {error}"
            except (DFSError, InvitationRefused) as error:
                reason = f"the cluster of {host} cannot be joined: {error.message}"
        return reason

    async def _ask(self, host: str, question: bytes) -> Answer:
        """Raises NoAnswer."""
        said = json.loads(await peer_protocol.ask(self._runtime, self._seal, host, question))
        return Answer(**{name: value for name, value in said.items() if name in fields_dict(Answer)})

    async def _ask_all(self) -> tuple[dict[str, Answer], dict[str, str]]:
        """The answers, and why the other hosts gave none."""

        async def one(host: str) -> tuple[str, Answer | str]:
            try:
                return host, await self._ask(host, STATE)
            except NoAnswer as error:
                return host, str(error)

        outcomes = await gather(self._runtime.reactor, map(one, self._machine.options.peers))
        answers = {host: each for host, each in outcomes if isinstance(each, Answer)}
        return answers, {host: each for host, each in outcomes if isinstance(each, str)}

    def _state(self) -> Answer:
        machine = self._machine
        own = [record for _, record in machine.in_use() if machine.has_current_member(record)]
        members = {record.member: str(Address(machine.host, record.member_port)) for record in own}
        return Answer(machine.name, self._start, machine.cluster if machine.key else "", machine.notes.epoch, members)

    async def _answer(self, question: bytes) -> bytes:
        answer = self._state()
        if question == INVITE and self._machine.in_use():
            admin = self._machine.login
            with suppress(DFSError):  # the peer tells that it got no invitation, and asks again
                async with connect(admin.meta, runtime=self._runtime, patience=PATIENCE, login=admin) as client:
                    disks = [node.name for node in await client.operator.nodes()]
                    login = evolve(await make_invitation(client.users, self._runtime), meta=admin.meta)
                    answer = evolve(answer, invitation=login.line(), disks=disks)
        return json.dumps(asdict(answer)).encode()
