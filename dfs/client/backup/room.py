"""Makes room on a full disk for `dfs mirror prune --force`, by erasing the oldest days of its past.

No round does that, because ransomware that rewrites all files would push the good ones out.  So the owner is asked.
After a mass loss the days since are pinned (see rounds/losses.py), and stay even then.
"""

from collections.abc import Awaitable, Callable, Iterable
from functools import partial

from dfs.client.backup.disk.service import RESERVE, DirectoryService
from dfs.client.backup.target.locations import Location, comparison
from dfs.client.base import BaseClient
from dfs.client.sync.compare import Change, stored_listing
from dfs.health.words import shell_word
from dfs.runtime.errors import CommandFailed
from dfs.runtime.units import format_size


async def make_room(
    disk: DirectoryService, copies: Iterable[tuple[BaseClient, str, Location]], ask: Callable[[str], Awaitable[None]]
) -> int:
    """Erase as few days as the files need that the disk lacks.  Returns the bytes that were freed.  Raises
    CommandFailed if the disk is too small even without its past, or if that is pinned.

    :param copies: the source, the folder and the location of each copy that the mirror keeps current.
    """
    lacking = replaced = 0
    for source, folder, location in copies:
        route = location.route_from(source, folder)
        listing = partial(stored_listing, source, folder)
        async for step in comparison(route, listing, location.listing, False).changes():
            if isinstance(step, Change) and step.action == "copy":
                lacking += step.entry.size
                replaced += step.former.size if step.former else 0

    free, days = await disk.space()
    needed = lacking + RESERVE - free
    if not lacking or needed <= 0:
        return 0
    pinned = (await disk.call("get_pinned_day"))["Day"]
    if pinned and needed > sum(size for day, size in days.items() if day < pinned):
        message = f"most of a bucket is gone or was overwritten, so {disk.url} keeps all files from before that"
        confirm = f"`dfs mirror confirm {shell_word(disk.mirror_name)}`"
        raise CommandFailed(message, f"look at your files, and restore them. Only if you meant it, run {confirm}")
    if (short := needed - replaced - sum(days.values())) > 0:  # replaced files go to the past, and can be erased next
        name = disk.mirror_name
        word = shell_word(name)
        commands = (
            f"`dfs mirror change {word} --leave-out BUCKET` and `dfs mirror prune {word} --bucket BUCKET --force`"
        )
        message = f"the disk of {disk.url} is {format_size(short)} too small even without its past, so that stays"
        raise CommandFailed(
            message, f"use a larger disk, confirm any held deletes, or give up the copy of a bucket with {commands}"
        )

    erased = []
    freed = 0
    for day in sorted(days):
        if freed < needed:
            erased.append(day)
            freed += days[day]
    if freed:
        files = f"the files in {disk.url} that were replaced or deleted up to {erased[-1]}"
        await ask(f"to make room for {format_size(lacking)}, this erases {format_size(freed)} for good: {files}")
        await disk.erase_past(erased)
    return freed
