"""The records of a cluster's mirrors: which there are, and how far each is.  dfs.client.sync.mirror copies."""

from __future__ import annotations

import builtins
from collections.abc import Callable
from typing import Any

from dfs.client.context import Context
from dfs.client.folders import under
from dfs.client.history import milliseconds
from dfs.client.names import check_name
from dfs.client.results import MirrorStatus
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, FileNotFound

ALARM_AFTER = 900.0


def status_of(found: m.MirrorLag) -> MirrorStatus:
    mirror, report, lag_ms = found.mirror, found.mirror.report, found.lag_ms or 0
    state: Any = "current" if found.lag_ms is None else "copying" if mirror.position else "first round"
    return MirrorStatus(
        mirror.name, mirror.folder, mirror.user, report.target, "behind" if lag_ms > mirror.alarm_ms else state,
        lag_ms / 1000, mirror.alarm_ms / 1000, mirror.position_ms if mirror.position else None,
        report.refused, report.held_deletes, report.problem, report.keeps_past,
    )  # fmt: skip


class MirrorRecords:
    """The calls of ``fs.mirrors`` that only ask the metadata servers."""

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
