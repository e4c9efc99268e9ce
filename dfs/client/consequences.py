"""Says what a change of a bucket's settings would erase, and what a rename leaves behind.  The command and the console
ask before they make such a change.

Each function returns sentences for the owner, or "" if the change needs no question.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import suppress

from dfs.client.api import Client
from dfs.client.errors import FileNotFound, PermissionDenied
from dfs.client.expiry import older_than, with_ids
from dfs.client.folders import is_marker
from dfs.health.words import count, joined, listed
from dfs.protocol.errors import UnknownRequest
from dfs.protocol.messages import ExpiryRule, Version
from dfs.protocol.messages.folders import FolderInfo, Schedule, top_folder
from dfs.protocol.messages.history import Moment, Snapshot
from dfs.runtime.units import format_duration, format_size

MAX_NAMED = 5  # buckets in one question
MAX_COMPARED = 20_000  # files that are read from one moment, to tell what only a snapshot holds


def of_window(info: FolderInfo, keep: float) -> str:
    """What a window of ``keep`` seconds would erase in a bucket, or in all that inherit the default."""
    window = info.history.window_ms / 1000
    if keep >= window:
        return ""
    now = f"History is kept for {format_duration(window)} now."
    return joined(now, "Less erases older files for good.", _held(info))


def _held(info: FolderInfo) -> str:
    past = info.past
    amount = f"History and snapshots hold {count(past.held, 'file')} with {format_size(past.held_bytes)}."
    return amount if past.held else ""


# ---- renames


async def of_rename(fs: Client, folder: str) -> str:
    """What ends when a folder is renamed, and what stays with its old name.  Ask before the rename."""
    return joined(await _public_access_left(fs, folder), await _rights_left(fs, folder))


async def _public_access_left(fs: Client, folder: str) -> str:
    bucket = top_folder(folder)
    with suppress(PermissionDenied):  # the rename itself says what is missing
        public = (await fs.folders.info(bucket)).settings.public
        within = {rule.prefix for rule in public.rules(bucket) if rule.prefix.startswith(folder)}
        if folder != bucket and within.difference(public.policy.tied or ()):
            return f"The bucket's policy keeps the name {folder} public, also for a later folder."
        if within:
            return f"Public access to {folder} ends."
    return ""


async def _rights_left(fs: Client, folder: str) -> str:
    try:
        holders = await fs.folders.right_holders(folder)
    except PermissionDenied, UnknownRequest:  # a server of 0.8.0 cannot tell
        return ""
    if not holders.count:
        return ""
    more = holders.count - len(holders.first)
    whose = listed([*holders.first, *[f"{more:,} more"] * bool(more)]) if holders.first else "some users"
    return (
        f"The rights of {whose} stay with the name {folder}, and hold for a later folder of that name."
        " An admin changes them with `dfs user`."
    )


# ---- snapshots


async def of_snapshot(fs: Client, folder: str, label: str) -> str:
    """What deleting a snapshot would erase: at most the files that neither the present nor a snapshot next to it has.
    The trash, the window or versions may keep some of them.  Raises FileNotFound.
    """
    snapshots = await fs.history.snapshots(folder)
    labels = [each.label for each in snapshots]
    if label not in labels:
        raise FileNotFound(f"there is no snapshot {label!r} of {folder}", "`dfs snapshot list` shows them")
    place = labels.index(label)
    around = [snapshots[place], *snapshots[:place][-1:], *snapshots[place + 1 : place + 2]]
    readers = [fs.at(Moment(folder, each.stamp, each.wall_ms, True, 0)) for each in around]

    listings = []
    for reader in (*readers, fs):
        if (sizes := await _sizes(reader, folder)) is None:
            what = "This erases the files that only this snapshot holds, for good. There are too many files to count."
            return joined(what, _held(await fs.folders.info(folder)))
        listings.append(sizes)

    own, *others = listings
    alone = [size for file_id, size in own.items() if not any(file_id in each for each in others)]
    if not alone:
        return "This erases no file, because each is also in the bucket or in another snapshot."
    return f"This erases up to {count(len(alone), 'file')} with {format_size(sum(alone))} for good."


async def _sizes(fs: Client, folder: str) -> dict[int, int] | None:
    """The size of each file in a folder by its id, or None if there are more than MAX_COMPARED."""
    sizes: dict[int, int] = {}
    async for info in fs.list(folder):
        if not is_marker(info):
            sizes[info.file_id] = info.size
        if len(sizes) > MAX_COMPARED:
            return None
    return sizes


async def of_schedules(fs: Client, folder: str, wanted: Sequence[Schedule]) -> str:
    """What these schedules would erase.

    :param folder: a bucket, or "" for all that inherit their schedules.
    """
    counts = {each.every_ms: each.count for each in (await fs.folders.info(folder)).history.schedules}
    stricter = [each for each in wanted if each.every_ms not in counts or each.count < counts[each.every_ms]]
    if not stricter:
        return ""

    erased: list[Snapshot] = []
    losers = []
    for bucket in [folder] if folder else [each.folder async for each in fs.folders.usage()]:
        surplus = _surplus(stricter, await fs.history.snapshots(bucket))
        if surplus and (bucket == folder or (await fs.folders.info(bucket)).settings.history.inherits_schedules):
            erased += surplus
            losers.append(bucket or "the files outside buckets")
    if not erased:
        return ""

    where = listed(losers) if len(losers) <= MAX_NAMED else count(len(losers), "bucket")
    what = f"This erases {count(len(erased), 'snapshot')} of {where} for good, with the files that nothing else keeps."
    return joined(what, "A locked one goes when its lock ends." if any(each.lock for each in erased) else "")


def of_added_schedule(former: Sequence[Schedule], added: Schedule) -> str:
    """Which schedule a new one would replace.  A bucket has one for each period."""
    for each in former:
        if each.every_ms == added.every_ms and added.count not in (0, each.count):
            period = format_duration(each.every_ms / 1000)
            return f"This replaces the schedule that takes a snapshot every {period}, and keeps the last {each.count}."
    return ""


def _surplus(schedules: Sequence[Schedule], taken: Sequence[Snapshot]) -> list[Snapshot]:
    """The oldest snapshots, beyond each schedule's count.  A schedule counts all snapshots of its period as its own,
    also those that an ended one has left.
    """
    found = []
    for schedule in schedules:
        own = [each for each in taken if each.every_ms == schedule.every_ms]
        found += own[: -schedule.count]
    return found


# ---- expiry


async def of_expiry(
    fs: Client, former: Sequence[ExpiryRule], wanted: Sequence[ExpiryRule], now: float, *, is_added: bool = False
) -> str:
    """What the ``wanted`` rules of a bucket would erase at once, in the place of the ``former`` ones.

    :param now: the wall time.
    :param is_added: the owner means to add a rule, so also say which former ages it replaces.
    """
    before = {(rule.prefix, rule.name): rule for rule in with_ids(former)}
    sentences = []
    for rule in with_ids(wanted):
        old = before.get((rule.prefix, rule.name), ExpiryRule(rule.prefix, 0))
        if rule.enabled and rule != old:
            sentences += _replaced(old, rule) if is_added else []
            sentences += await _erased(fs, old, rule, 1000 * now)
    return joined(*dict.fromkeys(sentences))


def _replaced(old: ExpiryRule, new: ExpiryRule) -> list[str]:
    ages = {
        "deletes files": (old.after_ms, new.after_ms),
        "erases older versions": (old.older_after_ms, new.older_after_ms),
    }
    return [
        f"This replaces the rule that {action} in {old.prefix} after {format_duration(old_ms / 1000)}."
        for action, (old_ms, new_ms) in ages.items()
        if old_ms and old_ms != new_ms
    ]


async def _erased(fs: Client, old: ExpiryRule, new: ExpiryRule, now_ms: float) -> list[str]:
    files = file_bytes = versions = version_bytes = 0
    try:
        if _is_sooner(new.after_ms, old.after_ms):
            files, file_bytes = await older_than(fs.list(new.prefix), now_ms - new.after_ms, new.filter)
        if _is_sooner(new.older_after_ms, old.older_after_ms):
            versions, version_bytes = await _expired_versions(fs.versions.list(new.prefix), new, now_ms)
    except PermissionDenied:
        return [f"This erases at once what is old enough in {new.prefix}. You may not list it, so it is not counted."]

    sentences = []
    if files:
        sentences.append(f"This deletes {count(files, 'file')} with {format_size(file_bytes)} right away.")
    if versions:
        amount = f"{count(versions, 'older version')} with {format_size(version_bytes)}"
        sentences.append(f"This erases {amount} right away.")
    return sentences


def _is_sooner(age_ms: int, former_ms: int) -> bool:
    """Whether an age ends sooner than the former one.  0 is never."""
    return age_ms > 0 and (not former_ms or age_ms < former_ms)


async def _expired_versions(versions: AsyncIterator[Version], rule: ExpiryRule, now_ms: float) -> tuple[int, int]:
    """The number and the bytes of the older versions that a rule would erase now.  The age of each counts from when
    the next newer one came.
    """
    number = size = rank = 0
    replaced_ms = 0
    async for version in versions:
        rank = 0 if version.is_latest else rank + 1
        info = version.info
        is_old = rank > rule.keep_older and replaced_ms + rule.older_after_ms <= now_ms
        if info and is_old and rule.matches(info.size, info.properties) and not _is_locked(version, now_ms):
            number += 1
            size += info.size
        replaced_ms = version.provenance.time_ms if version.provenance else version.changed_ms
    return number, size


def _is_locked(version: Version, now_ms: float) -> bool:
    lock = version.info.spec.lock if version.info and version.info.spec else None
    return lock is not None and (lock.legal_hold or lock.until_ms > now_ms)
