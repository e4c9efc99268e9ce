"""Raises the alarms about healing and about the machines.

They cover chunks with a single copy and no place for another, stuck drains, servers that do not reach one another,
replaced folders, folders that `dfs serve` cannot use, half moved buckets, lack of memory, split brain, targets of
notifications that fail, and rights that keep a former meaning.
"""

from collections.abc import Callable
from functools import partial

from dfs.metaserver.background import failing_targets
from dfs.metaserver.background.unclear_rights import (
    loose_public_rules,
    open_histories,
    unnamed_keys,
    weak_denials,
    wide_rules,
)
from dfs.metaserver.leader.leader import Leader
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages import ProblemKind, ReportDisks
from dfs.protocol.values import NodeState

REPORT_LIFETIME = 60.0  # seconds for which a report of `dfs serve` counts; an idle one reports seldom


async def round(leader: Leader) -> bool:
    for kind, find in FINDERS.items():
        leader.services.alarms.replace(kind, find(leader))
    rules = wide_rules(leader.services.machine.accounts)
    leader.services.alarms.replace(ProblemKind.WIDE_RULE, rules, dict.fromkeys(rules, ""))  # they may name any folder
    keys = unnamed_keys(leader.services.machine.accounts)
    leader.services.alarms.replace(ProblemKind.UNNAMED_KEY, keys, dict.fromkeys(keys, ""))  # no user learns the name
    histories = open_histories(leader.services.machine.accounts) if leader.feature_level.has(LEVEL_11) else {}
    leader.services.alarms.replace(ProblemKind.OPEN_HISTORY, histories, dict.fromkeys(histories, ""))
    sources = await leader.half_moved.read_stale()
    if leader.active:
        moves = {name: f"the bucket {name[:-1]} is half moved from {url}" for name, url in sources.items()}
        leader.services.alarms.replace(ProblemKind.HALF_MOVED, moves)
        await failing_targets.watch(leader)
    return False


def _singles(leader: Leader) -> dict[str, str]:
    """The alarm for chunks that have a single copy and no server for another, once repair is idle."""
    debt = leader.repair_planner.debt()
    work = leader.repair_planner.work()
    if not debt.single or not work.unplaceable or work.backlog or work.copying:
        return {}
    if leader.services.roster.away():  # the server for another copy is expected back
        return {}
    return {"": f"chunks with a single copy and no server for another: {debt.single} ({work.reason})"}


def _drains(leader: Leader) -> dict[str, str]:
    """The alarms for drains that are stuck only because their remaining chunks have no place."""
    planner = leader.repair_planner
    found = {}
    work = planner.work()
    if not work.unplaceable or work.backlog or work.copying:
        return {}
    for number in planner.drains.numbers():
        left = planner.drains.left(number)
        if left is not None and left.chunks and leader.state(number) is NodeState.DRAINING:
            name = leader.services.roster.name(number)
            found[name] = f"the drain of {name} is stuck, because the rest of its data has no place: {work.reason}"
    return found


def _links(leader: Leader) -> dict[str, str]:
    name = leader.services.roster.name
    found = {}
    for source, target in leader.repair_planner.links.reported(leader.services.seconds(), leader.liveness.heard_last):
        found[f"{name(source)} to {name(target)}"] = (
            f"{name(source)} cannot reach {name(target)}, although both are running, so copies use other servers"
        )
    return found


def _folders(leader: Leader) -> dict[str, str]:
    """The alarms for servers that came back with another data folder.  The former one may lie on a disk that is not
    mounted.
    """
    found = {}
    for number, record in leader.services.roster.replaced():
        found[f"{record.name}/{number}"] = (
            f"{record.name} was started with another folder (chunks in the old one: {record.chunks})"
        )
    return found


def _reports(leader: Leader) -> list[ReportDisks]:
    since = leader.services.seconds() - REPORT_LIFETIME
    leader.machine_reports = {host: heard for host, heard in leader.machine_reports.items() if heard[0] > since}
    return [report for _, report in leader.machine_reports.values()]


def _shortages(leader: Leader) -> dict[str, str]:
    return {report.host: report.shortage for report in _reports(leader) if report.shortage}


def _lost_addresses(leader: Leader) -> dict[str, str]:
    hosts = (report.host for report in _reports(leader) if report.lacks_address)
    return {host: f"the machine that advertises {host} does not have that address now" for host in hosts}


def _split_brains(leader: Leader) -> dict[str, str]:
    return {
        report.stray: f"{report.stray} runs a separate copy of this cluster, without the disks of {report.host}"
        for report in _reports(leader)
        if report.stray
    }


def _unused(leader: Leader, is_set_aside: bool = False, is_exposed: bool = False) -> dict[str, str]:
    reported = ((report.host, each) for report in _reports(leader) for each in report.unused)
    wanted = (pair for pair in reported if (pair[1].is_set_aside, pair[1].is_exposed) == (is_set_aside, is_exposed))
    return {f"{host}:{each.path}": each.sentence for host, each in wanted}


def _unsafe(leader: Leader) -> dict[str, str]:
    return {f"{report.host}:{each.path}": each.sentence for report in _reports(leader) for each in report.unsafe}


def _failed_starts(leader: Leader, is_read_only: bool) -> dict[str, str]:
    reported = (each for report in _reports(leader) for each in report.failed)
    return {each.server: each.sentence for each in reported if each.is_read_only == is_read_only}


FINDERS: dict[ProblemKind, Callable[[Leader], dict[str, str]]] = {
    ProblemKind.HEALING: _singles,
    ProblemKind.DRAIN: _drains,
    ProblemKind.BROKEN_LINK: _links,
    ProblemKind.REPLACED_FOLDER: _folders,
    ProblemKind.UNUSED_FOLDER: _unused,
    ProblemKind.METADATA_SET_ASIDE: partial(_unused, is_set_aside=True),
    ProblemKind.EXPOSED_FOLDER: partial(_unused, is_exposed=True),
    ProblemKind.UNSAFE_FOLDER: _unsafe,
    ProblemKind.FAILED_START: partial(_failed_starts, is_read_only=False),
    ProblemKind.READ_ONLY_MOUNT: partial(_failed_starts, is_read_only=True),
    ProblemKind.MEMORY: _shortages,
    ProblemKind.LOST_ADDRESS: _lost_addresses,
    ProblemKind.SPLIT_BRAIN: _split_brains,
    ProblemKind.WEAK_DENY: lambda leader: weak_denials(leader.services.machine.bucket_denials),
    ProblemKind.LOOSE_PUBLIC: lambda leader: loose_public_rules(leader.services.machine.bucket_denials),
}
"""For each kind of alarm, the function that returns its messages by subject."""

ALARMS = (
    *FINDERS,
    *failing_targets.ALARMS,
    ProblemKind.WIDE_RULE,
    ProblemKind.UNNAMED_KEY,
    ProblemKind.OPEN_HISTORY,
    ProblemKind.HALF_MOVED,
)
