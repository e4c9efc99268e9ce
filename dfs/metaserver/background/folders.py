"""A leader's work on whole folders, in bounded log entries: usage, renames and history."""

from __future__ import annotations

from typing import Any

from attrs import evolve
from twisted.internet.task import deferLater

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import (
    ContinueRename,
    CopyFiles,
    CountNames,
    TendHistory,
)
from dfs.metaserver.apply.files import snapshots
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables import folders, schema
from dfs.metaserver.tables.table import Table
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages import Done

FOLDERS_AT_ONCE = 32


async def count_names(leader: Leader) -> bool:
    """Add the files that were stored before usage was kept to the usage of their folders."""
    database = leader.services.database
    if await database.look(folders.is_counted):
        return False
    await database.propose(CountNames(), Changed)
    return True


async def copy_files(leader: Leader) -> bool:
    """The names that older releases have stored get the copy that listings read.  After each step it rests as long as
    the step took, so that cold tables have time for other requests."""
    services = leader.services
    if await services.database.look(folders.is_copied):
        return False
    begun = services.seconds()
    await services.database.propose(CopyFiles(), Changed)
    await deferLater(services.runtime.reactor, services.seconds() - begun)
    return True


async def continue_renames(leader: Leader) -> bool:
    """Advance each running folder rename by a step, whether or not its client still waits."""
    running = await leader.services.database.look(folders.running_renames)
    for number in running:
        await leader.services.database.propose(ContinueRename(number), Done)
    return bool(running)


async def tend_history(leader: Leader) -> bool:
    """One step for each folder whose window has moved on, whose snapshots are due or dropped, whose feed is long, or
    whose removal can no longer be undone."""
    database, worked = leader.services.database, False
    for table in (schema.FOLDERS, schema.REMOVALS):
        after = ""
        while page := await database.look(_history_due, table, after, leader.now_ms()):
            for after, is_due in page:
                if is_due:
                    if (await database.propose(TendHistory(after), Changed)).count:
                        leader.returning.expect(leader.services.seconds())
                    worked = True
    return worked


def _history_due(store: IKeyValueStore, table: Table[Any], after: str, time_ms: int) -> list[tuple[str, bool]]:
    """
    A page of top folders, each with whether its history needs upkeep.

    :param table: its keys begin with a top folder.
    """
    pairs = table.scan(store, FOLDERS_AT_ONCE, after=after.encode() + b"\0\xff")
    folders = dict.fromkeys(table.parse(key)[0] for key, _ in pairs)
    if not folders:
        return []
    state = Transaction.for_reading(store)
    state.head = evolve(state.head, time_ms=time_ms)
    return [(folder, snapshots.is_due(state, folder)) for folder in folders]
