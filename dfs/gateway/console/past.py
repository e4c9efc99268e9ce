"""The console's calls on the past of folders: moments, what differs from now, and restoring.  They match `dfs undo`,
except that a moved file gets no second copy.

The page looks a moment up once and then sends its *token* with each call: the stamp, followed by ``~`` if some files of
that moment may be gone.  A token grants nothing, because the cluster checks the rights and the completeness itself.

A restore goes in steps, so that the page can show its progress and stop it.  The gateway keeps nothing between two
steps: ``next`` in an answer has the arguments to add to the next request, or is None after the last step.
"""

import enum
import re
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.client.admin.users import principal_of
from dfs.client.api import Client
from dfs.client.errors import DFSError, FileExists, FileNotFound, HistoryGone, PreconditionFailed
from dfs.client.past.undo import Difference, UndoResult, compare_listings, differs
from dfs.gateway.console import moves
from dfs.gateway.console.call import Call, Document, argument, message_of, selection
from dfs.gateway.http import HttpError
from dfs.protocol.errors import Advice, QuotaExceeded
from dfs.protocol.messages import FileInfo, Right, Snapshot
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.history import Moment
from dfs.protocol.values import Lock
from dfs.runtime.errors import DeadlineExceeded
from dfs.runtime.timeout import deadline

MAX_CHANGES = 20_000  # that one comparison finds; they are held in memory
STEP = 250  # files that one request of a restore changes
MAX_FAILURES = 20  # that are shown by name
MAX_PREVIEWED = 200  # names
COMPARE_TIMEOUT = 30.0  # seconds
TOO_LARGE = "Choose a smaller folder, or use the command dfs undo."


class Phase(enum.Enum):
    """What the steps of an undo do.  As in `dfs undo`, added files are deleted only after all others are restored."""

    RESTORE = ""
    SPARE = "spare"  # restore the rest, after a file has failed
    DELETE = "delete"


class Change(NamedTuple):
    """A difference as the page shows it.  ``now`` is the present name of a file that was moved."""

    difference: Difference
    kind: str
    now: str = ""


def token_of(stamp: int, is_exact: bool) -> str:
    return f"{stamp}" if is_exact else f"{stamp}~"


def moment_of(token: str, name: str) -> Moment:
    """Parse a token into a moment of the top folder of this name.  Raises HttpError."""
    if not (found := re.fullmatch("([0-9]{1,19})(~?)", token)):
        raise HttpError(400, "This is not a moment. Choose the time again.")
    return Moment(top_folder(name), int(found[1]), 0, not found[2], 0)


def reader(call: Call, name: str) -> Client:
    """The client that reads this name: at the moment that the request gives, or else in the present."""
    token = call.request.query.get("moment")
    return call.fs.at(moment_of(token, name)) if token else call.fs


def lock_document(lock: Lock | None) -> Document | None:
    if lock is None or lock == Lock():
        return None
    return {"mode": lock.mode.name.lower() if lock.mode else "", "until": lock.until_ms, "hold": lock.legal_hold}


def _snapshot_document(snapshot: Snapshot) -> Document:
    return {"label": snapshot.label, "at": snapshot.wall_ms, "lock": lock_document(snapshot.lock)}


async def snapshots_of(fs: Client, bucket: str) -> list[Document]:
    """A bucket's snapshots, newest first, without those that mirrors take for their rounds.  A user of only a part
    of the bucket is shown none.
    """
    is_shown = bucket and (await principal_of(fs.users)).may(Right.LIST, bucket)
    snapshots = await fs.history.snapshots(bucket) if is_shown else ()
    return [_snapshot_document(each) for each in reversed(snapshots) if not each.mirror]


async def find_moment(call: Call) -> Document:
    """Resolve a moment in a folder's past.  ``when`` is a time as the commands take it, or the label of a snapshot."""
    folder = call.text("folder")
    when = call.text("when")
    moment = await call.fs.history.moment(folder, when, partial=True)
    snapshots = await snapshots_of(call.fs, moment.folder)
    return {
        "token": token_of(moment.stamp, moment.is_exact),
        "at": moment.wall_ms,
        "snapshot": when if any(each["label"] == when for each in snapshots) else "",
        "complete": moment.is_exact,
        "complete_from": moment.exact_from_ms + 999,
    }


async def _files_at(call: Call, token: str, prefix: str, after: str) -> AsyncIterator[FileInfo]:
    """List the files with this prefix at a moment, behind the name ``after``."""
    folders = call.fs.at(moment_of(token, prefix)).folders
    while True:
        page = await folders.page(prefix, delimiter="", after=after)
        for info in page.files:
            yield info
        if not page.token:
            return
        after = page.files[-1].name


async def _differences(call: Call, seen: str, after: str = "") -> AsyncIterator[Difference]:
    """Yield how the selected names behind ``after`` differ between the request's moment and the token ``seen``."""
    for name in selection(call):
        if name < after and not after.startswith(name):
            continue
        old = _files_at(call, call.text("moment"), name, after)
        async for each in compare_listings(old, _files_at(call, seen, name, after)):
            if name and not name.endswith("/") and each.name != name:
                break  # a longer name that begins like the file's
            yield each


async def _present(call: Call) -> str:
    """The token of the present moment.  It is not exact, so it stays readable whatever the trash erases meanwhile."""
    return token_of((await call.fs.history.moment(call.text("folder"))).stamp, False)


async def _collect(call: Call, seen: str) -> list[Difference]:
    found = []
    async for each in _differences(call, seen):
        found.append(each)
        if len(found) > MAX_CHANGES:
            raise HttpError(400, f"More than {MAX_CHANGES:,} files differ. {TOO_LARGE}")
    return found


async def _changes(call: Call, seen: str) -> list[Change]:
    """The differences, in which a file that has moved within the selection is one change and not two."""
    found = await _collect(call, seen)
    added = {int(each.after.file_id): each.name for each in found if each.after and not each.before}
    within = {each.name: added[moves.origin_of(each)] for each in found if moves.origin_of(each) in added}
    new_names = set(within.values())
    others = await moves.present_files(call, [each for each in found if each.name not in within])
    chosen = selection(call)

    def change_of(difference: Difference) -> Change:
        if difference.name in within:
            return Change(difference, "moved", within[difference.name])
        if (info := others.get(difference.name)) and not moves.is_within(info.name, chosen):
            return Change(difference, "moved_out", info.name)
        return Change(difference, difference.kind.value)

    return [change_of(each) for each in found if each.name not in new_names]


async def compare(call: Call) -> Document:
    """List how the selection differs between a past moment and now, and so what a restore would do.  ``seen`` in the
    answer is the token of now.

    ``entries`` has the kinds of change below each entry of the folder.
    """
    folder = call.text("folder")
    seen = await _present(call)
    comparing = Deferred.fromCoroutine(_changes(call, seen))
    try:
        found = await deadline(comparing, COMPARE_TIMEOUT, call.services.runtime.reactor)
    except DeadlineExceeded:
        raise HttpError(503, f"The comparison took more than {COMPARE_TIMEOUT:g} seconds. {TOO_LARGE}") from None
    entries: dict[str, Counter[str]] = {}
    for each, kind, _ in found:
        if each.before:
            entry = folder + "".join(each.name.removeprefix(folder).partition("/")[:2])
            entries.setdefault(entry, Counter())[kind] += 1
    user = await principal_of(call.fs.users)
    first = sorted(found, key=lambda change: change.difference.before is None)[:MAX_PREVIEWED]
    return {
        "seen": seen,
        "entries": entries,
        "files": Counter(kind for each, kind, _ in found if not each.name.endswith("/")),
        "folders": Counter(kind for each, kind, _ in found if each.name.endswith("/")),
        "first": [{"name": each.name, "kind": kind} | ({"now": now} if now else {}) for each, kind, now in first],
        "has_trash": (await call.fs.monitor.overview()).keep_ms > 0,
        "may_restore": all(user.may(Right.WRITE, each.name) for each, _, _ in found if each.before),
    }


async def _next_step(call: Call, after: str, *, added: bool) -> list[Difference]:
    """The next STEP differences: those of the added names, or the others."""
    step = []
    async for each in _differences(call, call.text("seen"), after):
        if (each.before is None) == added:
            step.append(each)
            if len(step) == STEP:
                break
    return step


async def make_step(
    call: Call, moment: Moment, chosen: list[str], step: list[Difference], *, delete: bool = False
) -> UndoResult:
    """Undo these differences.  A deleted bucket that is ``chosen`` as a whole gets its settings of that moment back
    with its first files, because the page may never ask for another step.

    A bucket that exists keeps its settings: a former expiry rule must not reach the files of a new one.
    """
    fs = call.fs
    touched = {top_folder(each.name) for each in step if each.before} - {""}
    buckets = sorted(each for each in touched if each in chosen or "" in chosen)
    deleted = [each for each in buckets if not await fs.folders.exists(each)]

    result = await fs.history.undo(call.text("folder"), moment, delete=delete, partial=True, differences=step)
    for bucket in deleted:
        if await fs.folders.exists(bucket):
            then = evolve(moment, folder=bucket)
            settings = await fs.history.undo(bucket, then, partial=True, differences=(), settings=True)
            result = evolve(result, failed=(*result.failed, *settings.failed))
    return result


async def _had_file(call: Call, name: str) -> bool:
    """Whether a name had a file at the request's moment."""
    try:
        await call.fs.at(moment_of(call.text("moment"), name)).stat(name)
    except FileNotFound:
        return False
    return True


async def _undo_step(call: Call, moment: Moment, step: list[Difference]) -> tuple[list[Difference], UndoResult]:
    """Undo a step.  Returns its differences, without those that needed nothing, and the result.

    A file that has moved within the selection moves back.  One that has left the selection stays where it is, unless
    the request wants ``copies``.
    """
    chosen = selection(call)
    moved = await moves.present_files(call, step)
    tried = []
    to_restore = []
    failed = []
    moved_back = 0
    for each in step:
        info = moved.get(each.name)
        is_within = info is not None and moves.is_within(info.name, chosen)
        if info and not is_within and not call.is_set("copies"):
            continue
        tried.append(each)
        if not (info and is_within) or await _had_file(call, info.name):  # then that name gets its own file back
            to_restore.append(each)
            continue

        try:
            renamed = Difference(each.name, each.before, await call.fs.rename(info.name, each.name))
        except DFSError as error:
            if error.advice is not Advice.FAIL:
                raise
            failed.append((each, error))
            continue
        moved_back += 1
        if differs(renamed):
            to_restore.append(renamed)

    result = await make_step(call, moment, chosen, to_restore, delete=argument(call.arguments, "delete", bool))
    # An added name may be gone because its file has moved back.
    gone = {
        each.name for each, error in result.failed if not each.before and each.after and isinstance(error, FileNotFound)
    }
    failed += [(each, error) for each, error in result.failed if each.name not in gone]
    result = evolve(result, restored=result.restored + moved_back, failed=tuple(failed))
    return [each for each in tried if each.name not in gone], result


def _left_elsewhere(step: list[Difference], tried: list[Difference]) -> int:
    """How many files of a step were left where they had been moved to."""
    names = {each.name for each in tried}
    return sum(1 for each in step if each.before and each.name not in names and not each.name.endswith("/"))


async def undo(call: Call) -> Document:
    """Make one step of the changes that :func:`compare` showed.  A name that has changed since it was ``seen`` is left
    alone.
    """
    delete = argument(call.arguments, "delete", bool)
    folder = call.text("folder")
    moment = moment_of(call.text("moment"), folder)
    try:
        phase = Phase(call.optional("phase"))
    except ValueError:
        raise HttpError(400, "This is no step of a restore. Reload the page.") from None
    run = partial(_undo_step, call, moment)

    step = await _next_step(call, call.optional("after"), added=phase is Phase.DELETE)
    before = await call.fs.history.moment(folder)
    tried, result = await run(step)
    elsewhere = _left_elsewhere(step, tried)

    lacks_room = bool(result.failed) and all(isinstance(error, QuotaExceeded) for _, error in result.failed)
    if delete and phase is Phase.RESTORE and lacks_room:  # the added files must go first, so the rest is one step
        found = await _collect(call, call.text("seen"))
        rest = [each for each in found if each.before is None or each.name > step[-1].name]
        retried, last = await run([*(each for each, _ in result.failed), *rest])
        result = evolve(last, restored=result.restored + last.restored)
        answer = await answer_of(call, before, [*{each.name: each for each in tried + retried}.values()], result)
        return answer | {"spared": last.kept > 0, "elsewhere": elsewhere + _left_elsewhere(rest, retried)}

    answer = await answer_of(call, before, tried, result) | {"elsewhere": elsewhere}
    if result.failed and phase is Phase.RESTORE:
        phase = Phase.SPARE
    if len(step) == STEP:
        answer["next"] = {"phase": phase.value, "after": step[-1].name}
    elif delete and phase is Phase.RESTORE:
        answer["next"] = {"phase": Phase.DELETE.value, "after": ""}
    elif delete and phase is Phase.SPARE:
        answer["spared"] = bool(await _next_step(call, "", added=True))
    return answer


async def answer_of(call: Call, before: Moment, differences: list[Difference], result: UndoResult) -> Document:
    """Tell what a step has done since ``before``.  ``back`` has the arguments with which :func:`undo` takes it back."""
    folder = call.text("folder")
    back = None
    with suppress(HistoryGone):  # there is no way back if the cluster keeps no trash
        await call.fs.at(before).folders.exists(folder)
        back = {"moment": token_of(before.stamp, True), "seen": await _present(call), "delete": True}
    failed = {each.name for each, _ in result.failed}
    files = [each for each in differences if each.name not in failed and not each.name.endswith("/")]
    return {
        "restored": sum(each.before is not None for each in files),
        "deleted": sum(each.before is None for each in files) if result.deleted else 0,
        "spared": False,
        "elsewhere": 0,
        "failed": len(failed),
        "failures": [_failure(*each) for each in result.failed[:MAX_FAILURES]],
        "back": back if result.restored or result.deleted else None,
        "next": None,
    }


def _failure(difference: Difference, error: DFSError) -> Document:
    if isinstance(error, FileExists | PreconditionFailed):
        return {"name": difference.name, "reason": "It has changed meanwhile, and was left as it is."}
    if isinstance(error, FileNotFound):
        return {"name": difference.name, "reason": "It is no longer there."}
    return {"name": difference.name, "reason": message_of(error)}
