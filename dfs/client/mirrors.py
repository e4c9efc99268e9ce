"""The mirrors of a cluster: copies of top folders in other places (doc/backups.md).

This module manages them.  dfs.sync.mirror does the copying; it is built on the client, so it is imported late.
"""

from __future__ import annotations

import builtins
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Literal

from attrs import evolve, frozen

from dfs.client.context import Context
from dfs.client.folders import under
from dfs.client.history import milliseconds
from dfs.client.many import OnFileDone
from dfs.client.names import check_name
from dfs.client.progress import Observer
from dfs.client.results import CheckResult, Mismatch, RoundResult
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, FileNotFound, UnknownRequest
from dfs.protocol.security.logins import Login

ALARM_AFTER = 900.0


@frozen
class MirrorStatus:
    """A mirror, and how far it is.

    :ivar user: who may run it, besides admins.
    :ivar target: where it last ran to, or "".
    :ivar state: ``behind`` if the lag is longer than ``alarm_seconds``.
    :ivar lag_seconds: the age of the oldest change that has not been copied, or 0.
    :ivar copied_up_to_ms: the target has the folder as it was at this time.  None before the first round has ended.
    :ivar refused: how many names could not be copied or deleted.  They are tried again.
    :ivar held_deletes: how many deletes wait for :meth:`Mirrors.confirm`.
    :ivar problem: why the last round failed, or "".
    :ivar keeps_past: whether the target has snapshots, a window or versions.  None if that is not known.
    """

    name: str
    folder: str
    user: str
    target: str
    state: Literal["current", "copying", "first round", "behind"]
    lag_seconds: float
    alarm_seconds: float
    copied_up_to_ms: int | None
    refused: int
    held_deletes: int
    problem: str
    keeps_past: bool | None = None


def status_of(found: m.MirrorLag) -> MirrorStatus:
    mirror, report, lag_ms = found.mirror, found.mirror.report, found.lag_ms or 0
    state: Any = "current" if found.lag_ms is None else "copying" if mirror.position else "first round"
    return MirrorStatus(
        mirror.name, mirror.folder, mirror.user, report.target, "behind" if lag_ms > mirror.alarm_ms else state,
        lag_ms / 1000, mirror.alarm_ms / 1000, mirror.position_ms if mirror.position else None,
        report.refused, report.held_deletes, report.problem, report.keeps_past,
    )  # fmt: skip


class Mirrors:
    """``fs.mirrors``: add, run, check and remove mirrors.  Only admins change them."""

    def __init__(self, context: Context) -> None:
        self._context = context

    async def add(self, name: str, folder: str, *, user: str = "", alarm_after: float = ALARM_AFTER) -> None:
        """Add a mirror of a top folder, and turn the folder's feed on.

        :param user: who may run it besides admins.  This user needs only the rights to read and list the folder.
        :param alarm_after: a lag of more seconds raises an alarm.
        :raises FileExists: a mirror has this name.
        """
        for text in (name, folder, user or "-"):
            check_name(text)
        await self._change(m.AddMirror, name, under(folder), user, milliseconds(alarm_after))

    async def list(self) -> builtins.list[MirrorStatus]:
        """The mirrors of the folders that this user may list, by name."""
        return [status_of(each) for each in (await self._context.ask(m.ListMirrors(), m.MirrorList)).mirrors]

    async def remove(self, name: str) -> None:
        """Remove a mirror and its snapshots.  The files at its target stay.  Raises FileNotFound."""
        await self._change(m.RemoveMirror, name)

    async def confirm(self, name: str, *, always: bool = False, count: int | None = None) -> int:
        """Let a mirror carry out the deletes that it holds back because most of its folder is gone.  Later deletes
        are not covered.  Returns how many were confirmed.

        :param always: it never holds deletes back again.  This is for folders that are often emptied.
        :param count: the ``held_deletes`` that you saw.  Raises PreconditionFailed if there are more or fewer by now.
        """
        if count is not None and count < 1:
            raise BadRequest("the count is the number of deletes that are held back, so it is at least 1")
        return (await self._change(m.ConfirmDeletes, name, always, count or 0)).report.held_deletes

    async def run(
        self,
        name: str,
        target: str,
        *,
        source_login: Login | str | None = None,
        target_login: Login | str | None = None,
        once: bool = True,
        take_over: bool = False,
        interval: float = 10.0,
        limit: int | None = None,
        parallel: int | None = None,
        endpoint_url: str | None = None,
        profile: str | None = None,
        told: OnFileDone | None = None,
        progress: Observer | None = None,
    ) -> RoundResult:
        """Bring the target up to date, as `dfs mirror run --once` does.  Look at ``is_complete`` of the result.
        Warnings, such as that the target is no backup, and outages go to Twisted's log.

        :param target: ``s3://BUCKET/PREFIX``, or ``dfs:FOLDER`` with a login for the cluster that is not this one.
        :param source_login: for the cluster that has the mirror: a login, its text, or the path of a file that has it.
        :param target_login: the same for the cluster of the target.
        :param once: without it the call goes on, round after round and through outages, until it is cancelled.
        :param limit: bytes a second.
        :param told: is called for each name that fails.
        """
        from dfs.sync import calls

        transfer = calls.transfer_options(self._context, parallel, endpoint_url=endpoint_url, profile=profile)
        recorder = calls.MirrorRecorder(told, None, progress)
        return await calls.run_mirror(
            self._context, name, target, source_login, target_login, transfer, recorder,
            limit=limit, interval=interval, once=once, take_over=take_over,
        )  # fmt: skip

    async def check(
        self,
        name: str,
        target: str,
        *,
        source_login: Login | str | None = None,
        target_login: Login | str | None = None,
        quick: bool = False,
        repair: bool = False,
        parallel: int | None = None,
        endpoint_url: str | None = None,
        profile: str | None = None,
        found: Callable[[Mismatch], None] | None = None,
    ) -> CheckResult:
        """Read the folder and its copy, as `dfs mirror check` does.  The target is named as for :meth:`run`.

        :param quick: compare digests and properties, but read no bytes.
        :param repair: copy what is missing or different.  Nothing is deleted.
        :param found: is called with each difference.
        """
        from dfs.sync import calls

        transfer = calls.transfer_options(
            self._context, parallel, checksum=not quick, endpoint_url=endpoint_url, profile=profile
        )
        recorder = calls.MirrorRecorder(found=found)
        return await calls.check_mirror(
            self._context, name, target, source_login, target_login, transfer, recorder, repair
        )

    async def find(self, name: str) -> m.MirrorLag:
        """For `dfs mirror run`: the record of a mirror.  Raises FileNotFound."""
        for each in (await self._context.ask(m.ListMirrors(), m.MirrorList)).mirrors:
            if each.mirror.name == name:
                return each
        raise FileNotFound(f"there is no mirror named {name!r} that you may see", "an admin runs `dfs mirror add`")

    async def move(
        self, mirror: m.Mirror, runner: int, step: m.MirrorStep, report: m.MirrorReport | None = None
    ) -> m.Mirror:
        """For `dfs mirror run`: begin or finish a round.  Raises PreconditionFailed if another process took over."""
        if report is not None and report.keeps_past is not None:
            with suppress(BadRequest, UnknownRequest):  # older servers refuse the field; any other refusal comes again
                return await self._change(m.MoveMirror, mirror.name, mirror.folder, runner, step, report)
            report = evolve(report, keeps_past=None)
        return await self._change(m.MoveMirror, mirror.name, mirror.folder, runner, step, report)

    async def finish_round(self, prefix: str) -> None:
        """For `dfs mirror run`, at the target: have the snapshots taken that wait for the end of a round."""
        await self._context.mutate(lambda operation: m.FinishRound(operation, prefix), m.Done)

    async def _change(self, request: Callable[..., object], name: str, *fields: object) -> m.Mirror:
        check_name(name)
        if len(name.encode()) > 64:
            raise BadRequest("the name of a mirror has at most 64 characters", "choose a shorter one")
        return await self._context.mutate(
            lambda operation: request(operation, name, *fields), m.Mirror, repeatable=False
        )
