"""A mirror of all buckets to a USB disk that is unplugged, pulled, swapped and full.  At the end it is restored."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Coroutine
from contextlib import nullcontext
from typing import Any

from attrs import evolve

from dfs.client.api import Client
from dfs.client.backup.check import check
from dfs.client.backup.options import POLL_INTERVAL, Setup
from dfs.client.backup.probe import probe
from dfs.client.backup.restore.all_buckets import restore_all
from dfs.client.backup.stored_targets import FOLDER_ALARM_AFTER
from dfs.client.past.times import show_time
from dfs.client.sync.options import TransferOptions
from dfs.health.mirror_status import MirrorStatus
from dfs.protocol import messages as m
from dfs.protocol.security.backup_keys import KEY_LENGTH, BackupKey
from dfs.simulation.mirror.events import MIRROR_TIMEOUT, catch_up
from dfs.simulation.mirror.folder import paths_of
from dfs.simulation.mirror.sites import DAY, NAME, TRANSFER, Sites
from dfs.simulation.mirror.usb import MOUNT_POINT, UsbSocket
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import World

STEPS = 8
ABSENCE = 9 * DAY  # longer than the feed of changes reaches back
KEEP = STEPS * ABSENCE
BUCKETS = ("a/", "b/", "")
PATHS = ("x", "x/y", "X", "sub/z", "sub/.dfs-index", "odd//name", "._x")
"""They are few, so that files are often replaced, and some cannot lie under their own names."""


class RemovableHunt:
    """One simulated run of a mirror to a USB disk.  The target cluster of its sites gets the restore.

    :param keep: the numbers of the steps that happen; None is all.
    """

    def __init__(self, world: World, keep: Collection[int] | None = None) -> None:
        self.sites = sites = Sites(world)
        self.events: Counter[str] = Counter()
        self._world = world
        self._keep = keep
        self._files = sites.files
        self._contents: dict[str, bytes] = {}
        self._socket = UsbSocket(world.random("usb"), sites.mirror.host.wall_time)
        self._disk = self._socket.new_disk()
        sites.mirror.socket = self._socket

    async def run(self) -> None:
        sites = self.sites
        dice = Dice(self._world.random("beginning"))
        await sites.enter()
        sites.mirror.login = sites.source.login  # a stored target is given only to the cluster's key
        await self._change(dice)
        self._socket.plug_in(self._disk)
        key = await self._add_mirror(encrypts=dice.chance(0.5))
        sites.mirror.start()
        await catch_up(self.sites, without_problem=True)

        earlier = None
        for step in range(STEPS):
            if self._keep is None or step in self._keep:
                await self._step(step, Dice(self._world.random(f"step {step}")))
            if step == STEPS // 2 and dice.chance(0.5):
                sites.heal()
                await catch_up(self.sites, without_problem=True)
                await sites.sleep(2.0)
                earlier = show_time(int(sites.mirror.host.wall_time() * 1000)), dict(self._contents)
                await sites.sleep(2.0)
        sites.heal()
        await catch_up(self.sites, without_problem=True)
        await sites.check_no_alarm()
        sites.mirror.host.kill()
        self._socket.plug_in(self._disk)
        sites.check(self._socket.is_mount_point_empty, "the mirror has written into the empty mount point")
        await self._check_copy(key, *(earlier or (None, self._contents)))

    async def _add_mirror(self, encrypts: bool) -> BackupKey:
        """Test the folder and store it as the target, as ``set_up`` does with the real file systems."""
        key = BackupKey(self.sites.laptop.runtime.entropy(KEY_LENGTH), encrypts)
        target = m.MirrorTarget(MOUNT_POINT, is_encrypted=encrypts, keep_ms=int(KEEP * 1000))
        secrets = m.TargetSecrets(encryption=key.mirror_key.encode() if encrypts else b"")
        verdict = await probe(self._setup(self._files, TRANSFER).with_stored(target, secrets), prepares=True)
        target = evolve(target, folder_id=verdict.folder_id)
        new = m.NewMirror(m.ALL_BUCKETS, "", int(FOLDER_ALARM_AFTER * 1000), key.public_key)
        await self._files.mirrors._change(m.ConfigureMirror, NAME, new, target, secrets, "", (), ())
        await self._files.mirrors.accept(NAME, plain=not encrypts)
        return key

    async def _step(self, step: int, dice: Dice) -> None:
        event = dice.weighted(EVENTS)
        self._world.note(f"step {step}: {event.__name__}")
        self.events[event.__name__.replace("_", " ")] += 1
        if dice.chance(0.4):
            self.sites.draw_fault(step, Dice(self._world.random(f"fault {step}")))
        await event(self, dice)
        self._disk.crash_at(None)
        if self._socket.disk is not self._disk:
            self._socket.plug_in(self._disk)

    async def _change(self, dice: Dice) -> None:
        for _ in range(1 + dice.below(5)):
            name = dice.pick(BUCKETS) + dice.pick(PATHS)
            if name in self._contents and dice.chance(0.4):
                await self._files.delete(name)
                del self._contents[name]
            else:
                self._contents[name] = dice.content(dice.pick((0, 10, 3000)))
                await self._files.upload(self._contents[name], name, replace=True, replication=1)

    # ---- events

    async def write(self, dice: Dice) -> None:
        await self._change(dice)
        await self.sites.sleep(dice.pick((0.1, POLL_INTERVAL)))

    async def pull_in_a_round(self, dice: Dice) -> None:
        await catch_up(self.sites, without_problem=True)
        await self._change(dice)
        self._socket.pull_at(1 + dice.below(400))
        await self.sites.sleep(1.5 * POLL_INTERVAL)
        await self._change(dice)

    async def unplug(self, dice: Dice) -> None:
        """Unplug the disk once the status allows it.  It may stay away for weeks."""
        await catch_up(self.sites, without_problem=True)
        await self._until(lambda found: found.disk == "safe to unplug" and not self._socket.holders, "it is let go")
        self._socket.pull()
        await self._change(dice)
        await self._until(lambda found: found.disk == "absent", "the status says that the disk is away")
        if dice.chance(0.3):
            self.sites.heal()
            await self.sites.blackout(ABSENCE)
            await self._change(dice)

    async def swap(self, dice: Dice) -> None:
        """Plug in a foreign disk, which must stay as it is."""
        self._socket.plug_in(other := self._socket.new_disk())
        await self._change(dice)
        await self.sites.sleep(2 * POLL_INTERVAL)
        self.sites.check(not other.list_folder(MOUNT_POINT), "the mirror has written to a foreign disk")

    async def fill(self, dice: Dice) -> None:
        await catch_up(self.sites, without_problem=True)
        self._disk.fill(dice.pick((0, 500, 5000)))
        self._contents["a/large"] = dice.content(6000)
        await self._files.upload(self._contents["a/large"], "a/large", replace=True, replication=1)
        await self._change(dice)
        await self._until(lambda found: "is full" in found.problem, "the status says that the disk is full")
        self._disk.fill(1 << 30)

    # ---- checks

    async def _until(self, is_so: Callable[[MirrorStatus], object], what: str) -> None:
        async def ask() -> object:
            return is_so((await self._files.mirrors.list())[0])

        await self.sites.until(ask, MIRROR_TIMEOUT, what)

    def _setup(self, client: Client, transfer: TransferOptions) -> Setup:
        runtime = self.sites.laptop.runtime
        return Setup(
            runtime, lambda: nullcontext(client), lambda: nullcontext(client), transfer=transfer, drives=self._socket
        )

    async def _check_copy(self, key: BackupKey, at: str | None, expected: dict[str, bytes]) -> None:
        sites = self.sites
        checked = await check(self._setup(self._files, evolve(TRANSFER, checksum=True)), NAME, MOUNT_POINT)
        sites.check(checked.is_equal, f"the copy differs: {checked}")

        result = await restore_all(self._setup(sites.copies, TRANSFER), MOUNT_POINT, key, at=at)
        sites.operations["restore from a disk"] += 1
        sites.check(result.is_complete, f"the restore is not complete: {result}")
        restored = {name: await sites.copies.read(name) for name in await paths_of(sites.copies, "")}
        sites.check(restored == expected, f"restored were {sorted(restored)}, not {sorted(expected)}")


EVENTS: list[tuple[Callable[[RemovableHunt, Dice], Coroutine[Any, Any, None]], float]] = [
    (RemovableHunt.write, 2.0), (RemovableHunt.pull_in_a_round, 4.0), (RemovableHunt.unplug, 1.5),
    (RemovableHunt.swap, 1.0), (RemovableHunt.fill, 1.5),
]  # fmt: skip
