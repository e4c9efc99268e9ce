"""A read grant opens only bytes that its holder may read by some name (S43, doc/adr/partial-grants.md)."""

from collections import defaultdict
from collections.abc import AsyncIterator, Iterable
from contextlib import suppress
from itertools import combinations, pairwise

from attrs import evolve

from dfs.client.api import Client
from dfs.client.destination import MemoryDestination
from dfs.client.download.replicas import ChunkRange, open_replica
from dfs.client.download.shards import shard_of
from dfs.client.parts.edits import Edit, Shared
from dfs.codec import erasure
from dfs.metaserver.access.session_grants import READ_VALID_MS
from dfs.protocol import messages as m
from dfs.protocol.errors import FileNotFound, Forbidden, PermissionDenied
from dfs.protocol.limits import MAX_MORE_BATCH_GRANTS
from dfs.protocol.redundancy import position_of
from dfs.protocol.security.partial_grants import NO_END, PARTIAL, RANGE_LENGTH, GrantedRange, range_of, window_of
from dfs.protocol.values import FileId, Properties, ReadGrant
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.scenarios.scenario import Environment, Scenario, check

CHUNK = 256 << 10
SECRET = b"<secret>"
PAGE = 4096
WHOLE_LIST = 1000
GAP = 8 * len(SECRET)


async def _store_with_secrets(env: Environment, name: str, size: int, *places: int) -> bytearray:
    """Store a file that has a page of SECRET at each of these places."""
    content = bytearray(env.content(size))
    for place in places:
        content[place : place + PAGE] = SECRET * (PAGE // len(SECRET))
    await env.client.files.upload(bytes(content), name, chunk_size=CHUNK)
    return content


async def _blank_and_truncate(env: Environment, name: str, size: int, start: int, new_size: int) -> bytes:
    """Store a file, blank the secret page at ``start``, and cut off a secret end.  Returns what the file has then."""
    content = await _store_with_secrets(env, name, size, start, new_size, size - PAGE)
    content[start : start + PAGE] = bytes(PAGE)

    async def source(start: int, end: int) -> bytes:
        return bytes(content[start:end])

    info = await env.client.files.stat(name)
    shared = [Shared(0, start, info, 0), Shared(start + PAGE, new_size, info, start + PAGE)]
    await env.client.files.store_edit(Edit(name, info.file_id, new_size, shared, source, Properties()))
    return bytes(content[:new_size])


async def _sieve(env: Environment, name: str, size: int, count: int) -> bytes:
    """Store a file that shows one content in ``count`` pieces, with secrets between them.  The second piece comes last,
    so it lies in a gap of the others.  Returns what the file has.
    """
    content = bytearray(env.content(size))
    edges = [at * size // count for at in range(count + 1)]
    pieces = [(start + GAP if start else 0, end) for start, end in pairwise(edges)]
    for start in edges[1:-1]:
        content[start : start + GAP] = SECRET * (GAP // len(SECRET))
    pieces.append(pieces.pop(1))

    files = env.client.files
    await files.upload(bytes(content), "private/sieve", chunk_size=CHUNK)
    sources = [m.Source("private/sieve", offset=start, length=end - start) for start, end in pieces]
    await files.multipart.compose(sources, name, 0, None)
    await files.delete("private/sieve")
    return b"".join(content[start:end] for start, end in pieces)


async def _share(env: Environment, scheme: str | None) -> Client:
    """Put files that hide secrets into the bucket ``shared``, in every way.  Returns the client of its reader."""
    owner = await env.client.enter()
    stored = env.stored
    for bucket in ("private", "shared") if scheme else ():
        await owner.folders.set_redundancy(bucket, scheme)
    start = env.dice.pick([1, 70_001, CHUNK // 2 - 100, CHUNK - 100])
    long = 4 * CHUNK + 1001, start, 2 * CHUNK + 200_001

    stored["shared/in place"] = await _blank_and_truncate(env, "shared/in place", *long)
    stored["shared/small"] = await _blank_and_truncate(env, "shared/small", 50_000, 1000, 40_000)
    stored["shared/moved"] = await _blank_and_truncate(env, "private/moved", *long)
    await owner.rename("private/moved", "shared/moved")

    content = await _store_with_secrets(env, "private/whole", 2 * CHUNK, 0, 2 * CHUNK - PAGE)
    await owner.copy(m.Source("private/whole", offset=PAGE, length=2 * CHUNK - 2 * PAGE), "private/excerpt")
    await owner.copy("private/excerpt", "shared/excerpt")
    stored["shared/excerpt"] = bytes(content[PAGE:-PAGE])
    await owner.delete("private/excerpt")
    await owner.delete("private/whole")

    stored["shared/long sieve"] = await _sieve(env, "shared/long sieve", CHUNK + 100_001, 5)
    stored["shared/small sieve"] = await _sieve(env, "shared/small sieve", 5000, MAX_MORE_BATCH_GRANTS + 3)
    await env.sleep(30)  # the former versions end

    admin = env.cluster.login
    env.cluster.login = await owner.users.add("reader", ["shared/:read,list"])
    reader = await env.cluster.client().enter()
    env.cluster.login = admin
    return reader


async def _granted(reader: Client, name: str) -> AsyncIterator[tuple[m.FileInfo, m.ChunkInfo]]:
    """Each chunk that any request locates for the reader of a file, with its grant and its content."""
    ask = reader._context.ask
    info = await reader.stat(name)
    for located in (await ask(m.OpenRange(name, 0, info.size), m.RangeOpened)).extents:
        for chunk in located.chunks:
            yield located.extent.content, chunk
    for extent in (await ask(m.ListExtents(info.file_id, 0, WHOLE_LIST), m.ExtentPage)).extents:
        if extent.chunk is not None:
            yield extent.content, extent.chunk
        with suppress(FileNotFound, PermissionDenied):
            (opened,) = (await ask(m.OpenFiles((m.GetFile(None, extent.content.file_id),)), m.FilesOpened)).files
            if opened.chunk is not None:
                yield extent.content, opened.chunk
        for shown_by in m.ShownBy(info.file_id, extent.start), None:
            with suppress(FileNotFound, PermissionDenied):
                page = await ask(m.ListChunks(extent.content.file_id, 0, WHOLE_LIST, shown_by), m.ChunkPage)
                for chunk in page.chunks:
                    yield extent.content, chunk
                    if extent.grant is not None:
                        yield extent.content, evolve(chunk, grant=extent.grant)


async def _sent(reader: Client, wanted: ChunkRange) -> bytes:
    """All that a chunk server sends for a read, at its place in the replica.  The rest is zeros."""
    destination = MemoryDestination(0, wanted.chunk.length)
    with suppress(Forbidden):
        opened = await open_replica(reader._context, wanted, destination, wanted.chunk.replicas[0])
        try:
            await opened.sink.finished()
        finally:
            reader._context.pool.release(opened.connection)
    return bytes(destination.data)


async def _reachable(
    reader: Client, content: m.FileInfo, chunk: m.ChunkInfo, more: tuple[ReadGrant, ...] = ()
) -> AsyncIterator[bytes]:
    """The bytes that each kind of read gives of a chunk, and those that its shards decode to.

    :param more: the grants that each read has beside the chunk's own.
    """
    stripe = chunk.stripe
    replicas = [shard_of(chunk, stripe, at) for at in range(stripe.scheme.pieces)] if stripe else [chunk]
    windows = [window_of(grant, chunk.index) for grant in (chunk.grant, *more)]
    blinded = []
    for replica in replicas:
        first = position_of(replica.index) * replica.length
        whole = ChunkRange(content.name, content.file_id, replica, 0, replica.length, more_grants=more)
        plain = await _sent(reader, whole)
        is_open = any(window.covers(first, replica.length) for window in windows)
        check(is_open or not any(plain), "a read that expects no blinded bytes got some")
        yield plain
        blinded.append(await _sent(reader, evolve(whole, is_blinded=True)))
        for edge in windows[-1].start, windows[-1].end - 1:  # one byte brings its whole piece
            if 0 <= edge - first < replica.length:
                yield await _sent(reader, evolve(whole, offset=edge - first, length=1))
        with suppress(Forbidden):
            yield await reader._requests.get(content, replica, more[:MAX_MORE_BATCH_GRANTS])

    yield b"".join(blinded)
    if stripe:
        for positions in combinations(range(len(blinded)), stripe.scheme.data):
            yield b"".join(erasure.decode({at: blinded[at] for at in positions}))


def _with_more_grants(
    chunks: list[m.ChunkInfo], foreign: Iterable[ReadGrant]
) -> list[tuple[m.ChunkInfo, tuple[ReadGrant, ...]]]:
    """The ways to add further grants to a read of one chunk: all that open some of it, and ones that must not count.

    :param chunks: the same chunk with each of its grants.
    :param foreign: grants for other contents.
    """
    cut = [each for each in chunks if range_of(each.grant) and any(window_of(each.grant, each.index))]
    grants = [each.grant for each in cut if each.grant is not None]
    if not grants:
        return []
    unmarked = evolve(grants[0], expires_ms=grants[0].expires_ms & ~PARTIAL)
    widened = evolve(grants[0], mac=GrantedRange(0, NO_END, CHUNK).encode() + grants[0].mac[RANGE_LENGTH:])
    return [(cut[0], more) for more in (tuple(grants[1:]), (unmarked,), (widened,), *((each,) for each in foreign))]


async def _check_hidden(env: Environment, reader: Client) -> None:
    """No read gives a secret: with any one grant, with all for its chunk, or with a false one beside a true one."""
    contents: dict[FileId, m.FileInfo] = {}
    granted: dict[tuple[FileId, int], dict[GrantedRange | None, m.ChunkInfo]] = defaultdict(dict)
    for name in env.stored:
        async for content, chunk in _granted(reader, name):
            contents[content.file_id] = content
            granted[content.file_id, chunk.index][range_of(chunk.grant)] = chunk

    for (file_id, index), chunks in granted.items():
        others = [each for (other, _), found in granted.items() if other != file_id for each in found.values()]
        # The widest partial grant of another content, and a whole one.
        foreign = [max(others, key=_opened_length), next(each for each in others if range_of(each.grant) is None)]
        together = _with_more_grants(list(chunks.values()), [each.grant for each in foreign if each.grant])
        for chunk, more in [*((chunk, ()) for chunk in chunks.values()), *together]:
            async for found in _reachable(reader, contents[file_id], chunk, more):
                check(SECRET not in found, f"the reader got hidden bytes of chunk {index} of content {file_id}")


def _opened_length(chunk: m.ChunkInfo) -> int:
    granted = range_of(chunk.grant)
    return 0 if granted is None else granted.end - granted.start


async def _check_readable(env: Environment, reader: Client) -> None:
    """The reader gets each file whole and by ranges, in any order."""
    for name, content in env.stored.items():
        check(await reader.read(name) == content, f"{name!r} came back as other bytes")
        async with await reader.open(name) as file:
            for _ in range(6):
                offset = int(env.dice.between(0, len(content)))
                length = env.dice.pick([1, PAGE + 2, CHUNK])
                found = await file.read_range(offset, length)
                check(found == content[offset : offset + length], f"{name!r} has other bytes at {offset}")


async def hidden_in_copies(env: Environment) -> None:
    """What an edit or an excerpt hides stays hidden, wherever the file goes."""
    reader = await _share(env, None)
    await _check_hidden(env, reader)
    await _check_readable(env, reader)


async def hidden_in_shards(env: Environment) -> None:
    """The same for coded chunks.  The rest can be read without any one of the servers."""
    reader = await _share(env, "2+1")
    await _check_hidden(env, reader)
    await _check_readable(env, reader)
    for node in env.cluster.chunks.values():
        node.crash()
        await _check_readable(env, reader)
        node.start()
        await env.cluster.wait_ready()


async def _edit_as(user: Client, env: Environment, name: str, other: str) -> None:
    """Overwrite a range of a file, put a range of ``other`` behind that, and cut off the end."""
    old = env.stored[name]
    start = int(env.dice.between(1, len(old) // 2))
    middle = start + env.dice.pick([1, PAGE])
    end = middle + env.dice.pick([PAGE, 70_001])
    offset = int(env.dice.between(0, len(env.stored[other]) // 2))
    excerpt = env.stored[other][offset : offset + end - middle]
    content = old[:start] + env.content(middle - start) + excerpt + old[end:-9]

    async def source(start: int, end: int) -> bytes:
        return content[start:end]

    info = await user.stat(name)
    copied = Shared(middle, end, await user.stat(other), offset)
    shared = [Shared(0, start, info, 0), copied, Shared(end, len(content), info, end)]
    await user.store_edit(Edit(name, info.file_id, len(content), shared, source, Properties()))
    env.stored[name] = content


async def edited_by_a_user(env: Environment) -> None:
    """A user who is no admin edits coded files again and again, and appends to them.  They read as they were written,
    also after the grants of an open file have expired, and while a server is away.
    """
    owner = await env.client.enter()
    await owner.folders.set_redundancy("shared", "2+1")
    admin = env.cluster.login
    env.cluster.login = await owner.users.add("writer", ["shared/:read,write,list,delete"])
    user = await env.cluster.client().enter()
    env.cluster.login = admin

    names = "shared/first", "shared/second"
    for name in names:
        env.stored[name] = env.content(3 * CHUNK + 1001)
        await user.upload(env.stored[name], name, chunk_size=CHUNK)
    for name, other in [names, names[::-1]] * 2:
        await _edit_as(user, env, name, other)
    for _ in range(40):  # enough for a merge
        line = env.content(100)
        await user.upload(line, names[0], append=True)
        env.stored[names[0]] += line
    await _check_readable(env, user)

    async with await user.open(names[1]) as file:
        await file.read_range()
        await env.sleep(READ_VALID_MS / 1000 + 1)
        env.dice.pick(list(env.cluster.chunks.values())).crash()
        check(await file.read_range() == env.stored[names[1]], "an open file gave other bytes with new grants")
    await _check_readable(env, user)


_SETTINGS = ClusterSettings(meta_nodes=1, chunk_size=CHUNK, tick=0.2, dead_after=600.0, scrub_period=0)

SCENARIOS = (
    Scenario("S43", "a grant hides what a file does not show", hidden_in_copies, evolve(_SETTINGS, short_circuit=True)),
    Scenario("S43", "a grant hides what a coded file does not show", hidden_in_shards, _SETTINGS),
    Scenario("S43", "a user reads their own edits under partial grants", edited_by_a_user, _SETTINGS),
)
