"""The console's details of one file: its type, metadata and tags, how it is stored, its lock and its versions."""

import mimetypes
from posixpath import splitext

from attrs import Factory, define

from dfs.client.admin.users import principal_of
from dfs.client.api import Client
from dfs.client.past.history import KeptVersion
from dfs.client.s3_formats import s3_metadata as metadata
from dfs.gateway.console import past
from dfs.gateway.console.call import Call, Document
from dfs.gateway.console.files import media_type
from dfs.gateway.facts import facts_of
from dfs.gateway.s3.auth.actions import tagged
from dfs.health.layout import Layout
from dfs.health.survival import of_chunk
from dfs.protocol.messages import Action, FileInfo, Layer, Right
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.redundancy import Scheme
from dfs.protocol.rights.evaluation import Rules
from dfs.protocol.rights.statements import binding_denials
from dfs.protocol.values import LINK, NodeState

AWAY = NodeState.DEAD, NodeState.SUSPECT
MAX_CHUNKS = 2000  # whose pieces are counted for one file
MAX_VERSIONS = 50  # that are shown


@define
class Stored:
    """The chunks of a file that have one scheme.

    :ivar live: the pieces of the chunk that has the fewest.
    :ivar survived: how many physical disks each chunk can lose.
    """

    live: int
    survived: int
    chunks: int = 0
    nodes: set[str] = Factory(set)


async def _storage(fs: Client, info: FileInfo, layout: Layout) -> dict[Scheme, Stored]:
    """Count a file's chunks and their live pieces, by scheme.  A file has several schemes while it is converted, or if
    its last chunk is too short for a code.
    """
    disks = {disk.name: disk for disk in layout.disks}
    found: dict[Scheme, Stored] = {}
    async for chunk in fs.chunks(info):
        scheme = chunk.stripe.scheme if chunk.stripe else Scheme.copies(info.replication)
        pieces = [shard.replicas for shard in chunk.stripe.shards] if chunk.stripe else [(r,) for r in chunk.replicas]
        held = [[each.node for each in piece if each.state not in AWAY] for piece in pieces]
        stored = found.setdefault(scheme, Stored(scheme.pieces, scheme.parity))
        stored.live = min(stored.live, sum(map(bool, held)))
        holders = [disks[nodes[0]] for nodes in held if nodes and nodes[0] in disks]
        stored.survived = min(stored.survived, of_chunk(scheme, holders).disks)
        stored.chunks += 1
        stored.nodes.update(*held)
        if sum(each.chunks for each in found.values()) == MAX_CHUNKS:
            break
    return found


def _stored_document(scheme: Scheme, stored: Stored, layout: Layout, is_admin: bool) -> Document:
    """``spare`` is the number of disks that may be lost.  It is negative if the file cannot be read."""
    holders = layout.in_owners_order(disk for disk in layout.disks if disk.name in stored.nodes)
    spare_pieces = scheme.tolerance(stored.live)
    return {
        "scheme": str(scheme),
        "coded": scheme.is_coded,
        "pieces": scheme.pieces,
        "live": stored.live,
        "spare": min(spare_pieces, stored.survived),
        "shares_disks": stored.survived < spare_pieces,
        "chunks": stored.chunks,
        "where": layout.phrase(holders) if holders and is_admin else "",
    }


def _metadata(info: FileInfo) -> list[tuple[str, str]]:
    """A file's metadata as pairs: first the HTTP headers that S3 keeps with it, then the user's own keys."""
    properties = metadata.properties_of(info)
    headers = [(name, properties.get(metadata.S3 + name.lower())) for name in metadata.KEPT]
    own = [(each.key, each.value) for each in properties.own if not each.key.startswith(metadata.RESERVED)]
    return [*((name, value) for name, value in headers if value), *sorted(own)]


async def _visible_tags(call: Call, info: FileInfo) -> list[tuple[str, str]]:
    """The file's tags, or none if a policy denies them to the user."""
    file = tagged(info)
    if not file.tags:
        return []
    user = await principal_of(call.fs.users)
    bucket = top_folder(info.name)
    if bucket:
        policy = (await (await call.services.client()).folders.info(bucket)).settings.public.policy
        denials = Rules(Layer(bucket, binding_denials(policy, bucket)), bucket)
        user = user.denied_by([denials], facts_of(call.request), int(1000 * call.services.runtime.wall_time()))
    return [] if user.forbids(Action.GET_TAGS.value, file) else list(file.tags)


async def details(call: Call) -> Document:
    name = call.text("name")
    fs = past.reader(call, name)
    info = await fs.stat(name)
    properties = metadata.properties_of(info)
    layout = await call.layout()
    storage = await _storage(fs, info, layout)
    user = await principal_of(call.fs.users)
    return {
        "type": properties.content_type or mimetypes.types_map.get(splitext(name)[1].lower(), ""),
        "media": media_type(name).partition("/")[0],
        "modified": properties.modified_ns // 1_000_000,
        "link": properties.get(LINK),
        "metadata": _metadata(info),
        "tags": await _visible_tags(call, info),
        "lock": past.lock_document(info.lock),
        "storage": [_stored_document(*each, layout, user.admin) for each in storage.items()],
        "sampled": sum(each.chunks for each in storage.values()) == MAX_CHUNKS,
    }


def _version_document(version: KeptVersion) -> Document:
    """The JSON of one version of a file.  If it was replaced, ``moment`` is the token with which the console can read
    it.
    """
    info = version.info
    return {
        "at": version.since_ms,
        "size": info and info.size,
        "lock": past.lock_document(info.lock if info else None),
        "moment": version.until and past.token_of(version.until - 1, False),
    }


async def versions(call: Call) -> Document:
    """List the newest versions of a file, and say whether it has ``more``."""
    kept = await call.fs.history.versions(call.text("name"), limit=MAX_VERSIONS + 1)
    return {
        "versions": [_version_document(each) for each in kept[:MAX_VERSIONS]],
        "more": len(kept) > MAX_VERSIONS,
        "may_restore": (await principal_of(call.fs.users)).may(Right.WRITE, call.text("name")),
    }
