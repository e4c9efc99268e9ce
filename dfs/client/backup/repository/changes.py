"""Finds the names in which a bucket, at a round's moment, differs from a snapshot.

The feed only says where to look.  What a name has is always read from the cluster's snapshot, so it does no harm if the
feed names too much.  Without a feed that reaches back, both sides are listed.
"""

from collections.abc import AsyncIterator
from contextlib import suppress
from itertools import batched
from typing import NamedTuple

from dfs.client.backup.repository.manifest import SavedBucket
from dfs.client.backup.repository.nodes import BackedUpFile, digest_of
from dfs.client.backup.repository.trees import TreeReader
from dfs.client.backup.source.appended import Appends
from dfs.client.backup.source.lost import lost_file
from dfs.client.backup.source.views import BucketView
from dfs.client.base import BaseClient
from dfs.client.errors import FileNotFound, HistoryGone
from dfs.client.remote_file import RemoteFile
from dfs.client.sync.bucket_settings import Stored
from dfs.protocol.messages import Change, ChangeKind, FileInfo, Mirror, Moment
from dfs.runtime.concurrency import gather, next_or, pause

NAMES_AT_ONCE = 256
"""Names that are looked up side by side.  Their requests travel in batches."""


class Pair(NamedTuple):
    """What a name has in the cluster, and in a snapshot.

    :ivar opened: the cluster's file, if looking it up has opened it.
    """

    key: str
    info: FileInfo | None
    former: BackedUpFile | None
    opened: RemoteFile | None = None

    @property
    def has_same_bytes(self) -> bool:
        return self.info is not None and self.former is not None and digest_of(self.info) == self.former.digest

    @property
    def is_same(self) -> bool:
        if self.info is None or self.former is None:
            return self.info is None and self.former is None
        return (
            self.has_same_bytes and BackedUpFile.of(self.info, self.former.content, self.former.sources) == self.former
        )


class SourceBucket:
    """One bucket of the cluster at a round's moment.

    :param record: the cluster's record of the bucket's round.
    :param saved: what the newest snapshot says of the bucket.
    :ivar files: the client that reads the bucket at that moment.
    :ivar has_compared_all: the feed could not be used.
    """

    def __init__(self, client: BaseClient, record: Mirror, saved: SavedBucket, settings: Stored) -> None:
        self.folder = record.folder
        self.record = record
        self.saved = saved
        self.settings = settings
        self.has_compared_all = False
        self._client = client
        self.files = self._at(record.round)
        self._former = self._at(record.position) if record.position else None
        self._appends = Appends(self._former, self.files) if self._former else None

    def _at(self, stamp: int) -> BaseClient:
        return BucketView.of(self._client).at(Moment(self.folder, stamp, 0, True, 0))

    async def unreadable_before(self, key: str) -> FileInfo | None:
        """The file that had this name at the last round, if the cluster has lost its bytes."""
        return None if self._former is None else await lost_file(self._former, key)

    async def was_appended_to(self, pair: Pair) -> bool:
        """Whether a name's file begins with its former bytes, as a log does."""
        if self._appends is None or pair.info is None or pair.former is None:
            return False
        return await self._appends.has_only_grown(pair.key, pair.former.size, pair.info.size)

    async def changed_since(self, stamp: int) -> dict[str, ChangeKind] | None:
        """The last change of each name from a stamp to the round's moment.  None if the feed does not reach back."""
        with suppress(HistoryGone):
            changes = changes_in(self._client, self.folder, stamp, self.record.round)
            return {each.name: each.kind async for each in changes}
        return None

    async def pairs(self, tree: TreeReader) -> AsyncIterator[Pair]:
        """In order, the names that may differ from a snapshot of the saved stamp, or from a partial one after it."""
        changed = await self.changed_since(self.saved.stamp) if self._may_use_feed() else None
        if changed is None:
            self.has_compared_all = True
            async for pair in self.all_pairs(tree):
                yield pair
            return

        async def look_up(key: str) -> RemoteFile | None:
            with suppress(FileNotFound):
                return None if changed.get(key) is ChangeKind.DELETED else await self.files.open(key)
            return None

        reactor = self._client._context.runtime.reactor
        for keys in batched(sorted({*changed, *self.saved.unread}), NAMES_AT_ONCE, strict=False):
            await pause(reactor, 0.0)  # nothing else lets the reactor run among deleted names
            files = await gather(reactor, map(look_up, keys))
            for key, file in zip(keys, files, strict=True):
                yield Pair(key, file.info if file else None, await tree.look_up(key), file)

    def _may_use_feed(self) -> bool:
        """Whether the saved stamp is one that this record has seen, and all names that were left out then are known."""
        saved = self.saved
        is_known = 0 < saved.stamp <= self.record.position or saved.stamp == self.record.round
        return is_known and saved.unread_count == len(saved.unread)

    async def all_pairs(self, tree: TreeReader) -> AsyncIterator[Pair]:
        """In order, all names that the bucket has on either side."""
        formers = tree.walk(self.folder, is_deep=bool(self.folder))
        former = await next_or(formers, None)
        async for info in self.files.list(self.folder):
            while former is not None and former[0] < info.name:
                yield Pair(former[0], None, former[1])
                former = await next_or(formers, None)
            if former is not None and former[0] == info.name:
                yield Pair(info.name, info, former[1])
                former = await next_or(formers, None)
            else:
                yield Pair(info.name, info, None)
        while former is not None:
            yield Pair(former[0], None, former[1])
            former = await next_or(formers, None)


async def changes_in(client: BaseClient, folder: str, after: int, until: int) -> AsyncIterator[Change]:
    """The changes of a bucket's names after one stamp, up to another.  Raises HistoryGone."""
    has_more = True
    while has_more and after < until:
        page = await client.history.changes(folder, after)
        for each in page.changes:
            if each.stamp <= until and each.kind is not ChangeKind.ERASED:  # that is of an older version
                yield each
        after = page.position
        has_more = page.more
