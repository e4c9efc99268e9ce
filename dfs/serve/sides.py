"""Decides which side of the cluster this machine follows, and which of its members may start.

The sides are found on the disks, whose notes stay as they are while they have a member of another side, and by asking
the addresses at which another leader may answer.  The rules are in :mod:`dfs.serve.precedence`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import combinations
from operator import itemgetter
from typing import Any

from attrs import evolve

from dfs.client.admin.status import ask
from dfs.client.api import Client
from dfs.client.concurrency import gather
from dfs.client.errors import DFSError
from dfs.metaserver.lineage_file import MemberLineage
from dfs.protocol.errors import UnknownRequest
from dfs.protocol.limits import MAX_META_MEMBERS
from dfs.protocol.lineage import contains, have_parted
from dfs.protocol.messages import GetLineage, LineageReport
from dfs.raft.survivor import epoch_of
from dfs.runtime.interfaces import Runtime
from dfs.serve.disk import Disk
from dfs.serve.machine import Machine
from dfs.serve.precedence import Side, held_back, is_ahead, is_behind, lacks, yields
from dfs.serve.record import DiskRecord
from dfs.serve.servers import Servers

ASK_INTERVAL = 2.0  # seconds, while no leader is seen and no other side either
RIVALS_LAST = 86400.0  # seconds under our own leader, for which an address of another side is asked
RIVALS_FRESH = 60.0  # seconds for which it is asked in every round; later that is the time between two questions


class Sides:
    """:ivar served: what our leader said in the latest round.  None without one, or if it is too old to say it.
    :ivar have_parted: two members cannot go on together, as of the last time that all were asked.
    :param dead_after: seconds for which a side may be without a leader, or wait for further disks.
    """

    def __init__(self, machine: Machine, servers: Servers, runtime: Runtime, dead_after: float) -> None:
        self.served: LineageReport | None = None
        self.have_parted = False
        self._machine, self._servers, self._runtime, self._dead_after = machine, servers, runtime, dead_after
        self._led_at = self._asked_at = self._now()
        self._behind: dict[str, MemberLineage] = {}  # members that were started although they are
        self._found_at: dict[str, float] = {}  # members of other sides
        self._listed_at: dict[str, float] = {}  # addresses of members on other machines

    def _now(self) -> float:
        return float(self._runtime.reactor.seconds())

    # ---- on this machine

    def tend(self) -> bool:
        """Call it before servers are started.  Returns False while it waits for logs to be read."""
        machine = self._machine
        if not self._read_other_sides():
            return False
        if not machine.is_led:
            self._follow_best(local_side(machine, machine.notes.epoch), self._other_local_sides())
        return self._clear_members()

    def _read_other_sides(self) -> bool:
        """With several sides, the file alone is not exact enough.  Only the log of a stopped member can be read."""
        members, machine = _members(self._machine), self._machine
        if all(machine.is_of_our_side(record) for _, record in members):
            return True
        stopped = [(disk, record) for disk, record in members if self._servers.has_ended(record.member)]
        machine.cleared &= {record.member for _, record in members if machine.is_of_our_side(record)}
        unread = [disk for disk, record in stopped if record.member not in machine.cleared and not disk.read_log()]
        return not unread

    def _other_local_sides(self) -> list[Side]:
        machine = self._machine
        others = [(disk, record) for disk, record in _members(machine) if not machine.is_of_our_side(record)]
        if not all(disk.is_log_read for disk, _ in others):
            return []
        epochs = {record.member_epoch for _, record in others if record.notes.epoch == record.member_epoch}
        return [local_side(machine, epoch) for epoch in sorted(epochs)]

    def _follow_best(self, ours: Side, others: Iterable[Side]) -> Side:
        machine, best = self._machine, ours
        for theirs in others:
            best = theirs if yields(best, theirs, machine.memory.epoch) else best
        if best is not ours and (best.epoch, {*best.members}) != (machine.notes.epoch, {*machine.notes.members}):
            machine.follow(best.epoch, best.members)
            self._led_at, self.served = self._now(), None
        return best

    def _clear_members(self) -> bool:
        """Let the members start, but for those that were put back to an older state and could make it the present."""
        machine = self._machine
        members = [each for each in _members(machine) if machine.is_of_our_side(each[1])]
        machine.cleared &= {record.member for _, record in members}
        still_behind = {name for name in machine.cleared if not (machine.is_led or self._servers.is_removed(name))}
        self._behind = {name: own for name, own in self._behind.items() if name in still_behind}
        waiting = [(disk, record.member) for disk, record in members if record.member not in machine.cleared]
        known = [disk.member_lineage for disk, _ in members if disk.member_lineage is not None] if waiting else []
        behind, unread = {}, set()
        for disk, name in sorted(waiting, key=lambda each: each[1] not in machine.notes.members):
            if (own := disk.member_lineage) is not None and is_behind(own, machine.memory.position, known):
                if disk.read_log():
                    behind[name] = own
                else:
                    unread.add(name)
        machine.held_back = held_back(behind, self._behind)
        for disk, name in waiting:
            if name not in machine.held_back | unread and disk.record and disk.record.recovery is None:
                machine.cleared.add(name)
                self._behind |= {name: behind[name]} if name in behind else {}
        for disk, record in members:
            disk.is_log_read &= self._servers.has_ended(record.member)
        return not unread

    def may_drop(self, disk: Disk, record: DiskRecord) -> bool:
        """Whether a member that our leader does not list may be set aside.  One of another side has to be compared
        first.  If it is ahead, the other disks of its side get a moment to be mounted."""
        if self._machine.is_of_our_side(record):
            return True
        names = [each.member for _, each in _members(self._machine)]
        self._found_at = {name: self._found_at.get(name, self._now()) for name in names}
        if not disk.is_log_read and disk.is_present and not disk.problem:
            return False
        served = MemberLineage(self.served.lineage, self.served.lineage) if self.served else None
        is_due = self._now() - self._found_at.get(record.member, 0.0) > self._dead_after
        return is_due or not is_ahead(disk.member_lineage, served)

    # ---- with the members that answer

    async def meet(self, client: Client, status: dict[str, Any]) -> bool:
        """Follow another side if that takes precedence.  Returns whether the status is of the side that is followed.

        Raises DFSError."""
        machine, epoch, now = self._machine, self._machine.notes.epoch, self._now()
        followed, leader, report = machine.recoveries_followed, status["leader"], None
        is_ours = epoch_of(status["term"]) == epoch
        if is_ours and leader:
            with suppress(UnknownRequest):
                report = await client.monitor.lineage()
        reports = [report] if report else []
        machine.add_rivals(report.rivals if report else ())
        is_due = not leader and now - self._asked_at >= ASK_INTERVAL
        is_due |= any(now - at < RIVALS_FRESH for at in machine.rivals.values())
        elsewhere = self._recent_members() if report else []
        if machine.rivals or elsewhere or machine.options.hints:  # a machine that was put back may not know this one
            is_due |= now - self._asked_at >= RIVALS_FRESH
        if not is_ours:  # the notes may be too old to have the address at which that side answered
            elsewhere = [each["address"] for each in status["meta"] if each["address"]]
        if is_due or not is_ours or (report and not self._is_as_known(report, leader)):
            self._asked_at = now
            reports += await self._ask_all(status, elsewhere)
        if followed != machine.recoveries_followed:
            return False
        self.served = self._choose(reports, is_too_old=bool(is_ours and leader and report is None))
        is_ours &= followed == machine.recoveries_followed
        machine.is_led = self.served is not None or bool(is_ours and leader and report is None)
        if machine.is_led:
            self._led_at = now
            recent = ((address, at) for address, at in machine.rivals.items() if now - at < RIVALS_LAST)
            machine.rivals = {address: at for address, at in recent if address not in machine.own_side}
        return is_ours and (report is None or (self.served is not None and leader == report.node == self.served.node))

    def _recent_members(self) -> list[str]:
        """The addresses of the members on other machines, also of those that were replaced lately."""
        machine, now = self._machine, self._now()
        members = machine.notes.members.items()
        self._listed_at |= {address: now for name, address in members if not machine.is_local(name)}
        recent = sorted((each for each in self._listed_at.items() if now - each[1] < RIVALS_LAST), key=itemgetter(1))
        self._listed_at = dict(recent[-2 * MAX_META_MEMBERS :])
        return list(self._listed_at)

    def _is_as_known(self, report: LineageReport, leader: str) -> bool:
        """Otherwise it may be a member that was put back, and leads a side of its own under the same epoch."""
        machine = self._machine
        is_alike = report.node == leader and {each.name for each in report.members} == machine.notes.members.keys()
        return is_alike and not report.parted and not lacks(report.lineage, machine.memory.position)

    async def _ask_all(self, status: dict[str, Any], further: Iterable[str]) -> list[LineageReport]:
        """Each member that is asked learns where our members are, so that its machine comes to the same result."""
        machine, login = self._machine, self._machine.login
        request = GetLineage(False, tuple(machine.notes.members.values())[:MAX_META_MEMBERS])
        too_old = []

        async def one(address: str) -> LineageReport | None:
            try:
                return await ask(self._runtime, address, request, LineageReport, login)
            except DFSError as error:
                too_old.extend([address] if isinstance(error, UnknownRequest) else [])
                return None

        addresses = dict.fromkeys((*machine.addresses, *machine.rivals, *further))
        reports = [each for each in await gather(self._runtime.reactor, map(one, addresses)) if each is not None]
        members = [each.lineage for each in reports if each.node in machine.notes.members]
        self.have_parted = any(have_parted(*pair) for pair in combinations(members, 2))
        epoch = epoch_of(status["term"])
        if too_old and epoch > machine.notes.epoch and all(epoch_of(each.term) != epoch for each in reports):
            machine.follow(epoch, {each["name"]: each["address"] for each in status["meta"] if each["address"]})
        return reports

    def _choose(self, reports: list[LineageReport], is_too_old: bool) -> LineageReport | None:
        """Returns the report of the leader that this machine follows now.

        :param is_too_old: our side has a leader that cannot tell its lineage.
        """
        machine = self._machine
        epoch, leaders = machine.notes.epoch, [(each, side_of(each)) for each in _leaders(reports)]
        for each in reports:
            has_parted = any(have_parted(each.lineage, leader.lineage) for leader, _ in leaders)
            is_foreign = has_parted or (each.term and epoch_of(each.term) != epoch)  # its leader is one of its members
            machine.add_rivals([*each.rivals, *(member.address for member in each.members if is_foreign)])
        kin = [(each, side) for each, side in leaders if side.epoch == epoch]
        ours = next((side for each, side in kin if not lacks(each.lineage, machine.memory.position)), None)
        ours = ours or self._leaderless(reports, [each for each, _ in kin], is_too_old)
        others = [side for _, side in leaders if side is not ours]
        if ours.led_ms is not None:
            others += [side for side in self._other_local_sides() if all(side.epoch != each.epoch for each in others)]
        best = self._follow_best(ours, others)
        leader = next((each for each, side in leaders if side is best), None)
        if leader is not None:
            parted = {*leader.parted, *(each.node for each in reports if have_parted(each.lineage, leader.lineage))}
            own = {record.member for _, record in _members(self._machine) if machine.is_of_our_side(record)}
            self._servers.dismissed |= (parted & own) - {leader.node}
            if parted & own and leader.node not in machine.notes.members:  # no member that we know would lead us to it
                machine.follow(best.epoch, best.members)
        return leader

    def _leaderless(self, reports: list[LineageReport], strays: list[LineageReport], is_too_old: bool) -> Side:
        """Our side.  It is able while a majority that may elect a leader is here or answers, but not for ever.

        :param strays: leaders of our epoch that lack what this machine has served.
        """
        side = local_side(self._machine, self._machine.notes.epoch)
        if is_too_old:
            return evolve(side, is_able=True, led_ms=0)
        answering = {
            each.node for each in reports
            if epoch_of(each.term) == side.epoch and all(have_parted(each.lineage, stray.lineage) for stray in strays)
        }  # fmt: skip
        is_majority = 2 * len(answering.intersection(side.members)) > len(side.members)
        is_able = is_majority or (side.is_able and not strays)
        return evolve(side, is_able=is_able and self._now() - self._led_at <= self._dead_after)

    async def remember(self, at_once: bool = False) -> None:
        """Keep the served position in the machine's memory, unless that knows of changes which nobody was told of."""
        machine, served, known = self._machine, self.served, self._machine.memory.position
        if served is not None and served.lineage.has_runs and epoch_of(served.term) == machine.notes.epoch:
            if contains(served.lineage, known) or any(fork.covers(known) for fork in served.forks):
                await machine.remember(machine.notes.epoch, served.lineage)
        if at_once:
            await machine.memory.write()


def _members(machine: Machine) -> list[tuple[Disk, DiskRecord]]:
    return [(disk, record) for disk, record in machine.in_use() if record.member and disk.saved]


def local_side(machine: Machine, epoch: int) -> Side:
    is_ours = epoch == machine.notes.epoch
    own = [
        (disk, record) for disk, record in _members(machine)
        if (machine.is_of_our_side(record) if is_ours else record.member_epoch == epoch)
    ]  # fmt: skip
    notes = machine.notes if is_ours else max((record.notes for _, record in own), key=lambda each: each.revision)
    lineages = [disk.member_lineage for disk, _ in own if disk.member_lineage is not None]
    if machine.memory.epoch == epoch:
        lineages.append(MemberLineage(machine.memory.position, machine.memory.position))
    there = {record.member for disk, record in own if disk.is_present and record.recovery is None}
    is_able = 2 * len(there.intersection(notes.members)) > len(notes.members)
    best = max(lineages, key=lambda each: (each.committed.changes, each.logged.changes), default=None)
    return Side(epoch, notes.members, best, is_able)


def _leaders(reports: list[LineageReport]) -> Iterator[LineageReport]:
    """One for each side.  A leader that was deposed may not know it yet."""
    found: list[LineageReport] = []
    for report in sorted((each for each in reports if each.led_ms is not None), key=lambda each: -each.term):
        epoch = epoch_of(report.term)
        if all(epoch_of(each.term) != epoch or have_parted(each.lineage, report.lineage) for each in found):
            found.append(report)
            yield report


def side_of(leader: LineageReport) -> Side:
    members, lineage = {each.name: each.address for each in leader.members}, leader.lineage
    known = MemberLineage(lineage, lineage)
    return Side(epoch_of(leader.term), members, known, True, leader.led_ms, leader.term, leader.overruled)
