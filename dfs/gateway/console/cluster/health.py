"""The data of the Safety page.  All open pages share one poll of the cluster's health, and the last picture outlasts an
outage.
"""

import shlex
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Any

from attrs import asdict, evolve

from dfs.client.admin.mirror_records import unprotected_document
from dfs.client.admin.status import best_view
from dfs.client.admin.survey import Part
from dfs.client.admin.whatif import Losses, WhatIf
from dfs.client.api import Client
from dfs.gateway.console.call import Call, Document, argument
from dfs.gateway.console.cluster import disks, picture
from dfs.gateway.console.cluster.events import lately
from dfs.gateway.console.sessions import Signer
from dfs.gateway.http import HttpError
from dfs.gateway.services import Services, within
from dfs.health import Advice, Health, Tone, Verdict
from dfs.health.advice import needs_owner
from dfs.health.capacity import room_sentences
from dfs.health.layout import Layout, layout_of
from dfs.health.survival import metadata_fate, metadata_sentence, whole_backup
from dfs.health.words import count, joined, scheme_name
from dfs.protocol.errors import DFSError, Unavailable
from dfs.protocol.messages import BACKUP_NAME, NodeChange, Overview
from dfs.runtime.concurrency import pause
from dfs.runtime.locks import Lock, locked
from dfs.runtime.units import format_size

MAX_SURVEYED = 200_000  # chunks or files, for "what if"
SURVEY_SLICE_SECONDS = 0.004  # seconds of work between two pauses of a survey
CACHE_SECONDS = 0.5  # seconds for which a poll is used again
LAYOUT_SECONDS = 60  # the same, if only the places of the disks are needed
CLUSTER_TIMEOUT = 5.0
EVENTS_READ = 200


def verdict_document(health: Health) -> Document:
    """The health verdict as JSON, for admins."""
    verdict = health.verdict
    others = [problem for problem in health.problems if problem != verdict.problem]
    problems = [{"summary": each.summary, "effect": each.effect} for each in others]
    todo = [*dict.fromkeys((*(each for problem in health.problems for each in problem.advice), *health.advice))]
    if health.can_upload and not health.files:
        todo.append(Advice("Store a first file.", link="#/files/"))
    todo = todo or [Advice("See the problems above." if others else "Nothing.")]
    return {
        "tone": verdict.tone.value,
        "sign": _sign(verdict),
        "headline": verdict.headline,
        "detail": joined(verdict.detail, _space(health)),
        "problems": problems,
        "advice": [
            {"text": each.text, "reason": each.reason, "link": each.link, "command": "\n".join(each.lines())}
            for each in todo
        ],
    }


def verdict_for_users(verdict: Verdict) -> Document:
    """The verdict for those who are no admins: only its sign, because its words name disks, machines and folders."""
    sign = _sign(verdict)
    return {"tone": verdict.tone.value, "sign": sign, "headline": "The storage needs an admin." if sign else ""}


def _sign(verdict: Verdict) -> str:
    """The sign of the headline: "problem", "warning" or "".  There is no sign for good health, as even then a file may
    be unsafe.
    """
    if verdict.tone is Tone.MISSING or (verdict.problem is not None and needs_owner(verdict.problem)):
        return "problem"
    return "warning" if verdict.tone is Tone.DOUBT else ""


def _space(health: Health) -> str:
    capacity = health.room
    if capacity is None or not capacity.fits or capacity.is_nearly_full:  # then a problem tells of it
        return ""
    free = f"there is free space for about {format_size(capacity.fits)}"
    if not health.bytes:
        return joined(f"They get {scheme_name(capacity.written)}, and {free}.", room_sentences(capacity))
    stored = health.bytes if health.space is None else health.space.files
    return joined(f"{format_size(stored)} are stored, and {free} more.", room_sentences(capacity))


class SafetyPage:
    """Caches the cluster's health, and gives each user the part that they may see."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._lock = Lock()
        self._polled_at = float("-inf")
        self._health: Health | None = None
        self._layout = Layout()
        self._layout_at = float("-inf")
        self._is_stale = True
        self._picture: Document | None = None  # this and the next are of the last poll that the leader answered
        self._mirrors: list[Document] = []

    async def document(self, signer: Signer) -> Document:
        await locked(self._lock, self._refresh)
        assert self._health is not None
        health = self._health
        document: Document = {"stale": self._is_stale}
        if not signer.user.admin:
            return document | {"verdict": verdict_for_users(health.verdict)}

        document |= {
            "verdict": verdict_document(health),
            "picture": self._picture,
            "mirrors": self._mirrors,
            "no_backup": health.unprotected and unprotected_document(health.unprotected),
        }
        if not self._is_stale:
            with suppress(Unavailable):  # the next poll shows it
                document["events"] = await within(self._services, CLUSTER_TIMEOUT, self._events(signer, health))
        return document

    async def layout(self) -> Layout:
        """The disks and machines as they were lately.  Asking each time would wait for each machine that is down.

        It asks only for the members' status, because a whole poll costs more as buckets and files grow.
        """
        now = self._services.runtime.reactor.seconds()
        if now - self._layout_at > LAYOUT_SECONDS:
            fs = await self._services.client()
            look = await fs.monitor.look_at_members()
            self._layout = layout_of(best_view(look.views), look.views)
            if look.leader is not None:  # only the leader knows all disks
                self._layout_at = now
        return self._layout

    async def _events(self, signer: Signer, health: Health) -> list[Document]:
        fs = (await self._services.client()).acting_as(signer.access_key)
        events = [event async for event in fs.operator.events(limit=EVENTS_READ)]
        return [{"at": wall_ms, "text": text} for wall_ms, text in lately(events, health.layout)]

    async def _refresh(self) -> None:
        services = self._services
        if services.runtime.reactor.seconds() - self._polled_at < CACHE_SECONDS:
            return
        try:
            await within(services, CLUSTER_TIMEOUT, self._poll())
        except DFSError as error:
            self._health = await services.health_without_members(self._health, error.message)
            self._is_stale = True
        self._polled_at = services.runtime.reactor.seconds()

    async def _poll(self) -> None:
        fs = await self._services.client()
        health = await self._services.health()
        overview = await fs.monitor.overview() if health.healing else None
        if overview is not None:
            self._picture = self._draw(health, overview)
            self._mirrors = picture.mirrors(health)
            self._layout = health.layout
            self._layout_at = self._services.runtime.reactor.seconds()
        self._is_stale = overview is None
        self._health = health

    def _draw(self, health: Health, overview: Overview) -> Document:
        assert health.healing is not None and health.room is not None
        layout = health.layout
        scheme = health.room.scheme
        if health.census is not None:
            note = "Chunks of files at the last count" if health.counted_ago else "Chunks of files"
            lines = picture.drawing(picture.counted_bands(picture.groups_of(health.census)), layout, note)
        else:
            bands = picture.estimated_bands(health.healing, layout, overview.chunks, scheme)
            lines = picture.drawing(bands, layout, f"Estimated, as if all chunks had {scheme_name(scheme)}")
        return {
            "at": int(1000 * self._services.runtime.wall_time()),
            "lines": lines,
            "machines": picture.machines(health),
            "disks": disks.rows(health),
            "routes": [asdict(route) for route in overview.routes],
            "metadata": metadata_sentence(layout),
        }


async def _paced_survey(fs: Client, reactor: Any) -> AsyncIterator[Part]:
    """Yield the survey of all chunks in parts of at most 100, with pauses that leave half of the time to S3
    requests."""
    began = reactor.seconds()
    async for part in fs.survey():
        for start in range(0, len(part.chunks) or 1, 100):
            is_last = part.last and start + 100 >= len(part.chunks)
            yield evolve(part, chunks=part.chunks[start : start + 100], last=is_last)
            if (worked := reactor.seconds() - began) > SURVEY_SLICE_SECONDS:
                await pause(reactor, min(worked, 0.1))
                began = reactor.seconds()


async def what_if(call: Call) -> Document:
    """
    Predict a loss, as `dfs whatif --lose` does.  ``names`` are chunk servers; a machine is lost if all its servers are
    named.
    """
    names = {str(name) for name in argument(call.arguments, "names", list)}
    health = await call.fs.monitor.health()
    layout = health.layout
    disks = [disk for disk in layout.disks if disk.name in names]
    if not names or names - {disk.name for disk in disks}:
        raise HttpError(400, "Select disks that belong to the cluster. Reload the page if one has left it.")
    if max(health.files, (await call.fs.monitor.overview()).chunks) > MAX_SURVEYED:
        command = shlex.join(["dfs", "whatif", "--lose", ",".join(sorted(names))])
        return {"headline": "Counting so many chunks takes a while.", "detail": "Use this command:", "command": command}

    present, others = (WhatIf(lambda node: node.name in names, places=0) for _ in range(2))
    groups = Counter[picture.Group]()
    failed = {disk.name for disk in layout.disks if disk.is_lost and not disk.is_counted}
    lost = names | failed
    in_doubt = {disk.name for disk in layout.disks if disk.is_in_doubt}
    async for part in _paced_survey(call.fs, call.services.runtime.reactor):
        fold = others if part.is_past or part.info.name == BACKUP_NAME else present
        fold.take(part.without(failed) if failed else part)
        groups.update(picture.group_after(part, chunk, lost, in_doubt) for chunk in part.chunks)

    hosts = {host for host, own in layout.machines.items() if all(disk in disks for disk in own)}
    left = sum(not disk.is_lost and disk not in disks for disk in layout.disks)
    mirror = whole_backup(health.mirrors)
    metadata = metadata_fate(layout, layout.members_on(hosts, disks), left, others.backups, others.backups_left, mirror)

    losses = present.losses
    if losses.files_lost:
        files = count(losses.files_lost, "file")
    else:
        files = "no further file" if losses.already_lost else "no file"
    return {
        "headline": f"Without {layout.phrase(disks)}, {files} would be lost.",
        "detail": joined(_aftermath(losses, others.losses, mirror), metadata),
        "lines": picture.drawing(picture.counted_bands(groups, gap="doubt"), layout, "Chunks after that loss"),
    }


def _aftermath(present: Losses, others: Losses, mirror: str) -> str:
    """:param others: of the trash, the history and the backups of the metadata."""
    sentences = []
    if present.files_lost and mirror:
        sentences.append(f"Those that the backup {mirror} has could be restored.")
    if past := others.past_files_lost:
        sentences.append(f"The trash and the history would lose {count(past, 'file')}.")
    if present.files_single:
        sentences.append(f"{count(present.files_single, 'file')} would not survive a further loss.")
    if to_copy := present.to_copy + others.to_copy:
        sentences.append(f"{format_size(to_copy)} would have to be healed.")
    return joined(*sentences)


async def change_node(call: Call) -> Document:
    change = NodeChange.__members__.get(call.text("change").upper())
    if change is None:
        raise HttpError(400, f"The change must be one of {', '.join(NodeChange.__members__).lower()}.")
    seconds = 3600 if change is NodeChange.MAINTENANCE else 0
    answer = await call.fs.operator.change(
        call.text("name"), change, seconds, argument(call.arguments, "dry_run", bool)
    )
    return {"sentences": answer.sentences}
