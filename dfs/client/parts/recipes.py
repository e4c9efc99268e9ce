"""Stores the recipes of composed files on chunk servers, for a rebuild (doc/adr/rebuild.md).

This happens after the call that made the file has returned, so a copy or an append does not wait for it, and the
appends of one second share a recipe.  A recipe that is missed is stored with the file's next change, or by
`dfs fsck --repair`.
"""

import hashlib
from contextlib import suppress
from weakref import WeakKeyDictionary

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from dfs.client.small.requests import SharedRequests
from dfs.client.upload.begin import UploadOptions, with_reserved_part
from dfs.client.upload_route import upload_any
from dfs.protocol.errors import DFSError, FileNotFound, PreconditionFailed
from dfs.protocol.messages import GetRecipe, Recipe, TreeRecipe
from dfs.protocol.messages.recipes import encode_recipe
from dfs.protocol.values import MIN_CHUNK_SIZE, PartKey
from dfs.runtime.concurrency import gather
from dfs.runtime.flow_switch import FlowSwitch
from dfs.runtime.timeout import wait_at_most

_log = Logger()

ROUND_INTERVAL = 1.0  # seconds between two rounds, unless somebody waits
PARALLEL_FILES = 16
HIGH_WATER = 64  # waiting names from which callers are slowed down
MAX_WAITING = 1024
RECIPE_TIMEOUT = 5.0
"""Seconds for which a caller waits at a full queue, and a closing client for the queue to empty."""

_used: WeakKeyDictionary[RecipeQueue, None] = WeakKeyDictionary()  # an ordered set


async def close_queues(reactor: object) -> None:
    """Close all recipe queues of a reactor, for a program that ends without closing its clients."""
    await gather(reactor, [queue.close() for queue in _used if queue._reactor is reactor])


async def store_recipes(requests: SharedRequests, name: str) -> None:
    """Store the recipes that a file lacks.  Does nothing if the file is plain or gone."""
    context = requests.context
    version = 0
    with suppress(FileNotFound):
        while isinstance(recipe := await context.ask(GetRecipe(name, version), object), Recipe | TreeRecipe):
            if isinstance(recipe, TreeRecipe):
                version = recipe.file_id  # or a file that is edited all the time would never get its last recipe
                await _upload(requests, name, recipe, version, recipe.last_place, recipe.replication)
                continue
            await _upload(requests, name, recipe, recipe.file.file_id, recipe.first_row, recipe.file.replication)
            if recipe.first_row + len(recipe.rows) == recipe.count:
                return


async def _upload(
    requests: SharedRequests, name: str, recipe: Recipe | TreeRecipe, owner: int, place: int, replication: int
) -> None:
    data = encode_recipe(recipe)
    key = PartKey(owner, 0, place, hashlib.sha256(data).digest())
    options = UploadOptions(name, MIN_CHUNK_SIZE, replication, 1, False, part=key)
    await upload_any(requests, data, with_reserved_part(requests.context, options))


class RecipeQueue:
    """Stores the recipes of one client's composed files in the background, from a bounded queue of names."""

    def __init__(self, requests: SharedRequests) -> None:
        self._requests = requests
        self._reactor = requests.context.runtime.reactor
        self._names: dict[str, None] = {}
        self._running: Deferred[None] | None = None
        self._is_idle = True
        self._is_closing = False
        self._backpressure = FlowSwitch()
        self._rested = FlowSwitch()

    async def add(self, name: str) -> None:
        """Queue a file to have its recipes stored.  This waits only if the queue is crowded."""
        if len(self._names) >= HIGH_WATER:
            self._rested.open()
            await self._wait(self._backpressure, RECIPE_TIMEOUT)
        if len(self._names) >= MAX_WAITING:
            _log.warn("the recipe of {name!r} is not stored: the cluster is too slow", name=name)
            return
        self._names[name] = None
        if self._is_idle:
            self._is_idle = False
            _used[self] = None
            self._running = Deferred.fromCoroutine(self._run())

    async def close_all(self) -> None:
        """Close this queue, and the busy ones of the clients that share its connections, which are about to end."""
        pool = self._requests.context.pool
        others = [each for each in _used if each._requests.context.pool is pool and not each._is_idle]
        await gather(self._reactor, [each.close() for each in dict.fromkeys([self, *others])])

    async def close(self) -> None:
        """Store the queued recipes, waiting at most RECIPE_TIMEOUT for that."""
        self._is_closing = True
        self._rested.open()
        if self._running is not None:
            await wait_at_most(self._reactor, RECIPE_TIMEOUT, self._running)

    async def _wait(self, gate: FlowSwitch, seconds: float) -> None:
        """Shut the gate, and wait at most ``seconds`` for it to be opened."""
        gate.shut()
        timer = self._reactor.callLater(seconds, gate.open)
        await gate.passed()
        if timer.active():
            timer.cancel()

    async def _run(self) -> None:
        while names := list(self._names)[:PARALLEL_FILES]:
            await gather(self._reactor, map(self._store, names))
            if len(self._names) < HIGH_WATER:
                self._backpressure.open()
            if len(self._names) < PARALLEL_FILES and not self._is_closing:
                await self._wait(self._rested, ROUND_INTERVAL)
        self._is_idle = True

    async def _store(self, name: str) -> None:
        del self._names[name]
        try:
            await store_recipes(self._requests, name)
        except PreconditionFailed:  # the file changed meanwhile
            self._names[name] = None
        except DFSError as error:
            _log.warn("the recipe of {name!r} is not stored: {error}", name=name, error=error)
