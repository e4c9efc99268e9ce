"""Destroys the mirror's source or rolls it back, and checks that the target keeps only states that the folder really
had.
"""

from contextlib import nullcontext

from dfs.client.api import Client
from dfs.client.backup.options import POLL_INTERVAL, Setup
from dfs.client.backup.restore.folder import promote, restore
from dfs.client.backup.target.state import STATE, decode
from dfs.client.sync.options import SCHEME
from dfs.protocol.messages import Moment, Schedule
from dfs.protocol.messages.mirrors import RESTORED
from dfs.simulation.mirror.damage import FRAGILE
from dfs.simulation.mirror.events import CHANGES, MIRROR_TIMEOUT, Owner
from dfs.simulation.mirror.sites import COPY, FOLDER, NAME, TRANSFER
from dfs.simulation.world.dice import Dice

SCHEDULES = Schedule(20_000, 3, True), Schedule(60_000, 2, True)
"""In most runs these stand for the mirror's own, whose shortest period is longer than a run."""


class Backup:
    def __init__(self, owner: Owner) -> None:
        self._owner = owner
        self._sites = owner.sites
        self._copies = owner.sites.copies
        self._setup = Setup(self._sites.laptop.runtime, self._connect, self._connect, transfer=TRANSFER)

    def _connect(self) -> nullcontext[Client]:
        return nullcontext(self._copies)

    async def prepare(self, dice: Dice) -> None:
        if dice.chance(0.85):
            await self._copies.history.configure(COPY, schedules=SCHEDULES)

    async def destroy_source(self, dice: Dice) -> None:
        """Crash all servers of the source between two requests of a mirror that has something to copy."""
        sites = self._sites

        def destroy() -> None:
            sites.contexts[0].note("end of the source", "")
            for node in sites.source.nodes.values():
                node.crash()

        async def is_destroyed() -> bool:
            return not any(node.up for node in sites.source.nodes.values())

        for _ in range(3):
            await dice.weighted(CHANGES)(self._owner, dice)
        sites.mirror.after_requests(1 + dice.below(24), dice.between(0.0, 0.005), destroy)
        await sites.until(is_destroyed, MIRROR_TIMEOUT, "the mirror sends requests")
        if dice.chance(0.5):
            sites.mirror.host.crash()
        await sites.sleep(POLL_INTERVAL)

    async def put_source_back(self, dice: Dice) -> None:
        """Roll the source back to a moment before the mirror's last round.  The mirror must wait, and leave the copy as
        it is (S88).
        """
        sites = self._sites
        owner = self._owner
        image = self._sites.source.take_image()
        await owner.add(dice, 1)
        await owner.ransomware(dice)
        await owner.catch_up()
        sites.check(not sites.mirror.ends, f"{sites.mirror.ends}")
        sites.contexts[0].note("the source is put back", "")
        sites.source.put_back(image)
        await sites.sleep(POLL_INTERVAL)
        await sites.files.folders.make(f"{FOLDER}afterwards/")

        async def waits() -> bool:
            return (await sites.files.mirrors.find(NAME)).mirror.doubted == RESTORED

        await sites.until(waits, MIRROR_TIMEOUT, "the mirror of a source that was put back waits")
        sites.mirror.host.kill()
        sites.mirror.ends.clear()  # it ends in order to wait
        copy = await owner.folder.read(self._copies, COPY)
        sites.check(copy == owner.folder.tree, "a source that was put back has changed the copy")

    async def check_snapshots(self) -> None:
        """Restore each snapshot of the copy into a new folder of the target's cluster, and compare it with the source's
        past.
        """
        sites = self._sites
        snapshots = await self._copies.history.snapshots(COPY)
        sites.check(snapshots, "the target keeps no snapshot")
        for number, snapshot in enumerate(snapshots):
            then = self._copies.at(Moment(COPY, snapshot.stamp, snapshot.wall_ms, True, 0))
            state = decode(await then.read(COPY + STATE), COPY)
            folder = f"restored-{number}/"
            result = await restore(self._setup, SCHEME + COPY, SCHEME + folder, at=snapshot.label)
            sites.operations["restore"] += 1
            await self._compare(f"the restore of {snapshot.label}", folder, state.position, result.is_complete)

    async def check_promotion(self) -> None:
        """Promote the copy, and compare it with the source's past.  A promotion needs the trash to undo an unfinished
        round.  Deletes that were held back stay undone.
        """
        if self._sites.target.settings.keep_deleted:
            result = await promote(self._setup, SCHEME + COPY)
            if not (state := decode(await self._copies.read(COPY + STATE), COPY)).is_holding:
                self._sites.operations["promotion"] += 1
                await self._compare("the promoted copy", COPY, state.position, result.is_complete)

    async def _compare(self, what: str, folder: str, stamp: int, is_complete: bool) -> None:
        source = self._owner.folder
        wrong = source.differing(await source.read(self._copies, folder), stamp)
        others = [path for path in wrong if path != FRAGILE]
        self._sites.check(not others, f"{what} is not what the source had at its round: {others[:5]} differ")
        self._sites.check(is_complete or wrong, f"{what} is whole, but is called incomplete")
