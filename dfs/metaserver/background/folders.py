"""A leader's work on whole folders, in bounded log entries: counting usage, renaming, and deleting files by age."""

from __future__ import annotations

from os.path import commonprefix

from twisted.internet.task import deferLater

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import ContinueRename, CountNames, EndMultipart, ExpireFiles
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables import folders, multipart, queries
from dfs.metaserver.tables.records import ExpiryRecord
from dfs.protocol.messages import Done, ListMultiparts

LONGEST_REST_MS = 3_600_000  # between two looks at a folder that has rules; a tenth of the shortest age if that is less
PAGE_PAUSE = 0.02  # seconds in which the tables serve others


async def count_names(leader: Leader) -> bool:
    """Usage is kept from the time when all members understand it."""
    database = leader.services.database
    if not leader.feature_level.allows(CountNames()) or await database.look(folders.is_counted):
        return False
    await database.propose(CountNames(), Changed)
    return True


async def continue_renames(leader: Leader) -> bool:
    """One step of each, whether its client still waits or not."""
    running = await leader.services.database.look(folders.running_renames)
    for number in running:
        await leader.services.database.propose(ContinueRename(number), Done)
    return bool(running)


async def expire_files(leader: Leader) -> bool:
    """Look through each folder that has rules and is due."""
    folder = ""
    while found := await leader.services.database.look(folders.next_expiry, folder):
        folder, record = found
        if record.due_ms <= leader.now_ms():
            await _expire_in(leader, folder, record)
    return False


async def _expire_in(leader: Leader, folder: str, record: ExpiryRecord) -> None:
    services, database = leader.services, leader.services.database
    now_ms = folders.expiry_time(record, services.wall_ms(), leader.now_ms())
    rules = [rule for rule in record.expiry.rules if rule.enabled and rule.after_ms]
    prefix, token = commonprefix([rule.prefix for rule in rules]), b""  # noqa: RUF071 - names, not paths
    while rules:
        page = await database.look(queries.list_files, prefix, token, folders.STEP)
        if old := tuple(info.file_id for info in page.files if folders.is_expired(record.expiry, info, now_ms)):
            await database.propose(ExpireFiles(folder, services.wall_ms(), old), Changed)
        if not (token := page.token):
            break
        await deferLater(services.runtime.reactor, PAGE_PAUSE)
    ages = [rule.after_ms for rule in rules]
    for rule in record.expiry.rules:
        if rule.enabled and rule.uploads_after_ms:
            ages.append(rule.uploads_after_ms)
            await _abort_uploads(leader, rule.prefix, now_ms - rule.uploads_after_ms)
    rest_ms = min([LONGEST_REST_MS, *(age // 10 for age in ages)])
    await database.propose(ExpireFiles(folder, services.wall_ms(), (), record.expiry, rest_ms), Changed)


async def _abort_uploads(leader: Leader, prefix: str, begun_ms: int) -> None:
    """Multipart uploads that were begun at this wall time or before, whether they are still used or not."""
    database, after = leader.services.database, ("", 0)
    while uploads := (await database.look(multipart.list_uploads, ListMultiparts(prefix, *after))).uploads:
        for upload in uploads:
            if upload.created_ms <= begun_ms:
                await database.propose(EndMultipart(upload.upload_id, leader.now_ms()), Changed)
        after = uploads[-1].name, uploads[-1].upload_id
