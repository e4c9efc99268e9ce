"""Checks that under wrong clocks nothing ends before its true age, and that everything does end: by expiry, by `history
drop` with an age, or with its lock.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress

from attrs import Factory, define

from dfs.client.errors import BadRequest, Locked
from dfs.protocol.messages import ExpiryRule, Locking
from dfs.protocol.values import LockMode
from dfs.simulation.mirror.sites import DAY, Sites
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import EPOCH

AGE = 40
"""Seconds, of every rule and lock."""

EARLIEST = AGE / 1.05 - 1.0
"""A monotonic clock may be fast by 5 %, and a lock is exact to a second."""

AGE_TOLERANCE = 20.0
"""Seconds of calm by which a thing may outlast its age.  The leader looks for old files every ten."""

LOCK_SLACK = 2 * DAY
"""A lock's date holds if the clock that gave it was ahead by no more than this."""

FILES = "expiring/"
VERSIONS = "versions/"
WINDOW = "window/"
DROPPED = "dropped/"
VAULT = "vault/"


@define
class Kind:
    """One kind of thing that must end at a certain age, such as a lock.

    :ivar make: makes one whose age begins now, and returns its id.
    :ivar left: ends what may be ended by hand, and returns the ids of the others.
    :ivar born: for each that was there at the last look, the true time before it was made.
    """

    title: str
    make: Callable[[], Awaitable[int]]
    left: Callable[[], Awaitable[set[int]]]
    born: dict[int, float] = Factory(dict)


class Ages:
    def __init__(self, sites: Sites) -> None:
        self._sites = sites
        self._files = sites.files
        self._dice = Dice(sites.world.random("ages"))
        self._locks = Kind("a locked version", self._locked, self._erase)
        self._kinds = [
            Kind("an expiring file", lambda: self._put(f"{FILES}{sites.now}"), self._expiring),
            Kind("a multipart upload", self._begin, self._uploads),
            Kind("an expiring version", lambda: self._replaced(VERSIONS), lambda: self._versions(VERSIONS)),
            Kind("a file in the window", lambda: self._replaced(WINDOW), self._drop_window),
            Kind("a version under drop", lambda: self._replaced(DROPPED), self._drop_versions),
            self._locks,
        ]
        self._latest: dict[str, int] = {}
        self._outlasting: set[int] = set()  # locks that may have a date of up to LOCK_SLACK ahead
        self._served: dict[int, float] = {}  # for each lock, the seconds of its age that were no outage, at least

    async def prepare(self) -> None:
        files = self._files
        age_ms = AGE * 1000
        for folder in VERSIONS, DROPPED, VAULT:
            await files.versions.enable(folder)
        await files.versions.set_locking(VAULT, Locking(LockMode.COMPLIANCE, age_ms))
        await files.history.configure(WINDOW, keep=30 * DAY)
        await files.folders.set_expiry(FILES, [ExpiryRule(FILES, age_ms, age_ms)])
        await files.folders.set_expiry(VERSIONS, [ExpiryRule(VERSIONS, 0, older_after_ms=age_ms)])
        for folder in VERSIONS, WINDOW, DROPPED:
            self._latest[folder] = await self._put(folder + "file")

    async def step(self) -> None:
        sites = self._sites
        kind = self._dice.pick(self._kinds)
        now = sites.now
        leader = sites.leader()
        locks = list(self._locks.born)
        kind.born[await kind.make()] = now
        for kind in self._dice.shuffled(self._kinds)[:3]:
            await self._check_ages(kind)
        await sites.sleep(4.0)
        if leader and (later := sites.leader()) and later[0] == leader[0]:
            self._served = {lock: self._served.get(lock, 0.0) + sites.now - now for lock in locks}
            due = {lock for lock in locks if self._served[lock] > AGE + AGE_TOLERANCE} - self._outlasting
            if due and not leader[1] and not later[1]:  # while the clock is behind, a lock waits for its date
                await self._check_ages(self._locks)
                if leader == sites.leader():
                    sites.check(due.isdisjoint(self._locks.born), "a lock outlasts its length and the outages")

    async def _check_ages(self, kind: Kind) -> None:
        left = await kind.left() if kind.born else set()
        for number in [number for number in kind.born if number not in left]:
            age = self._sites.now - kind.born.pop(number)
            self._sites.operations["ended by age"] += 1
            self._sites.check(age >= EARLIEST, f"{kind.title} has ended after {age:.1f} s, not {AGE}")

    async def finish(self) -> None:
        """Check that all that is overdue ends soon.  Call it when the faults have ended and all clocks are right."""
        sites = self._sites
        end = self._sites.now + AGE + AGE_TOLERANCE
        while self._overdue() and sites.now < end:
            await sites.sleep(5.0)
            for kind in self._kinds:
                await self._check_ages(kind)
        sites.check(not self._overdue(), f"{self._overdue()} outlasts its age")
        if self._locks.born:
            await sites.blackout(LOCK_SLACK)
            await sites.sleep(AGE_TOLERANCE)
            await self._check_ages(self._locks)
            sites.check(not self._locks.born, "a lock outlasts its length by more than two days")

    def _overdue(self) -> str:
        return " and ".join(kind.title for kind in self._kinds if kind.born.keys() - self._outlasting)

    # ---- how each kind is made, and ends

    async def _put(self, name: str) -> int:
        return (await self._files.upload(b"", name, replace=True, replication=1)).file_id

    async def _replaced(self, folder: str) -> int:
        former = self._latest[folder]
        self._latest[folder] = await self._put(folder + "file")
        return former

    async def _expiring(self) -> set[int]:
        return {info.file_id async for info in self._files.list(FILES)}

    async def _begin(self) -> int:
        return (await self._files.multipart.begin(FILES + "large", replication=1)).upload_id

    async def _uploads(self) -> set[int]:
        return {upload.upload_id async for upload in self._files.multipart.list(FILES)}

    async def _versions(self, folder: str) -> set[int]:
        return {each.info.file_id async for each in self._files.versions.list(folder) if each.info}

    async def _drop(self, folder: str) -> None:
        with suppress(BadRequest):  # by the cluster's clock the time lies in the future
            await self._files.history.drop(folder, f"{AGE}s", versions=True)

    async def _drop_window(self) -> set[int]:
        await self._drop(WINDOW)
        return {each.info.file_id async for each in self._files.history.former(WINDOW + "file")}

    async def _drop_versions(self) -> set[int]:
        await self._drop(DROPPED)
        return await self._versions(DROPPED)

    async def _locked(self) -> int:
        result = await self._files.upload(b"", f"{VAULT}{self._sites.now}", replication=1)
        lock = (await self._files.stat(file_id=result.file_id)).lock
        assert lock is not None
        if AGE_TOLERANCE < lock.until_ms / 1000 - EPOCH - self._sites.now - AGE <= LOCK_SLACK:
            self._outlasting.add(result.file_id)
        return result.file_id

    async def _erase(self) -> set[int]:
        for version in [each async for each in self._files.versions.list(VAULT)]:
            with suppress(Locked):
                await self._files.versions.erase(version.name, version.version_id)
        return await self._versions(VAULT)
