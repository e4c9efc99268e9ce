"""Lets a simulated client store shards as releases up to 0.7.0 could, because clusters still hold such shards.

Each is known by its SHA-256, and the chunk's record has the fast hashes of the data shards besides.  No client of this
release writes them, so this changes what the client has coded, and completes its commits.
"""

from collections.abc import Callable
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.client.upload import stripe
from dfs.client.upload.sources import ChunkBody
from dfs.protocol.digests import DIGEST_LENGTH, hash_of
from dfs.protocol.messages import CommitShards, FinishCodedUploads
from dfs.protocol.redundancy import Scheme


class OlderShards:
    """The thread pool of one client.  While ``is_on``, the shards that it codes are of the older kind."""

    def __init__(self, threads: Any, is_on: Callable[[], bool]) -> None:
        self._threads = threads
        self._is_on = is_on
        self._fast_hashes: dict[bytes, bytes] = {}  # by the SHA-256 of the shard

    def __getattr__(self, name: str) -> Any:
        return getattr(self._threads, name)

    def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        is_older = function is stripe.code and self._is_on()
        running: Deferred[Any] = self._threads.run(self._code if is_older else function, *arguments)
        return running

    def _code(self, body: ChunkBody, scheme: Scheme) -> tuple[bytes, list[stripe.Shard]]:
        whole, shards = stripe.code(body, scheme)
        older = []
        for shard in shards:
            sha256 = hash_of([block.pieces[0] for block in shard.blocks], fast=False)
            self._fast_hashes[sha256] = shard.digest[:DIGEST_LENGTH]
            older.append(evolve(shard, digest=sha256))
        return whole, older

    def completed(self, request: object) -> object:
        """The request, with the fast hashes in each commit of older shards."""
        match request:
            case CommitShards():
                return self._commit(request)
            case FinishCodedUploads(uploads=uploads):
                uploads = tuple(evolve(each, commit=self._commit(each.commit)) for each in uploads)
                return evolve(request, uploads=uploads)
        return request

    def _commit(self, commit: CommitShards) -> CommitShards:
        chunk = commit.chunk
        if chunk.shards[0].sha256 not in self._fast_hashes:
            return commit
        fast = tuple(self._fast_hashes[shard.sha256] for shard in chunk.shards[: chunk.scheme.data])
        return evolve(commit, chunk=evolve(chunk, fast_hashes=fast))


class CompletingCaller:
    """Wraps a client's requests to the leader, and has OlderShards complete them."""

    def __init__(self, caller: Any, shards: OlderShards) -> None:
        self._caller = caller
        self._shards = shards

    def __getattr__(self, name: str) -> Any:
        return getattr(self._caller, name)

    def call(self, request: object, *arguments: Any, **options: Any) -> Any:
        return self._caller.call(self._shards.completed(request), *arguments, **options)
