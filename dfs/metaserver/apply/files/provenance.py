"""The rules for imported versions, which keep the time and the age that they had at another service
(doc/adr/import.md).

Stamps and the deadlines of locks never follow such a time.  So it changes neither the past of a folder nor any lock.
"""

from attrs import evolve

from dfs.metaserver.tables.records import FileRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest
from dfs.protocol.levels import LEVEL_6
from dfs.protocol.values import LAST_DATE_MS, FileSpec, Provenance


def check(state: Transaction, given: Provenance) -> None:
    """Validate the provenance of an imported file.  Raises BadRequest."""
    if not state.has_level(LEVEL_6):
        raise BadRequest("a file's time cannot be set yet", hint="upgrade all metadata servers")
    if not 0 < given.time_ms <= LAST_DATE_MS:
        raise BadRequest("the time of a file must lie between the years 1970 and 10000")


def believed(state: Transaction, given: Provenance) -> Provenance:
    """The provenance with its age capped at what the cluster's own clock confirms, because expiry deletes by that
    age."""
    return evolve(given, age_ms=min(given.age_ms, max(0, state.wall_ms() - given.time_ms)))


def dated(state: Transaction, file: FileRecord, given: Provenance) -> FileRecord:
    """The record of an imported file that is getting its name, with the time and the age that it had at its source."""
    given = believed(state, given)
    history = evolve(file.past, former_age_ms=given.age_ms) if given.age_ms else file.history
    aged_from_ms = state.wall_ms() - given.age_ms
    return evolve(
        _with(file, given), created_ms=given.time_ms, history=history,
        restored_ms=aged_from_ms if aged_from_ms > given.time_ms else 0,
    )  # fmt: skip


def without(file: FileRecord) -> FileRecord:
    """
    Drop a file's provenance.  Under another name or with other properties, the file is no longer the version that was
    imported.
    """
    return _with(file, None) if file.provenance else file


def amended(file: FileRecord, by_import: bool) -> FileRecord:
    """
    Note whether a file's tags or lock were last changed by an import or by a user.  An import must not take back what
    somebody else has set.
    """
    return _with(file, evolve(file.provenance, is_amended=not by_import)) if file.provenance else file


def _with(file: FileRecord, provenance: Provenance | None) -> FileRecord:
    spec = evolve(file.spec or FileSpec(), provenance=provenance)
    return evolve(file, spec=None if spec == FileSpec() else spec)
