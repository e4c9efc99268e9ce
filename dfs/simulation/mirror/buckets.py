"""A mirror of all buckets, while buckets and users come and go.  At the end a new cluster is restored from it."""

from collections import Counter
from collections.abc import Callable, Collection, Coroutine
from contextlib import nullcontext
from datetime import UTC, datetime
from itertools import count
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.client.api import Client
from dfs.client.backup.options import POLL_INTERVAL, Setup
from dfs.client.backup.prune import prune
from dfs.client.backup.restore.all_buckets import restore_all
from dfs.client.backup.target.catalog import path_of
from dfs.client.errors import PermissionDenied
from dfs.client.sync.bucket_settings import Stored
from dfs.client.sync.options import SCHEME
from dfs.protocol.messages import Right
from dfs.protocol.security.backup_keys import BackupKey
from dfs.protocol.security.logins import Login
from dfs.runtime.timeout import wait_at_most
from dfs.simulation.cluster.cluster import SimulatedCluster
from dfs.simulation.mirror.damage import FRAGILE, damage_a_copy, is_tested_soon
from dfs.simulation.mirror.events import catch_up
from dfs.simulation.mirror.folder import paths_of
from dfs.simulation.mirror.losses import check_restore_of_lost, lose
from dfs.simulation.mirror.sites import COPY, NAME, TRANSFER, Sites, client_of
from dfs.simulation.thresholds.draw import REAL, Thresholds
from dfs.simulation.thresholds.table import MAX_RUNS
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import World

STEPS = 10
PAUSES = (0.1, 2.0, POLL_INTERVAL, 1.5 * POLL_INTERVAL)
BUCKETS = ("a/", "b/", "c/", "d/")
"""They are few, so that a name is often used again."""


class BucketHunt:
    """One simulated run of a mirror of all buckets.

    :param keep: the numbers of the steps that happen; None is all.
    :param thresholds: those that are in force.
    """

    def __init__(self, world: World, keep: Collection[int] | None = None, thresholds: Thresholds = REAL) -> None:
        self.sites = Sites(world)
        self.events: Counter[str] = Counter()
        self._world = world
        self._keep = keep
        self._thresholds = thresholds
        self._files = self.sites.files
        self._contents: dict[str, bytes] = {}
        self._logins: dict[Login, bool] = {}  # whether each still works
        self._numbers = count()

    async def run(self) -> None:
        sites = self.sites
        dice = Dice(self._world.random("beginning"))
        await sites.enter()
        await self._files.users.change(NAME, ["*:read,list"])
        await self.write(dice)
        key = BackupKey.parse(await self._files.mirrors.add_all(NAME, user=NAME, alarm_after=sites.mirror.alarm_after))
        sites.mirror.start()

        for step in range(STEPS):
            if self._keep is None or step in self._keep:
                await self._step(step, Dice(self._world.random(f"step {step}")))
        sites.heal()
        if MAX_RUNS in self._thresholds.values:
            await self._start_daily(Dice(self._world.random("daily starts")))
        await catch_up(self.sites)
        if (again := Dice(self._world.random("added again"))).chance(0.6):
            await self._add_again(again, key)
        await sites.check_no_alarm()
        unprotected = (await self._files.mirrors.unprotected()).buckets
        sites.check(not unprotected, f"after calm these have no backup: {unprotected}")
        await self._damage_a_copy(Dice(self._world.random("damage")))
        await self._lose_a_file(Dice(self._world.random("loss")))
        await self._check_restore(dice, key)

    async def _step(self, step: int, dice: Dice) -> None:
        event = dice.weighted(EVENTS)
        self._world.note(f"step {step}: {event.__name__}")
        self.events[event.__name__.replace("_", " ")] += 1
        if dice.chance(0.6):
            self.sites.draw_fault(step, Dice(self._world.random(f"fault {step}")))
        await event(self, dice)
        if (leaving := Dice(self._world.random(f"left out {step}"))).chance(0.12):
            await self._leave_out_for_a_while(leaving)
        await self.sites.sleep(dice.pick(PAUSES))

    # ---- events

    def _names_in(self, bucket: str) -> list[str]:
        return [name for name in self._contents if name.startswith(bucket)]

    async def write(self, dice: Dice) -> None:
        """Upload a few files into a bucket, which may be new, or outside all buckets."""
        await self._write_to(dice.pick((*BUCKETS, "")), dice)

    async def _write_to(self, bucket: str, dice: Dice) -> None:
        for _ in range(1 + dice.below(3)):
            name = f"{bucket}{dice.below(4)}"
            self._contents[name] = dice.content(dice.pick((0, 10, 300)))
            await self._files.upload(self._contents[name], name, replace=True, replication=1)

    async def remove_bucket(self, dice: Dice) -> None:
        """Empty and remove a bucket, and check that the mirror does not empty its copy without an admin's
        confirmation."""
        if not (names := self._names_in(bucket := dice.pick(BUCKETS))):
            return
        if is_copied := dice.chance(0.6):
            await catch_up(self.sites)
        for name in names:
            await self._files.delete(name)
            del self._contents[name]
        await self._files.folders.remove_emptied(bucket)  # with the marker of a public one
        if is_copied:
            await self.sites.sleep(2.5 * POLL_INTERVAL)
            self.sites.operations["bucket held"] += 1
            kept = await paths_of(self.sites.copies, COPY + path_of(bucket))
            self.sites.check(kept, f"the copy of {bucket} was emptied")

    async def rename_bucket(self, dice: Dice) -> None:
        old, new = dice.shuffled(BUCKETS)[:2]
        if self._names_in(old) and not self._names_in(new):
            await self._files.folders.rename(old, new)
            for name in self._names_in(old):
                self._contents[new + name.removeprefix(old)] = self._contents.pop(name)

    async def change_settings(self, dice: Dice) -> None:
        if self._names_in(bucket := dice.pick(BUCKETS)):
            await self._files.folders.set_quota(bucket, 10**6 + dice.below(1000))
            await self._files.users.set_public(bucket, dice.pick((0, Right.READ)))

    async def add_user(self, dice: Dice) -> None:
        self._logins[await self._files.users.add(f"app{next(self._numbers)}", [f"{dice.pick(BUCKETS)}:all"])] = True

    async def revoke_key(self, dice: Dice) -> None:
        if working := [login for login, works in self._logins.items() if works]:
            login = dice.pick(working)
            await dice.pick((self._files.users.revoke, self._files.users.remove))(login.user)
            self._logins[login] = False

    async def _leave_out_for_a_while(self, dice: Dice) -> None:
        """Leave a bucket out, perhaps during its round.  The mirror must catch up without it, and copy nothing new of
        it.  The restore at the end shows whether it is copied again afterwards.
        """
        bucket = dice.pick(BUCKETS)
        self._world.note(f"{bucket} is left out")
        self.events["left out"] += 1
        await self._write_to(bucket, dice)
        await self.sites.sleep(dice.between(0.0, POLL_INTERVAL))
        await self._files.mirrors.leave_out(NAME, [bucket])

        name = f"new{next(self._numbers)}"
        self._contents[bucket + name] = b"left out"
        await self._files.upload(b"left out", bucket + name, replication=1)
        await catch_up(self.sites)
        copied = await paths_of(self.sites.copies, COPY + path_of(bucket))
        self.sites.check(name not in copied, f"{bucket} is left out, and was copied")
        await self._files.mirrors.leave_out(NAME, include=[bucket])

    async def _start_daily(self, dice: Dice) -> None:
        """Switch everything off and on until the source lists none of its present runs, while most buckets stay quiet.
        Then write to each of those.
        """
        self._world.note("the source starts daily")
        self.events["daily starts"] += 1
        busy, *quiet = dice.shuffled(BUCKETS)
        write_chance = dice.pick([0.0, 0.5, 1.0])
        await catch_up(self.sites)
        for _ in range(int(self._thresholds.values[MAX_RUNS]) + 1):
            await self.sites.blackout(1.0)
            if dice.chance(write_chance):
                await self._write_to(busy, dice)
            await catch_up(self.sites)
            await self.sites.sleep(POLL_INTERVAL)
        for bucket in quiet:
            await self._write_to(bucket, dice)

    async def _add_again(self, dice: Dice, key: BackupKey) -> None:
        """Delete files while the mirror is removed, add it again, and prune its copy.  The restore must not bring
        them.
        """
        sites = self.sites
        self._world.note("the mirror is added again")
        self.events["added again"] += 1
        sites.mirror.host.kill()
        await self._files.mirrors.remove(NAME)
        for name in dice.shuffled(self._contents)[: 1 + dice.below(4)]:
            await self._files.delete(name)
            del self._contents[name]
        await self._files.mirrors.add_all(NAME, key=key.line(), user=NAME, alarm_after=sites.mirror.alarm_after)
        sites.mirror.start()
        await catch_up(self.sites)

        async def agree(question: str) -> None:
            self._world.note(question)

        runtime = sites.laptop.runtime
        setup = Setup(runtime, lambda: nullcontext(self._files), lambda: nullcontext(sites.copies), transfer=TRANSFER)
        done = await prune(setup, NAME, SCHEME + COPY, agree, force=True)
        sites.operations["pruned"] += done.deleted
        sites.check(not done.left, f"prune has left {done.left} files")
        await catch_up(self.sites)

    async def _damage_a_copy(self, dice: Dice) -> None:
        if is_tested_soon(len(self._contents)):
            bucket = dice.pick((*BUCKETS, ""))
            content = self._contents[bucket + FRAGILE] = dice.content(300)
            await self._files.upload(content, bucket + FRAGILE, replication=1)
            await catch_up(self.sites)
            await damage_a_copy(self.sites, COPY + path_of(bucket) + FRAGILE, content, dice)
            await catch_up(self.sites)

    async def _lose_a_file(self, dice: Dice) -> None:
        """Lose the bytes of a mirrored file, and bring them back into the working cluster."""
        if dice.chance(0.5):
            name = dice.pick((*BUCKETS, "")) + "precious"
            self._contents[name] = dice.content(300)
            await self._files.upload(self._contents[name], name, replication=1)
            await catch_up(self.sites)
            await lose(self.sites.source, self._files, name)
            await check_restore_of_lost(self.sites, name, self._contents[name])
            await catch_up(self.sites)

    # ---- checks

    async def _check_restore(self, dice: Dice, key: BackupKey) -> None:
        """Restore a new cluster from the mirror, and check it.  The first try is cut short."""
        sites = self.sites
        settings = {bucket: await self._expected_settings(bucket) for bucket in BUCKETS if self._names_in(bucket)}
        cluster = SimulatedCluster(self._world, sites.target.settings, "new-")
        cluster.start()
        await cluster.wait_ready()
        new = await client_of(sites.laptop, cluster).__aenter__()
        await sites.sleep(3.0)  # the members agree on their feature level

        runtime = sites.laptop.runtime
        setup = Setup(runtime, lambda: nullcontext(new), lambda: nullcontext(sites.copies), transfer=TRANSFER)
        order = Dice(self._world.random("order of the restore"))
        early = order.shuffled(settings)[: order.below(3)]
        first = Deferred.fromCoroutine(restore_all(setup, SCHEME + COPY, key, first=early))
        await wait_at_most(sites.laptop.reactor, dice.between(0.0, 0.3), first)
        await sites.sleep(2.0)
        result = await restore_all(setup, SCHEME + COPY, key, first=early)
        sites.check(not await new.users.groups(), "the restore has left its group")
        sites.operations["restore of all"] += 1
        sites.check(result.is_complete, f"the restore is not complete: {result}")

        restored = {name: await new.read(name) for name in await paths_of(new, "")}
        sites.check(restored == self._contents, f"restored were {sorted(restored)}, not {sorted(self._contents)}")
        for bucket, stored in settings.items():
            sites.check(await Stored.read(new, bucket) == stored, f"{bucket} has come back with other settings")
        for login, works in self._logins.items():
            sites.check(await self._signs(new, login) == works, f"the key of {login.user} has changed its validity")

    async def _expected_settings(self, bucket: str) -> Stored:
        """The settings that a bucket must come back with.  A marker without a time gets that of its creation."""
        stored = await Stored.read(self._files, bucket)
        info = await self._files.folders.info(bucket)
        if not info.has_marker or stored.properties.modified_ns:
            return stored
        properties = evolve(stored.properties, modified_ns=info.created_ms * 10**6)
        return evolve(stored, settings=evolve(stored.settings, properties=properties))

    async def _signs(self, client: Client, login: Login) -> bool:
        day = f"{datetime.fromtimestamp(self.sites.laptop.runtime.wall_time(), UTC):%Y%m%d}"
        try:
            return await client.users.signing_key(login.access_key_id, day, "here") == login.signing_key(day, "here")
        except PermissionDenied:
            return False


EVENTS: list[tuple[Callable[[BucketHunt, Dice], Coroutine[Any, Any, None]], float]] = [
    (BucketHunt.write, 5.0), (BucketHunt.remove_bucket, 2.5), (BucketHunt.rename_bucket, 2.0),
    (BucketHunt.change_settings, 2.0), (BucketHunt.add_user, 1.5), (BucketHunt.revoke_key, 1.5),
]  # fmt: skip
