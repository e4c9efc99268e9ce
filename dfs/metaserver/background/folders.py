"""The leader's jobs on whole folders, each in bounded log entries: counting usage, renames, and expiry of history."""

from twisted.internet.task import deferLater

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import (
    ContinueRename,
    CopyFiles,
    CountNames,
    CountStored,
    TendHistory,
)
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables import folders, stored_bytes
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages import Done


async def count_names(leader: Leader) -> bool:
    """Add the files that were stored before usage was kept to the usage of their folders."""
    database = leader.services.database
    if await database.read_stale(folders.is_counted):
        return False
    await database.propose(CountNames(), Changed)
    return True


async def count_stored(leader: Leader) -> bool:
    """Count the stored bytes that their own log entries have left: those of long extent lists, and of older releases.
    After each step the job rests as long as the step took.
    """
    services = leader.services
    head = await leader.head.read_stale()
    if head is None or (stored_bytes.is_counted(head) and not head.unsettled) or not leader.feature_level.has(LEVEL_11):
        return False
    begun = services.seconds()
    await services.database.propose(CountStored(), Changed)
    await deferLater(services.runtime.reactor, services.seconds() - begun)
    return True


async def copy_files(leader: Leader) -> bool:
    """Migrate names that older releases have stored: add the copy of the file's record that listings read.  After each
    step the job rests as long as the step took, so that cold tables have time for other requests.
    """
    services = leader.services
    if await services.database.read_stale(folders.is_copied):
        return False
    begun = services.seconds()
    await services.database.propose(CopyFiles(), Changed)
    await deferLater(services.runtime.reactor, services.seconds() - begun)
    return True


async def continue_renames(leader: Leader) -> bool:
    """Advance each running folder rename by a step, whether or not its client still waits.  A read-only copy finishes
    only those for which readers wait.
    """
    running = await leader.services.database.read_stale(folders.running_renames, leader.services.config.is_read_only)
    for number in running:
        await leader.services.database.propose(ContinueRename(number), Done)
    return bool(running)


async def maintain_history(leader: Leader) -> bool:
    """Run one step of upkeep for each folder that is due: its undo window has moved on, its snapshots are due or
    dropped, its feed is long, or its removal can no longer be undone.
    """
    due = await leader.agenda.due_for_history()
    for folder in due:
        if (await leader.services.database.propose(TendHistory(folder), Changed)).count:
            leader.returning.expect(leader.services.seconds())
    return bool(due)
