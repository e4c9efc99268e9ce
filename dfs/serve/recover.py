"""`dfs serve --recover`: go on from a surviving metadata member when most members are lost for good.

If `dfs serve` already runs on the disks, the command leaves a request in one of them, and that process does the work
and leaves its answer there.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from attrs import evolve

from dfs.client.admin.status import ask_all, leader_of
from dfs.client.concurrency import pause
from dfs.client.errors import DFSError
from dfs.disk.errors import DiskError
from dfs.disk.real import RealDisk
from dfs.metaserver.apply.commands import SkipIds
from dfs.metaserver.apply.table import encode_command
from dfs.protocol.messages import Status
from dfs.raft.errors import RaftError
from dfs.raft.survivor import LogEnd, epoch_of, go_on_alone, log_end
from dfs.runtime.address import Address
from dfs.runtime.errors import CommandFailed, DeadlineExceeded
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import disk_of, member_name
from dfs.runtime.timeout import deadline
from dfs.serve.disk import IN_USE, RECOVER_FILE, Disk
from dfs.serve.machine import Machine
from dfs.serve.record import METADATA
from dfs.serve.servers import Servers

ANSWER_FILE = "recover.answer"
TIMEOUT = 60.0
POLL = 0.1
NOT_NEEDED = "nothing was changed; leave out --recover"


async def request(machine: Machine, runtime: Runtime) -> str:
    """Have the `dfs serve` that runs on these disks recover. Returns its answer, or "" if none runs.

    Raises CommandFailed."""
    if not machine.in_use():
        raise CommandFailed("none of these folders is a disk of a cluster", "name the disks that are left", 3)
    try:
        await machine.saved()
        return ""
    except CommandFailed:
        busy = next((disk for disk in machine.disks if disk.failure == IN_USE), None)
        if busy is None:
            raise
    asking, answer = Path(busy.path, RECOVER_FILE), Path(busy.path, ANSWER_FILE)
    end = runtime.reactor.seconds() + TIMEOUT
    try:
        answer.unlink(missing_ok=True)
        asking.touch()
        while not answer.exists():
            if runtime.reactor.seconds() > end:
                raise CommandFailed(
                    "the running `dfs serve` does not answer", "stop it, then run this command again", 5
                )
            await pause(runtime.reactor, POLL)
        message, hint, exit_code = json.loads(answer.read_bytes())
        answer.unlink()
    except OSError as error:
        raise CommandFailed(f"cannot use {error.filename}: {error.strerror}", "run this as the disks' owner") from error
    finally:
        with suppress(OSError):
            asking.unlink()
    if exit_code:
        raise CommandFailed(message, hint, exit_code)
    return str(message)


async def answer_requests(machine: Machine, servers: Servers, runtime: Runtime, tell: Callable[[str], None]) -> None:
    """In the running `dfs serve`: recover if a command asked for it."""
    for disk, _ in machine.in_use():
        if disk.contents is None or not disk.contents.wants_recovery:
            continue
        with suppress(OSError, DeadlineExceeded):  # the command that asked says that it got no answer
            if await deadline(disk.lane.run(_take_request, disk.path), TIMEOUT, runtime.reactor):
                try:
                    answer = (await go_on(machine, servers, runtime), "", 0)
                    tell(answer[0])
                except CommandFailed as failure:
                    answer = (failure.message, failure.hint, failure.exit_code)
                await deadline(disk.lane.run(_write_answer, disk.path, answer), TIMEOUT, runtime.reactor)


def _take_request(path: str) -> bool:
    """Whether somebody still waits for it."""
    asking = Path(path, RECOVER_FILE)
    age = time.time() - asking.stat().st_mtime
    asking.unlink()
    return abs(age) < TIMEOUT


def _write_answer(path: str, answer: tuple[str, str, int]) -> None:
    new = Path(path, f"{ANSWER_FILE}.new")
    new.write_text(json.dumps(answer), encoding="ascii")
    new.rename(Path(path, ANSWER_FILE))


async def go_on(machine: Machine, servers: Servers, runtime: Runtime) -> str:
    """Make this machine's best member the only one. Returns what may be missing. Raises CommandFailed."""
    try:
        views = await ask_all(runtime, list(machine.addresses), via=machine.login)
    except DFSError:
        views = []
    if views and (leader := leader_of(views)):
        raise CommandFailed(f"the cluster needs no recovery: {leader} leads it", NOT_NEEDED, 2)
    if any(epoch_of(view.term) > machine.notes.epoch for view in views):
        raise CommandFailed("another machine has recovered the cluster already", NOT_NEEDED, 2)
    servers.has_members = False
    try:
        end = runtime.reactor.seconds() + TIMEOUT / 2
        while servers.runs("dfs-meta") and runtime.reactor.seconds() < end:
            await pause(runtime.reactor, POLL)
        were_all_here = all(map(machine.is_local, machine.notes.members))
        outcome = await _go_on(machine, [view for view in views if not machine.is_local(view.node)], runtime)
        if not were_all_here:
            servers.restart_others()
        return outcome
    finally:
        servers.has_members = True


async def _go_on(machine: Machine, others: list[Status], runtime: Runtime) -> str:
    survivors: dict[str, tuple[Disk, LogEnd, float]] = {}
    reasons = [f"run this on the machine of {disk_of(view.node)}, whose member answers" for view in others]
    for disk, record in machine.in_use():
        if record.member and disk.is_present and not disk.problem:
            try:
                survivors[record.member] = (
                    disk,
                    *await deadline(disk.lane.run(_inspect, disk), TIMEOUT, runtime.reactor),
                )
            except (RaftError, DiskError, OSError, DeadlineExceeded) as error:
                reasons.append(f"the member on {disk.path} is unusable: {error}")
    if not survivors:
        hint = "; ".join(reasons) or "if no member is left anywhere, see `dfs rebuild` in doc/recovery.md"
        raise CommandFailed("no metadata member has survived on these disks", hint, 3)
    name = max(survivors, key=lambda name: (survivors[name][1].term, survivors[name][1].index))
    disk, end, written = survivors[name]
    voters = end.configuration.voters
    there = {*survivors, *(view.node for view in others)}.intersection(voters)
    if len(there) >= end.configuration.quorum:
        raise CommandFailed(
            f"the cluster needs no recovery: {len(there)} of {len(voters)} members are there", NOT_NEEDED, 2
        )
    for view in others:
        if view.applied > end.index:
            raise CommandFailed(f"the member on {disk_of(view.node)} knows more", "run this command on its machine", 2)
    await _make_only_member(machine, disk)
    lost = ", ".join(disk_of(each) for each in voters if each != name)
    done = f"the cluster goes on from the metadata on {disk.path}, without that on {lost}."
    done += f" This member last wrote at {datetime.fromtimestamp(written).astimezone():%Y-%m-%d %H:%M:%S %Z}."
    if name in voters and len(voters) <= 2:
        return f"{done} It has every change, unless the cluster has gone on without it by an earlier --recover."
    return (
        f"{done} Changes from about then on may be missing: uploads, deletions, renames, and changes of users and "
        "keys. `dfs fsck` names the files whose bytes were on the lost disks only."
    )


def _inspect(disk: Disk) -> tuple[LogEnd, float]:
    """The end of the disk's log, and when that was written."""
    folder = os.path.join(disk.path, METADATA)
    os.stat(f"{folder}/tables/STORE")
    written = max((path.stat().st_mtime for path in Path(folder, "raft").glob("log-*")), default=0.0)
    return log_end(RealDisk(), f"{folder}/raft"), written


async def _make_only_member(machine: Machine, disk: Disk) -> None:
    record = disk.record
    assert record is not None
    name, folder = member_name(record.name, record.member_number + 1), os.path.join(disk.path, METADATA, "raft")
    command = encode_command(0, SkipIds())
    try:
        epoch = await disk.lane.run(go_on_alone, RealDisk(), folder, name, command, machine.notes.epoch)
    except (RaftError, DiskError) as error:
        raise CommandFailed(f"the recovery failed: {error}", "check the disk, then run this command again") from error
    for other, theirs in machine.in_use():
        if other is disk:
            disk.record = evolve(theirs, member_number=record.member_number + 1)
        elif theirs.member:
            machine.drop_member(other, keeps_folder=True)
    machine.note(epoch=epoch, members={name: str(Address(machine.host, record.member_port))}, is_founding=False)
    await machine.saved()
