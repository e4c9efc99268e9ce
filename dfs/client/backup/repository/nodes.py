"""Converts the files and folders of dfs to the nodes of restic's trees, and back.  Pure.

A node is a JSON object that serves two readers.  restic reads the usual fields: a name, a mode, an owner, a time, a
link and extended attributes.  dfs reads only the content, the subtree and its own *record* in ``generic_attributes``,
which has the true name and all that a restore gives back.

restic's name is a *label*.  It is the true name, unless no file system could hold that.

doc/internals/repository.md lists the fields.
"""

import enum
import hashlib
import json
import re
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from operator import attrgetter
from typing import Any, NamedTuple, Self

from attrs import evolve, frozen

from dfs.client.folders import is_marker
from dfs.client.s3_formats.s3_metadata import properties_of
from dfs.client.sync.identity import Identity
from dfs.client.sync.objects import LOCK, essence
from dfs.client.unix_properties import OWNER, attributes_of, pair
from dfs.protocol.messages import FileInfo
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.values import LINK, Lock, LockMode, OwnProperty, Properties, file_digest

PIECE_LENGTH = 4 << 20
"""The bytes in each blob of a file but its last."""

OWN_FOLDER = "\0/"
"""The folder of a snapshot's own files.  No name of dfs has a NUL."""

RECORD = "dfs.record"

OWN_LABEL = ".dfs-backup"
_MAX_LABEL = 255  # bytes, in the usual file systems
_SUBSTITUTED = "~dfs-"  # in every label that is not the true name
_LAST_NS = (1 << 63) - 1

# restic has the modes of Go, in which the type is a high bit.
_FOLDER_BIT = 1 << 31
_LINK_BIT = 1 << 27
_PERMISSIONS = 0o777  # any client may write a mode, so restic must not make a program that runs as its owner

_dump = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), check_circular=False).encode
_parse_at = json.JSONDecoder().raw_decode
_TREE_START = re.compile(r'\s*\{\s*"nodes"\s*:\s*\[\s*')
_SEPARATOR = re.compile(r"\s*,?\s*")

type _Json = dict[str, Any]


@frozen
class BackedUpFile:
    """A file or a folder's marker, as a snapshot has it.

    :ivar content: the ids of its blobs.  A link has none, because restic's pruning would not count them as used.
    :ivar properties: those that its writer chose.
    :ivar digest: that of the file in the cluster.  A file with the same digest has the same content.
    :ivar sources: none, or for each blob a value by which a round knows that piece without reading it.
    """

    size: int
    content: tuple[bytes, ...]
    properties: Properties = Properties()
    identity: Identity = Identity()
    lock: Lock | None = None
    digest: bytes = b""
    sources: tuple[bytes, ...] = ()

    @classmethod
    def of(cls, info: FileInfo, content: Iterable[bytes], sources: Iterable[bytes] = ()) -> Self:
        """The backup of a file of the cluster, whose bytes are in these blobs."""
        given = properties_of(info)
        content_type, mode, own = essence(given)
        chosen = tuple(OwnProperty(key, value) for key, value in dict(own).items() if key != LOCK)
        properties = Properties(given.modified_ns or min(info.created_ms * 10**6, _LAST_NS), mode, content_type, chosen)

        blobs = tuple(content)
        link = given.get(LINK).encode()
        if link and blobs == (hashlib.sha256(link).digest(),):
            blobs, sources = (), ()
        lock = None if info.lock == Lock() else info.lock
        identity = Identity.of(info)
        if is_marker(info) and info.name == top_folder(info.name):  # S3 shows this as the bucket's time of creation
            identity = evolve(identity, uploaded_ms=info.created_ms)
        return cls(info.size, blobs, properties, identity, lock, digest_of(info), tuple(sources))

    @property
    def inline(self) -> bytes:
        """The bytes of a file that has no blobs."""
        return self.properties.get(LINK).encode() if self.size and not self.content else b""


def digest_of(info: FileInfo) -> bytes:
    """The digest with which a file's bytes were stored.  The stand-in that a rename leaves has another one itself."""
    return info.origin_digest or info.digest


def inline_bytes(info: FileInfo) -> bytes | None:
    """The bytes of a file that needs no blobs, because it is empty or holds the target of its link.  Otherwise None."""
    if not info.size:
        return b""
    link = properties_of(info).get(LINK).encode()
    return link if link and digest_of(info) == file_digest(hashlib.sha256(link).digest()) else None


class Totals(NamedTuple):
    """The number of files below a node, and their bytes.  Markers and OWN_FOLDER do not count."""

    files: int = 0
    size: int = 0


class Kind(enum.Enum):
    """What a node stands for.  To restic, a part is a folder."""

    FILE = enum.auto()
    FOLDER = enum.auto()
    PART = enum.auto()  # a range of the names in a large folder


@frozen
class Node:
    """An entry of a tree.  It keeps its JSON, so that a tree is written again without encoding each file.

    :ivar name: the true name.  That of a folder ends in ``/``.  That of a part is the first name in it.
    :ivar label: as the JSON has it.
    :ivar modified_ns: of a folder or a part, the latest time in it.
    :ivar names: of a part, how many nodes it has.
    :ivar length: of a part, the characters of those nodes.
    """

    kind: Kind
    name: str
    label: str
    text: str
    totals: Totals
    modified_ns: int
    subtree: bytes = b""
    names: int = 0
    length: int = 0

    def file(self) -> BackedUpFile | None:
        """The file that this node stands for, or the marker of its folder if that has one."""
        fields = json.loads(self.text)
        record = fields["generic_attributes"][RECORD]
        if self.kind is Kind.FILE:
            return _file_in(record, tuple(map(bytes.fromhex, fields.get("content") or ())))
        return _file_in(record["marker"], ()) if "marker" in record else None


def file_node(name: str, file: BackedUpFile) -> Node:
    properties = file.properties
    link = properties.get(LINK)
    if link and not file.content and "\0" not in link:
        fields = {"type": "symlink", "mode": _LINK_BIT | _PERMISSIONS, "linktarget": link}
        fields |= _time_and_owner(properties)
    else:
        fields = {"type": "file", "mode": _permissions(properties, 0o644)}
        fields |= _time_and_owner(properties) | _extended_attributes(properties)
        fields |= {"size": file.size if file.content else 0, "content": [each.hex() for each in file.content]}
    return _new_node(_label(name), fields, {"name": name} | _record_of(file))


def folder_node(name: str, subtree: bytes, nodes: Sequence[Node], marker: BackedUpFile | None) -> Node:
    """The node of the folder whose tree ``subtree`` has these nodes."""
    record: _Json = {"name": name} | _summary(nodes)
    properties = Properties(record["time"]) if marker is None else marker.properties
    if marker is not None:
        record |= {"time": max(record["time"], properties.modified_ns), "marker": _record_of(marker)}
    if name == OWN_FOLDER:
        record |= {"files": 0, "size": 0}
    return _new_node(_label(name.removesuffix("/")), _folder_fields(subtree, properties), record)


def part_node(subtree: bytes, nodes: Sequence[Node]) -> Node:
    """The node of the part whose tree ``subtree`` has these nodes.  It gets its label in ``encode_tree``."""
    record: _Json = {"name": nodes[0].name, "names": len(nodes), "length": sum(len(each.text) for each in nodes)}
    record |= _summary(nodes)
    return _new_node("", _folder_fields(subtree, Properties(record["time"])), record)


def totals_of(nodes: Sequence[Node]) -> Totals:
    return Totals(sum(each.totals.files for each in nodes), sum(each.totals.size for each in nodes))


def encode_tree(nodes: Sequence[Node]) -> bytes:
    """The blob of a tree.  ``nodes`` are in the order of their names, and restic wants that of their labels."""
    folders = {each.name for each in nodes if each.kind is Kind.FOLDER}
    texts = {}
    for number, node in enumerate(nodes, 1):
        if node.kind is Kind.PART:
            label = f"part{_SUBSTITUTED}{number:06}"
        elif node.kind is Kind.FOLDER:
            label = _label(node.name.removesuffix("/"))
        else:
            label = _substitute(node.name, "file") if f"{node.name}/" in folders else _label(node.name)
        quoted = _quoted(label)
        texts[label] = node.text if quoted == node.label else _dump(json.loads(node.text) | {"name": quoted})
    return f'{{"nodes":[{",".join(texts[label] for label in sorted(texts))}]}}\n'.encode()


def decode_tree(blob: bytes) -> list[Node]:
    """The nodes of a tree, in the order of their names.  Raises ValueError if dfs has not written it."""
    try:
        return sorted(_nodes_in(blob.decode()), key=attrgetter("name"))
    except (KeyError, TypeError, IndexError) as error:
        raise ValueError("a node lacks the record of dfs") from error


def _nodes_in(tree: str) -> Iterator[Node]:
    """Parse one node at a time, because one call for a large tree would keep the reactor from the interpreter."""
    found = _TREE_START.match(tree)
    while found and tree[found.end()] != "]":
        fields, end = _parse_at(tree, found.end())
        yield _node(fields, tree[found.end() : end])
        found = _SEPARATOR.match(tree, end)
    if not found:
        raise ValueError("it is no tree")


def _new_node(label: str, fields: _Json, record: _Json) -> Node:
    whole = {"name": _quoted(label)} | fields | {"generic_attributes": {RECORD: record}}
    return _node(whole, _dump(whole))


def _node(fields: _Json, text: str) -> Node:
    record = fields["generic_attributes"][RECORD]
    name = record["name"]
    label = fields["name"]
    if fields["type"] != "dir":
        is_marker = name.endswith("/") and not record["size"]  # of a folder that lies too deep to have a tree
        return Node(Kind.FILE, name, label, text, Totals(int(not is_marker), record["size"]), record["time"])

    kind = Kind.PART if "names" in record else Kind.FOLDER
    totals = Totals(record["files"], record["size"])
    subtree = bytes.fromhex(fields["subtree"])
    return Node(
        kind, name, label, text, totals, record["time"], subtree, record.get("names", 0), record.get("length", 0)
    )


def _summary(nodes: Sequence[Node]) -> _Json:
    return totals_of(nodes)._asdict() | {"time": max((each.modified_ns for each in nodes), default=0)}


# ---- the record, which dfs reads


def _record_of(file: BackedUpFile) -> _Json:
    properties = file.properties
    identity = file.identity
    lock = file.lock
    record: _Json = {"size": file.size, "time": properties.modified_ns}
    optional = {
        "mode": properties.mode,
        "type": properties.content_type,
        "own": {each.key: each.value for each in properties.own},
        "etag": identity.etag,
        "checksum": identity.checksum,
        "guess": identity.guesses_type,
        "uploaded": identity.uploaded_ms,
        "lock": lock and [int(lock.mode), lock.until_ms, lock.legal_hold],
        "sources": [_base64(each) for each in file.sources],
    }
    if file.digest != file_digest(b"".join(file.content)):  # they are equal if each piece is a chunk
        record["digest"] = _base64(file.digest)
    return record | {key: value for key, value in optional.items() if value}


def _file_in(record: _Json, content: tuple[bytes, ...]) -> BackedUpFile:
    get = record.get
    own = tuple(OwnProperty(key, value) for key, value in get("own", {}).items())
    lock = get("lock")
    return BackedUpFile(
        record["size"],
        content,
        Properties(record["time"], get("mode", 0), get("type", ""), own),
        Identity(get("etag", ""), get("checksum", ""), get("guess", False), get("uploaded", 0)),
        Lock(LockMode(lock[0]), lock[1], lock[2]) if lock else None,
        b64decode(record["digest"]) if "digest" in record else file_digest(b"".join(content)),
        tuple(map(b64decode, get("sources", ()))),
    )


def _base64(value: bytes) -> str:
    return b64encode(value).decode()


# ---- the fields that restic reads


def _folder_fields(subtree: bytes, properties: Properties) -> _Json:
    fields = {"type": "dir", "mode": _FOLDER_BIT | _permissions(properties, 0o755)}
    return fields | _time_and_owner(properties) | _extended_attributes(properties) | {"subtree": subtree.hex()}


def _permissions(properties: Properties, usual: int) -> int:
    return properties.mode & _PERMISSIONS if properties.mode else usual


def _time_and_owner(properties: Properties) -> _Json:
    seconds, nanoseconds = divmod(min(properties.modified_ns, _LAST_NS), 10**9)
    time = f"{datetime.fromtimestamp(seconds, UTC).isoformat()[:19]}.{nanoseconds:09}Z"
    uid, gid = pair(properties.get(OWNER)) or (0, 0)
    return {"mtime": time, "atime": time, "uid": uid, "gid": gid}


def _extended_attributes(properties: Properties) -> _Json:
    attributes = attributes_of(properties).items()
    listed = [{"name": name.decode(errors="replace"), "value": _base64(value)} for name, value in attributes]
    return {"extended_attributes": listed} if listed else {}


def _label(name: str) -> str:
    """The name under which restic restores a file, or a folder without its slash."""
    if f"{name}/" == OWN_FOLDER:
        return OWN_LABEL
    is_reserved = name in ("", ".", "..", OWN_LABEL) or _SUBSTITUTED in name
    return _substitute(name) if is_reserved or "/" in name or len(name.encode()) > _MAX_LABEL else name


def _substitute(name: str, salt: str = "") -> str:
    """A label that has the beginning of a name, and a hash of all of it."""
    ending = _SUBSTITUTED + hashlib.sha256(f"{salt}\0{name}".encode()).hexdigest()[:32]
    return name.replace("/", "_").encode()[: _MAX_LABEL - len(ending)].decode(errors="ignore") + ending


def _quoted(label: str) -> str:
    """Escape a label as a string of Go, which restic expects inside the JSON string."""
    return label.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
