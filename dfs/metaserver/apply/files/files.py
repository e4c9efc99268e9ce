"""Builds the records of new files, and has the rules that need no upload: server-side copies, and changes of
properties.
"""

from typing import NamedTuple, Protocol

from attrs import evolve

from dfs.metaserver.apply import walks
from dfs.metaserver.apply.commands import ComposeFile
from dfs.metaserver.apply.files import due, extents, folder_times, locks, names, past, provenance
from dfs.metaserver.apply.files.uploads import check_version, named_file, new_id
from dfs.metaserver.tables.history import version_file
from dfs.metaserver.tables.queries import describe
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import FileRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileExists, PreconditionFailed
from dfs.protocol.levels import LEVEL_4, LEVEL_5
from dfs.protocol.messages import FileInfo, SetProperties
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.history import Cause
from dfs.protocol.values import (
    APPEND,
    NOTHING,
    TAG,
    FileSpec,
    Properties,
    check_name,
    check_properties,
    for_other_bytes,
    time_of,
    with_checksums,
    without_tags,
)


class Described(Protocol):
    """Anything that gives a new file its name, properties and spec: a request, an upload or a recipe."""

    @property
    def name(self) -> str: ...

    @property
    def properties(self) -> Properties | None: ...

    @property
    def spec(self) -> FileSpec | None: ...


class Stored(NamedTuple):
    """The fields of a FileRecord that say how a new file's bytes are stored."""

    size: int
    digest: bytes
    replication: int
    chunk_size: int
    chunks: int = 0
    epoch: int = 1
    extents: int = 0
    holes: int = 0

    @classmethod
    def of(cls, file: FileRecord) -> Stored:
        shape = file.size, file.digest, file.replication, file.chunk_size, file.count, file.epoch
        return cls(*shape, file.extents, file.holes)


def new_file(described: Described, stored: Stored, wall_ms: int) -> FileRecord:
    """Build the record of a new file.  No other place does that."""
    size, digest, replication, chunk_size, count, epoch, list_id, holes = stored
    spec = described.spec
    if spec is not None and spec.patch is not None:
        spec = evolve(spec, patch=None)
        spec = None if spec == FileSpec() else spec
    return FileRecord(
        described.name, size, digest, replication, chunk_size, count, wall_ms, epoch,
        properties=described.properties, extents=list_id, spec=spec, holes=holes,
    )  # fmt: skip


def changed_bytes(state: Transaction, properties: Properties | None, changed_ns: int) -> Properties | None:
    if properties is None or not state.has_level(LEVEL_4):
        return properties
    return evolve(for_other_bytes(properties), modified_ns=properties.modified_ns and min(changed_ns, (1 << 64) - 1))


def _with_checksums(state: Transaction, properties: Properties | None, of: Properties | None) -> Properties | None:
    """The properties with the checksums from ``of``, because checksums belong to the bytes.  They are unchanged until
    every member applies this rule.  Raises BadRequest.
    """
    changed = with_checksums(properties, of)
    if changed is properties or not state.has_level(LEVEL_4):
        return properties
    check_properties(changed)
    return changed


def check_target(state: Transaction, name: str, replaces: int) -> None:
    """Check that a new file may take the name, given what it ``replaces``.  Raises FileExists, PreconditionFailed."""
    if replaces == NOTHING and state.name(name) is not None:
        raise FileExists(f"there is a file named {quoted(name)} already", hint="replace it with --force")
    check_version(state, name, replaces)


def compose(state: Transaction, command: ComposeFile) -> FileInfo:
    """Create a file, or append to one, from ranges of other files.  They share the stored bytes, so none are copied."""
    check_name(command.target)
    check_properties(command.properties)
    locks.check_wanted(state, command.target, command.spec)
    there = state.name(command.target)
    check_target(state, command.target, command.replaces)

    former = state.file(there) if there is not None and command.replaces == APPEND else None
    file = extents.compose(state, command.sources, None if there is None or former is None else (there, former))

    source = extents.find_source(state, command.sources[0])[1]
    is_copy = former is None and len(command.sources) == 1 and source.size == file.size
    inherited = file.properties if is_copy else changed_bytes(state, file.properties, command.wall_ms * 10**6)
    properties = _with_checksums(state, command.properties or inherited, source.properties if is_copy else None)
    described = evolve(file, name=command.target, properties=properties, spec=with_copies_of(file, command.spec))

    shown = [extents.find_source(state, each)[0] for each in command.sources]
    is_moved = any(top_folder(each.name) != top_folder(command.target) for each in command.sources)
    cause = Cause.PLAIN if command.replaces == APPEND else Cause.COPY
    info = take_name(state, new_file(described, Stored.of(file), command.wall_ms), cause)
    if is_moved or any(walks.is_moving(state, each) for each in (there, *shown)):
        walks.moved(state, info.file_id)
    return info


def with_copies_of(file: FileRecord, spec: FileSpec | None) -> FileSpec | None:
    """The spec for a new file that inherits the number of copies of ``file``: it also inherits who chose that
    number."""
    return evolve(spec or FileSpec(), copies=file.spec.copies) if file.spec and file.spec.copies else spec


def take_name(state: Transaction, file: FileRecord, cause: Cause = Cause.PLAIN) -> FileInfo:
    """Give a composed file a new id, and link it under its name."""
    past.check_countable(state, file.size)
    file_id = new_id(state)
    return describe(file_id, names.link(state, file_id, file, cause=cause))


def set_properties(state: Transaction, command: SetProperties) -> FileInfo:
    """Replace a file's properties.  Its bytes and its id stay."""
    check_properties(command.properties)
    if command.version_id is None:
        file_id, file = named_file(state, command.name, command.version)
    else:
        file_id, file = version_file(state.get, command.name, command.version_id)
    if command.former not in (None, file.properties or Properties()):
        raise PreconditionFailed(f"somebody else changed the properties of {quoted(command.name)}")

    new = evolve(file, properties=_with_checksums(state, command.properties, file.properties))
    if file.name.endswith("/") and command.version_id is None and _sets_time(file.properties, command.properties):
        folder_times.marker_stored(state, file.name, new.properties)
    if state.has_level(LEVEL_5) and without_tags(new.properties) != without_tags(file.properties):
        if command.version_id is not None:
            raise BadRequest("only the tags of a version can be changed")
        return describe(file_id, names.relink(state, file_id, file, new, False), True)

    cause = Cause.IMPORT if command.by_import else _cause_of_tags(file.properties, new.properties)
    new = provenance.amended(new, command.by_import)
    names.retag(state, file_id, new, cause)
    present = state.named_file(new.name)
    due.changed(state, new.name, present[1] if present else None)
    return describe(file_id, new, True)


def _sets_time(former: Properties | None, new: Properties | None) -> bool:
    """Whether new properties are meant to set the time.  `rsync` sets a folder's former time again after it has changed
    its names, and so changes no property.
    """
    return new == former or time_of(new or Properties()) != time_of(former or Properties())


def _cause_of_tags(former: Properties | None, new: Properties | None) -> Cause:
    """The cause to record in the change feed for new properties.  Setting the same tags again is no change of tags, so
    a receiver that tags the files it is notified of does not loop.
    """
    before, after = ({tag for tag in each.own if tag.key.startswith(TAG)} if each else set() for each in (former, new))
    if before == after:
        return Cause.PROPERTIES
    return Cause.TAGS if after else Cause.NO_TAGS
