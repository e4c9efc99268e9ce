"""`dfs serve --recover`: go on from a surviving metadata member when most members are lost for good.

If `dfs serve` already runs on the disks, the command leaves a request in one of them, and that process does the work
and leaves its answer there.
"""

from __future__ import annotations

import json
import shlex
import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, closing, suppress
from datetime import datetime
from itertools import islice
from pathlib import Path

from attrs import evolve, frozen

from dfs.client.admin.status import ask_all, leader_of
from dfs.client.concurrency import pause
from dfs.client.errors import DFSError
from dfs.codec.compile import Malformed
from dfs.disk.errors import DiskError, NotFound
from dfs.metaserver.apply.cluster.rebuild import draw_skip
from dfs.metaserver.apply.table import NotUnderstood, decode_command, encode_command
from dfs.metaserver.damaged_tables import has_tables, was_damaged
from dfs.metaserver.tables.transaction import MOST_MS
from dfs.protocol.messages import Status
from dfs.raft.errors import RaftError, StorageCorrupt
from dfs.raft.survivor import LogEnd, epoch_of, go_on_alone, last_commands, log_end, next_epoch
from dfs.runtime.address import Address
from dfs.runtime.errors import CommandFailed, DeadlineExceeded
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import METADATA, disk_of, member_name
from dfs.runtime.timeout import deadline
from dfs.serve import new_member
from dfs.serve.contents import RECOVER_FILE
from dfs.serve.disk import HANGS_AFTER, IN_USE, Disk
from dfs.serve.machine import Machine
from dfs.serve.record import KnownDisk, Recovery
from dfs.serve.servers import Servers
from dfs.serve.system import Folder

ANSWER_FILE = "recover.answer"
TIMEOUT = 60.0
POLL = 0.1
SEARCHED = 2000  # entries at the end of a log, for one with a wall time
AGAIN = "check the disk, then run this command again"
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
                    answer = (await go_on(machine, servers, runtime, tell), "", 0)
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


async def go_on(machine: Machine, servers: Servers, runtime: Runtime, tell: Callable[[str], None]) -> str:
    """Make this machine's best member the only one, or restore one. Returns what may be missing.

    Raises CommandFailed."""
    if outcome := await new_member.finish(machine, servers, runtime, tell):
        return outcome
    try:
        views = await ask_all(runtime, list(machine.addresses), via=machine.login)
    except DFSError:
        views = []
    latest = max(machine.notes.epoch, machine.served_epoch)
    if any(epoch_of(view.term) > machine.notes.epoch for view in views):
        raise CommandFailed("another machine has recovered the cluster already", NOT_NEEDED, 2)
    views = [view for view in views if epoch_of(view.term) == latest]
    if leader := _serving_leader(views):
        raise CommandFailed(f"the cluster needs no recovery: {leader} leads it", NOT_NEEDED, 2)
    await _refuse_to_leave_out(machine, runtime)
    async with _members_stopped(servers, runtime):
        were_all_here = all(map(machine.is_local, machine.notes.members))
        outcome = await _go_on(machine, [view for view in views if not machine.is_local(view.node)], runtime, tell)
        if not (were_all_here and outcome):
            servers.restart_others()
    return outcome or await new_member.finish(machine, servers, runtime, tell)


def _serving_leader(views: list[Status]) -> str | None:
    """A member without tables leads only to hand its log over."""
    leader = leader_of(views) if views else None
    return leader if any(view.node == leader and view.applied for view in views) else None


async def _refuse_to_leave_out(machine: Machine, runtime: Runtime) -> None:
    """Raises CommandFailed if --metadata was only forgotten, and its member may have changes that would be lost.  The
    other one of two members has them all."""
    if len(machine.notes.members) == 2 and any(machine.has_current_member(record) for _, record in machine.in_use()):
        return
    for path in machine.left_out():
        with suppress(DeadlineExceeded):  # a disk that hangs is lost
            if (await deadline(machine.look_at(path), HANGS_AFTER, runtime.reactor)).has_metadata:
                hint = f"add `--metadata {shlex.quote(path)}`; to go on without it, unmount or rename it first"
                raise CommandFailed(f"{path} has a metadata member too", hint, 2)


async def go_on_by_itself(machine: Machine, servers: Servers, runtime: Runtime, member: str) -> str:
    """Make :meth:`Steward.lone_survivor` the only member. Returns what to tell the owner. Raises CommandFailed."""
    epoch = machine.notes.epoch
    lost = [known.path for name in machine.notes.members if (known := _other_disk(machine, name, member))]
    async with _members_stopped(servers, runtime):
        survivors, errors = await _survivors(machine, runtime, only=member)
        if not (survivors and survivors[0].has_tables) or epoch != machine.notes.epoch:
            trouble = "lacks its tables" if survivors and not survivors[0].has_tables else "has changed meanwhile"
            raise CommandFailed("; ".join(_unusable(errors)) or f"the disk of {member} {trouble}")
        await _make_only_member(machine, survivors[0], runtime, continues=epoch)
    return (
        f"the metadata on {', '.join(lost)} does not answer, so the cluster goes on from that on "
        f"{survivors[0].disk.path}, which has every change"
    )


async def replay_by_itself(
    machine: Machine, servers: Servers, runtime: Runtime, elsewhere: tuple[str, ...], tell: Callable[[str], None]
) -> str:
    """If no member with tables can lead, give one those of the backup.  Its log and vote stay, so no change is lost.

    Returns what to tell the owner, or "" if tables are not what the cluster lacks.  Raises CommandFailed.

    :param elsewhere: addresses of the chunk servers of other machines.
    """
    try:
        views = await ask_all(runtime, list(machine.addresses), via=machine.login)
    except DFSError:
        views = []
    if _serving_leader(views) or any(epoch_of(view.term) > machine.notes.epoch for view in views):
        return ""
    others = [view for view in views if not machine.is_local(view.node) and epoch_of(view.term) == machine.notes.epoch]
    failures = []
    async with _members_stopped(servers, runtime):
        survivors, _ = await _survivors(machine, runtime)
        for each in _replayable(machine, *_without_stale_tables(machine, survivors, others)):
            tell("no metadata member has sound tables; looking for their backup on the chunk servers")
            try:
                return await new_member.replay(machine, runtime, tell, each.disk, elsewhere)
            except CommandFailed as failure:
                failures.append(failure)
    if failures:
        raise failures[0]
    return ""


def _replayable(machine: Machine, survivors: list[Survivor], others: list[Status]) -> list[Survivor]:
    """The voter with the longest log, and then those that can get the rest of it.

    A minority gets no tables, because a restore would find files that its log lacks.  One of two has every change."""
    current = _current(machine, survivors)
    if not current or any(each.has_tables for each in current) or any(view.applied for view in others):
        return []
    if len(current[0].end.configuration.voters) > 2 and _with_log(machine, current, others) is None:
        return []
    return _near(current)


def _current(machine: Machine, survivors: list[Survivor]) -> list[Survivor]:
    """Those of the present history, the longest log first."""
    current = (each for each in survivors if each.disk.record and machine.has_current_member(each.disk.record))
    return sorted(current, key=lambda each: (each.end.term, each.end.index), reverse=True)


def _near(current: list[Survivor]) -> list[Survivor]:
    """The voters that can get the rest of the longest log."""
    end = current[0].end
    near = (each for each in current if each.end.term == end.term and each.end.index >= end.base)
    return [each for each in near if each.name in end.configuration.voters]


def _without_stale_tables(
    machine: Machine, survivors: list[Survivor], others: list[Status]
) -> tuple[list[Survivor], list[Status]]:
    """The same members.  If they are a majority but none with tables can ever lead, they count as having no tables.

    A learner cannot lead, nor can a voter that needs entries which the others have compacted away."""
    current = _current(machine, survivors)
    if _with_log(machine, current, others) is None:
        return survivors, others
    base = min((each.end.base for each in _near(current)), default=0)
    reach = {each.name: each.end.index for each in current if each.has_tables}
    reach |= {view.node: view.applied for view in others if view.applied}
    if any(index >= base for name, index in reach.items() if name in current[0].end.configuration.voters):
        return survivors, others
    lacking = [evolve(each, has_tables=False) if each.name in reach else each for each in survivors]
    return lacking, [evolve(view, applied=0) for view in others]


def _other_disk(machine: Machine, name: str, survivor: str) -> KnownDisk | None:
    return None if name == survivor else machine.notes.disks.get(disk_of(name))


@asynccontextmanager
async def _members_stopped(servers: Servers, runtime: Runtime) -> AsyncIterator[None]:
    """One that hangs on its disk is not waited for longer.  Its folder stays locked, so it is no survivor."""
    servers.has_members = False
    try:
        end = runtime.reactor.seconds() + TIMEOUT / 2
        while servers.runs("dfs-meta") and runtime.reactor.seconds() < end:
            await pause(runtime.reactor, POLL)
        yield
    finally:
        servers.has_members = True


@frozen
class Survivor:
    """A member whose log can be read. ``written`` is a wall time until which it has all changes, if that is known.
    One without tables still counts for a majority, but cannot go on alone."""

    name: str
    disk: Disk
    folder: Folder
    end: LogEnd
    written: float | None
    has_tables: bool


async def _survivors(machine: Machine, runtime: Runtime, only: str = "") -> tuple[list[Survivor], dict[str, Exception]]:
    """Also those of earlier histories. Returns why the other members are unusable too, by path."""
    survivors, errors = [], dict[str, Exception]()
    for disk, record in machine.in_use():
        folder = disk.contents.folder if disk.contents and disk.is_present and not disk.problem else None
        if record.member and only in ("", record.member) and folder is not None:
            try:
                work = disk.lane.run(_inspect, folder, record.recovery is not None)
                end, written = await deadline(work, TIMEOUT, runtime.reactor)
                looking = disk.lane.run(has_tables, folder.files, f"{folder.root}/{METADATA}")
                is_whole = await deadline(looking, TIMEOUT, runtime.reactor)
                survivors.append(Survivor(record.member, disk, folder, end, written, is_whole))
            except (RaftError, DiskError, DeadlineExceeded) as error:
                errors[disk.path] = error
    return survivors, errors


def _unusable(errors: Mapping[str, Exception]) -> list[str]:
    return [f"the member on {path} is unusable: {error}" for path, error in errors.items()]


def _refuse_restore(machine: Machine, others: list[Status], errors: Mapping[str, Exception]) -> None:
    """Raises CommandFailed if a member may be left somewhere."""
    answering = [disk_of(view.node) for view in others if view.applied]
    may_open = {path: error for path, error in errors.items() if not isinstance(error, NotFound | StorageCorrupt)}
    reasons = [f"run this on the machine of {name}, whose member answers" for name in answering] + _unusable(may_open)
    if doubts := new_member.doubts(machine):
        reasons += [*doubts, "to restore a backup instead, stop `dfs serve` and run this without those folders"]
    if reasons:
        raise CommandFailed("no metadata member has survived on these disks", "; ".join(reasons), 3)


def _there(best: Survivor, survivors: list[Survivor], others: list[Status]) -> set[str]:
    """The voters in the log of ``best`` that can run."""
    able = (each.name for each in survivors if each.disk.record and each.disk.record.recovery is None)
    return {*able, *(view.node for view in others)}.intersection(best.end.configuration.voters)


def _with_log(machine: Machine, survivors: list[Survivor], others: list[Status]) -> Disk | None:
    """That of the longest log, if the members could go on as they are once it has tables."""
    best = max(survivors, key=lambda each: (each.end.term, each.end.index), default=None)
    if best is None or epoch_of(best.end.term) < max(machine.notes.epoch, machine.served_epoch):
        return None
    there = _there(best, survivors, others)
    return best.disk if best.name in there and len(there) >= best.end.configuration.quorum else None


async def _go_on(machine: Machine, others: list[Status], runtime: Runtime, tell: Callable[[str], None]) -> str:
    """Returns "" if it has begun to restore a member."""
    epoch = machine.notes.epoch
    survivors, errors = await _survivors(machine, runtime)
    if epoch != machine.notes.epoch:
        raise CommandFailed("a disk with later metadata has appeared just now", NOT_NEEDED, 2)
    survivors, others = _without_stale_tables(machine, survivors, others)
    if not any(each.has_tables for each in survivors):
        _refuse_restore(machine, others, errors)
        return await new_member.make(machine, runtime, tell, _with_log(machine, survivors, others))
    best = max(survivors, key=lambda each: (each.has_tables, each.end.term, each.end.index))
    voters = best.end.configuration.voters
    is_outdated = epoch_of(best.end.term) < max(epoch, machine.served_epoch)
    there = _there(best, survivors, others)
    if len(there) >= best.end.configuration.quorum and not is_outdated:
        raise CommandFailed(
            f"the cluster needs no recovery: {len(there)} of {len(voters)} members are there", NOT_NEEDED, 2
        )
    for view in others:
        if view.applied > best.end.index or is_outdated:
            raise CommandFailed(f"the member on {disk_of(view.node)} knows more", "run this command on its machine", 2)
    has_gone_on = is_outdated and (epoch_of(best.end.term) < epoch or machine.served_epoch not in _interrupted(machine))
    await _make_only_member(machine, best, runtime)
    lost = ", ".join(disk_of(each) for each in voters if disk_of(each) != disk_of(best.name))
    done = f"the cluster goes on from the metadata on {best.disk.path}{f', without that on {lost}' * bool(lost)}."
    if best.written is None:
        done += " It is not known when this member last wrote."
    else:
        done += f" This member last wrote at {datetime.fromtimestamp(best.written).astimezone():%Y-%m-%d %H:%M:%S %Z}."
    if best.name in voters and len(voters) <= 2 and not is_outdated:
        return f"{done} It has every change, unless the cluster has gone on without this disk since then."
    return (
        f"{done} Changes from about then on {'are' if has_gone_on else 'may be'} missing: uploads, deletions, renames, "
        "and changes of users and keys. `dfs fsck` names the files whose bytes were on the lost disks only."
    )


def _interrupted(machine: Machine) -> list[int]:
    """The epochs of the recoveries that were begun on these disks and not finished."""
    return [record.recovery.epoch for _, record in machine.in_use() if record.recovery]


def _inspect(folder: Folder, is_interrupted: bool) -> tuple[LogEnd, float | None]:
    """The end of the disk's log, and the time of its last entry that has one.  The time of the log's file would be that
    of the member's last start."""
    files, log = folder.files, f"{folder.root}/{METADATA}/raft"
    if not was_damaged(files, f"{folder.root}/{METADATA}"):
        files.stat(f"{folder.root}/{METADATA}/tables/STORE")
    end = log_end(files, log, is_interrupted)
    with closing(last_commands(files, log)) as payloads, suppress(NotUnderstood, Malformed):
        for payload in islice(payloads, SEARCHED):
            if 0 < (wall_ms := getattr(decode_command(payload)[1], "wall_ms", 0)) < MOST_MS:
                return end, wall_ms / 1000
    return end, None


async def _make_only_member(
    machine: Machine, survivor: Survivor, runtime: Runtime, continues: int | None = None
) -> None:
    """The other members of this machine do not run again, and the steward clears their folders.

    :param continues: the epoch of which the survivor has every change, so that no id has to be skipped.
    """
    disk = survivor.disk
    if disk.record is None or disk.record.member != survivor.name:
        raise CommandFailed(f"{disk.path} has gone just now", "mount it, then run this command again")
    known = max(machine.notes.epoch, machine.served_epoch, survivor.end.epoch, *_interrupted(machine))
    before = disk.record.recovery
    recovery = Recovery(next_epoch(known, runtime.wall_time(), runtime.random.random()), continues)
    disk.record = evolve(disk.record, recovery=recovery)
    await machine.saved()
    if disk.saved is None or disk.saved.recovery != recovery:
        disk.record = disk.record and evolve(disk.record, recovery=before)
        raise CommandFailed(f"the recovery failed: {disk.path} {disk.problem or 'is slow'}", AGAIN)
    await _carry_out(machine, disk, survivor.folder, recovery, runtime)


async def _carry_out(machine: Machine, disk: Disk, folder: Folder, recovery: Recovery, runtime: Runtime) -> None:
    """It may be repeated after a crash at any step."""
    assert disk.saved is not None
    former, number = machine.notes.epoch, disk.saved.member_number + 1
    name, log = member_name(disk.saved.name, number), f"{folder.root}/{METADATA}/raft"
    command = encode_command(0, draw_skip(runtime.entropy, recovery.epoch)) if recovery.continues is None else b""
    try:
        work = disk.lane.run(go_on_alone, folder.files, log, name, command, recovery.epoch)
        epoch = await deadline(work, TIMEOUT, runtime.reactor)
    except DeadlineExceeded as error:
        raise CommandFailed(f"the recovery failed: {disk.path} does not answer", AGAIN) from error
    except (RaftError, DiskError) as error:
        raise CommandFailed(f"the recovery failed: {error}", AGAIN) from error
    if recovery.continues is None and machine.notes.epoch == former:
        await machine.remember_epoch(recovery.epoch)
    if disk.record is None or machine.notes.epoch != former:
        raise CommandFailed("the disks have changed just now", "see `dfs status`, then run this command again")
    disk.record = evolve(disk.record, member_number=number, member_epoch=epoch, recovery=None)
    members = {name: str(Address(machine.host, disk.record.member_port))}
    machine.note(epoch=epoch, members=members, is_founding=False, continues=recovery.continues)
    await machine.saved()
    await machine.remember_epoch()


def needs_owner(machine: Machine, recovery: Recovery) -> bool:
    """Whether the other members can have gone on without this interrupted recovery: they are a majority, and the
    machine has not kept them from running."""
    return recovery.continues is None and len(machine.notes.members) > 2 and recovery.epoch > machine.served_epoch


async def resume(machine: Machine, runtime: Runtime, is_leaderless: bool) -> str:
    """Finish a recovery that was interrupted, unless a later one is known.  Its member does not run meanwhile.

    The members that were given up may have returned and taken changes since.  So one that loses changes waits until
    the cluster ``is_leaderless``, and for the owner if :func:`needs_owner`.  Under a leader the steward replaces its
    member, and that ends it.

    Returns what to tell the owner, or "" if there was none. Raises CommandFailed."""
    for disk, record in machine.in_use():
        folder = disk.contents.folder if disk.contents and disk.is_present and not disk.hangs else None
        recovery = record.recovery if disk.saved and disk.saved.recovery == record.recovery else None
        if recovery is None or needs_owner(machine, recovery) or (recovery.continues is None and not is_leaderless):
            continue
        if folder and recovery.epoch >= max(machine.notes.epoch, machine.served_epoch):
            await _carry_out(machine, disk, folder, recovery, runtime)
            lost = "" if recovery.continues is not None else "; changes that it had missed are missing"
            return f"an interrupted recovery is finished: the cluster goes on from the metadata on {disk.path}{lost}"
    return ""
