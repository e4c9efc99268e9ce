"""The console's calls on the past of folders: moments, what differs from now, and restoring.  They match `dfs undo`.

The page looks a moment up once and then sends its *token* with each call: the stamp, followed by ``~`` if some files of
that moment may be gone.  A token grants nothing, because the cluster checks the rights and the completeness itself.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import suppress

from twisted.internet.defer import Deferred

from dfs.client.admin.users import principal_of
from dfs.client.api import Client
from dfs.client.errors import DFSError, FileExists, FileNotFound, HistoryGone, PreconditionFailed
from dfs.client.past.undo import Difference
from dfs.gateway.console.call import Call, Document, argument, message_of, selection
from dfs.gateway.http import HttpError
from dfs.protocol.messages import Right, Snapshot
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.history import Moment
from dfs.protocol.values import Lock
from dfs.runtime.errors import DeadlineExceeded
from dfs.runtime.timeout import deadline

MAX_CHANGES = 20_000  # that one restore makes; they are held in memory
MAX_FAILURES = 20  # that are shown by name
MAX_PREVIEWED = 200  # names
COMPARE_TIMEOUT = 30.0  # seconds
TOO_LARGE = "Choose a smaller folder, or use the command dfs undo."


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
    """A bucket's snapshots, newest first, without those that mirrors take for their rounds."""
    snapshots = await fs.history.snapshots(bucket) if bucket else ()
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


async def _differences(call: Call, after: str | None) -> AsyncIterator[Difference]:
    """
    Yield how the selected names differ between the request's moment and the token ``after``.  None is the present.
    """
    token = call.text("moment")
    for name in selection(call):
        later = None if after is None else moment_of(after, name)
        async for each in call.fs.history.diff(name, moment_of(token, name), later, partial=True):
            if name and not name.endswith("/") and each.name != name:
                break  # a longer name that begins like the file's
            yield each


async def _present(call: Call) -> str:
    """The token of the present moment.  It is not exact, so it stays readable whatever the trash erases meanwhile."""
    return token_of((await call.fs.history.moment(call.text("folder"))).stamp, False)


async def _collect(call: Call, after: str) -> list[Difference]:
    found = []
    async for each in _differences(call, after):
        found.append(each)
        if len(found) > MAX_CHANGES:
            raise HttpError(400, f"More than {MAX_CHANGES:,} files differ. {TOO_LARGE}")
    return found


async def compare(call: Call) -> Document:
    """List how the selection differs between a past moment and now, and so what a restore would do.  ``seen`` in the
    answer is the token of now.

    ``entries`` has the kinds of change below each entry of the folder.
    """
    folder = call.text("folder")
    seen = await _present(call)
    comparing = Deferred.fromCoroutine(_collect(call, seen))
    try:
        found = await deadline(comparing, COMPARE_TIMEOUT, call.services.runtime.reactor)
    except DeadlineExceeded:
        raise HttpError(503, f"The comparison took more than {COMPARE_TIMEOUT:g} seconds. {TOO_LARGE}") from None
    entries: dict[str, Counter[str]] = {}
    for each in found:
        if each.before:
            entry = folder + "".join(each.name.removeprefix(folder).partition("/")[:2])
            entries.setdefault(entry, Counter())[each.kind.value] += 1
    user = await principal_of(call.fs.users)
    first = sorted(found, key=lambda each: each.before is None)[:MAX_PREVIEWED]
    return {
        "seen": seen,
        "entries": entries,
        "files": Counter(each.kind.value for each in found if not each.name.endswith("/")),
        "folders": Counter(each.kind.value for each in found if each.name.endswith("/")),
        "first": [{"name": each.name, "kind": each.kind.value} for each in first],
        "has_trash": (await call.fs.monitor.overview()).keep_ms > 0,
        "may_restore": all(user.may(Right.WRITE, each.name) for each in found if each.before),
    }


async def undo(call: Call) -> Document:
    """Make the changes that :func:`compare` showed.  A name that has changed since it was ``seen`` is left alone."""
    delete = argument(call.arguments, "delete", bool)
    moment = moment_of(call.text("moment"), call.text("folder"))
    return await apply(call, moment, await _collect(call, call.text("seen")), delete)


async def apply(
    call: Call, moment: Moment, differences: list[Difference], delete: bool, settings: bool = False
) -> Document:
    """Undo these differences.  ``back`` in the answer has the arguments with which :func:`undo` takes that back."""
    history = call.fs.history
    folder = call.text("folder")
    before = await history.moment(folder)
    result = await history.undo(folder, moment, delete=delete, partial=True, differences=differences, settings=settings)
    back = None
    with suppress(HistoryGone):  # there is no way back if the cluster keeps no trash
        await call.fs.at(before).folders.exists(folder)
        back = {"moment": token_of(before.stamp, True), "seen": await _present(call), "delete": True}
    failed = {each.name for each, _ in result.failed}
    files = [each for each in differences if each.name not in failed and not each.name.endswith("/")]
    return {
        "restored": sum(each.before is not None for each in files),
        "deleted": sum(each.before is None for each in files) if result.deleted else 0,
        "spared": delete and result.kept > 0,  # nothing is deleted unless all could be restored
        "failed": len(failed),
        "failures": [_failure(*each) for each in result.failed[:MAX_FAILURES]],
        "back": back if result.restored or result.deleted else None,
    }


def joined(earlier: Document, later: Document) -> Document:
    """Merge the answers of two calls of :func:`apply` into one.  ``earlier`` may be empty."""
    if not earlier:
        return later
    back = earlier["back"] or later["back"]
    return {
        **{key: earlier[key] + later[key] for key in ("restored", "deleted", "failed")},
        "spared": earlier["spared"] or later["spared"],
        "failures": [*earlier["failures"], *later["failures"]][:MAX_FAILURES],
        "back": back and back | {"seen": (later["back"] or back)["seen"]},
    }


def _failure(difference: Difference, error: DFSError) -> Document:
    if isinstance(error, FileExists | PreconditionFailed):
        return {"name": difference.name, "reason": "It has changed meanwhile, and was left as it is."}
    if isinstance(error, FileNotFound):
        return {"name": difference.name, "reason": "It is no longer there."}
    return {"name": difference.name, "reason": message_of(error)}
