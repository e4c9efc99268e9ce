"""Garbage collection: orders chunk servers to delete the replicas of deleted files, then removes their records.

dfs.metaserver.healing.collector decides.  In every order the grant is the evidence: it names the file, the log index of
the entry that ended it, and the last generation that it can have, so bytes of another history under the same file id
are never meant.  Nothing but garbage is ever ordered to be deleted.

An upload that began before this leadership and never became a file is *in doubt*.  The tables may have been put back to
before its commit, and no fork evidence may have shown that yet.  Its bytes go to the quarantine first.
"""

from attrs import evolve
from twisted.internet.defer import Deferred, DeferredList
from twisted.python.failure import Failure

from dfs.metaserver.apply.answers import Collected
from dfs.metaserver.apply.commands import CollectGarbage
from dfs.metaserver.healing.collector import ORDER_TIMEOUT, Delete, answer
from dfs.metaserver.leader.jobs import make_job
from dfs.metaserver.leader.leader import Leader
from dfs.protocol.errors import DFSError
from dfs.protocol.messages import JobKind
from dfs.protocol.values import GrantKind, NodeState

MAX_PROPOSALS = 256
"""Commands proposed together: they share entries and syncs of the log."""


async def round(leader: Leader) -> bool:
    """Read the next garbage, order its deletion, and propose to forget what is gone.  Returns whether more is
    waiting."""
    services = leader.services
    collector = leader.garbage
    request = collector.request(services.seconds())
    numbers = services.roster.numbers()
    if request is not None:
        reply = await services.database.read_stale(answer, request)
        if not leader.active:
            return False
        numbers = services.roster.numbers()
        has_all_inventories = bool(numbers) and all(map(leader.inventories.may_delete, numbers))
        collector.receive(reply, services.seconds(), has_all_inventories)

    collector.forget_gone(numbers)
    reachable = set(filter(leader.may_delete, numbers))
    for order in collector.plan(services.seconds(), reachable, held=leader.conversions.writing):
        _order(leader, order)

    # Records stay while a running node cannot be given orders: its inventory may show a copy made just before a crash.
    unreachable_states = {leader.state(number) for number in set(numbers) - reachable}
    keeps_records = bool(unreachable_states & {NodeState.ALIVE, NodeState.SUSPECT})
    if collector.has_missed() or NodeState.ALIVE in unreachable_states:
        await _expect_space(leader)
    collector.keep_records(keeps_records)
    if not collector.busy() or not leader.active or keeps_records:
        return False

    commands = collector.commands(MAX_PROPOSALS, held=leader.repair_planner.files())
    proposals = [Deferred.fromCoroutine(_propose(leader, command)) for command in commands]
    for _, result in await DeferredList(proposals, consumeErrors=True):
        if isinstance(result, Failure):
            result.raiseException()
    return len(proposals) == MAX_PROPOSALS


async def _expect_space(leader: Leader) -> None:
    """Note that space will return if garbage is left that could not be deleted yet.  A writer on full disks then waits
    for it.
    """
    head = await leader.head.read_stale()
    if head is not None and head.garbage:
        leader.returning.expect(leader.services.seconds())


def _order(leader: Leader, order: Delete) -> None:
    grant = leader.grants.sign(GrantKind.DELETE, order.file_id, order.index, order.bound, order.evidence)
    job = make_job(order.job, JobKind.DELETE, order.file_id, order.index, order.bound, grant=grant)
    if not order.was_committed and order.file_id <= leader.last_inherited_id:
        job = evolve(job, is_in_doubt=True)
    leader.jobs.put(order.node, job, leader.services.seconds() + ORDER_TIMEOUT)


async def _propose(leader: Leader, command: CollectGarbage) -> None:
    try:
        finished = (await leader.services.database.propose(command, Collected)).finished
    except DFSError:
        leader.garbage.collected(command.file_id, False)  # a later sweep does what is left
        raise
    leader.garbage.collected(command.file_id, finished)
