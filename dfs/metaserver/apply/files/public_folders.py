"""Ties the rules of `dfs public` to their folders, so that a later folder of the same name is private.

A tied rule ends when its folder's marker and all its names are gone, in any order, or when the folder is renamed
(settings.py).  Tying a rule gives the folder a marker, so one that only runs empty stays public.  A rule that came
through S3 is not tied: it holds for its prefix for ever, as at Amazon.

Up to 0.8.0 the tables did not say where a rule came from.  The leader has :func:`upgrade` decide that for each bucket.
"""

from attrs import evolve

from dfs.metaserver.apply.files import names, settings
from dfs.metaserver.apply.files.uploads import named_file, new_id
from dfs.metaserver.tables.records import FileRecord
from dfs.metaserver.tables.schema import NAMES
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.imports import IMPORT_KEY, MOVED_KEY
from dfs.protocol.messages.public import PublicPolicy, SetPublic, folder_of
from dfs.protocol.values import Properties, check_name, file_digest


def tie(state: Transaction, command: SetPublic, policy: PublicPolicy) -> PublicPolicy:
    """The policy of a command as it is stored, with its ties.  The folder of a typed rule gets its marker."""
    if not policy.rules or policy.text or not state.has_level(LEVEL_11):
        return policy
    if command.former is None:  # from an import, or from a backup, whose folders may be gone
        gone = [each for each in policy.tied or () if not _exists(state, folder_of(each))]
        return policy.with_ties(policy.tied or (), policy.unclear).without(gone)
    if not command.prefix:  # from a client of 0.8.0, so the upgrade decides
        return evolve(policy, tied=None, unclear=())

    upgrade(state, command.folder)
    present = state.folder(command.folder).settings.public.policy
    tied = policy.with_ties((*(present.tied or ()), command.prefix), present.unclear)
    if command.prefix in _opened(policy, command.folder):
        _make_marker(state, folder_of(command.prefix))
    return tied


def needs_upgrade(state: Transaction, bucket: str) -> bool:
    return state.folder(bucket).settings.public.policy.predates_ties and state.has_level(LEVEL_11)


def upgrade(state: Transaction, bucket: str) -> None:
    """Tie the rules that an earlier release stored for a bucket.  All stay in force.

    A rule is unclear if its folder is gone: it may be forgotten, or wait for uploads.  So is a rule for a part of an
    imported bucket, which may be the source's S3 policy.
    """
    if not needs_upgrade(state, bucket):
        return
    own = state.folder(bucket).settings
    policy = own.public.policy
    prefixes = _opened(policy, bucket)
    tied = [each for each in prefixes if _exists(state, folder_of(each))]
    properties = own.properties or Properties()
    if properties.get(IMPORT_KEY) or properties.get(MOVED_KEY):
        tied = [each for each in tied if folder_of(each) == bucket]

    for prefix in tied:
        _make_marker(state, folder_of(prefix))
    settings.change(state, bucket, public=evolve(own.public, policy=policy.with_ties(tied, prefixes)))


def _opened(policy: PublicPolicy, bucket: str) -> list[str]:
    """The prefixes of the rules that give a right within this bucket.  A stored policy may have others."""
    return [rule.prefix for rule in policy.rules if rule.rights and rule.prefix.startswith(bucket)]


def _exists(state: Transaction, folder: str) -> bool:
    return state.first(NAMES, folder) is not None


def _make_marker(state: Transaction, folder: str) -> None:
    """Store a folder's marker, unless it has one.  Its bucket must have a name."""
    check_name(folder)
    if state.name(folder) is not None:
        return
    _, neighbour = named_file(state, state.names(top_folder(folder), "", 1)[0])
    marker = FileRecord(folder, 0, file_digest(b""), neighbour.replication, neighbour.chunk_size, 0, state.wall_ms(), 1)
    state.next_change()
    names.link(state, new_id(state), marker)
