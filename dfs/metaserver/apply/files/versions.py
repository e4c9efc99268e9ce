"""S3 versioning: version ids, noncurrent versions, and delete markers (tombstones).

The present file has no row in VERSIONS; older versions and markers do.  If a name has no file, its newest row is a
marker.  A name has at most one null version.  The marker of the top folder itself has no versions.
"""

from dfs.codec.record import evolve
from dfs.metaserver.apply.files import past
from dfs.metaserver.tables.history import describe_version, find_version
from dfs.metaserver.tables.records import NEVER, FileRecord, VersionRecord
from dfs.metaserver.tables.schema import NULL_VERSIONS, VERSIONS
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages.folders import Versioning, top_folder
from dfs.protocol.messages.history import Version
from dfs.protocol.values import Provenance


def mode(state: Transaction, name: str, coming: Provenance | None = None) -> Versioning:
    """
    The versioning mode that applies to a name.

    :param coming: of the next version.  One that is imported is stored in the mode in which it was written.
    """
    versioning = state.folder(name).settings.versioning
    if not versioning or name == top_folder(name):
        return Versioning.OFF
    if coming is not None and coming.import_id:
        return Versioning.SUSPENDED if coming.is_null else Versioning.ENABLED
    return versioning


def outlives(state: Transaction, file: FileRecord, coming: Provenance | None = None) -> bool:
    """Whether the present file stays as a version when it loses its name."""
    return bool(file.past.version_id) or mode(state, file.name, coming) is Versioning.ENABLED


def _next_id(state: Transaction, name: str, coming: Provenance | None) -> int:
    """The version id for a name's next version.  While versioning is suspended that is 0, and this call drops the null
    version that it replaces.
    """
    versioning = mode(state, name, coming)
    if versioning is Versioning.SUSPENDED and state.has(NULL_VERSIONS, name):
        drop(state, name, 0)
    return state.stamp() if versioning is Versioning.ENABLED else 0


def begin(state: Transaction, file: FileRecord, coming: Provenance | None) -> FileRecord:
    """The record of a file that is getting its name, with its stamp and its version id set."""
    version_id = _next_id(state, file.name, coming)
    history = evolve(file.past, version_id=version_id) if version_id else file.history
    return evolve(file, since=state.stamp(), history=history)


def mark_deleted(state: Transaction, name: str, wall_ms: int, coming: Provenance | None) -> Version:
    """Add a delete marker, if the name has versions."""
    row = VersionRecord(_next_id(state, name, coming), 0, coming.time_ms if coming else wall_ms, coming)
    if mode(state, name):
        past.put_version(state, name, state.stamp(), row, 1)
    return Version(name, row.version_id, True, row.changed_ms, None, 0, coming)


def find(state: Transaction, name: str, version_id: int) -> Version:
    """Look up a version of a name.  Raises FileNotFound."""
    order, row = find_version(state.get, name, version_id)
    newest = None if state.name(name) else state.first(VERSIONS, name + "\0")
    is_latest = newest == (name, NEVER - order) or row.file_id == state.name(name)
    return describe_version(state.get, name, row, is_latest)


def drop(state: Transaction, name: str, version_id: int) -> None:
    """Remove an older version or a marker.  The caller has checked its lock."""
    order, row = find_version(state.get, name, version_id, only_older=True)
    if (file := state.file(row.file_id)) is None:
        past.put_version(state, name, order, row, -1)
    else:
        past.let_go(state, row.file_id, file)


def marker_above(state: Transaction, file_id: int, file: FileRecord) -> int | None:
    """The version id of the delete marker directly above this version, if that marker is the latest version; else
    None."""
    if state.name(file.name) is not None:
        return None
    match [state.get(VERSIONS, *key) for key in state.keys(VERSIONS, 2, file.name + "\0")]:
        case [VersionRecord(file_id=0) as marker, VersionRecord() as below] if below.file_id == file_id:
            return marker.version_id
    return None


def newest_file(state: Transaction, name: str) -> tuple[int, FileRecord] | None:
    """The id and record of a name's newest noncurrent version.  None if there is none, or it is a delete marker."""
    key = state.first(VERSIONS, name + "\0")
    row = None if key is None else state.get(VERSIONS, *key)
    file = None if row is None else state.file(row.file_id)
    return None if row is None or file is None else (row.file_id, file)
