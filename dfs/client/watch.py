"""Following the feed of a folder: its changes in order, as they happen (doc/events.md)."""

from collections.abc import AsyncIterator
from typing import Any

from attrs import frozen

from dfs.client.folders import under
from dfs.client.past.history import History
from dfs.protocol.errors import BadRequest, HistoryGone
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.history import Cause, ChangeKind, ChangePage
from dfs.protocol.values import Properties
from dfs.runtime.concurrency import pause

POLL_INTERVAL = 0.5
"""Seconds between two questions while nothing changes."""

QUIET_STAMPS = 10_000_000
"""How far the position may advance unreported while there are no events: ten seconds, too few to fill the feed."""


@frozen
class FileEvent:
    """One change of a name, from the feed of its top folder.

    :ivar kind: ``PUT`` (a new file, or new properties), ``DELETED``, or ``ERASED``: an older version is gone, and
        the name has what it had.
    :ivar time_ms: when it happened, in milliseconds since 1970.
    :ivar etag: "" unless the file came through S3.
    :ivar stamp: grows with each change.  The changes of one atomic step, such as a rename, share it.
    :ivar position: pass it as ``after`` to continue from here.  Within one step, that repeats the step's events.
    :ivar cause: tells an upload from a copy or a change of tags, for example.
    :ivar properties: None, except in bucket notifications.
    """

    name: str
    kind: ChangeKind
    time_ms: int
    size: int
    etag: str
    version_id: int
    stamp: int
    position: int
    cause: Cause = Cause.PLAIN
    properties: Properties | None = None


def events_of(page: ChangePage, prefix: str = "") -> list[FileEvent]:
    """The changes of a page whose names begin with ``prefix``.  Drafts are no events."""
    changes = [each for each in page.changes if each.name.startswith(prefix) and not each.is_draft]
    events = []
    for each, following in zip(changes, [*changes[1:], None], strict=False):
        stamp = each.stamp + page.offset
        position = stamp - bool(following and following.stamp == each.stamp)
        what = each.name, each.kind, each.wall_ms, each.size, each.etag, each.version_id
        events.append(FileEvent(*what, stamp, position, each.cause, each.properties))
    return events


async def batches(
    history: History, reactor: Any, folder: str, after: int | None, follow: bool = True
) -> AsyncIterator[tuple[list[FileEvent], int]]:
    """Yield batches of the events below a folder, each with the feed position behind it.

    The first batch comes at once, even if it is empty.  Later ones may be empty too: the position also passes changes
    that lie elsewhere, or that the user may not see.

    :param follow: wait for more at the end of the feed.
    :raises HistoryGone: the feed does not reach back to the position, or a recovery has come in between.
    """
    prefix = under(folder)
    top = top_folder(prefix)
    if not top:
        raise BadRequest("each top folder has a feed of its own", "name a folder")
    page = await history.changes(top)
    if after is None:
        after = page.position + page.offset
    elif not 0 <= after <= page.position + page.offset:
        raise BadRequest(f"the feed of {top!r} has never had the position {after}", "it may be of another cluster")
    reported: int | None = None
    while True:
        offset = page.offset
        if after >= page.first:
            page = await history.changes(top, after - offset)
        if after < page.first or page.offset != offset:
            raise HistoryGone(f"the cluster was recovered after the position {after}", "compare the folder anew")
        events = events_of(page, prefix)
        after = page.position + offset
        if page.changes or not follow or reported is None or after - reported >= QUIET_STAMPS:
            yield events, (reported := after)
        if not page.more:
            if not follow:
                return
            await pause(reactor, POLL_INTERVAL)
