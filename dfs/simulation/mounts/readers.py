"""The programs on one mount.  They read at random, and compare each answer with the model.

| call | what it may see |
|---|---|
| ``open``, a look-up | a state that was the latest acknowledged one when it began, or a later one |
| a listing | the same.  It is one whole state, so no folder is half moved, unless the cluster cut it into pages |
| a name that the kernel has kept | a state of the last MAX_AGE seconds; during a fault, of the last MAX_SILENT_AGE |

A state includes the user's rights.  A refusal counts as a missing name.
"""

from collections import Counter
from collections.abc import Awaitable, Callable

from twisted.internet.defer import Deferred

from dfs.client.errors import FileGone, FileNotFound, Forbidden
from dfs.mount.inodes import CACHE_SECONDS
from dfs.runtime.concurrency import pause
from dfs.simulation.mounts.changes import FILES, FOLDERS
from dfs.simulation.mounts.kernel import Kernel
from dfs.simulation.mounts.model import Model, View
from dfs.simulation.world.dice import Dice

MAX_AGE = 1.1
MAX_SILENT_AGE = 3.0
MAX_TRIES = 300  # looks at a change that is under way
LISTED = ("", *(folder[:-1] for folder in FOLDERS))
PATHS = (*FILES, *LISTED[1:])


class Readers:
    """The programs of one mount.

    :ivar is_paged: the cluster cuts even short listings into pages.
    :ivar troubled_until: a fault may delay the leader's answers until this time of the world.
    """

    def __init__(
        self, kernel: Kernel, model: Model, is_restricted: bool, operations: Counter[str], fail: Callable[[str], None]
    ) -> None:
        self.kernel = kernel
        self.is_paged = self.is_stopped = False
        self.troubled_until = 0.0
        self._model = model
        self._is_restricted = is_restricted
        self._operations = operations
        self._fail = fail

    async def run(self, dice: Dice) -> None:
        """Be one program, until ``is_stopped``."""
        while not self.is_stopped:
            folder = dice.pick(LISTED)
            choice = dice.below(20)
            if choice < 5:
                await self.names(folder, dice.pick([400, 4096]))
            elif choice < 9:
                await self.read(dice.pick(FILES))
            elif choice < 12:
                await self.stat(dice.pick(PATHS), is_fresh=True)
            elif choice < 16:
                for path in dice.shuffled(PATHS)[:8]:
                    await self.stat(path, is_fresh=False)
            elif choice < 19:
                for part in (await self.names(folder, 4096))[-5:]:
                    if f"{folder}/{part}" in FILES:
                        await self.read(f"{folder}/{part}")
            elif dice.chance(0.3):
                self.kernel.drop_names()
            await self._think(dice.pick([0.0, 0.02, 0.1, 0.3, 1.0]))

    async def follow(self, dice: Dice, is_half_moved: Callable[[], bool]) -> None:
        """Be a program that looks at the names of a change: while their folder is half moved, and right after it."""
        while not self.is_stopped:
            await self._model.next_change()
            changed = self._model.last_changed
            is_of_folder = len(changed) > 2
            if not (is_of_folder or dice.chance(0.3)):
                continue
            for tries in range(MAX_TRIES):
                if not self._model.is_changing:
                    break
                if is_of_folder and is_half_moved():
                    await self.names(dice.pick(changed).rpartition("/")[0], 4096)
                await self._think(0.001 if is_of_folder else 0.001 * (1 + tries))
            name = dice.pick(changed or FILES)
            if name in FILES:
                await self.read(name)
            await self.stat(name.removesuffix("/"), is_fresh=True)

    def _think(self, seconds: float) -> Deferred[None]:
        return pause(self.kernel.reactor, seconds)

    def _views(self, since: float) -> list[View]:
        return self._model.views(self.kernel.reactor.seconds() - since, self._is_restricted)

    def _judge(self, what: str, path: str, found: object, allowed: list[object]) -> None:
        self._operations[what] += 1
        if found not in allowed:
            user = "the restricted user" if self._is_restricted else "admin"
            self._fail(f"{what} of {path!r} by {user} gave {found!r:.300}, not one of {allowed!r:.600}")

    async def _or_none[T](self, call: Awaitable[T]) -> T | None:
        try:
            return await call
        except FileNotFoundError, Forbidden:
            return None

    async def stat(self, path: str, is_fresh: bool) -> None:
        began = since = self.kernel.reactor.seconds()
        entry = await self._or_none(self.kernel.stat(path, is_fresh))
        what = "look-up"
        if entry is not None and not is_fresh:
            is_lent = began - entry.answered_at > CACHE_SECONDS
            what = "lent name" if is_lent else "kept name"
            age = MAX_SILENT_AGE if self._model.seconds() < self.troubled_until else MAX_AGE
            since = (began if is_lent else min(began, entry.asked_at)) - age
        self._judge(what, path, entry and entry.node.stat, [view.stat(path) for view in self._views(since)])

    async def read(self, path: str) -> None:
        began = self.kernel.reactor.seconds()
        try:
            content = await self._or_none(self.kernel.read(path))
        except FileGone, FileNotFound:  # that is right only if its version has ended meanwhile
            versions = {view.names[path].size if path in view.names else None for view in self._views(began)}
            self._judge("read of a replaced file", path, len(versions) > 1, [True])
            return
        self._judge("open", path, content, [each for view in self._views(began) for each in view.reads(path)])

    async def names(self, path: str, length: int) -> list[str]:
        began = self.kernel.reactor.seconds()
        pages = self.kernel.requests["ListFiles"]
        parts = await self._or_none(self.kernel.names(path, length))
        states = [sorted(view.entries(path)) for view in self._views(began)]
        if parts and self.is_paged and pages != self.kernel.requests["ListFiles"]:
            everywhere = set(states[0]).intersection(*states)
            wrong = set(parts).difference(*states) | (everywhere - set(parts))
            self._judge("listing in pages", path, sorted(wrong), [[]])
        else:
            self._judge("listing", path, sorted(parts or ()), [*states])
        return parts or []
