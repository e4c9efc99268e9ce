"""A read grant opens only bytes that its holder may read by some name (S43, doc/adr/partial-grants.md)."""

from collections.abc import AsyncIterator
from contextlib import suppress
from itertools import combinations

from attrs import evolve

from dfs.client.api import Client
from dfs.client.destination import MemoryDestination
from dfs.client.download.replicas import ChunkRange, open_replica
from dfs.client.download.shards import shard_of
from dfs.client.parts.edits import Edit, Shared
from dfs.client.small.transfer import get_small
from dfs.codec import erasure
from dfs.metaserver.access.session_grants import READ_VALID_MS
from dfs.protocol import messages as m
from dfs.protocol.errors import FileNotFound, Forbidden, PermissionDenied
from dfs.protocol.redundancy import position_of
from dfs.protocol.security.partial_grants import window_of
from dfs.protocol.values import Properties
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.scenarios.scenario import Environment, Scenario, check

CHUNK = 256 << 10
SECRET = b"<secret>"
PAGE = 4096
WHOLE_LIST = 1000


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


async def _reachable(reader: Client, content: m.FileInfo, chunk: m.ChunkInfo) -> AsyncIterator[bytes]:
    """The bytes that each kind of read gives of a chunk, and those that its shards decode to."""
    stripe = chunk.stripe
    replicas = [shard_of(chunk, stripe, at) for at in range(stripe.scheme.pieces)] if stripe else [chunk]
    window = window_of(chunk.grant, chunk.index)
    blinded = []
    for replica in replicas:
        whole = ChunkRange(content.name, content.file_id, replica, 0, replica.length)
        plain = await _sent(reader, whole)
        is_open = window.covers(position_of(replica.index) * replica.length, replica.length)
        check(is_open or not any(plain), "a read that expects no blinded bytes got some")
        yield plain
        blinded.append(await _sent(reader, evolve(whole, is_blinded=True)))
        for edge in window.start, window.end - 1:  # one byte brings its whole piece
            if 0 <= (offset := edge - position_of(replica.index) * replica.length) < replica.length:
                yield await _sent(reader, evolve(whole, offset=offset, length=1))

    yield b"".join(blinded)
    if stripe:
        for positions in combinations(range(len(blinded)), stripe.scheme.data):
            yield b"".join(erasure.decode({at: blinded[at] for at in positions}))
    elif content.count == 1:
        yield await get_small(reader._requests, content, chunk) or b""


async def _check_hidden(env: Environment, reader: Client) -> None:
    for name in env.stored:
        async for content, chunk in _granted(reader, name):
            async for found in _reachable(reader, content, chunk):
                check(SECRET not in found, f"the reader of {name!r} got hidden bytes of chunk {chunk.index}")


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
