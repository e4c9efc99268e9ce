"""Lists all files that can be read, deleted ones included, with the locations of their chunks, a page at a time.

A long file comes in several parts, one after the other; nothing here keeps more than a page.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Container, Mapping

from attrs import evolve, frozen

from dfs.client.context import Context
from dfs.protocol.messages import FileInfo, Survey, SurveyedChunk, SurveyedNode, SurveyPage
from dfs.protocol.redundancy import Scheme, piece_length
from dfs.protocol.values import NodeState

PAGE_SIZE = 500
MAX_SEEN = 200_000  # ids that are remembered, so that shared content is shown once

type IsOutdated = Callable[[SurveyPage], Awaitable[bool]]


@frozen
class Part:
    """Consecutive chunks of one file, and the chunk servers that hold them.

    :ivar last: no further part of this file comes.
    :ivar is_past: it was deleted or replaced, and only the trash or the history keeps it.
    :ivar is_shared: it was deleted or replaced, and a copy, or the past under another name, shares its bytes.
    """

    info: FileInfo
    chunks: tuple[SurveyedChunk, ...]
    nodes: Mapping[int, SurveyedNode]
    last: bool
    is_past: bool = False
    is_shared: bool = False

    def scheme(self, chunk: SurveyedChunk) -> Scheme:
        return chunk.stripe.scheme if chunk.stripe else Scheme.copies(self.info.replication)

    def stored(self, chunk: SurveyedChunk) -> list[SurveyedChunk]:
        """The pieces in which a chunk is stored: the chunk itself if it has copies, or else its shards by position."""
        if chunk.stripe is None:
            return [chunk]
        shards = zip(chunk.stripe.scheme.indexes(chunk.index), chunk.stripe.shards, strict=True)
        return [
            SurveyedChunk(at, chunk.generation, piece_length(at, chunk.length), each.sha256, each.nodes, chunk.grant)
            for at, each in shards
        ]

    def recorded(self, chunk: SurveyedChunk) -> int:
        """Count the copies or shards of a chunk whose place the metadata knows, also on dead nodes."""
        return sum(bool(each.nodes) for each in chunk.stripe.shards) if chunk.stripe else len(chunk.nodes)

    def live(self, chunk: SurveyedChunk, is_lost: Callable[[SurveyedNode], bool] = lambda node: False) -> int:
        """Count the readable copies or shards of a chunk, leaving out the nodes for which ``is_lost`` is true."""
        counts = [sum(not is_lost(node) for node in self.readable(each)) for each in self.stored(chunk)]
        return sum(map(bool, counts)) if chunk.stripe else counts[0]

    def without(self, names: Container[str]) -> Part:
        """The same part as if these servers were dead."""
        dead = {n: evolve(node, state=NodeState.DEAD) for n, node in self.nodes.items() if node.name in names}
        return evolve(self, nodes={**self.nodes, **dead})

    def readable(self, chunk: SurveyedChunk) -> list[SurveyedNode]:
        """The nodes that can give a copy or a shard of the chunk: those that are recorded and not dead."""
        numbers = [node for shard in chunk.stripe.shards for node in shard.nodes] if chunk.stripe else chunk.nodes
        known = (self.nodes.get(number) for number in dict.fromkeys(numbers))
        return [node for node in known if node is not None and node.state is not NodeState.DEAD]


async def parts(context: Context, prefix: str = "", is_outdated: IsOutdated | None = None) -> AsyncIterator[Part]:
    """Yield the parts of all files, or of those whose name starts with ``prefix`` and of the content that they share.

    A file that is stored or deleted meanwhile may be yielded in part or not at all.  One that is renamed is yielded
    whole or not at all.

    :param is_outdated: says of each page whether it must be asked for again.
    """
    nodes: dict[int, SurveyedNode] = {}
    held: Part | None = None
    seen: set[int] = set()
    current = -1
    shown = False
    async for page in _pages(context, prefix, is_outdated):
        nodes.update({node.number: node for node in page.nodes})
        for file in page.files:
            file_id = file.info.file_id
            goes_on = file_id == current and bool(file.chunks and file.chunks[0].index)
            if held is not None:
                yield evolve(held, last=not goes_on)
                held = None
            if not goes_on:
                current = file_id
                shown = file_id not in seen
                if len(seen) >= MAX_SEEN:
                    seen = set()
                if prefix:  # only then may shared content come twice
                    seen.add(file_id)
            if shown:
                held = Part(file.info, file.chunks, nodes, last=False, is_past=file.is_past, is_shared=file.is_shared)
    if held is not None:
        yield evolve(held, last=True)


async def _pages(context: Context, prefix: str, is_outdated: IsOutdated | None) -> AsyncIterator[SurveyPage]:
    request = Survey(b"", PAGE_SIZE, prefix)
    while True:
        page = await context.ask(request, SurveyPage)
        if is_outdated is not None and await is_outdated(page):
            continue
        yield page
        if not page.next:
            return
        request = Survey(page.next, PAGE_SIZE, prefix)
