"""Clients that change three folders which keep history, while windows, snapshots, versioning and locks come and go.

Each client notes what a moment showed.  That must be what the present showed then, and must stay the same, byte for
byte, for as long as the moment is exact or has a snapshot.  At the end all history is dropped, and nothing may be left.
"""

from collections.abc import Callable
from contextlib import suppress
from itertools import count

from dfs.client import Client, Lock, Properties, Provenance, Schedule
from dfs.client.errors import BadTime, DFSError, FileNotFound, HistoryGone, Locked
from dfs.protocol.messages import FileInfo, Moment, PastUsage
from dfs.runtime.concurrency import pause
from dfs.simulation.history.versions import CHANGING
from dfs.simulation.workload.changes import Act
from dfs.simulation.world.dice import Dice

PLAIN, VERSIONED, LOCKED = FOLDERS = [f"{CHANGING}-{kind}/" for kind in ("past", "versions", "locks")]
NAMES = ["a", "b", "sub/c"]
REMEMBERED = 200  # moments

type Tree = dict[str, tuple[int, int, Properties | None]]
"""By name: the id that the bytes were stored under, the time of the last change, and the properties."""


class HistoryChanges:
    """The :class:`dfs.simulation.workload.changes.Work` of clients that change folders which keep history."""

    period = 0.25

    def __init__(self, violated: Callable[[str], None], sets_default: bool = False) -> None:
        self._violated = violated
        self._sets_default = sets_default
        self._numbers = count(1)
        self._seen: dict[tuple[str, int], tuple[Moment, Tree]] = {}
        self._bytes: dict[int, bytes] = {}  # by the id that they were stored under
        self._held: list[tuple[str, int]] = []  # versions under a legal hold

    async def prepare(self, files: Client) -> None:
        """Make the folders, and turn on their window, versions, locks and snapshots.  Call it before the faults
        begin."""
        for folder in FOLDERS:
            await files.folders.make(folder)
            await files.history.configure(folder, feed=True)
        await files.history.configure(PLAIN, keep=3600.0)
        await files.versions.enable(LOCKED)
        await files.versions.set_locking(LOCKED)
        await files.history.configure(LOCKED, schedules=[Schedule(2000, 2)])

    def draw(self, dice: Dice) -> tuple[Act, str]:
        acts = [self.put] * 4 + [self.unlink, self.move, self.chmod, self.undo, self.erase, self.snapshot, self.setting]
        if self._sets_default:
            acts.append(self.default)
        return dice.pick(acts), dice.pick(FOLDERS)

    async def read(self, files: Client, name: str) -> None:
        before = await files.history.moment(name)
        present = await _tree(files, name)
        then = await self._compare(files, before)
        if present != then and not (await files.history.changes(name, before.stamp)).changes:
            self._violated(f"{name} showed {then} at {before}, then {present}, and its feed has no change")

    async def finish(self, files: Client) -> None:
        try:
            for moment, _ in list(self._seen.values()):
                with suppress(HistoryGone):
                    await self._compare(files, moment)
            for name, version_id in self._held:
                await files.at_version(version_id).read(name)
            if self._sets_default:
                await self._end_default(files)
            for folder in FOLDERS:
                await self._drop_all(files, folder)
        except DFSError as error:
            self._violated(f"the past could not be used after all was well again: {error}")

    # ---- the acts

    async def put(self, files: Client, dice: Dice, folder: str) -> None:
        name = folder + dice.pick(NAMES)
        content = dice.content(dice.pick([0, 100, 100, 100_000]))
        if dice.chance(0.2):
            await files.upload(content, name, append=True)
            return
        lock = Lock(legal_hold=True) if folder == LOCKED and dice.chance(0.3) else None
        file_id = (await files.upload(content, name, replace=True, lock=lock, provenance=_provenance(dice))).file_id
        self._bytes[file_id] = content
        if lock is not None and (info := await files.stat(name)).file_id == file_id and info.lock:
            self._held.append((name, info.version_id))

    async def unlink(self, files: Client, dice: Dice, folder: str) -> None:
        name = folder + dice.pick(NAMES)
        if folder == LOCKED and (provenance := _provenance(dice)):
            await files.versions.delete(name, if_version=(await files.stat(name)).file_id, provenance=provenance)
        else:
            await files.delete(name)

    async def move(self, files: Client, dice: Dice, folder: str) -> None:
        await files.rename(folder + dice.pick(NAMES), dice.pick(FOLDERS) + dice.pick(NAMES), replace=True)

    async def chmod(self, files: Client, dice: Dice, folder: str) -> None:
        await files.set_properties(folder + dice.pick(NAMES), Properties(modified_ns=next(self._numbers)))

    async def undo(self, files: Client, dice: Dice, folder: str) -> None:
        if moments := [moment for moment, _ in self._seen.values() if moment.folder == folder]:
            await files.history.undo(folder, dice.pick(moments), delete=True)

    async def erase(self, files: Client, dice: Dice, folder: str) -> None:
        if versions := [each async for each in files.versions.list(folder) if each.name != folder]:
            version = dice.pick(versions)
            await files.versions.erase(version.name, version.version_id, bypass=True)

    async def snapshot(self, files: Client, dice: Dice, folder: str) -> None:
        if dice.chance(0.4) and (snapshots := await files.history.snapshots(folder)):
            await files.history.delete_snapshot(folder, dice.pick(snapshots).label)
        else:
            label = (await files.history.create_snapshot(folder, f"snap-{next(self._numbers)}")).label
            with suppress(BadTime):  # another client has deleted it already
                await self._compare(files, await files.history.moment(folder, label))

    async def default(self, files: Client, dice: Dice, folder: str) -> None:
        """Change the default of all buckets, or have this one inherit it."""
        if dice.chance(0.4):
            await files.history.use_default(folder, schedules=folder != LOCKED)
        else:
            schedules = dice.pick([[], [Schedule(3000, 1)], [Schedule(3000, 3)]])
            await files.history.configure("/", keep=dice.pick([0.0, 2.0, 3600.0]), schedules=schedules)

    async def setting(self, files: Client, dice: Dice, folder: str) -> None:
        if folder == VERSIONED:
            await (files.versions.enable if dice.chance(0.7) else files.versions.suspend)(folder)
        else:
            await files.history.configure(folder, keep=dice.pick([0.0, 2.0, 3600.0, 3600.0]))

    # ---- parts of these

    async def _compare(self, files: Client, moment: Moment) -> Tree:
        """Read all files of a past moment, and compare them with what it showed before.  Raises HistoryGone."""
        past = files.at(moment)
        key = (moment.folder, moment.stamp)
        tree = await _tree(past, moment.folder)
        if (first := self._seen.setdefault(key, (moment, tree))[1]) != tree:
            self._violated(f"{moment} showed {first}, and later {tree}")
        if len(self._seen) > REMEMBERED:
            del self._seen[next(iter(self._seen))]
        for name, (origin, _, _) in tree.items():
            try:
                content = await past.read(name)
            except FileNotFound:  # right only if the moment is not exact any more, and then this raises HistoryGone
                self._violated(f"{name} cannot be read at {moment}, which shows {await _tree(past, moment.folder)}")
                continue
            if content != self._bytes.setdefault(origin, content):
                self._violated(f"{name} has other bytes at {moment}")
        return tree

    async def _end_default(self, files: Client) -> None:
        """End the default, and delete the snapshots that it took of the buckets of other clients."""
        if (await files.folders.info("")).default_history is None:
            return
        await files.history.configure("/", keep=0.0, schedules=[])
        for usage in [each async for each in files.folders.usage("") if each.folder not in FOLDERS]:
            for snapshot in await files.history.snapshots(usage.folder):
                if snapshot.every_ms:
                    await files.history.delete_snapshot(usage.folder or "/", snapshot.label)

    async def _drop_all(self, files: Client, folder: str) -> None:
        await files.history.configure(folder, keep=0.0, schedules=[], feed=False)
        for version in [each async for each in files.versions.list(folder)]:
            try:
                await files.versions.erase(version.name, version.version_id)
            except Locked:
                await files.versions.set_lock(version.name, version.version_id, legal_hold=False)
                await files.versions.erase(version.name, version.version_id)
        await files.history.drop(folder)
        for _ in range(60):
            if (past := (await files.folders.info(folder)).past) == PastUsage():
                return
            await pause(files._context.runtime.reactor, 0.5)
        self._violated(f"{folder} still holds {past} after its history was dropped")


def _provenance(dice: Dice) -> Provenance | None:
    """Return the provenance of an imported version in one of five cases, and otherwise None."""
    return Provenance(dice.pick([1000, 2000]), 500, import_id=1, is_null=dice.chance(0.3)) if dice.chance(0.2) else None


async def _tree(files: Client, folder: str) -> Tree:
    infos: list[FileInfo] = [info async for info in files.list(folder)]
    return {info.name: (info.origin or info.file_id, info.last_change_ms, info.properties) for info in infos}
