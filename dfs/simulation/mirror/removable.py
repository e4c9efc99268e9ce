"""A backup of all buckets on two USB disks that take turns.  They are pulled, full, and months in a drawer.

Meanwhile the owner changes, moves and loses files, and restores at any moment.  restores.py judges what comes back.
Most seeds have a repository, and the others a plain copy or an encrypted mirror of dfs 0.8.0.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.client.backup.check import check
from dfs.client.backup.mass_loss import MIN_FILES
from dfs.client.backup.options import POLL_INTERVAL
from dfs.client.backup.probe import probe
from dfs.client.backup.prune import prune
from dfs.client.backup.repository.keys import key_file_for
from dfs.client.backup.restore.folder import restore
from dfs.client.backup.stored_targets import FOLDER_ALARM_AFTER
from dfs.client.errors import DFSError
from dfs.client.sync.options import SCHEME
from dfs.health.mirror_status import MirrorStatus
from dfs.protocol import messages as m
from dfs.protocol.messages.mirrors import RESTORED
from dfs.protocol.security.backup_keys import KEY_LENGTH, BackupKey
from dfs.runtime.concurrency import after
from dfs.runtime.errors import CommandFailed
from dfs.runtime.timeout import wait_at_most
from dfs.simulation.mirror.events import MIRROR_TIMEOUT, catch_up
from dfs.simulation.mirror.folder import Tree
from dfs.simulation.mirror.restores import BUCKETS, BackupDisk, Proof, Restores, time_text
from dfs.simulation.mirror.sites import DAY, DISK_INTERVAL, NAME, TRANSFER, Sites
from dfs.simulation.mirror.timeline import Timeline, in_bucket
from dfs.simulation.mirror.usb import MOUNT_POINT, UsbSocket
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import World

STEPS = 5
FORMAT_STREAM = "kind of backup"
ABSENCES = (9 * DAY, 70 * DAY)  # longer than the feed of changes reaches back
PATHS = ("x", "X", "._x", "x/y", "sub/z", "sub/.dfs-index", "odd//name")
"""They are few, so that files are often replaced, and some cannot lie under their own names."""

ANCHOR = "anchor"
"""Only a mass delete takes this file from a bucket.  So no other delete may be held back."""


class RemovableHunt:
    """One simulated run of a backup on USB disks.

    :param keep: the numbers of the steps that happen; None is all.
    """

    def __init__(self, world: World, keep: Collection[int] | None = None) -> None:
        self.sites = sites = Sites(world)
        self.events: Counter[str] = Counter()
        self._world = world
        self._keep = keep
        self._files = sites.files
        self._now = sites.laptop.wall_time
        self._timeline = Timeline()
        self._socket = sites.mirror.socket = UsbSocket(world.random("usb"), sites.mirror.host.wall_time)
        self._disk = BackupDisk(NAME, self._socket.new_disk())  # the one whose turn it is
        self._disks = [self._disk]

        dice = Dice(world.random("settings"))
        kept_days = dice.pick((1, 1, 2))
        self._is_repository = Dice(world.random(FORMAT_STREAM)).chance(0.6)
        self._encrypts = dice.chance(0.5) or self._is_repository
        self._key = BackupKey(dice.content(KEY_LENGTH), self._encrypts)
        self._target = m.MirrorTarget(MOUNT_POINT, is_encrypted=self._encrypts, keep_ms=int(kept_days * DAY * 1000))
        if self._is_repository:
            self._target = evolve(self._target, key_file=key_file_for(self._key, dice.content))
        self._secrets = m.TargetSecrets(encryption=self._key.mirror_key.encode() if self._encrypts else b"")
        self._restores = Restores(sites, self._timeline, self._socket, self._key, kept_days, self._is_repository)

    async def run(self) -> None:
        sites = self.sites
        dice = Dice(self._world.random("beginning"))
        await sites.enter()
        sites.mirror.login = sites.source.login  # a stored target is given only to the cluster's key
        await self._add_anchors()
        await self._change(dice)
        await self._add_mirror()
        await self._settle()
        await self._restores.check_present(self._disk, is_current=True)

        for step in range(STEPS):
            if self._keep is None or step in self._keep:
                await self._step(step, Dice(self._world.random(f"step {step}")))
        sites.heal()
        await self._finish(dice)

    async def _finish(self, dice: Dice) -> None:
        """Give each disk a last turn, after which it must have all files, and its past."""
        sites = self.sites
        for disk in sorted(self._disks, key=lambda each: each is not self._disk):
            self._plug_in(disk)
            if disk.held:
                await self._settle()
                await self._restores.check_present(disk)
            await self._confirm()
            await self._check_past(dice)
            await self._restores.check_present(disk, is_current=True)
            if self._is_repository:
                await self._restores.check_every_snapshot(disk)
        await sites.check_no_alarm()

        sites.mirror.host.kill()
        sites.check(self._socket.is_mount_point_empty, "the mirror has written into the empty mount point")
        self._socket.plug_in(self._disk.disk)
        setup = evolve(self._restores.setup(self._files, self._disk), transfer=evolve(TRANSFER, checksum=True))
        checked = await check(setup, self._disk.name, MOUNT_POINT)
        sites.check(checked.is_equal, f"the copy differs: {checked}")
        if self._is_repository and dice.chance(0.5):
            await self._put_source_back(dice)

    async def _put_source_back(self, dice: Dice) -> None:
        """Roll the cluster back behind the newest snapshot.  The mirror must wait.  Once the owner lets it go on, that
        snapshot must still restore.  This comes last, because the timeline does not follow the cluster back.
        """
        sites = self.sites
        disk = self._disk
        image = sites.source.take_image()
        sites.mirror.start()
        await self._put(f"{dice.pick(BUCKETS)}later", dice.content(10))
        await self._change(dice)
        await self._confirm()
        proof = await self._prove()

        sites.check(not sites.mirror.ends, f"{sites.mirror.ends}")
        sites.contexts[0].note("the source is put back", "")
        sites.mirror.host.kill()  # it runs on the same machine
        sites.source.put_back(image)
        sites.mirror.start()
        await sites.sleep(POLL_INTERVAL)
        await self._files.upload(b"afterwards", "a/afterwards", replication=1)

        async def waits() -> bool:
            return (await self._files.mirrors.find(disk.name)).mirror.doubted == RESTORED

        await sites.until(waits, MIRROR_TIMEOUT, "the mirror of a source that was put back waits")
        sites.mirror.host.kill()
        sites.mirror.ends.clear()  # it ends in order to wait
        await self._restores.check_present(disk, is_current=True)

        await self._files.mirrors.confirm(disk.name)
        sites.mirror.names = [disk.name]
        sites.mirror.start()
        await catch_up(sites, without_problem=True, name=disk.name)
        sites.operations["state before a rollback"] += 1
        await self._restores.check_past(disk, proof)

    async def _prove(self) -> Proof:
        """Restore the disk until it has every change."""
        while not self._disk.proofs or self._disk.proofs[-1].changed_at < self._timeline.changed_at:
            await self._restores.check_present(self._disk)
            await self.sites.sleep(DISK_INTERVAL)
        return self._disk.proofs[-1]

    async def _step(self, step: int, dice: Dice) -> None:
        event = dice.weighted(EVENTS)
        self._world.note(f"step {step}: {event.__name__}")
        self.events[event.__name__.replace("_", " ")] += 1
        if dice.chance(0.3):
            self.sites.draw_fault(step, Dice(self._world.random(f"fault {step}")))
        await event(self, dice)

    # ---- the mirrors and their disks

    async def _prepared_target(self) -> m.MirrorTarget:
        """Test a new disk, as ``set_up`` does with the real file systems."""
        setup = self._restores.setup(self._files, self._disk).with_stored(self._target, self._secrets)
        return evolve(self._target, folder_id=(await probe(setup, prepares=True)).folder_id)

    async def _add_mirror(self) -> None:
        mirrors = self._files.mirrors
        new = m.NewMirror(m.ALL_BUCKETS, "", int(FOLDER_ALARM_AFTER * 1000), self._key.public_key)
        await mirrors._change(m.ConfigureMirror, NAME, new, await self._prepared_target(), self._secrets, "", (), ())
        await mirrors.accept(NAME, plain=not self._encrypts)
        self._plug_in(self._disk)
        self.sites.mirror.start()

    async def _add_second_disk(self) -> None:
        process = self.sites.mirror
        await self._add_anchors()
        self._disk = BackupDisk(f"{NAME}-2", self._socket.new_disk())
        self._disks.append(self._disk)
        await self._files.mirrors.add_disk(self._disk.name, NAME, await self._prepared_target())

        self._plug_in(self._disk)
        process.names.append(self._disk.name)
        process.host.kill()
        process.start()
        await self._settle()

    def _plug_in(self, disk: BackupDisk) -> None:
        self._disk = disk
        disk.disk.crash_at(None)
        disk.days.add(int(self._now() // DAY))
        if self._socket.disk is not disk.disk:
            self._socket.plug_in(disk.disk)

    async def _until(self, is_so: Callable[[MirrorStatus], object], what: str) -> None:
        async def ask() -> object:
            return is_so(next(each for each in await self._files.mirrors.list() if each.name == self._disk.name))

        await self.sites.until(ask, MIRROR_TIMEOUT, what)

    async def _settle(self) -> None:
        """Wait until the disk's mirror has done what it may without a confirmation."""

        async def is_settled() -> bool:
            found = await self._files.mirrors.find(self._disk.name)
            report = found.mirror.report
            is_current = found.lag_ms is None and not found.mirror.round
            return report.held_deletes > 0 or (is_current and not report.problem)

        if self._disk.holding:  # the status does not tell whether a round has run since
            await self.sites.sleep(POLL_INTERVAL + 2 * DISK_INTERVAL)
        await self.sites.until(is_settled, MIRROR_TIMEOUT, "the mirror settles")

    async def _confirm(self) -> None:
        """Confirm whatever the disk's mirror holds back, and wait until it is current."""
        self._disk.held.clear()
        await self._add_anchors()
        await catch_up(self.sites, without_problem=True, name=self._disk.name)
        self._disk.holding.clear()

    async def _check_past(self, dice: Dice) -> None:
        if self._disk.proofs:
            await self._restores.check_past(self._disk, dice.pick(self._disk.proofs[-3:]))

    async def _look(self, dice: Dice) -> None:
        """Restore the disk as it is, and perhaps test it first."""
        if dice.chance(0.5):
            await self._restores.check_test(self._disk)
        await self._restores.check_present(self._disk)

    # ---- the files

    async def _record(self, tree: Tree, change: Awaitable[object]) -> None:
        began = self._now()
        await change
        self._timeline.add(tree, began, self._now())
        sizes = {name: len(tree[name]) for name in sorted(tree)}
        self._world.note(f"from {began:.3f} to {self._now():.3f} the files became {sizes}")

    async def _put(self, name: str, content: bytes) -> None:
        upload = self._files.upload(content, name, replace=True, replication=1)
        await self._record({**self._timeline.tree, name: content}, upload)

    async def _delete(self, name: str) -> None:
        left = {each: content for each, content in self._timeline.tree.items() if each != name}
        await self._record(left, self._files.delete(name))

    async def _add_anchors(self) -> None:
        for name in (bucket + ANCHOR for bucket in BUCKETS):
            if name not in self._timeline.tree:
                await self._put(name, b"%f" % self._now())

    async def _change(self, dice: Dice) -> None:
        """Write, delete and rename a few files."""
        for _ in range(1 + dice.below(4)):
            tree = self._timeline.tree
            name = _draw_name(dice)
            present = [each for each in tree if not each.endswith(ANCHOR)]
            if present and dice.chance(0.2):
                await self._delete(dice.pick(present))
            elif present and dice.chance(0.3):
                await self._rename(dice.pick(present), name, dice)
            else:
                await self._put(name, dice.content(dice.pick((0, 10, 10, 3000))))

    async def _rename(self, name: str, target: str, dice: Dice) -> None:
        """Rename a file, or else the folder that it lies in."""
        tree = self._timeline.tree
        folder = name[: name.rfind("/") + 1]
        if folder not in BUCKETS and "//" not in folder and dice.chance(0.6):
            new = f"{folder[:2]}moved-{dice.below(10**9)}/"
            moved = {new + each.removeprefix(folder) if each.startswith(folder) else each: tree[each] for each in tree}
            await self._record(moved, self._files.folders.rename(folder, new))
        elif name != target:
            left = {each: content for each, content in tree.items() if each != name}
            await self._record({**left, target: tree[name]}, self._files.rename(name, target, replace=True))

    async def _restore_half(self, dice: Dice) -> None:
        """Bring some of the files of a mass delete back from the disk."""
        held = self._disk.held
        missing = [name for name in held if name not in self._timeline.tree and "//" not in name]
        for name in dice.shuffled(missing)[: len(missing) // 2 + dice.below(2)]:
            content = held.pop(name)
            await self._record({**self._timeline.tree, name: content}, self._restore_file(name))
            self.sites.check(await self._files.read(name) == content, f"{name} has come back with other bytes")

    async def _restore_file(self, name: str) -> None:
        """Restore one file into the source, and again if the disk's machine went down meanwhile."""
        folder = SCHEME + name[: name.rfind("/") + 1]
        key = self._key if self._encrypts else None
        at = time_text(self._disk.held_at) if self._is_repository else None
        pluggings = None
        while pluggings != self._socket.pluggings:
            pluggings = self._socket.pluggings
            try:
                setup = self._restores.setup(self._files, self._disk)
                await restore(setup, f"{MOUNT_POINT}/{name}", folder, at=at, key=key)
            except DFSError, CommandFailed:
                if pluggings == self._socket.pluggings:
                    raise

    # ---- events

    async def _until_in_a_round(self, dice: Dice) -> None:
        """Change files, and wait until the mirror is somewhere in the round that copies them."""
        await self._change(dice)
        await self._change(dice)
        reached: Deferred[None] = Deferred()
        self._socket.after_renames(1 + dice.below(12), partial(self._world.clock.callLater, 0, reached.callback, None))
        await wait_at_most(self.sites.laptop.reactor, 2 * DISK_INTERVAL, after(reached))

    async def restore_in_a_round(self, dice: Dice) -> None:
        await self._until_in_a_round(dice)
        await (self._check_past if dice.chance(0.25) else self._look)(dice)

    async def pull_in_a_round(self, dice: Dice) -> None:
        """Pull the disk at any operation, and restore from it at another machine."""
        await self._until_in_a_round(dice)
        self._socket.pull_at(1 + dice.below(40))
        await self.sites.sleep(0.5)
        self._socket.pull()
        self._disk.disk.crash_at(None)
        await self._look(dice)
        await self._change(dice)
        self._plug_in(self._disk)

    async def take_turns(self, dice: Dice) -> None:
        """Change the disks, and restore from either."""
        await self._change(dice)
        if len(self._disks) == 1:
            await self._add_second_disk()
        else:
            self._plug_in(next(each for each in self._disks if each is not self._disk))
            await self._settle()
        await self._restores.check_present(dice.pick(self._disks))

    async def drawer(self, dice: Dice) -> None:
        """Unplug the disk once the status allows it.  Months later the owner wants an earlier version from it."""
        await self._change(dice)
        await self._settle()
        await self._until(lambda found: found.disk == "safe to unplug" and not self._socket.holders, "it is let go")
        self._socket.pull()
        await self._until(lambda found: found.disk == "absent", "the status says that the disk is away")
        self.sites.heal()
        await self.sites.blackout(dice.pick(ABSENCES))
        await self._change(dice)
        await self._restore_half(dice)

        self._plug_in(self._disk)
        await self._settle()
        await self._check_past(dice)

    async def days_of_use(self, dice: Dice) -> None:
        """Use the disk on further days, so that its past expires."""
        await self._use_for_days(dice)
        await self._check_past(dice)

    async def _use_for_days(self, dice: Dice) -> None:
        for _ in range(1 + dice.below(2)):
            self.sites.heal()
            await self.sites.blackout(DAY)
            self._plug_in(self._disk)
            await self._change(dice)
            await self._settle()

    async def mass_delete(self, dice: Dice) -> None:
        """Empty a bucket, and restore half of it: before any round has seen that, or afterwards, or not yet."""
        bucket = dice.pick(BUCKETS[:2])
        await self._put(f"{bucket}precious", dice.content(10))
        await self._put(f"{bucket}urgent", dice.content(10))
        await self._confirm()
        self._socket.pull()  # a round that sees only a part of the deletes need not hold them back
        victims = in_bucket(self._timeline.tree, bucket)
        self._disk.held = {name: content for name, content in victims.items() if content}  # an empty one loses nothing
        self._disk.held_at = self._now()
        for disk in self._disks:
            disk.holding.add(bucket)
        for name in victims:
            await self._delete(name)

        if dice.chance(0.35):
            await self._restore_half(dice)
            if self._is_repository:  # no snapshot has seen the bucket empty, so the others stay only for their time
                self._disk.held.clear()
        self._plug_in(self._disk)
        await self._settle()
        if dice.chance(0.3):
            await self.drawer(dice)
        elif dice.chance(0.7):
            await self._restore_half(dice)
            await self._settle()
        await self._restores.check_present(self._disk)

    async def move_to_other_bucket(self, dice: Dice) -> None:
        """Move a file to a bucket whose copy cannot take it, while the first bucket's copy goes on."""
        source, target = dice.shuffled(BUCKETS)[:2]
        name = f"large-{dice.below(10**9)}"
        await self._put(source + name, dice.content(70_000))
        await self._confirm()
        self._disk.disk.fill(60_000)
        await self._rename(source + name, target + name, dice)
        await self._until(lambda found: "is full" in found.problem, "the status says that the disk is full")
        await self.sites.sleep(2 * DISK_INTERVAL)
        await self._look(dice)
        await self._restores.check_last_moment(self._disk)
        self._disk.disk.fill(1 << 30)

    async def ransomware(self, dice: Dice) -> None:
        """Rewrite most of a bucket, in place or under new names, in one round or in two.  The state before that must
        outlast its time, and the pruning that a full disk advises.
        """
        bucket = dice.pick(BUCKETS[:2])
        victims = [f"{bucket}picture-{number}" for number in range(MIN_FILES + 2)]
        for name in victims:
            await self._put(name, dice.content(3000))
        await self._confirm()
        proof = await self._prove()

        for disk in self._disks:
            disk.holding.add(bucket)
        suffix = dice.pick(("", ".locked"))
        first = dice.pick((0, len(victims) // 2))
        for names in victims[:first], victims[first:]:
            self._socket.pull()
            await self._encrypt(names, suffix, dice)
            self._plug_in(self._disk)
            await self._settle()
        await self._until(lambda found: found.held_deletes, "the mirror raises the alarm")

        await dice.pick((self._prune_full_disk, self._use_for_days))(dice)
        self.sites.operations["state before ransomware"] += 1
        await self._restores.check_past(self._disk, proof, is_pinned=True)
        for name in [each for each in self._timeline.tree if each.startswith(f"{bucket}picture-")]:
            await self._delete(name)
        await self._confirm()

    async def _encrypt(self, names: list[str], suffix: str, dice: Dice) -> None:
        for name in names:
            await self._put(name + suffix, dice.content(3000))
            if suffix:
                await self._delete(name)

    async def _prune_full_disk(self, dice: Dice) -> None:
        async def agree(question: str) -> None:
            self._world.note(question)

        self._disk.disk.fill(60_000)
        await self._put(name := f"large-{dice.below(10**9)}", dice.content(70_000))
        if self._is_repository:  # only a round that has met the full disk gets room
            await self._until(lambda found: "is full" in found.problem, "the status says that the disk is full")
        with suppress(CommandFailed, DFSError):  # it may refuse, or meet a fault
            await prune(self._restores.setup(self._files, self._disk), self._disk.name, MOUNT_POINT, agree, force=True)
        await self._delete(name)
        self._disk.disk.fill(1 << 30)

    async def foreign_disk(self, dice: Dice) -> None:
        """Plug in a foreign disk, which must stay as it is."""
        self._socket.plug_in(other := self._socket.new_disk())
        await self._change(dice)
        await self.sites.sleep(1.5 * POLL_INTERVAL)
        self.sites.check(not other.list_folder(MOUNT_POINT), "the mirror has written to a foreign disk")
        self._plug_in(self._disk)

    async def fill(self, dice: Dice) -> None:
        """Leave the disk no room for a new file, and perhaps none for anything else."""
        await self._settle()
        self._disk.disk.fill(dice.pick((0, 5000, 60_000, 60_000)))
        await self._change(dice)
        await self._put(f"{dice.pick(BUCKETS)}large-{dice.below(10**9)}", dice.content(70_000))
        await self._until(lambda found: "is full" in found.problem, "the status says that the disk is full")
        await self.sites.sleep(dice.pick((0.0, 2 * DISK_INTERVAL)))
        await self._look(dice)
        self._disk.disk.fill(1 << 30)


def _draw_name(dice: Dice) -> str:
    bucket = dice.pick(BUCKETS)
    return bucket + dice.pick([path for path in PATHS if bucket or "/" not in path])


EVENTS: list[tuple[Callable[[RemovableHunt, Dice], Coroutine[Any, Any, None]], float]] = [
    (RemovableHunt.restore_in_a_round, 3.0), (RemovableHunt.pull_in_a_round, 3.0), (RemovableHunt.take_turns, 2.5),
    (RemovableHunt.drawer, 1.5), (RemovableHunt.days_of_use, 1.5), (RemovableHunt.mass_delete, 2.0),
    (RemovableHunt.foreign_disk, 0.5), (RemovableHunt.fill, 2.0), (RemovableHunt.move_to_other_bucket, 1.5),
    (RemovableHunt.ransomware, 1.5),
]  # fmt: skip
