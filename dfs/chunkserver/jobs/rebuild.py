"""Requests of a rebuild of lost metadata: list the replicas with the names of their files, and join the new cluster.

Whoever asks has proved the cluster's key as a metadata server.

A server leaves its cluster only when an operator wants it: the request names the founding that is lost, and a server
that heard from a metadata server of it within MIN_SILENCE_SECONDS refuses.  The new founding is durable before the
answer.  Then the process ends and is started again, so that nothing of the lost metadata (numbers, term, jobs) is left
in memory.
"""

from collections.abc import Callable

from attrs import evolve

from dfs.chunkserver.errors import Unreadable
from dfs.chunkserver.files.index_block import WIDTH
from dfs.chunkserver.store.founding import Founding
from dfs.chunkserver.store.index import LAST, POSITION, ListedReplica
from dfs.chunkserver.store.store import ChunkStore
from dfs.protocol.errors import BadRequest, Busy, Forbidden, ReplicaCorrupt, ReplicaNotFound, WrongCluster
from dfs.protocol.limits import MAX_INDEX_PAGE, MAX_REPLICA_PAGE
from dfs.protocol.messages import AdoptCluster, DescribedReplica, Done, IndexPage, ListIndex, ListReplicas, ReplicaPage
from dfs.protocol.messages.rebuild import INDEX_ROW

MIN_SILENCE_SECONDS = 10.0
"""Seconds without an answer from the metadata that is said to be lost."""

SPARE_ROWS = 24
"""Rows of a page that are reserved for further generations of its last chunk."""

MAX_PAGES = 2
"""Pages made at once."""

EXIT_DELAY = 0.5
"""Seconds from the answer to the end of the process."""


class RebuildRequests:
    """
    Handles the requests of a metadata rebuild.

    :param heard: when a metadata server of our founding answered last, seconds of the reactor; None: never.
    :param end: called with a message when the process has to be started again.
    """

    def __init__(
        self,
        node: str,
        store: ChunkStore,
        founding: Founding,
        seconds: Callable[[], float],
        heard: Callable[[], float | None],
        end: Callable[[float, str], None],
    ) -> None:
        self._node = node
        self._store = store
        self._founding = founding
        self._seconds = seconds
        self._heard = heard
        self._end = end
        self._pages = 0

    async def answer(self, request: ListReplicas | ListIndex | AdoptCluster) -> ReplicaPage | IndexPage | Done:
        if isinstance(request, AdoptCluster):
            return await self.adopt(request)
        if isinstance(request, ListIndex):
            return self.index_page(request)

        page = await self.page(request)
        page = evolve(page, position=self._store.fork_evidence.oldest)
        if request.upto is None:
            page = evolve(page, remaining=self._store.index.count_above(page.upto))
        return page

    def index_page(self, request: ListIndex) -> IndexPage:
        """List one page of replicas from the in-memory index, after the request's position.  The disk is not touched.
        Raises BadRequest.
        """
        if not 0 < request.limit <= MAX_INDEX_PAGE - SPARE_ROWS:
            raise BadRequest(f"a page must have 1 to {MAX_INDEX_PAGE - SPARE_ROWS} replicas")
        rows: list[bytes] = []
        last = request.after
        for records in self._store.index.records_above(request.after):
            for at in range(0, len(records), WIDTH):
                position = records[at : at + POSITION.size]
                if position > request.upto:
                    return IndexPage(request.upto, b"".join(rows))
                if len(rows) >= request.limit and position != last:
                    return IndexPage(last, b"".join(rows[:MAX_INDEX_PAGE]))
                rows.append(records[at : at + INDEX_ROW.size])  # a record begins with these fields
                last = position
        return IndexPage(request.upto, b"".join(rows))

    async def page(self, request: ListReplicas) -> ReplicaPage:
        """List one page of replicas after the request's position, with the hashes and file names from their footers.
        Raises BadRequest, Busy, DiskFailed.
        """
        if not 0 < request.limit <= MAX_REPLICA_PAGE:
            raise BadRequest(f"a page must have 1 to {MAX_REPLICA_PAGE} replicas")
        if self._pages >= MAX_PAGES:
            raise Busy(f"{self._node} is busy listing its replicas for another client")
        self._pages += 1
        try:
            return await self._page(request)
        finally:
            self._pages -= 1

    async def _page(self, request: ListReplicas) -> ReplicaPage:
        after = request.after if any(request.after) else b""
        limit = min(request.limit, MAX_REPLICA_PAGE - SPARE_ROWS)
        listed, upto = self._store.index.page(after, limit, request.upto or LAST)
        replicas = []
        for held in listed[:MAX_REPLICA_PAGE]:
            try:
                replicas.append(await self._described(held))
            except ReplicaCorrupt, ReplicaNotFound, Unreadable:
                continue  # it is set aside, or was removed meanwhile
        unreadable = len(listed) - len(replicas)
        return ReplicaPage(self._node, self._founding.known, upto, tuple(replicas), unreadable)

    async def _described(self, listed: ListedReplica) -> DescribedReplica:
        reading = await self._store.open_reader(listed.ref)
        try:
            return DescribedReplica(listed.held(reading.footer.sha256), reading.footer.description)
        finally:
            reading.close()

    async def adopt(self, request: AdoptCluster) -> Done:
        """Leave a cluster whose metadata was lost, and join the rebuilt one of ``request.founding``.  The process then
        ends, to be started again.  Raises Forbidden, WrongCluster, DiskFailed.
        """
        known = self._founding.known
        if known in (request.founding, b""):
            return Done()  # it is done, or nothing is to be left
        if known != request.former:
            raise WrongCluster(f"{self._node} belongs to the cluster of founding {known.hex()}")
        heard = self._heard()
        silent = None if heard is None else self._seconds() - heard
        if silent is not None and silent < MIN_SILENCE_SECONDS:
            raise Forbidden(
                f"the metadata servers of {self._node} are alive: they answered {silent:.0f} s ago",
                hint="a rebuild is for lost metadata; to abandon these metadata servers, stop them first",
            )
        await self._founding.change(request.founding)
        self._end(EXIT_DELAY, f"{self._node} belongs to the rebuilt cluster now: start it again")
        return Done()
