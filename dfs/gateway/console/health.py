"""What the first page shows.  All open pages share one look at the cluster; the last picture outlasts an outage."""

from __future__ import annotations

import shlex
from contextlib import suppress

from attrs import asdict

from dfs.client.admin.status import failed_servers
from dfs.client.admin.whatif import WhatIf
from dfs.client.concurrency import locked
from dfs.gateway.console import picture, verdict
from dfs.gateway.console.call import Call, Document, argument, within
from dfs.gateway.console.sessions import Signer
from dfs.gateway.console.verdict import count, listed
from dfs.gateway.http import HttpError
from dfs.gateway.services import Services
from dfs.protocol.errors import DFSError, Unavailable, UnknownRequest
from dfs.protocol.messages import NodeChange
from dfs.runtime.locks import Lock
from dfs.runtime.units import format_size

FRESH = 0.5  # seconds for which a look is used again
WAIT = 5.0
EVENTS = 200
MAX_SURVEYED = 200_000
"""Chunks above which a press on a machine does not make the leader read them all."""


class Health:
    def __init__(self, services: Services) -> None:
        self._services = services
        self._lock = Lock()
        self._document: Document = {}
        self._looked = float("-inf")

    async def document(self, signer: Signer) -> Document:
        await locked(self._lock, self._refresh)
        if signer.user.admin and not self._document["stale"]:
            with suppress(Unavailable):  # the next look tells of it
                return self._document | {"events": await within(self._services, WAIT, self._events(signer))}
        return self._document

    async def _events(self, signer: Signer) -> list[Document]:
        fs = (await self._services.client()).acting_as(signer.access_key)
        events = [event async for event in fs.operator.events(limit=EVENTS)]
        began_ms = int(1000 * self._services.runtime.wall_time()) - await fs.cluster_time_ms()
        return [{"at": began_ms + at_ms, "text": text} for at_ms, text in verdict.lately(events)]

    async def _refresh(self) -> None:
        services = self._services
        if services.runtime.reactor.seconds() - self._looked < FRESH:
            return
        try:
            self._document |= await within(services, WAIT, self._look())
        except DFSError as error:
            self._document |= {"stale": True, "verdict": asdict(verdict.away(services.config.meta, error.message))}
        self._looked = services.runtime.reactor.seconds()

    async def _look(self) -> Document:
        fs, replication = await self._services.client(), self._services.config.replication or 3
        status = await fs.monitor.status()
        try:
            overview = await fs.monitor.overview() if "healing" in status else None
        except UnknownRequest:  # the leader is not upgraded yet
            overview = None
        if overview is None:
            return {"stale": True, "verdict": asdict(verdict.judge(status, None, replication))}
        return {
            "stale": False,
            "verdict": asdict(verdict.judge(status, overview.dead_in_ms, replication)),
            "picture": {
                "at": int(1000 * self._services.runtime.wall_time()),
                "bands": [asdict(band) for band in picture.bands(status, overview)],
                "machines": picture.machines(status),
                "routes": [asdict(route) for route in overview.routes],
                "metadata": verdict.metadata_line(status),
            },
        }


async def what_if(call: Call) -> Document:
    """As `dfs whatif --lose`."""
    names = {str(name) for name in argument(call.arguments, "names", list)}
    if not names:
        raise HttpError(400, "Name at least one chunk server.")
    if (await call.fs.monitor.overview()).chunks > MAX_SURVEYED:
        command = shlex.join(["dfs", "whatif", "--lose", ",".join(sorted(names))])
        return {"headline": "Counting so many chunks takes a while", "detail": "Use the command:", "command": command}
    fold, chunks = WhatIf(lambda node: node.name in names, places=0), 0
    failed = failed_servers((await call.fs.status()).chunk_servers)
    async for part in call.fs.survey():
        fold.take(part.without(failed) if failed else part)
        chunks += len(part.chunks)
    losses = fold.losses
    lost, single = losses.chunks_lost + losses.already_lost, losses.chunks_single
    bands = picture.with_rest(chunks, picture.shortfall(lost, single, max(0, losses.chunks_short - single), "doubt"))
    spared = "no further file" if losses.already_lost else "no file"
    files = count(losses.files_lost, "file") if losses.files_lost else spared
    last_copy = f"{count(losses.files_single, 'file')} would be down to one copy. " if single else ""
    return {
        "headline": f"Without {listed(names)}, {files} would be lost",
        "detail": f"{last_copy}Healing would copy {format_size(losses.to_copy)}.",
        "bands": [asdict(band) for band in bands],
    }


async def change_node(call: Call) -> Document:
    change = NodeChange.__members__.get(call.text("change").upper())
    if change is None:
        raise HttpError(400, f"The change must be one of {', '.join(NodeChange.__members__).lower()}.")
    seconds = 3600 if change is NodeChange.MAINTENANCE else 0
    answer = await call.fs.operator.change(
        call.text("name"), change, seconds, argument(call.arguments, "dry_run", bool)
    )
    return {"sentences": answer.sentences}
