"""Detects forks of the cluster's history (split brain), and reports them to the owner.

A leader begins its run, which is its stretch of the lineage.  It opens a fork for each member that has diverged with
changes of its own, and raises an alarm while a fork is open.
"""

from datetime import UTC, datetime

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.cluster import lineage
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.walks import first_unfinished
from dfs.protocol.lineage import Lineage, parting
from dfs.protocol.messages import Fork, ProblemKind
from dfs.protocol.tally import Effect, effects_since

MAX_MULTIPARTS = 256  # records that are read for the first id of a run
EFFECT_WORDS = {
    Effect.FILE_STORED: "file{s} stored",
    Effect.FILE_DELETED: "file{s} deleted",
    Effect.RENAME: "rename{s}",
    Effect.KEY_ADDED: "key{s} added",
    Effect.KEY_REVOKED: "key{s} revoked",
    Effect.OTHER: "other change{s}",
}


async def begin_run(leader: Leader) -> None:
    """Begin a new run in the lineage, unless this process has begun the latest one.

    Only one process ever makes changes in a run, and a process does not forget what it has applied.  So no run holds
    two histories, even if members that were put back elect this leader.
    """
    services = leader.services
    if services.descent.owns_last_run:
        return

    first_id = await services.database.read_stale(_first_id)
    command = lineage.draw(services.runtime.entropy, leader.now_ms(), services.wall_ms(), first_id)
    services.descent.own_run = command.id
    await services.database.propose(command, Changed)


def _first_id(store: IKeyValueStore) -> int:
    """The file id below which all files were committed or ended before a new run.  It is 1 if the tables have issued no
    id: they may come from a rebuild, and then the other branch has ids of any size.
    """
    head = queries.head(store)
    if head is None or not head.file_counter:
        return 1

    # The parts of a multipart upload count as unfinished too.  Their ids are above that of the upload.
    page = schema.MULTIPARTS.page(store, MAX_MULTIPARTS)
    multiparts: list[int] = [upload_id for upload_id, upload in page if upload.file is None]
    if len(page) == MAX_MULTIPARTS:
        multiparts.append(page[-1][0])
    return min([first_unfinished(store), *multiparts])


async def round(leader: Leader) -> bool:
    """Open a fork for each member that has diverged, and keep the alarm about forks up to date."""
    services = leader.services
    await begin_run(leader)
    for name, theirs in list(services.descent.parted.items()):
        await leader.note_evidence(Fork(theirs, name, has_member=True))
        if name not in services.members:
            services.descent.parted.pop(name, None)
    if leader.active:
        shown = max(services.machine.open_forks, key=lambda fork: fork.weight, default=None)
        alarms = {} if shown is None else {shown.where: fork_message(services.machine.lineage, shown)}
        services.alarms.replace(ProblemKind.FORKED, alarms)
    return False


def fork_message(served: Lineage, fork: Fork) -> str:
    """The alarm for a fork: when the two branches diverged, and what was done on each."""
    parted = parting(served, fork.lineage)
    source = fork.where or "A machine's memory"
    if not fork.lineage.has_runs:  # each of its entries counts as a change
        what = f"{source} was last written by a release before 0.5.0, and may have changes that the cluster lacks"
        return f"the cluster's history may have forked: {what}"
    what = f"{source} {'holds' if fork.has_member else 'knows of'} changes that the served metadata lacks"
    if not parted.changes:
        return f"the cluster's history has forked: {what}{_time(', the last at', fork.lineage.changed_at)}"
    return (
        f"the cluster's history has forked{_time(' at', parted.wall_ms)}: {what}. "
        f"Done only there: {_own_changes(fork.lineage, served, parted.changes)}. "
        f"Done only in the served metadata: {_own_changes(served, fork.lineage, parted.changes)}"
    )


def _own_changes(branch: Lineage, other: Lineage, shared: int) -> str:
    """Describe what a branch has done since it diverged.  Changes that no tally covers are only counted."""
    own = branch.changes - shared
    if own < 1:
        return "nothing"

    effects, counted = effects_since(shared, branch.tallies, other.tallies)
    parts = [_counted(effects[effect], wording) for effect, wording in EFFECT_WORDS.items() if effects[effect]]
    if counted < own:
        parts.append(_counted(own - counted, "change{s} whose kind was not recorded"))
    if not parts:
        parts.append(_counted(own, "request{s} that stored or deleted no file"))
    return ", ".join(parts) + _time(", until", branch.changed_at)


def _counted(number: int, wording: str) -> str:
    return f"{number:,} {wording.format(s='s' * (number != 1))}"


def _time(wording: str, wall_ms: int) -> str:
    return (
        f"{wording} {datetime.fromtimestamp(wall_ms / 1000, UTC).astimezone():%Y-%m-%d %H:%M:%S %Z}" if wall_ms else ""
    )
