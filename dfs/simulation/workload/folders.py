"""Clients that make, fill, list, rename and remove a few shared folders, while a quota and an expiry rule come and go.
:mod:`dfs.simulation.history.folders` models the right answers.
"""

from collections.abc import Awaitable, Callable
from itertools import count
from typing import Any

from attrs import evolve

from dfs.client import Client
from dfs.client.errors import DFSError, FileExists, FileNotFound, FolderNotEmpty, QuotaExceeded
from dfs.metaserver.tables.folders import NAMES_PER_ENTRY
from dfs.protocol.messages import ExpiryFilter, ExpiryRule, FilePage, ListFiles, Usage
from dfs.protocol.values import TAG, Properties
from dfs.runtime.concurrency import gather, next_or, pause
from dfs.simulation.history.folders import EXPIRING, FREE, LIMITED, Outcome, Tree
from dfs.simulation.history.versions import CHANGING, VersionHistory
from dfs.simulation.workload.changes import Act, always
from dfs.simulation.world.dice import Dice

FOLDERS = [f"{LIMITED}a/", f"{LIMITED}b/", f"{FREE}a/", EXPIRING]
FILES = ["x", "sub/y"]
LARGE = f"{CHANGING}-large/"  # holds a folder that is renamed in two steps, to and fro between 0/ and 1/
LARGE_NAMES = [f"{number:03}" for number in range(NAMES_PER_ENTRY + 1)]
YEAR_MS = 365 * 86_400_000  # no clock steps so far
REGISTER = "the folders"


class FolderChanges:
    """The :class:`dfs.simulation.workload.changes.Work` of clients that change shared folders."""

    period = 0.25

    def __init__(self, violated: Callable[[str], None]) -> None:
        self._history = VersionHistory(Tree())
        self._violated = violated
        self._sizes = count(1000)

    async def prepare(self, files: Client) -> None:
        """Fill the large folder that is to be renamed.  Call it before the faults begin."""
        await gather(files._context.runtime.reactor, (files.upload(b"", f"{LARGE}0/{name}") for name in LARGE_NAMES))

    def draw(self, dice: Dice) -> tuple[Act, str]:
        acts = [self.put] * 3 + [self.unlink, self.mkdir, self.rmdir, self.move, self.usage, self.quota, self.expiry]
        return self.move_large if dice.chance(0.04) else dice.pick([*acts, self.tag]), dice.pick(FOLDERS)

    async def read(self, files: Client, name: str) -> None:

        def level(page: FilePage) -> object:
            return {**{info.name: info.size for info in page.files}, **dict.fromkeys(page.folders)}

        await self._record(f"list {name}", files.folders.page(name), lambda tree: tree.level(name), level)

    async def finish(self, files: Client) -> None:
        try:
            for folder in FOLDERS:
                await self.read(files, folder)
                await self.read(files, f"{folder}sub/")
            for top in (LIMITED, FREE):
                await self._usage(files, top)
            await self._expire_all(files)
            if len(found := await self._large_folder(files)) != 1:
                self._violated("the rename of a large folder never ended")
            elif [info.name async for info in files.list(LARGE)] != [f"{LARGE}{found[0]}/{n}" for n in LARGE_NAMES]:
                self._violated("the rename of a large folder lost or doubled names")
        except DFSError as error:
            self._violated(f"the folders could not be used after all was well again: {error}")
        for message in self._history.violations():
            self._violated(message)

    # ---- the acts

    async def put(self, files: Client, dice: Dice, folder: str) -> None:
        """Upload a file.  Its expiry is recorded as a change with an unknown outcome, since it may come at any time
        from now on.
        """
        name = folder + dice.pick(FILES)
        size = next(self._sizes)
        self._history.begin(REGISTER, f"expire {size}", always, lambda tree: tree.expired(size))
        upload = files.upload(dice.content(size), name, replace=True)
        await self._record(f"put {name} {size}", upload, lambda tree: tree.put(name, size))

    async def unlink(self, files: Client, dice: Dice, folder: str) -> None:
        name = folder + dice.pick(FILES)
        await self._record(f"delete {name}", files.delete(name), lambda tree: tree.delete(name))

    async def tag(self, files: Client, dice: Dice, folder: str) -> None:
        name = dice.pick([folder, EXPIRING]) + dice.pick(FILES)
        is_on = dice.chance(0.6)
        tagging = files.set_properties(name, Properties().changed({f"{TAG}old": "yes" if is_on else "no"}))
        await self._record(f"tag {name} {is_on}", tagging, lambda tree: tree.tag(name, is_on))

    async def mkdir(self, files: Client, dice: Dice, folder: str) -> None:
        await self._record(f"mkdir {folder}", files.folders.make(folder), lambda tree: tree.make(folder))

    async def rmdir(self, files: Client, dice: Dice, folder: str) -> None:
        await self._record(f"rmdir {folder}", files.folders.remove(folder), lambda tree: tree.remove(folder))

    async def move(self, files: Client, dice: Dice, folder: str) -> None:
        how = folder, dice.pick([each for each in FOLDERS if each != folder]), dice.chance(0.5)
        moving = files.folders.rename(*how)
        await self._record(f"rename {how}", moving, lambda tree: tree.rename(*how), lambda end: (end.moved, end.left))

    async def move_large(self, files: Client, dice: Dice, folder: str) -> None:
        old = await self._large_folder(files)
        end = await files.folders.rename(f"{LARGE}{old}/", f"{LARGE}{1 - int(old)}/")
        if (end.moved, end.left) != (len(LARGE_NAMES), 0):
            self._violated(f"the rename of a large folder ended with {end}")

    async def usage(self, files: Client, dice: Dice, folder: str) -> None:
        await self._usage(files, dice.pick([LIMITED, FREE]))

    async def quota(self, files: Client, dice: Dice, folder: str) -> None:
        quota = dice.pick([None, 0, 1500, 2500])
        setting = files.folders.set_quota(LIMITED, quota)
        await self._record(f"quota {quota}", setting, lambda tree: (None, evolve(tree, quota=quota)))

    async def expiry(self, files: Client, dice: Dice, folder: str) -> None:
        expires = dice.chance(0.7)
        needs_tag = dice.chance(0.4)
        spared = next(self._sizes) if dice.chance(0.3) else 0
        only = ExpiryFilter.of([("old", "yes")] * needs_tag, spared or None)
        rules = [ExpiryRule(EXPIRING, 1, enabled=expires, filter=only), ExpiryRule(FREE, YEAR_MS)]
        await self._record(
            f"expiry {expires} {only}",
            files.folders.set_expiry(FREE, rules),
            lambda tree: (None, evolve(tree, expires=expires, spared_size=spared, needs_tag=needs_tag)),
        )

    # ---- parts of these

    async def _usage(self, files: Client, top: str) -> None:
        asking = next_or(files.folders.usage(top), Usage(top, 0, 0, None))
        await self._record(f"usage {top}", asking, lambda tree: tree.usage(top), lambda u: (u.files, u.bytes, u.quota))

    async def _large_folder(self, files: Client) -> str:
        """Return the folder that holds the files of the large folder.  One page lists all, so each file must be there
        once, and all in one folder.  A member with a slow disk may end the page early, and then no lost name shows.
        """
        page = await files._context.read(ListFiles(LARGE, b"", 2 * len(LARGE_NAMES)), FilePage)
        paths = [info.name.split("/") for info in page.files]
        names = sorted(path[2] for path in paths)
        if names != (sorted(set(names)) if page.token else LARGE_NAMES):
            self._violated(f"the rename of a large folder lost or doubled names: there are {len(paths)}")
        if len({path[1] for path in paths}) > 1:
            self._violated("a reader has seen a large folder half moved")
        return paths[0][1]

    async def _expire_all(self, files: Client) -> None:
        """Check that old files do expire, which the history only allows.  Files that a wrong clock dated into the
        future are exempt.
        """
        await files.upload(b"last", f"{EXPIRING}last")
        await files.upload(b"", f"{FREE}now")
        now_ms = (await files.stat(f"{FREE}now")).created_ms
        for _ in range(30):
            if not [info async for info in files.list(EXPIRING) if info.size and info.created_ms <= now_ms]:
                return
            await files.folders.set_expiry(FREE, [ExpiryRule(EXPIRING, 1)])
            await pause(files._context.runtime.reactor, 0.5)
        self._violated("old files did not expire")

    async def _record(
        self,
        text: str,
        doing: Awaitable[Any],
        model: Callable[[Tree], Outcome],
        answer_of: Callable[[Any], object] = lambda result: None,
    ) -> None:
        change = self._history.begin(REGISTER, text, always, lambda tree: model(tree)[1])
        try:
            answer = answer_of(await doing)
        except (FileExists, FileNotFound, FolderNotEmpty, QuotaExceeded) as error:
            refusal = type(error)
            self._history.saw(change, refusal.__name__, lambda tree: model(tree)[0] is refusal)
            raise
        change.text = f"{text} {answer}"
        change.condition = lambda tree: model(tree)[0] == answer
        self._history.done(change)
