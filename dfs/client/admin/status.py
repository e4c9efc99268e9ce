"""Asks all metadata servers for their status, and merges the answers into the document of `dfs status`.

Members that only others name are asked too, and only answers that come in time count.

It needs no leader: during an election ``leader`` is null and the rest is what the
nodes last knew.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, cast

from attrs import asdict, evolve, field, frozen
from twisted.internet.defer import Deferred, DeferredList

from dfs.client import logins
from dfs.client.admin.mirror_records import status_of
from dfs.client.context.login import with_login
from dfs.client.errors import DFSError, PermissionDenied, Unavailable
from dfs.health.advice import START_SERVE
from dfs.health.layout import host_of
from dfs.health.mirror_status import MirrorStatus
from dfs.health.words import in_order
from dfs.protocol.connecting.dial import connect
from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.errors import InternalError, VersionMismatch
from dfs.protocol.interfaces import Identity
from dfs.protocol.messages import (
    Access,
    Alarm,
    ChunkServerInfo,
    Coding,
    DiskInfo,
    DiskLabel,
    GetAccess,
    GetCoding,
    GetRedundancy,
    GetStatus,
    ListMirrors,
    MetaMember,
    MirrorList,
    ProblemKind,
    Redundancy,
    ServeOutage,
    Status,
)
from dfs.protocol.redundancy import safe_scheme
from dfs.protocol.security.logins import Login
from dfs.protocol.values import NodeState, Purpose, Role
from dfs.runtime.address import parse_address
from dfs.runtime.cleanup import Afterwards
from dfs.runtime.concurrency import after, cancel_each, cancellable
from dfs.runtime.errors import SettingError
from dfs.runtime.interfaces import Runtime
from dfs.runtime.timeout import wait_at_most

type Via = Login | LeaderCaller | None
"""How to reach the members: by new connections with a login, or by a caller that keeps its connections."""

STATUS_TIMEOUT = 2.0
STRAGGLER_TIMEOUT = 0.5  # seconds that the others have once one has answered


async def ask[Answer](runtime: Runtime, address: str, request: object, kind: type[Answer], via: Via = None) -> Answer:
    """Send a request to one node.  The default login is the one saved for its cluster.  Raises DFSError."""
    if via is not None and not isinstance(via, Login):
        return cast(
            Answer, await cancellable(Deferred.fromCoroutine(via.call_member(address, request, STATUS_TIMEOUT)))
        )
    identity = with_login(Identity(Role.CLIENT, "status", b"", runtime.entropy(16), b""), via)
    connection = await cancellable(
        connect(runtime, address, identity, Purpose.CONTROL, timeout=STATUS_TIMEOUT), lambda late: late.close()
    )
    try:
        if via is None and (found := await runtime.threads.run(logins.find, connection.cluster, [address])):
            return await ask(runtime, address, request, kind, found)
        answer = await cancellable(connection.call(request, STATUS_TIMEOUT))
    finally:
        connection.close()
    if not isinstance(answer, kind):
        raise InternalError(f"{address} answers with {type(answer).__name__}")
    return answer


async def ask_all(
    runtime: Runtime, addresses: list[str], problems: dict[str, str] | None = None, via: Via = None
) -> list[Status]:
    """Ask all addresses for their status at once, and then the other members that those name.  Returns the answers.

    Stragglers are not waited for long.  Raises Unavailable if none answers, or the reason of a refusal.

    :param problems: is filled with the reason why each silent address gave no answer.
    """
    problems = {} if problems is None else problems
    views = await _ask_each(runtime, addresses, problems, via)
    if not views:
        raise Unavailable(
            f"no metadata server answers ({'; '.join(problems.get(address, address) for address in addresses)})",
            f"{START_SERVE}; else check --meta or DFS_META, this machine's own network, and that the servers run",
        )
    known = {view.node for view in views}  # a server that joins may name former members, whose address it lacks
    named = {member.address for view in views for member in view.members if member.name not in known}
    return views + await _ask_each(runtime, sorted(named - {*addresses, ""}), problems, via)


async def _ask_each(runtime: Runtime, addresses: list[str], problems: dict[str, str], via: Via) -> list[Status]:
    views: list[Status] = []
    if not addresses:
        return views
    enough: Deferred[None] = Deferred()
    refusals: list[Exception] = []
    asking: list[Deferred[None]] = []

    async def one(address: str) -> None:
        try:
            views.append(await ask(runtime, address, GetStatus(), Status, via))
        except (PermissionDenied, SettingError) as error:
            refusals.append(error)
        except DFSError as error:
            problems[address] = error.message
            if isinstance(error, VersionMismatch):
                refusals.append(error)
            return
        if not enough.called:
            enough.callback(None)

    with Afterwards(lambda: cancel_each(asking)):
        asking += [Deferred.fromCoroutine(one(address)) for address in addresses]
        everyone = DeferredList(asking, consumeErrors=True)
        await cancellable(DeferredList([after(everyone), enough], fireOnOneCallback=True, consumeErrors=True))
        await wait_at_most(runtime.reactor, STRAGGLER_TIMEOUT, after(everyone))
        leader = _address(views, followed_by(views))
        if leader and leader in addresses:  # a slow leader is no election
            await wait_at_most(runtime.reactor, 2 * STATUS_TIMEOUT, after(asking[addresses.index(leader)]))
        for address, each in zip(addresses, asking, strict=True):
            if not each.called:
                looking = runtime.names.is_resolving(parse_address(address).host)
                problems[address] = f"{address}: {'its name is still being looked up' if looking else 'no answer yet'}"
    if refusals and not views:
        raise refusals[0]
    return views


def leader_of(views: Sequence[Status]) -> str | None:
    """The member that claims to lead in the highest term, or None."""
    term = max(view.term for view in views)
    leading = [view.node for view in views if view.role == "leader" and view.term == term]
    return leading[0] if leading else None


def best_view(views: Sequence[Status]) -> Status:
    """The status that counts: the leader's if it answered, else that of the member with the highest term."""
    leader = leader_of(views)
    return max(views, key=lambda view: (view.node == leader, view.term, view.applied))


def followed_by(views: Sequence[Status]) -> str | None:
    """The name of the leader that these members follow, if that leader has not answered itself.  Else None."""
    named = best_view(views).leader if views and leader_of(views) is None else None
    return None if any(view.node == named for view in views) else named


def _address(views: Sequence[Status], name: str | None) -> str | None:
    return next((each.address for each in best_view(views).members if each.name == name), None) if name else None


def merge(views: Sequence[Status], problems: Mapping[str, str] = frozendict()) -> dict[str, Any]:
    """The document of ``--json``: the leader's view where there is one, else that of the highest term.

    :param problems: by address, why a node gave no answer.
    """
    leader = leader_of(views)
    best = best_view(views)
    by_name = {view.node: view for view in views}
    labels = {label.name: label for label in best.labels}
    too_old = {alarm.subject for alarm in best.typed_alarms if alarm.kind == ProblemKind.TOO_OLD}
    meta = [_member(each, by_name.get(each.name), problems, each.name in too_old) for each in best.members]

    return {
        "cluster_id": best.cluster_id.hex(),
        "leader": leader,
        "said_to_lead": best.leader,
        "term": best.term,
        "meta": meta,
        "chunk_servers": [
            {
                "name": server.name,
                "address": server.address,
                "state": server.state.name.lower(),
                "rack": server.rack,
                "used": server.used,
                "free": server.free,
                "chunks": server.chunks,
                "quarantined": server.quarantined,
                "quarantined_bytes": server.quarantined_bytes,
                "scrub": {"done": server.scrubbed, "total": server.to_scrub},
                "disk": _disk(server.disk),
                "label": _label(labels.get(server.name)),
                "version": server.version or None,
                "repair_in": None if server.repair_in_ms is None else server.repair_in_ms / 1000,
            }
            for server in sorted(best.chunk_servers, key=lambda server: in_order(server.name))
        ],
        "gateways": [
            {
                "name": each.name,
                "url": each.url,
                "local_url": each.local_url or None,
                "state": "silent" if each.is_silent else "alive",
            }
            for each in best.gateways
        ],
        "files": best.files,
        "bytes": best.bytes,
        "debt": {"chunks": best.debt_chunks, "bytes": best.debt_bytes, "single_copy": best.debt_single_copy},
        "alarms": [alarm.sentence for alarm in alarms_of(views)],
    }


def _member(member: MetaMember, view: Status | None, problems: Mapping[str, str], is_too_old: bool) -> dict[str, Any]:
    """A metadata server's entry in the status document.  ``view`` is its own answer, or None if it gave none."""
    entry: dict[str, Any] = {"name": member.name, "address": member.address}
    if view is None:
        entry |= {"role": "unreachable", "applied": None, "follows": None, "disk": _disk(member.disk), "version": None}
        if member.address in problems:
            entry["problem"] = problems[member.address]
    else:
        disk = next((each.disk for each in view.members if each.name == member.name), member.disk)
        entry |= {"role": view.role, "applied": view.applied, "follows": view.leader}
        entry |= {"disk": _disk(disk), "version": view.version or None}
    if is_too_old:
        entry["too_old"] = True
    return entry


def _disk(disk: DiskInfo | None) -> dict[str, Any] | None:
    """A disk's entry in the status document.  None if the server has not reported its disk."""
    if disk is None:
        return None
    state = disk.state.name.lower().replace("_", "-")
    encryption = {"encrypted": disk.encrypted, "key": disk.key.hex() or None}
    return {"folder": disk.folder, "device": disk.device, "state": state, "reason": disk.reason, **encryption}


def _label(label: DiskLabel | None) -> dict[str, str] | None:
    if label is None:
        return None
    return {"path": label.path, "model": label.model, "serial": label.serial, "machine": label.machine}


def bad_disks(servers: Iterable[ChunkServerInfo]) -> list[dict[str, Any]]:
    """The disks that are not sound, each with the name of its server as ``node``."""
    disks = [(server.name, _disk(server.disk)) for server in sorted(servers, key=lambda each: in_order(each.name))]
    return [{"node": name, **disk} for name, disk in disks if disk is not None and disk["state"] != "sound"]


def failed_servers(servers: Iterable[ChunkServerInfo]) -> set[str]:
    """The names of the servers whose disks have failed and whose replicas still count, because they are not dead."""
    living = (server for server in servers if server.state is not NodeState.DEAD)
    return {disk["node"] for disk in bad_disks(living) if disk["state"] == "failed"}


def disk_state(server: Mapping[str, Any]) -> str:
    """The disk state of a server in the status document: "sound", "read-only", "failed", or "" if unknown."""
    return str((server.get("disk") or {}).get("state", ""))


def alarms_of(views: Sequence[Status]) -> tuple[Alarm, ...]:
    """All alarms of the best view, plus each other member's alarms about itself."""
    best = best_view(views)
    own = (alarm for view in views if view is not best for alarm in view.typed_alarms if alarm.subject == view.node)
    return (*best.typed_alarms, *own)


def outages_of(views: Sequence[Status]) -> tuple[ServeOutage, ...]:
    """The outages that the machines have reported.  The machine with the newest metadata is first: a recovery must run
    there.
    """
    applied: dict[str, int] = {}
    for view in views:
        for host in (host_of(member.address) for member in view.members if member.name == view.node):
            applied[host] = max(view.applied, applied.get(host, 0))
    reported = dict.fromkeys(outage for view in views for outage in view.outages)
    return tuple(sorted(reported, key=lambda outage: (-applied.get(outage.host, -1), outage.host)))


def with_redundancy(document: dict[str, Any], found: Redundancy) -> dict[str, Any]:
    """A copy of the status document with the leader's figures on missing copies and their repair."""
    debt = {"chunks": found.chunks, "bytes": found.bytes, "single_copy": found.single, "no_copy": found.lost}
    healing = {
        "counting": found.counting,
        "owed_inventories": found.owed_inventories,
        "moving": found.moving,
        "aside": found.aside,
        "rate": found.rate,
        "usual_rate": found.usual,
        "allowed_rate": found.allowed,
        "limit": found.limit,
        "obstacle": found.obstacle.name.lower() if found.obstacle else None,
        "seconds_left": None if found.left_ms is None else found.left_ms / 1000,
        "paused": list(found.paused),
    }
    return {**document, "debt": debt, "healing": healing}


def schemes(coding: Coding) -> dict[str, Any]:
    """The ``redundancy`` part of the status document.

    Its ``folders`` has the scheme of each top folder with a policy, and of ``/``, as `dfs redundancy` takes it.
    """
    return {
        "folders": {each.folder or "/": each.policy.scheme.word for each in coding.policies if each.policy},
        "advised": safe_scheme(coding.machines).word,
        "machines": list(coding.machines),
        "waiting_bytes": coding.waiting_bytes,
        "exposed_bytes": coding.exposed_bytes,
        "obstacle": coding.obstacle,
    }


@frozen
class Look:
    """The answers to one status poll of all members.  A field is None if its question was not answered.

    :ivar silences: by address, why a member gave no answer.
    :ivar is_protected: None where the member went away meanwhile.
    """

    views: tuple[Status, ...]
    silences: Mapping[str, str] = field(factory=dict)
    is_protected: bool | None = None
    access: Access | None = None
    redundancy: Redundancy | None = None
    coding: Coding | None = None
    mirrors: tuple[MirrorStatus, ...] | None = None

    @property
    def leader(self) -> str | None:
        return leader_of(self.views)

    @property
    def followed(self) -> str | None:
        return followed_by(self.views)

    @property
    def leader_address(self) -> str | None:
        return _address(self.views, self.leader)

    def document(self) -> dict[str, Any]:
        """The document that ``dfs status --json`` prints."""
        document = merge(self.views, self.silences)
        access = self.access
        document |= {"protected": self.is_protected, "user": access and access.user.name}
        document["at_rest"] = access and access.at_rest
        if self.redundancy is not None:
            document = with_redundancy(document, self.redundancy)
        if self.coding is not None:
            document["redundancy"] = schemes(self.coding)
        if self.mirrors is not None:
            document["mirrors"] = [asdict(each) for each in self.mirrors]
        return document


async def look_at_members(runtime: Runtime, addresses: list[str], via: Via = None) -> Look:
    """Poll the status of all members.  Raises Unavailable, PermissionDenied."""
    silences: dict[str, str] = {}
    views = await ask_all(runtime, addresses, silences, via)
    if followed_by(views):  # it is slow, or has just died: then the others have noticed that by now
        silences = {}
        views = await ask_all(runtime, addresses, silences, via)
    return Look(tuple(views), silences)


async def look(runtime: Runtime, addresses: list[str], via: Via = None) -> Look:
    """Poll the status of all members, and then ask the leader for details.  Raises Unavailable, PermissionDenied."""
    found = await look_at_members(runtime, addresses, via)
    views = found.views
    leader = found.leader_address
    with suppress(DFSError):  # the member went away
        access = await ask(runtime, leader or _address(views, views[0].node) or addresses[0], GetAccess(), Access, via)
        found = evolve(found, is_protected=access.protected, access=access)
    if leader is None:
        return found
    with suppress(DFSError):  # it ceased to lead, or tells only administrators
        found = evolve(found, redundancy=await ask(runtime, leader, GetRedundancy(), Redundancy, via))
        found = evolve(found, coding=await ask(runtime, leader, GetCoding(), Coding, via))
    with suppress(DFSError):
        mirrors = (await ask(runtime, leader, ListMirrors(), MirrorList, via)).mirrors
        found = evolve(found, mirrors=tuple(map(status_of, mirrors)))
    return found


def status(runtime: Runtime, addresses: list[str], via: Via = None) -> Deferred[dict[str, Any]]:
    """Poll all members, and return the document of ``dfs status --json``.  Fails with Unavailable, PermissionDenied."""
    return Deferred.fromCoroutine(look(runtime, addresses, via)).addCallback(Look.document)
