"""Lifecycle expiry: the leader deletes the files, versions and multipart uploads that their folder's rules call too
old.

It reads only the names that are due (dfs.metaserver.apply.files.due), and the folders that are
(dfs.metaserver.leader.agenda).  Ages count in cluster time (dfs.metaserver.tables.clock).
"""

from collections import defaultdict

from twisted.internet.task import deferLater

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import (
    DueName,
    EndMultipart,
    ExpireFiles,
    ExpireVersions,
    OldVersion,
    PostponeNames,
    ScheduleNames,
)
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables import expiry, multipart, schema
from dfs.metaserver.tables.expiry import VersionScan
from dfs.metaserver.tables.records import ExpiryRecord
from dfs.protocol.limits import MAX_TOGETHER
from dfs.protocol.messages import ListMultiparts
from dfs.protocol.messages.folders import Expiry, ExpiryRule, top_folder

PAGE_PAUSE = 0.02  # seconds in which the tables serve others; as long as a step took, if that is more


async def expire_files(leader: Leader) -> bool:
    """Run one step of each expiry task that is due."""
    services = leader.services
    folders = await leader.agenda.due_for_expiry()
    if not folders and await leader.next_name_ms.read_stale() > leader.now_ms():
        return False

    began = services.seconds()
    is_scheduling = False
    for folder in folders:
        is_scheduling |= await _maintain_folder(leader, folder)

    names = await services.database.read_stale(expiry.due_names, leader.now_ms())
    by_folder = defaultdict(list)
    for name in names:
        by_folder[top_folder(name)].append(name)
    for folder, own in by_folder.items():
        scans = await _expire(leader, folder, own)
        command = PostponeNames(tuple(DueName(each.name, each.index or 0, each.due_ms) for each in scans))
        await services.database.propose(command, Changed)

    has_more = is_scheduling or len(names) == expiry.PAGE_ROWS
    if has_more:
        await deferLater(services.runtime.reactor, max(PAGE_PAUSE, min(1.0, services.seconds() - began)))
    return has_more


async def _maintain_folder(leader: Leader, folder: str) -> bool:
    """Expire a folder's multipart uploads if that is due, and give its names their due times.  Returns whether some
    names still lacked those.
    """
    database = leader.services.database
    record = await database.read_stale(schema.EXPIRY.get, folder)
    if record is None:
        return False
    if record.due_ms <= leader.now_ms() and await database.read_stale(expiry.has_uploads, record.expiry):
        await _expire_uploads(leader, folder, record)
    if record.scheduled == schema.ALL_COUNTED:
        return False
    await database.propose(ScheduleNames(folder), Changed)
    return True


async def _expire(leader: Leader, folder: str, names: list[str]) -> list[VersionScan]:
    """Delete the expired files and versions of these names.  The files go first, because they may leave versions
    behind.
    """
    services = leader.services
    database = leader.services.database
    now_ms = leader.now_ms()
    rules = await database.read_stale(expiry.get_expiry, folder)
    if files := await database.read_stale(expiry.expired_files, rules, names, now_ms):
        await database.propose(ExpireFiles(folder, services.wall_ms(), files), Changed)
    scans = [VersionScan(name) for name in names]
    while not all(scan.is_over for scan in scans):
        await database.read_stale(expiry.read_versions, rules, scans, now_ms)
        await _erase(leader, folder, rules, scans)
    return scans


async def _erase(leader: Leader, folder: str, rules: Expiry, scans: list[VersionScan]) -> None:
    old = [
        OldVersion(each.name, each.version_id, each.changed_ms, rules.rules.index(rule) if rule else None)
        for scan in scans
        for each, rule in scan.old
    ]
    for scan in scans:
        scan.old = []
    for first in range(0, len(old), MAX_TOGETHER):
        command = ExpireVersions(folder, rules, tuple(old[first : first + MAX_TOGETHER]))
        await leader.services.database.propose(command, Changed)


async def _expire_uploads(leader: Leader, folder: str, record: ExpiryRecord) -> None:
    """Apply a folder's expiry rules to its multipart uploads."""
    services = leader.services
    database = leader.services.database
    now_ms = leader.now_ms()
    rules = [rule for rule in record.expiry.rules if rule.enabled]
    for rule in rules:
        if rule.uploads_after_ms:
            await _abort_uploads(leader, rule, now_ms)
    await database.propose(ExpireFiles(folder, services.wall_ms(), (), record.expiry, expiry.rest_ms(rules)), Changed)


async def _abort_uploads(leader: Leader, rule: ExpiryRule, now_ms: int) -> None:
    """Abort the multipart uploads that began too long ago for this rule, whether they are still used or not."""
    database = leader.services.database
    after = ("", 0)
    while uploads := (await database.read_stale(multipart.list_uploads, ListMultiparts(rule.prefix, *after))).uploads:
        for upload in uploads:
            if await database.read_stale(expiry.is_upload_expired, upload.upload_id, rule.uploads_after_ms, now_ms):
                await database.propose(EndMultipart(upload.upload_id, leader.now_ms()), Changed)
        after = uploads[-1].name, uploads[-1].upload_id
