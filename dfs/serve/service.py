"""The running `dfs serve`: one loop tends the disks and the servers, and another runs the steward."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from typing import Protocol

from twisted.internet.defer import CancelledError, Deferred
from twisted.python.failure import Failure

from dfs.client.concurrency import pause
from dfs.client.errors import DFSError
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import disk_of, machine_of
from dfs.serve import new_member, recover, recover_request, survivors
from dfs.serve.lost_tables import LostTables
from dfs.serve.machine import Machine
from dfs.serve.members import VOTERS
from dfs.serve.peers import Peers
from dfs.serve.servers import Servers
from dfs.serve.steward import Steward, View

QUICK, CALM = 0.1, 2.0  # seconds between rounds while something is under way, and otherwise
SETTLE_TIMEOUT = 30.0
"""Seconds after which a start is announced although disks or members are still being added."""

PEERS_TIMEOUT = 120.0
"""The same for a machine with peers, whose start tells that the next one may be stopped."""

STUCK_AFTER = 15.0
"""Seconds after which the user is told that the steward gets nowhere."""

NOT_YET = "nothing is served yet"
"""How a sentence begins that only asks for patience.  Another one may follow it."""


class IAnnouncer(Protocol):
    """The command's part in a start."""

    async def save_login(self) -> None:
        """Called after each round, because the members may have moved."""

    async def announce(self, steward: Steward, view: View) -> bool:
        """The machine is ready.  Returns False to be called again after the next round.  Raises CommandFailed."""


class Service:
    def __init__(
        self, machine: Machine, servers: Servers, runtime: Runtime, dead_after: float, tell: Callable[[str], None]
    ) -> None:
        self._machine, self._servers, self._runtime, self._tell = machine, servers, runtime, tell
        self._steward = Steward(machine, servers, runtime, dead_after, tell)
        self._lost_tables = LostTables(machine, servers, self._steward, runtime, tell)
        self._is_stopping = False
        self._is_announced = False
        self._trouble = self._outcome = ""  # what was last told of each
        self._begun = self._settled_at = runtime.reactor.seconds()
        self._failing_since: float | None = self._begun

    async def run(
        self,
        signals: Sequence[int],
        is_new: bool,
        must_recover: bool,
        announcer: IAnnouncer,
        peers: Peers | None = None,
    ) -> int:
        """Serve until a signal comes. Raises CommandFailed, LauncherGone."""
        if is_new:
            self._steward.has_joined()
        self._servers.has_members = not must_recover
        failures: list[Failure] = []
        works = [self._keep_stewarding(is_new, must_recover, announcer), *([peers.watch()] if peers else [])]
        loops = [Deferred.fromCoroutine(work).addErrback(failures.append) for work in works]
        try:
            while not signals and not failures and not self._is_retired():
                self._machine.tend()
                if self._servers.has_members:
                    self._steward.sides.tend()
                self._servers.tend()
                await pause(self._runtime.reactor, self._interval() / 4)
        except Exception:
            await self._stop(loops)  # not in a finally, which would run when a killed process is collected
            raise
        # Later failures come from the stop.  So may earlier ones, if the signal went to the servers too.
        failure = failures[0] if failures and not signals else None
        await self._stop(loops)
        if failure is not None and not failure.check(CancelledError):
            failure.raiseException()
        if not signals:
            self._tell("all disks of this machine were removed from the cluster, so `dfs serve` ends")
        return 0

    async def _stop(self, loops: Sequence[Deferred[None]]) -> None:
        self._is_stopping = True  # a request that is cancelled may end as if a server had not answered
        for loop in loops:
            loop.cancel()
        try:
            await self._steward.finish()
            await self._servers.stop()
        finally:
            await self._machine.release()

    def _is_retired(self) -> bool:
        machine = self._machine
        return not machine.notes.disks and all(disk.saved == disk.record for disk in machine.disks)

    def _interval(self) -> float:
        """Quick while something is under way, but not for ever."""
        view, now = self._steward.view, self._runtime.reactor.seconds()
        if view is not None and view.is_settled and self._is_announced:
            self._settled_at = now
            return CALM
        return QUICK if now - self._settled_at < SETTLE_TIMEOUT else CALM

    async def _keep_stewarding(self, is_new: bool, must_recover: bool, announcer: IAnnouncer) -> None:
        machine, servers, steward = self._machine, self._servers, self._steward
        is_growing = bool(machine.new_disks())  # S3 then waits a moment, so that it stores with the new redundancy
        if not machine.unused_twins():
            await machine.memory.write()  # the disks' notes no longer have their former paths
        if must_recover:
            while not steward.sides.tend():
                await machine.tend_once()
            await self._recover(machine.options.base)
        seen: set[str] = set()
        while not self._is_stopping:
            present = {record.name for disk, record in machine.in_use() if disk.is_present}
            if present - seen and (outcome := await new_member.finish(machine, servers, self._runtime, self._tell)):
                self._tell(outcome)  # of a restore that was interrupted; its disk may be mounted late
            seen |= present
            await recover_request.answer(machine, self._runtime, self._recover)
            try:
                await steward.round()
                self._note_trouble("" if steward.view else self._no_leader())
            except DFSError as error:
                self._note_trouble(error.message if steward.status else self._no_leader())
            await self._replace_lost_tables()
            await self._go_on_alone()
            await announcer.save_login()
            if self._is_stopping:
                return
            view = steward.view
            is_ready = view is not None and self._is_ready(view, is_new)
            may_store = not is_growing or (view is not None and not view.is_adding) or self._age() > SETTLE_TIMEOUT
            servers.has_gateway |= is_ready or (may_store and not is_new)
            if view is not None and is_ready and not self._is_announced:
                self._is_announced = await announcer.announce(steward, view)
            await pause(self._runtime.reactor, self._interval())

    async def _recover(self, base: str) -> str:
        """Raises CommandFailed."""
        outcome = await recover.go_on(self._machine, self._servers, self._runtime, self._tell, base)
        self._tell(outcome)
        return outcome

    def _is_ready(self, view: View, is_new: bool) -> bool:
        """With peers the own members must have caught up, and those of replaced disks must have their successors.
        A new cluster stores nothing before it has spread."""
        machine = self._machine
        if machine.has_foreign_peer is not False:  # a load balancer would spread the files over two clusters
            return False
        if machine.options.peers and self._age() < PEERS_TIMEOUT:
            own = {record.member for disk, record in machine.in_use() if not disk.problem}
            if not all(each.alive and each.caught_up for each in view.members.members if each.name in own):
                return False
            replaced = {name for name, known in machine.absent().items() if known.is_replaced}
            if len(machine.options.peers) > 1 and any(disk_of(each.name) in replaced for each in view.members.members):
                return False  # a single pod does not wait, because no other one serves meanwhile
            seated = {machine_of(disk_of(each.name)) for each in view.members.members if each.voter}
            if is_new and not (view.is_settled and len(seated) >= min(VOTERS, len(machine.options.peers))):
                return False
        return view.is_settled or self._age() > SETTLE_TIMEOUT

    async def _replace_lost_tables(self) -> None:
        lost, before = self._lost_tables, self._lost_tables.obstacle
        if self._is_stopping or not await lost.tend():
            return
        self._failing_since = self._settled_at = self._runtime.reactor.seconds()
        self._steward.wait_for_leader()
        if lost.obstacle and lost.obstacle != before and not self._is_stopping:
            self._trouble = self._no_leader()
            self._tell(self._trouble)

    async def _go_on_alone(self) -> None:
        """Where that needs nobody's decision."""
        machine, servers = self._machine, self._servers
        try:
            if outcome := await survivors.resume(machine, self._runtime):
                servers.restart_others()
            elif (member := self._steward.lone_survivor()) and not self._is_stopping:
                self._steward.wait_for_leader()
                outcome = await survivors.go_on_by_itself(machine, servers, self._runtime, member)
        except CommandFailed as failure:
            outcome = f"the cluster cannot go on with one member: {failure.message}"
        if outcome and outcome != self._outcome:
            self._tell(outcome)
        self._outcome = outcome or ("" if self._steward.view else self._outcome)

    def _age(self) -> float:
        return float(self._runtime.reactor.seconds() - self._begun)

    def _note_trouble(self, sentence: str) -> None:
        now, is_patient = self._runtime.reactor.seconds(), self._trouble.startswith(NOT_YET)
        if not sentence:
            if self._trouble:
                self._tell("the cluster answers again")
            self._failing_since, self._trouble = None, ""
        elif self._failing_since is None or (is_patient and sentence.startswith(NOT_YET)):
            self._failing_since = now  # not since the last success: the whole machine may have been paused
        elif now - self._failing_since > STUCK_AFTER and (is_patient or not self._trouble):
            self._trouble = sentence
            self._tell(sentence)

    def _no_leader(self) -> str:
        machine, status = self._machine, self._steward.status
        answering = {each["name"] for each in status["meta"] if each["role"] != "unreachable"} if status else set()
        silent = [disk for disk, record in machine.in_use() if record.member and record.member not in answering]
        full = [disk.path for disk in silent if disk.contents and disk.contents.is_full]
        if full and 2 * (len(answering) + len(full)) > len(machine.notes.members) and not machine.held_back:
            return (
                f"nothing is served, because the metadata cannot be written on a full disk: {', '.join(full)}. "
                "Remove what other programs have stored there, and the service goes on by itself"
            )
        missing = [
            f"{known.path} here"
            if (known := machine.notes.disks.get(disk_of(name)))
            else f"{disk_of(name)} at {address}"
            for name, address in machine.notes.members.items()
            if name not in answering
        ]
        if too_old := dict.fromkeys(machine_of(disk_of(name)) for name in self._steward.too_old):
            where = ", ".join(too_old)
            return f"nothing is served, because dfs is too old on {where}: stop it there, upgrade it, and start it"
        recovery = shlex.join(["dfs", "serve", "--recover", *machine.options.words])
        look = ""
        if any(record.member for _, record in machine.in_use()):
            reading = shlex.join(["dfs", "serve", "--read-only", *machine.options.words])
            look = f"`{reading}` shows the files meanwhile, and changes nothing. "
        for disk, record in machine.in_use():
            if record.recovery and record.recovery.continues is None:
                return (
                    f"nothing is served, because a recovery on {disk.path} was interrupted, and the other members may "
                    f"have gone on since. {look}Bring the members back; or, if they are lost for good, run it again: "
                    f"{recovery}"
                )
        if machine.held_back:
            absent = ", ".join(known.path for known in machine.absent().values()) or "its other disks"
            return (
                "nothing is served, because the cluster has gone on without these disks, and they hold an old state. "
                f"{look}Mount {absent}; or, if that is lost for good, go back to the old state: {recovery}"
            )
        if self._steward.sides.have_parted:
            return (
                "nothing is served, because disks were put back to an older state, and the metadata members cannot go "
                f"on together. {look}Bring missing members back; or go on from the newest state: {recovery}"
            )
        if obstacle := self._lost_tables.obstacle:
            return (
                f"nothing is served, because the tables of all members are damaged and cannot be replaced: "
                f"{obstacle}. To go on, perhaps without the latest changes: {recovery}"
            )
        if left_out := machine.left_out():
            flag = shlex.join(["--metadata", left_out[0]])
            return (
                f"nothing is served, because too few metadata members answer. Missing: {', '.join(missing)}. "
                f"{look}Start with {flag} again; or go on without it: {recovery}"
            )
        if len(missing) == 1 and answering and self._steward.has_pair:
            return f"nothing is served, because {missing[0]} does not answer; the cluster will soon go on without it"
        opening = [
            disk.path
            for disk in silent
            if disk.is_present and disk.record and not self._servers.has_ended(disk.record.member)
        ]
        if opening and not self._is_announced and 2 * (len(answering) + len(opening)) > len(machine.notes.members):
            return (
                f"{NOT_YET}, because the metadata on {', '.join(opening)} is still being opened. "
                "After an upgrade that can take minutes; if it takes longer, check whether a disk hangs"
            )
        if self._lost_tables.is_at_work:
            return f"{NOT_YET}, because damaged tables are being checked or replaced"
        if not missing and status and not any(each["applied"] for each in status["meta"]) and status["term"]:
            return f"nothing is served, because the tables of all members are damaged. Load their backup: {recovery}"
        if not missing:
            return "the metadata members find no leader: check the free space of their disks, and the firewall"
        return (
            f"nothing is served, because too few metadata members answer. Missing: {', '.join(missing)}. "
            f"{look}Bring the members back; or, if they are lost for good, go on without them: {recovery}"
        )
