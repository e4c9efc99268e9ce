"""The status document: all metadata servers are asked, also those that only others name; what comes in time counts.

It needs no leader: during an election ``leader`` is null and the rest is what the
nodes last knew.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from types import MappingProxyType
from typing import Any, TypeVar, cast

from attrs import asdict
from twisted.internet.defer import Deferred, DeferredList

from dfs.client import logins
from dfs.client.concurrency import at_most, cancellable
from dfs.client.context.login import with_login
from dfs.client.errors import DFSError, PermissionDenied, Unavailable
from dfs.client.mirrors import status_of
from dfs.protocol.connecting.dial import connect
from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.errors import InternalError, UnknownRequest
from dfs.protocol.interfaces import Identity
from dfs.protocol.messages import (
    Access,
    ChunkServerInfo,
    Coding,
    DiskInfo,
    GetAccess,
    GetCoding,
    GetRedundancy,
    GetStatus,
    ListMirrors,
    MirrorList,
    Redundancy,
    Status,
)
from dfs.protocol.redundancy import Scheme, safe_scheme
from dfs.protocol.security.logins import Login
from dfs.protocol.values import NodeState, Purpose, Role
from dfs.runtime.address import parse_address
from dfs.runtime.errors import SettingError
from dfs.runtime.interfaces import Runtime

Answer = TypeVar("Answer")
Via = Login | LeaderCaller | None
"""A login for connections of their own, or a caller whose connections are kept, for who asks again and again."""

TIMEOUT = 2.0
GRACE = 0.5  # seconds that the others have once one has answered


async def ask(
    runtime: Runtime, address: str, request: object, kind: type[Answer], via: Via = None
) -> Answer:
    """One node's answer; without a login the one that was saved for its cluster is taken.

    Raises DFSError if it gives none in time."""
    if via is not None and not isinstance(via, Login):
        return cast(Answer, await cancellable(Deferred.fromCoroutine(via.call_member(address, request, TIMEOUT))))
    identity = with_login(Identity(Role.CLIENT, "status", b"", runtime.entropy(16), b""), via)
    connection = await cancellable(
        connect(runtime, address, identity, Purpose.CONTROL, timeout=TIMEOUT), lambda late: late.close()
    )
    try:
        if via is None and (found := await runtime.threads.run(logins.find, connection.cluster, [address])):
            return await ask(runtime, address, request, kind, found)
        answer = await cancellable(connection.call(request, TIMEOUT))
    finally:
        connection.close()
    if not isinstance(answer, kind):
        raise InternalError(f"{address} answers with {type(answer).__name__}")
    return answer


async def ask_all(
    runtime: Runtime, addresses: list[str], problems: dict[str, str] | None = None, via: Via = None
) -> list[Status]:
    """The views of those that answer: all are asked at once, then the members that they name and nobody asked;
    stragglers are not waited for long.  Raises Unavailable if none answers.

    :param problems: takes by address why a node gave no answer.
    """
    problems = {} if problems is None else problems
    views = await _ask_each(runtime, addresses, problems, via)
    if not views:
        raise Unavailable(
            f"no metadata server answers ({'; '.join(problems.get(address, address) for address in addresses)})",
            "check --meta or DFS_META, this machine's own network, and that the servers run"
            " (`dfs cluster status` for a local cluster)",
        )
    known = {view.node for view in views}
    named = {member.address for view in views for member in view.members if member.name not in known}
    return views + await _ask_each(runtime, sorted(named.difference(addresses)), problems, via)


async def _ask_each(
    runtime: Runtime, addresses: list[str], problems: dict[str, str], via: Via
) -> list[Status]:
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
            return
        if not enough.called:
            enough.callback(None)

    try:
        asking += [Deferred.fromCoroutine(one(address)) for address in addresses]
        everyone = DeferredList(asking, consumeErrors=True)
        await DeferredList([everyone.addCallback(lambda _: None), enough], fireOnOneCallback=True)
        await at_most(runtime.reactor, GRACE, everyone)
        for address, each in zip(addresses, asking, strict=True):
            if not each.called:
                looking = runtime.names.is_looking(parse_address(address).host)
                problems[address] = f"{address}: {'its name is still being looked up' if looking else 'no answer yet'}"
    finally:
        for each in asking:
            each.cancel()
    if refusals and not views:
        raise refusals[0]
    return views


def leader_of(views: list[Status]) -> str | None:
    """Who says in the highest term that it leads."""
    term = max(view.term for view in views)
    leading = [view.node for view in views if view.role == "leader" and view.term == term]
    return leading[0] if leading else None


def in_order(name: str) -> list[tuple[int, str]]:
    """A key by which chunk-2 comes before chunk-10."""
    return [(int(part), "") if part.isdecimal() else (-1, part) for part in re.split(r"(\d+)", name)]


def merge(views: list[Status], problems: Mapping[str, str] = MappingProxyType({})) -> dict[str, Any]:
    """The document of ``--json``: the leader's view where there is one, else that of the highest term.

    :param problems: by address, why a node gave no answer.
    """
    leader = leader_of(views)
    best = max(views, key=lambda view: (view.node == leader, view.term, view.applied))
    by_name = {view.node: view for view in views}
    meta = []
    for member in best.members:
        view = by_name.get(member.name)
        role = view.role if view is not None else "unreachable"
        applied = view.applied if view is not None else None
        follows = view.leader if view is not None else None
        entry: dict[str, Any] = {
            "name": member.name, "address": member.address, "role": role, "applied": applied, "follows": follows
        }  # fmt: skip
        own = [each.disk for each in view.members if each.name == member.name] if view is not None else []
        entry["disk"] = _disk(own[0] if own else member.disk)
        if view is None and member.address in problems:
            entry["problem"] = problems[member.address]
        meta.append(entry)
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
        "alarms": _alarms(best, views),
    }


def _disk(disk: DiskInfo | None) -> dict[str, Any] | None:
    """None if the server has not reported its disk, or is of an older release."""
    if disk is None:
        return None
    state = disk.state.name.lower().replace("_", "-")
    encryption = {"encrypted": disk.encrypted, "key": disk.key.hex() or None}
    return {"folder": disk.folder, "device": disk.device, "state": state, "reason": disk.reason, **encryption}


def bad_disks(servers: Iterable[ChunkServerInfo]) -> list[dict[str, Any]]:
    """The disks that are not sound, each with the name of its server as ``node``."""
    disks = [(server.name, _disk(server.disk)) for server in sorted(servers, key=lambda each: in_order(each.name))]
    return [{"node": name, **disk} for name, disk in disks if disk is not None and disk["state"] != "sound"]


def failed_servers(servers: Iterable[ChunkServerInfo]) -> set[str]:
    """The names of the servers whose disks have failed and whose replicas still count, because they are not dead."""
    living = (server for server in servers if server.state is not NodeState.DEAD)
    return {disk["node"] for disk in bad_disks(living) if disk["state"] == "failed"}


def disk_state(server: Mapping[str, Any]) -> str:
    """Of a server in the document: "sound", "read-only", "failed", or "" if it is not known."""
    return str((server.get("disk") or {}).get("state", ""))


def _alarms(best: Status, views: list[Status]) -> list[str]:
    """All of that view, and of each other node what it says of itself."""
    told = [(view.node, alarm) for view in views if view is not best for alarm in view.alarms]
    return [*best.alarms, *(alarm for node, alarm in told if alarm.startswith(f"{node}: "))]


def with_redundancy(document: dict[str, Any], found: Redundancy) -> dict[str, Any]:
    """The document with what the leader knows of healing."""
    debt = {"chunks": found.chunks, "bytes": found.bytes, "single_copy": found.single, "no_copy": found.lost}
    healing = {
        "counting": found.counting,
        "moving": found.moving,
        "aside": found.aside,
        "rate": found.rate,
        "usual_rate": found.usual,
        "allowed_rate": found.allowed,
        "limit": found.limit,
        "seconds_left": None if found.left_ms is None else found.left_ms / 1000,
        "paused": list(found.paused),
    }
    return {**document, "debt": debt, "healing": healing}


def schemes(coding: Coding) -> dict[str, Any]:
    """``folders`` has the scheme of each top folder with a policy, and of ``/``, as `dfs redundancy` takes it."""
    return {
        "folders": {each.folder or "/": each.policy.scheme.word for each in coding.policies if each.policy},
        "advised": safe_scheme(coding.machines).word,
        "machines": list(coding.machines),
        "waiting_bytes": coding.waiting_bytes,
        "exposed_bytes": coding.exposed_bytes,
        "obstacle": coding.obstacle,
    }


def folder_schemes(document: Mapping[str, Any]) -> dict[str, Scheme]:
    """The schemes in a status document, by folder.  Only those who may administer are told them."""
    return {folder: Scheme.parse(word) for folder, word in document.get("redundancy", {}).get("folders", {}).items()}


def has_shards(document: Mapping[str, Any]) -> bool:
    return any(scheme.is_coded for scheme in folder_schemes(document).values())


async def _access(runtime: Runtime, address: str, via: Via) -> dict[str, Any]:
    """``protected`` is null where the server went away meanwhile."""
    try:
        access = await ask(runtime, address, GetAccess(), Access, via)
    except DFSError as error:
        return {"protected": False if isinstance(error, UnknownRequest) else None, "user": None, "at_rest": None}
    return {"protected": access.protected, "user": access.user.name, "at_rest": access.at_rest}


def status(runtime: Runtime, addresses: list[str], via: Via = None) -> Deferred[dict[str, Any]]:
    """The merged document.  Fails with Unavailable, PermissionDenied."""

    async def run() -> dict[str, Any]:
        problems: dict[str, str] = {}
        document = merge(await ask_all(runtime, addresses, problems, via), problems)
        leading = [member["address"] for member in document["meta"] if member["name"] == document["leader"]]
        answering = [member["address"] for member in document["meta"] if member["role"] != "unreachable"]
        document |= await _access(runtime, (leading or answering or addresses)[0], via)
        if not leading:
            return document
        with suppress(DFSError):  # it ceased to lead, is of an older version, or tells only administrators
            document = with_redundancy(document, await ask(runtime, leading[0], GetRedundancy(), Redundancy, via))
            document["redundancy"] = schemes(await ask(runtime, leading[0], GetCoding(), Coding, via))
        with suppress(DFSError):
            mirrors = (await ask(runtime, leading[0], ListMirrors(), MirrorList, via)).mirrors
            document["mirrors"] = [asdict(status_of(each)) for each in mirrors]
        return document

    return Deferred.fromCoroutine(run())
