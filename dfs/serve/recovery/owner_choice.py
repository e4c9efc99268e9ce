"""`dfs serve --recover --from FOLDER`: the owner ends a fork by naming the state that goes on.

If the folder is of the served branch, that branch stays as it is and gets the files of the others.  Any other folder
becomes the base of a recovery.  Either way the choice is recorded in the tables, where the machines of the other
branches find it, and follow.
"""

import os
from collections.abc import Callable, Sequence

from dfs.client.api import connect
from dfs.client.errors import DFSError
from dfs.client.rebuild.rebuild import Rebuild, Report, Settings
from dfs.client.rebuild.recovery import Verdict
from dfs.client.rebuild.replica_lists import ReplicaLists
from dfs.protocol.lineage import contains
from dfs.protocol.messages import EndForks, Fork, LineageReport, NodeInfo
from dfs.protocol.messages.forks import MAX_FORKS
from dfs.protocol.values import LOST, NodeState
from dfs.raft.survivor import epoch_of
from dfs.runtime.concurrency import gather, pause
from dfs.runtime.disk_names import METADATA
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import Runtime
from dfs.serve.disk import HANGS_AFTER, Disk
from dfs.serve.forks import fork_evidence, leaders, local_branches
from dfs.serve.forks.branch_search import ask_widely
from dfs.serve.machine import Machine
from dfs.serve.plan import host_of
from dfs.serve.recovery import new_member, restore, survivors
from dfs.serve.recovery.drafts import Bases
from dfs.serve.recovery.restore import REQUEST_TIMEOUT
from dfs.serve.recovery.survivors import POLL_INTERVAL
from dfs.serve.servers import Servers

LEADER_TIMEOUT = 20.0  # seconds for the served branch to elect its leader
ASK_INTERVAL = 0.5


async def choose(machine: Machine, servers: Servers, runtime: Runtime, log: Callable[[str], None], path: str) -> str:
    """End a fork by going on from the metadata at this real path, which the owner has named with --from.  Returns what
    to report to the owner.  Raises CommandFailed.
    """
    disk, name = await _folder_at(machine, runtime, path)
    record = disk.record
    if name == METADATA and record and (machine.is_on_our_branch(record) or not record.member):
        servers.has_members = True
        served = await _our_leader(machine, servers, runtime)
        own = disk.member_lineage
        if served is not None and (own is None or contains(served.lineage, own.committed)):
            return await _keep_served(machine, runtime, log, served)

    foreign = await _recovered_branches(machine, runtime)
    async with survivors.members_stopped(servers, runtime):
        await _check_usable(machine, runtime, disk, name, path)
        given_up = (*foreign, *fork_evidence.of_all_folders(machine))[:MAX_FORKS]
        bases = Bases([new_member.base_at(disk, name)], ending=EndForks(given_up, overruled=machine.config.epoch))
        await new_member.make(machine, runtime, log, bases, None)

    servers.restart_others()
    return await new_member.finish(machine, servers, runtime, log)


async def _folder_at(machine: Machine, runtime: Runtime, path: str) -> tuple[Disk, str]:
    """Find the disk and the name of the metadata folder that --from means.  If that is on a clone of a disk in use,
    wait until the clone has taken its place.
    """
    named = {each.contents.path: each for each in machine.disks if each.contents and each.contents.record}
    root, name = (path, "") if path in named else os.path.split(path)
    disk = named.get(root)
    if disk is None or disk.contents is None or name not in ("", METADATA, *disk.contents.set_aside):
        hint = "name a folder that `dfs status` shows"
        raise CommandFailed(f"{path} is no metadata on a disk that `dfs serve` was started with", hint, 2)
    if not name and disk.contents.set_aside:
        folders = " or ".join(f"{root}/{each}" for each in (METADATA, *disk.contents.set_aside))
        raise CommandFailed(f"{path} holds several states", f"name one of them: {folders}", 2)
    if name == METADATA and disk.contents.set_aside and not disk.contents.has_metadata:
        folders = " or ".join(f"{root}/{each}" for each in disk.contents.set_aside)
        hint = f"name a folder that `dfs status` shows now; what was set aside there is in {folders}"
        raise CommandFailed(f"{path} holds no metadata any more", hint, 3)

    machine.chosen = path
    end = runtime.reactor.seconds() + HANGS_AFTER
    while not disk.is_present and runtime.reactor.seconds() < end:
        await pause(runtime.reactor, POLL_INTERVAL)
    if not disk.is_present:
        trouble = machine.trouble(disk)
        raise CommandFailed(trouble.message(root) if trouble else f"{root} is not served", "nothing was changed", 2)
    return disk, name or METADATA


async def _check_usable(machine: Machine, runtime: Runtime, disk: Disk, name: str, path: str) -> None:
    """Check that a recovery can read the metadata folder that --from names.  The members must be stopped.  Raises
    CommandFailed.
    """
    _, errors = await survivors.find(machine, runtime)
    seen = disk.contents
    if not disk.is_present or seen is None or name not in (*disk.lineages, *seen.set_aside, METADATA):
        raise CommandFailed(f"{path} has gone just now", "mount it, then run this command again")
    if name == METADATA and not seen.has_metadata:
        hint = "name a folder that `dfs status` shows, or leave out --from"
        raise CommandFailed(f"{path} has no metadata to go on from", hint, 3)
    if name == METADATA and disk.path in errors:
        raise CommandFailed(survivors.unusable({disk.path: errors[disk.path]})[0], "nothing was changed", 3)


async def _our_leader(machine: Machine, servers: Servers, runtime: Runtime) -> LineageReport | None:
    """Wait for the leader of the branch that this machine follows, and return its report.  None if it elects none."""
    end = runtime.reactor.seconds() + LEADER_TIMEOUT
    while runtime.reactor.seconds() < end and len(servers.held_back) < len(machine.config.members):
        reports = await ask_widely(machine, runtime)
        decision = leaders.decide(local_branches.observe(machine, reports, is_overdue=False))
        if decision.leader is not None and epoch_of(decision.leader.term) == machine.config.epoch:
            machine.avoid(machine.avoided | decision.foreign)  # or a foreign leader might get this choice
            return decision.leader
        await pause(runtime.reactor, ASK_INTERVAL)
    return None


async def _recovered_branches(machine: Machine, runtime: Runtime) -> list[Fork]:
    """Return a fork for each branch of another epoch that has a leader.  The owner's choice gives these up too."""
    reports = await ask_widely(machine, runtime)
    return [
        Fork(report.lineage.tail(), report.node, has_member=True)
        for report in reports.values()
        if report.is_leader and epoch_of(report.term) != machine.config.epoch
    ]


# ---- the served branch stays


async def _keep_served(machine: Machine, runtime: Runtime, log: Callable[[str], None], served: LineageReport) -> str:
    """Add the files that only the other branches have, and end the forks."""
    meta = tuple(machine.unless_avoided(member.address) for member in served.members)
    try:
        async with connect(meta, runtime=runtime, login=machine.login) as client:
            await fork_evidence.report_to_own_leader(machine, client, served)
            if not (await client.monitor.lineage()).open_forks:
                return "the cluster serves that state already, and no fork is open"
            nodes = await client.operator.nodes()

        addresses = await _chunk_servers_to_ask(machine, runtime, nodes)
        living = {node.address for node in nodes if node.state is not NodeState.DEAD}
        settings = Settings(
            machine.key,
            meta,
            addresses,
            dry_run=False,
            allow_missing=True,
            patience=REQUEST_TIMEOUT,
            may_find_none=True,
            awaited=living,  # erasing goes on afterwards, so a disk must answer unless it is dead
        )
        report = await Rebuild(runtime, settings, restore.findings_logger(log), log).run()
    except DFSError as error:
        hint = "run this again; if a disk is away, first mount it, or serve without --recover until it counts as dead"
        raise CommandFailed(f"the fork is still open: {error.message}", hint) from error
    return _outcome(machine, report, nodes)


async def _chunk_servers_to_ask(machine: Machine, runtime: Runtime, nodes: Sequence[NodeInfo]) -> tuple[str, ...]:
    """Return the addresses of the chunk servers that may hold files of the other branches.  Those of a machine that
    follows another branch count as dead here, but they answer.
    """
    here = {record.name for disk, record in machine.in_use() if disk.is_present and not disk.problem}
    others = [node for node in nodes if node.name not in here]
    living = [node.address for node in others if node.state is not NodeState.DEAD]
    dead = [node for node in others if node.state is NodeState.DEAD and host_of(node.address) != machine.host]

    probe = ReplicaLists(runtime, machine.key, REQUEST_TIMEOUT)
    answers = await gather(runtime.reactor, (probe.answers(node.name, node.address) for node in dead))
    await probe.close()
    answering = [node.address for node, answer in zip(dead, answers, strict=True) if answer]
    return tuple(dict.fromkeys((*new_member.cluster_of(machine).chunk_servers, *living, *answering)))


def _outcome(machine: Machine, report: Report, nodes: Sequence[NodeInfo]) -> str:
    silent = {node.name for node in nodes} - {*report.servers}
    not_asked = [*report.absent, *sorted(map(machine.path_of, silent)), *machine.paths_awaiting_rename()]
    added = report.verdicts[Verdict.RECOVERED]
    apart = report.verdicts[Verdict.LOST_AND_FOUND]
    return (
        f"the cluster keeps the state that it serves, and the fork has ended. Files of the other side that were added: "
        f"{added} under their names, and {apart} under {LOST}/. Its other changes are left out: renames, deletes, "
        f"empty files, users and keys, locks, snapshots and settings. What is still in the trash from before the two "
        f"sides parted stays there until `dfs trash empty`, because the other side may have restored it. "
        f"{restore.not_asked(not_asked)}"
    ).strip()
