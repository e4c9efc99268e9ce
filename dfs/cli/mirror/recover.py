"""When the first site is gone: `dfs mirror promote` puts a copy to use, and `dfs mirror restore` fetches it."""

from __future__ import annotations

import argparse
from collections.abc import AsyncIterator
from contextlib import suppress
from functools import partial

from attrs import evolve

from dfs.cli.confirm import confirm
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.files.tally import Tally
from dfs.cli.history.shared import report
from dfs.cli.mirror.places import FolderPlace, Place, Setup, open_place
from dfs.cli.mirror.run import WATCH_EVERY
from dfs.cli.mirror.settings import apply_settings
from dfs.cli.mirror.state import FENCE, OWN_FILES, STATE, State
from dfs.cli.output import Bar, count, print_error, printable, show_time
from dfs.cli.sync.command import SCHEME
from dfs.cli.sync.compare import Change, Step, stored_listing
from dfs.client.api import Client
from dfs.client.concurrency import pause
from dfs.client.errors import FileExists, FileNotFound, HistoryGone, PreconditionFailed
from dfs.client.history import Difference
from dfs.client.many import Ended
from dfs.protocol.messages import Moment
from dfs.protocol.messages.folders import top_folder
from dfs.runtime.interfaces import Runtime
from dfs.runtime.settings import Settings

NOTICED = 2 * WATCH_EVERY
"""Seconds within which a mirror that writes through S3 sees the promotion, unless it or its link hangs."""


async def _state_of(place: Place, as_json: bool) -> State:
    """It warns of what the copy lacks.  Raises FileNotFound."""
    if (state := await place.load()) is None:
        raise FileNotFound(f"no mirror has written to {place.title}", "check the name; `dfs sync` copies any folder")
    if not state.position:
        print_error(0, "the mirror never finished its first round, so files are missing", "", as_json)
    for path in (path for path, size in state.owed.items() if size >= 0):
        print_error(0, f"{state.folder}{path} could not be copied, so it is missing or outdated", "", as_json)
    return state


async def _put_to_use(client: Client, prefix: str, state: State, as_json: bool) -> None:
    with suppress(FileExists):
        await client.folders.make(prefix)  # a bucket stays while it is empty
    if prefix != top_folder(prefix):
        print_error(0, f"{prefix} is not a top folder, so it does not get the settings of {state.folder}", "", as_json)
    elif others := await apply_settings(client, prefix, state.settings):
        print_error(0, f"{state.folder} had settings that you must set yourself: {', '.join(others)}", "", as_json)


def _last_round(place: FolderPlace, state: State) -> Moment:
    return Moment(top_folder(place.prefix), state.own_stamp, state.position_ms, True, 0)


async def _torn_round(place: FolderPlace, state: State) -> list[Difference] | None:
    """What has changed since the last finished round.  None if the history does not reach back to it."""
    own, changes = [place.prefix + name for name in OWN_FILES], place.client.history.diff
    try:
        return [each async for each in changes(place.prefix, _last_round(place, state)) if each.name not in own]
    except HistoryGone:
        return None


async def _confirm_undo(torn: list[Difference], options: argparse.Namespace, runtime: Runtime) -> None:
    changed = f"{count(len(torn), 'name')} changed after the last finished round"
    await confirm(options, runtime, f"{changed}, and without --keep-newer that is undone")


async def _shut_out_mirror(place: FolderPlace, state: State, as_json: bool) -> State:
    """Mark the copy as promoted, and delete its fence.  Returns the state, which may be of a later round by now."""
    was_promoted = state.is_promoted
    while not state.is_promoted:
        try:
            state = await place.save(evolve(state, is_promoted=True))
        except PreconditionFailed:  # the mirror has finished another round
            state = await place.load() or evolve(state, version="")
    try:
        await place.client.delete(place.prefix + FENCE)
    except FileNotFound:
        if not was_promoted and not state.own_stamp:
            message = f"the mirror wrote through S3, so it cannot be shut out; waiting {NOTICED:.0f} s for it to stop"
            print_error(0, message, "to be sure that it writes no more, run `dfs user revoke` for its user", as_json)
            await pause(place.setup.runtime.reactor, NOTICED)
    return state


async def _warn_of_newer(place: FolderPlace, saved_ms: int, reason: str) -> None:
    own, listing = [place.prefix + name for name in OWN_FILES], place.client.list(place.prefix)
    if newer := sum([info.last_change_ms > saved_ms async for info in listing if info.name not in own]):
        message = f"the copy keeps {count(newer, 'file')} of a round that did not finish, because {reason}"
        print_error(0, message, "each file is whole", place.setup.options.json)


async def _undo_torn_round(place: FolderPlace, state: State, saved_ms: int, is_confirmed: bool) -> int:
    """Returns how many names it has put back.

    :param saved_ms: when the last finished round saved its state.
    """
    client, prefix, options = place.client, place.prefix, place.setup.options
    if (torn := await _torn_round(place, state)) is None:
        await _warn_of_newer(place, saved_ms, "the history is too short")
        return 0
    if torn:
        if not is_confirmed:
            await _confirm_undo(torn, options, place.setup.runtime)
        result = await client.history.undo(prefix, _last_round(place, state), delete=True, differences=torn)
        if failed := result.failed:
            raise CommandFailed(f"{failed[0][0].name}: {failed[0][1].message}", "run the same command again")
    return len(torn)


async def promote(client: Client, options: argparse.Namespace, settings: Settings, runtime: Runtime) -> int:
    """`dfs mirror promote`.  It can be repeated.

    It asks before it changes anything.  What it undoes is found once more after the mirror is shut out, because that
    may have gone on writing until then."""
    prefix = options.folder.removeprefix(SCHEME)
    place = FolderPlace(Setup(options, settings, runtime), client, prefix, options.folder)
    state, undone = await _state_of(place, options.json), 0
    saved_ms = (await client.stat(prefix + STATE)).last_change_ms
    torn = await _torn_round(place, state) if state.own_stamp and not (options.keep_newer or options.yes) else None
    if torn:
        await _confirm_undo(torn, options, runtime)
    was_promoted, state = state.is_promoted, await _shut_out_mirror(place, state, options.json)
    if state.own_stamp and not options.keep_newer:
        undone = await _undo_torn_round(place, state, saved_ms, bool(torn))
    elif state.position and not (options.keep_newer or was_promoted):
        await _warn_of_newer(place, saved_ms, "it was written through S3")
    await place.save(evolve(state, own_stamp=0))  # from now on, changes are those of users
    await _put_to_use(client, prefix, state, options.json)
    time = show_time(state.position_ms) if state.position else None
    text = f"{prefix} is ready for use" + (f"; it holds {state.folder} as of {time}" if time else "")
    return report(options, printable(text), folder=prefix, time=time, undone=undone)


async def restore(options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    """`dfs mirror restore`.  It can be repeated, and deletes nothing."""
    setup, prefix = Setup(options, settings, runtime), options.folder.removeprefix(SCHEME)
    tally = Tally(options.json, bar)

    async def wanted(steps: AsyncIterator[Step]) -> AsyncIterator[Change]:
        async for step in steps:
            assert isinstance(step, Change)
            if step.action == "same":
                tally.ended(Ended(step.path, "", step.entry.size, True, None))
            elif step.former and not options.force:
                tally.failed(prefix + step.path, FileExists("another file has this name", "--force replaces it"))
            else:
                yield step

    async with setup.client(None) as client, open_place(setup, options.target, options.source_login) as place:
        state, site = await _state_of(place, options.json), await place.site()
        if (site.cluster, site.top_folder) == ((await client.status()).cluster_id.hex()[:16], top_folder(prefix)):
            raise UsageError(f"{site.title} lies in the same top folder", "`dfs mirror promote` uses a copy in place")
        route = place.route_to(client, prefix)
        comparison = setup.comparison(route, place.listing, partial(stored_listing, client, prefix), False)
        await route.transfer(wanted(comparison.changes()), tally.ended, bar)
        if not tally.counts["failed"]:  # a quota or a rule of expiry could hinder the next try
            await _put_to_use(client, prefix, state, options.json)
    time = f" as of {show_time(state.position_ms)}" if state.position else ""
    return tally.finish(printable(f"{state.folder}{time} to {options.folder}"))
