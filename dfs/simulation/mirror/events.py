"""The changes that users make in the mirrored folder, and checks that the mirror holds mass deletes back."""

from collections.abc import Callable, Collection, Coroutine
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Any

from twisted.internet.defer import Deferred

from dfs.client.backup.options import POLL_INTERVAL
from dfs.client.backup.rounds.rounds import MASS_DELETE
from dfs.client.errors import BadRequest, PreconditionFailed
from dfs.simulation.mirror.folder import Folder, paths_of
from dfs.simulation.mirror.sites import COPY, FOLDER, NAME, Sites
from dfs.simulation.world.dice import Dice

MIRROR_TIMEOUT = 300.0
"""Seconds within which the mirror does what is due, if no further fault is drawn."""

LENGTHS = (0, 10, 10, 300, 300, 70_000)


async def catch_up(sites: Sites, without_problem: bool = False, name: str = NAME) -> None:
    """Wait until a mirror of all buckets is current, and confirm whatever it holds back.

    :param without_problem: also wait until it reports no error.
    """
    mirrors = sites.files.mirrors

    async def is_current() -> bool:
        found = await mirrors.find(name)
        if found.mirror.report.held_deletes:
            with suppress(BadRequest):  # it holds none by now
                await mirrors.confirm(name)
        if without_problem and found.mirror.report.problem:
            return False
        return found.lag_ms is None and not found.mirror.round

    await sites.until(is_current, MIRROR_TIMEOUT, "the mirror catches up")


class Owner:
    def __init__(self, sites: Sites) -> None:
        self.sites = sites
        self.folder = Folder(sites)
        self._mirrors = sites.files.mirrors
        self._numbers = count()

    async def add(self, dice: Dice, number: int) -> None:
        """Write so many new files, with names that were never used."""
        paths = [f"{dice.pick(['', 'a/', 'a/b/'])}{next(self._numbers)}" for _ in range(number)]
        await self.folder.write({path: dice.content(10) for path in paths})

    # ---- ordinary work

    async def write(self, dice: Dice) -> None:
        paths = [f"work/{dice.below(6)}" for _ in range(1 + dice.below(4))]
        await self.folder.write({path: dice.content(dice.pick(LENGTHS)) for path in paths})

    async def rename(self, dice: Dice) -> None:
        if (target := f"work/{dice.below(6)}") != (path := dice.pick(list(self.folder.tree) or [target])):
            await self.folder.rename(path, target)

    async def delete(self, dice: Dice) -> None:
        await self.folder.delete(dice.shuffled(self.folder.tree)[: 1 + dice.below(2)])

    async def ransomware(self, dice: Dice) -> None:
        """Act as ransomware: overwrite every file with other bytes of the same length, and drop the source's
        history."""
        await self.folder.write({path: dice.content(len(content)) for path, content in self.folder.tree.items()})
        await self.sites.files.history.drop(FOLDER)

    async def change_during_round(self, dice: Dice) -> None:
        """Change the folder while the mirror copies an earlier write.  That round must not see what comes after its
        snapshot.
        """
        await self.write(dice)
        sent: Deferred[None] = Deferred()
        self.sites.mirror.after_requests(5 + dice.below(10), 0.0, partial(sent.callback, None))
        await sent
        await dice.weighted(CHANGES)(self, dice)

    # ---- mass deletes

    async def mass_delete(self, dice: Dice) -> None:
        """Delete most files, and check that the mirror holds that back.  Then the files come back, or the delete is
        confirmed, or it is left to wait.
        """
        await self.add(dice, 2)
        await self.catch_up()
        tree = self.folder.tree
        paths = dice.shuffled(self.folder.tree)
        victims = paths[: len(paths) * 4 // 5] if len(paths) > 1.3 * MASS_DELETE else paths
        if not await self._delete_at_once(victims):
            return
        await self.add(dice, dice.pick([0, 2, 2, 3]))
        await self.sites.until(self._held, MIRROR_TIMEOUT, "the mirror holds a mass delete back")
        await self.sites.sleep(dice.pick([0.0, 1.5 * POLL_INTERVAL]))
        await self._check_kept(victims, "a mass delete that nobody confirmed")
        if dice.chance(0.2):
            await self.folder.write({path: tree[path] for path in victims})
        elif dice.chance(0.85):
            await self._confirm_and_delete_more(dice)

    async def _confirm_and_delete_more(self, dice: Dice) -> None:
        """Confirm a mass delete, and delete the remaining files just before or after that.  The confirmation must not
        cover those.
        """
        shown = await self._held()
        is_late = dice.chance(0.5)
        copied = [path for path in await paths_of(self.sites.copies, COPY) if path in self.folder.tree]
        if not is_late:
            await self._confirm(shown)
        is_at_once = await self._delete_at_once(list(self.folder.tree))
        if is_late:
            await self.sites.sleep(dice.pick([0.0, 1.5 * POLL_INTERVAL]))
            await self._confirm(shown)
        if is_at_once and copied:
            await self.sites.sleep(2.5 * POLL_INTERVAL)
            await self._check_kept(copied, "a mass delete after the one that was confirmed")

    async def slow_delete(self, dice: Dice) -> None:
        """Delete nearly all of a large folder over several rounds of the mirror, and check that the target does not
        lose it all.
        """
        await self.catch_up()
        paths = dice.shuffled(self.folder.tree)[:-5]
        if len(paths) > 1.2 * MASS_DELETE:
            for part in paths[::2], paths[1::2]:
                await self.folder.delete(part)
                await self.sites.until(self._is_idle, MIRROR_TIMEOUT, "the mirror ends a round")
            lost = set(paths).difference(await paths_of(self.sites.copies, COPY))
            self.sites.operations["held"] += 1
            self.sites.check(len(lost) < MASS_DELETE, f"a slow delete has taken {len(lost)} files from the target")

    async def _delete_at_once(self, paths: Collection[str]) -> bool:
        """Delete these paths.  Returns False if a round of the mirror may have seen only a part of that, which it need
        not hold back.
        """
        await self.folder.delete(paths)
        mirror = (await self._mirrors.find(NAME)).mirror
        return max(mirror.round, mirror.position) <= self.folder.changes[-1].after

    async def _check_kept(self, paths: Collection[str], what: str) -> None:
        lost = set(paths).difference(await paths_of(self.sites.copies, COPY))
        self.sites.operations["held"] += 1
        self.sites.check(not lost, f"{what} has taken {len(lost)} of {len(paths)} files from the target")

    async def _held(self) -> int:
        return (await self._mirrors.list())[0].held_deletes

    async def _is_idle(self) -> bool:
        (status,) = await self._mirrors.list()
        return status.state == "current" or status.held_deletes > 0

    async def _confirm(self, shown: int) -> None:
        with suppress(BadRequest, PreconditionFailed):  # it holds none by now, or another number
            self.sites.operations["confirmed"] += await self._mirrors.confirm(NAME, count=shown)

    async def catch_up(self) -> None:
        """Wait until the mirror is current, and confirm whatever it holds back."""

        async def is_current() -> bool:
            found = await self._mirrors.find(NAME)
            if held := found.mirror.report.held_deletes:
                await self._confirm(held)
            return found.lag_ms is None and not found.mirror.round

        await self.sites.until(is_current, MIRROR_TIMEOUT, "the mirror catches up")

    async def blackout(self, dice: Dice) -> None:
        await self.sites.blackout(dice.pick([600.0, 5 * 3600.0, 40 * 3600.0]))


type Event = Callable[[Owner, Dice], Coroutine[Any, Any, None]]

CHANGES: list[tuple[Event, float]] = [
    (Owner.write, 4.0), (Owner.rename, 2.0), (Owner.delete, 2.0), (Owner.ransomware, 1.0),
]  # fmt: skip
EVENTS: list[tuple[Event, float]] = [
    *CHANGES, (Owner.change_during_round, 2.0), (Owner.mass_delete, 1.2), (Owner.blackout, 0.7),
]  # fmt: skip
