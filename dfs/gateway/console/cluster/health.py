"""What the Safety page shows.  All open pages share one look at the cluster; the last picture outlasts an outage."""

from __future__ import annotations

import shlex
from contextlib import suppress

from attrs import asdict

from dfs.client.admin.status import folder_schemes
from dfs.client.admin.whatif import Losses, WhatIf, metadata_loss
from dfs.client.api import Client
from dfs.client.concurrency import locked
from dfs.gateway.console.call import Call, Document, argument, within
from dfs.gateway.console.cluster import picture, verdict
from dfs.gateway.console.cluster.census import Census
from dfs.gateway.console.cluster.counter import MAX_COUNTED, ChunkCounter, paced_survey, size_of
from dfs.gateway.console.cluster.events import lately
from dfs.gateway.console.cluster.layout import Layout, Status
from dfs.gateway.console.cluster.verdict import Facts, Verdict
from dfs.gateway.console.cluster.words import count, scheme_name
from dfs.gateway.console.sessions import Signer
from dfs.gateway.http import HttpError
from dfs.gateway.services import Services
from dfs.protocol.errors import DFSError, PermissionDenied, Unavailable, UnknownRequest
from dfs.protocol.messages import NodeChange, Overview, Right, User
from dfs.protocol.redundancy import DEFAULT_COPIES, Scheme
from dfs.runtime.locks import Lock
from dfs.runtime.units import format_size

FRESH = 0.5  # seconds for which a look is used again
WAIT = 5.0
EVENTS = 200
METADATA_OUTCOMES = {
    "serves": "",
    "stops": "The cluster would stop until you recover it from a surviving metadata server.",
    "lost": "All metadata servers would be lost, and with them the users, keys and settings.",
}


def usual_scheme(status: Status, services: Services) -> Scheme:
    """What new files get in a folder without a setting of its own."""
    if services.config.replication:
        return Scheme.copies(services.config.replication)
    return folder_schemes(status).get("/", Scheme.copies(DEFAULT_COPIES))


async def _notifies_nobody(fs: Client) -> bool:
    """False if that is not known: the leader is of an older release, or the gateway's login is no admin."""
    try:
        return not (await fs.notify.list()).deliveries
    except (UnknownRequest, PermissionDenied):
        return False


class Health:
    def __init__(self, services: Services) -> None:
        self._services = services
        self._lock = Lock()
        self._counter = ChunkCounter(services.runtime.reactor)
        self._looked = float("-inf")
        self._verdict = Verdict("", "", "")
        self._is_stale = True
        self._layout: Layout | None = None  # this and the next two are of the last look that succeeded
        self._picture: Document | None = None
        self._mirrors: list[Document] = []

    async def document(self, signer: Signer) -> Document:
        await locked(self._lock, self._refresh)
        document = self._shown_to(signer.user)
        if signer.user.admin and not self._is_stale:
            with suppress(Unavailable):  # the next look tells of it
                document["events"] = await within(self._services, WAIT, self._events(signer))
        return document

    def _shown_to(self, user: User) -> Document:
        return {
            "stale": self._is_stale,
            "verdict": asdict(self._verdict if user.admin else verdict.for_user(self._verdict)),
            "picture": self._picture,
            "mirrors": [mirror for mirror in self._mirrors if user.may(Right.LIST, mirror["folder"])],
        }

    async def _events(self, signer: Signer) -> list[Document]:
        assert self._layout is not None
        fs = (await self._services.client()).acting_as(signer.access_key)
        events = [event async for event in fs.operator.events(limit=EVENTS)]
        began_ms = int(1000 * self._services.runtime.wall_time()) - await fs.cluster_time_ms()
        return [{"at": began_ms + at_ms, "text": text} for at_ms, text in lately(events, self._layout)]

    async def _refresh(self) -> None:
        services = self._services
        if services.runtime.reactor.seconds() - self._looked < FRESH:
            return
        try:
            await within(services, WAIT, self._look())
        except DFSError as error:
            self._is_stale, self._verdict = True, verdict.away(self._layout, error.message)
        self._looked = services.runtime.reactor.seconds()

    async def _look(self) -> None:
        fs = await self._services.client()
        status, overview = await fs.monitor.status(), None
        with suppress(UnknownRequest):  # the leader is not upgraded yet
            overview = await fs.monitor.overview() if "healing" in status else None
        layout, scheme = Layout(status), usual_scheme(status, self._services)
        facts = Facts(status, layout, scheme)
        if overview is not None:
            census = await self._counter.census(fs, status, overview, layout)
            facts = Facts(status, layout, scheme, census, overview.dead_in_ms, await _notifies_nobody(fs))
            self._picture, self._mirrors = self._draw(facts, overview), picture.mirrors(status)
        self._is_stale, self._verdict, self._layout = overview is None, verdict.judge(facts), layout

    def _draw(self, facts: Facts, overview: Overview) -> Document:
        status, layout = facts.status, facts.layout
        if facts.census is not None:
            lines = picture.drawing(picture.counted_bands(facts.census), layout, "Chunks of files")
        else:
            bands = picture.estimated_bands(status, layout, overview.chunks, facts.scheme)
            lines = picture.drawing(bands, layout, f"Estimated, as if all chunks had {scheme_name(facts.scheme)}")
        return {
            "at": int(1000 * self._services.runtime.wall_time()),
            "lines": lines,
            "machines": picture.machines(status, layout),
            "shares_disks": layout.noun != "disk",
            "routes": [asdict(route) for route in overview.routes],
            "metadata": picture.metadata_line(status, layout),
        }


async def what_if(call: Call) -> Document:
    """As `dfs whatif --lose`.  ``names`` are chunk servers; a machine counts as lost if all of its are named."""
    names = {str(name) for name in argument(call.arguments, "names", list)}
    status = await call.fs.monitor.status()
    layout = Layout(status)
    disks = [disk for disk in layout.disks if disk.name in names]
    if not names or names - {disk.name for disk in disks}:
        raise HttpError(400, "Select disks that belong to the cluster. Reload the page if one has left it.")
    if size_of(status, await call.fs.monitor.overview()) > MAX_COUNTED:
        command = shlex.join(["dfs", "whatif", "--lose", ",".join(sorted(names))])
        return {"headline": "Counting so many chunks takes a while.", "detail": "Use this command:", "command": command}
    fold, census = WhatIf(lambda node: node.name in names, places=0), Census(layout, without=disks)
    failed = {disk.name for disk in layout.disks if disk.condition == "failed"}
    async for part in paced_survey(call.fs, call.services.runtime.reactor):
        fold.take(part.without(failed) if failed else part)
        census.take(part)
    hosts = {host for host, own in layout.machines.items() if all(disk in disks for disk in own)}
    metadata = METADATA_OUTCOMES[metadata_loss(status, layout.members_on(hosts, disks))["outcome"]]
    losses = fold.losses
    spared = "no further file" if losses.already_lost else "no file"
    return {
        "headline": f"Without {layout.phrase(disks)}, "
        f"{count(losses.files_lost, 'file') if losses.files_lost else spared} would be lost.",
        "detail": f"{_aftermath(losses)} {metadata}".strip(),
        "lines": picture.drawing(picture.counted_bands(census, gap="doubt"), layout, "Chunks after that loss"),
    }


def _aftermath(losses: Losses) -> str:
    exposed = f"{count(losses.files_single, 'file')} would not survive a further loss. " if losses.files_single else ""
    return exposed + (f"{format_size(losses.to_copy)} would have to be healed." if losses.to_copy else "")


async def change_node(call: Call) -> Document:
    change = NodeChange.__members__.get(call.text("change").upper())
    if change is None:
        raise HttpError(400, f"The change must be one of {', '.join(NodeChange.__members__).lower()}.")
    seconds = 3600 if change is NodeChange.MAINTENANCE else 0
    answer = await call.fs.operator.change(
        call.text("name"), change, seconds, argument(call.arguments, "dry_run", bool)
    )
    return {"sentences": answer.sentences}
