"""Handles the request that tells how safe the files are, and the reports of `dfs serve` on its disks."""

from collections.abc import Callable, Mapping

from attrs import evolve

from dfs.disk.probe import DiskState
from dfs.metaserver.apply.commands import LabelDisks
from dfs.metaserver.leader import census
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.placement.racks import site_of
from dfs.metaserver.services import Services
from dfs.metaserver.tables import conversions, queries
from dfs.metaserver.tables.census import FailureDomains
from dfs.protocol import messages as m
from dfs.protocol.redundancy import DEFAULT_COPIES
from dfs.protocol.values import NodeState
from dfs.raft.survivor import EPOCH
from dfs.runtime.disk_names import is_witness


class SafetyRequests:
    """
    Handles the request for the files' safety, and machines' reports on their disks.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._database = services.database
        self._leading = leading

    async def safety(self, request: m.GetSafety) -> m.Safety:
        leader = self._leading()
        asked = self._services.seconds()
        policy = (await self._database.read_stale(conversions.policy_of, "")).policy
        labels = await self._database.read_stale(queries.labels)
        await _count(leader, labels, request.recount, asked + census.RECOUNT_TIMEOUT)
        if request.recount and leader.census.is_older_than(asked):  # the count that was waited for may be outdated
            await _count(leader, labels, True, asked + census.RECOUNT_TIMEOUT)
        scheme = policy.scheme if policy else None
        copies = request.replication or (scheme.written_copies if scheme else DEFAULT_COPIES)
        counted = leader.census.result(_places(leader, labels))
        return m.Safety(scheme, leader.write_quorum(copies), counted, self._services.config.lowers_quorum)

    async def report_disks(self, report: m.ReportDisks) -> m.Done:
        """Record a machine's report on its disks.  Only labels that are new become a command."""
        leader = self._leading()
        roster = self._services.roster
        entries = (roster.entry(number) for number in roster.numbers())
        own = {entry.record.name for entry in entries if entry is not None and entry.record.machine == report.host}
        _, former = leader.machine_reports.get(report.host, (0.0, None))
        is_known = bool(own) or any(is_witness(label.name) for label in (*report.present, *report.absent))
        if is_known or report.failed or (former and former.failed):  # a server that never started is not in the roster
            leader.machine_reports[report.host] = self._services.seconds(), report
        _give_up_missing(leader, report)
        known = await self._database.read_stale(queries.labels)
        new = [label for label in report.present if label != known.get(label.name)]
        new += [label for label in report.absent if label.name not in known]
        command = LabelDisks(tuple(label for label in new if label.name in own)[: m.MAX_LABELS])
        if command.labels:
            await self._database.propose(command, m.Done)
        # A start asks for the health next, and the next round of an idle leader is far off.
        if _troubles(report) != _troubles(former or m.ReportDisks(report.host, (), (), ())):
            await leader.run(PeriodicJob.WARNINGS)
        return m.Done()


def _troubles(report: m.ReportDisks) -> tuple[object, ...]:
    """The parts of a machine's report that raise alarms."""
    return report.unused, report.unsafe, report.shortage, report.stray, report.failed, report.lacks_address


def _give_up_missing(leader: Leader, report: m.ReportDisks) -> None:
    """After a recovery, expire the timeout of the disks that a machine no longer has.  The recovery has decided that
    they are lost, so its first leader does not wait for them again.
    """
    if leader.term < EPOCH or leader.term % EPOCH > 1 or len(report.present) == m.MAX_LABELS:
        return
    roster = leader.services.roster
    present = {label.name for label in report.present}
    for number in roster.numbers():
        entry = roster.entry(number)
        if entry and entry.heard is None and entry.record.machine == report.host and entry.record.name not in present:
            leader.liveness.give_up(number, leader.services.seconds())
            leader.wake(PeriodicJob.FAILURE_DETECTOR)


async def _count(leader: Leader, labels: Mapping[str, m.DiskLabel], recount: bool, until: float) -> None:
    """Begin a census if one is due.  Wait for its first step, and with ``recount`` for its end if that comes in
    time."""
    if await leader.census.begin_if_due(_places(leader, labels), recount):
        await leader.run(PeriodicJob.CENSUS)
    if recount:
        leader.wake(PeriodicJob.CENSUS)
        await leader.census.wait(until)
        leader.check()


def _places(leader: Leader, labels: Mapping[str, m.DiskLabel]) -> dict[int, FailureDomains]:
    """The failure domains (drive, machine, site) of each chunk server that is not lost.  Servers of one machine that
    have not reported their drive may share one.
    """
    roster = leader.services.roster
    now = leader.services.seconds()
    places = {}
    for number in roster.numbers():
        entry = roster.entry(number)
        heard = leader.liveness.state(number, now)
        if entry is not None and heard is not NodeState.DEAD and entry.disk_state is not DiskState.FAILED:
            machine = entry.record.machine
            drive = m.drive_of(labels.get(entry.record.name), entry.disk)
            has_spoken = heard is NodeState.ALIVE and entry.heard is not None
            is_sure = has_spoken and leader.state(number) is not NodeState.MAINTENANCE
            places[number] = FailureDomains((machine, drive), machine, is_sure, site_of(entry.record.rack))

    if len({place.site for place in places.values()}) > 1:
        return places
    return {number: evolve(place, site=None) for number, place in places.items()}
