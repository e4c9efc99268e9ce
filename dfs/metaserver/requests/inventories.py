"""Compares the inventories that chunk servers send with the tables, and corrects the records (anti-entropy).

A replica that is missing is taken off the record only under the very number that was recorded; one that is held and
unknown is counted and left alone.  A node sends digests of ranges first, and lists only the ranges that differ from the
record.  Whose turn it is, and what an incomplete inventory forbids, is in dfs.metaserver.leader.inventories.
"""

from collections.abc import Callable, Sequence
from itertools import pairwise

from twisted.internet.task import deferLater

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import RemoveReplicas
from dfs.metaserver.healing.inventory_diff import compare
from dfs.metaserver.healing.stale import Stale
from dfs.metaserver.leader.inventories import FIRST_PLACE, Turn
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.services import Services
from dfs.protocol.errors import Forbidden
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.limits import MAX_COMMITS
from dfs.protocol.messages import (
    AddReplicas,
    CompareInventory,
    Inventory,
    InventoryDiffers,
    InventoryTaken,
    ProblemKind,
    RangeDigest,
)

MAX_RANGE = 8192  # replicas in a range that is compared; a longer one is listed
LARGE_RANGE = 512  # replicas in a range that takes the tables' thread long enough to delay clients
RANGE_PAUSE = 0.25  # seconds after such a range, while the tables have other work
MAX_REST_SECONDS = 18.0  # seconds to which rests may stretch a request, because the node waits for 30
MIN_SUMMED = 4096  # replicas in a run of ranges that is compared by sums; that reads about a thousand


def _count(ranges: Sequence[RangeDigest]) -> int:
    return sum(each.count for each in ranges)


class InventoryRequests:
    """
    Compares the inventories of chunk servers with the tables.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._database = services.database
        self._leading = leading

    async def compare(self, peer: PeerInfo, request: CompareInventory) -> InventoryDiffers:
        """Compare a node's digests of ranges with the tables, and answer which ranges it has to list.  Each range that
        must be read is a query of its own, and clients come first.  Raises DFSError.
        """
        leader, turn = self._begin(peer, request)
        began = self._services.seconds()
        traffic = self._database.traffic
        ranges = request.ranges
        starts = [request.after, *(digest.upto for digest in ranges)]
        if request.after == FIRST_PLACE:
            turn.begin()

        equal = await self._equal_by_sums(request.node, starts, ranges)
        leader.check()
        for at, digest in enumerate(ranges):
            if at in equal:
                continue
            fits = starts[at] < digest.upto and digest.count <= MAX_RANGE
            read_began = self._services.seconds()
            if fits and await self._database.read_stale(self._is_recorded, request.node, starts[at], digest):
                equal.add(at)
            is_large = digest.count >= LARGE_RANGE
            if is_large:
                turn.worked += self._services.seconds() - read_began

            has_traffic = traffic != self._database.traffic
            traffic = self._database.traffic
            is_early = self._services.seconds() - began < MAX_REST_SECONDS * (at + 1) / len(ranges)
            if has_traffic and is_large and is_early:
                await deferLater(self._services.runtime.reactor, RANGE_PAUSE)
            leader.check()

        for at in sorted(equal):
            turn.cover(starts[at], ranges[at].upto)
        self._end_if_whole(leader, request.node, turn)
        return InventoryDiffers(tuple(at for at in range(len(ranges)) if at not in equal))

    async def _equal_by_sums(self, node: int, starts: Sequence[bytes], ranges: Sequence[RangeDigest]) -> set[int]:
        """Find the positions of the ranges that the stored sums show to be equal, without reading them.  A run of
        ranges that differs is halved.
        """
        equal: set[int] = set()
        is_ascending = all(start < end for start, end in pairwise(starts))
        if not is_ascending or _count(ranges) < MIN_SUMMED:
            return equal

        known = await self._database.read_stale(lambda _: self._services.machine.replica_sums.known_upto(node))
        runs = [range(sum(digest.upto <= known for digest in ranges))]
        while runs:
            run = runs.pop()
            digest = ranges[run.start : run.stop]
            if len(run) < 2 or _count(digest) < MIN_SUMMED:
                continue
            if await self._database.read_stale(self._are_recorded, node, starts[run.start], digest):
                equal.update(run)
            else:
                runs += run[: len(run) // 2], run[len(run) // 2 :]
        return equal

    # The machine has other sums after a snapshot, so these two ask for them on the tables' thread.

    def _is_recorded(self, store: IKeyValueStore, node: int, after: bytes, digest: RangeDigest) -> bool:
        return self._services.machine.replica_sums.is_recorded(store, node, after, digest)

    def _are_recorded(self, store: IKeyValueStore, node: int, after: bytes, digest: Sequence[RangeDigest]) -> bool:
        return self._services.machine.replica_sums.are_recorded(store, node, after, digest)

    async def take(self, peer: PeerInfo, page: Inventory) -> InventoryTaken:
        """Compare a page of an inventory with the tables, a bounded part at a time, and propose the corrections.
        Raises DFSError.
        """
        leader, turn = self._begin(peer, page)
        missing = added = unknown = 0
        after: bytes | None = None
        while True:
            found = await self._database.read_stale(compare, page, after, leader.is_forked)
            leader.check()
            for first in range(0, len(found.missing), MAX_COMMITS):
                items = found.missing[first : first + MAX_COMMITS]
                missing += await self._propose(leader, RemoveReplicas(page.node, page.number, items))
            for first in range(0, len(found.found), MAX_COMMITS):
                added += await self._propose(leader, AddReplicas(found.found[first : first + MAX_COMMITS]))
            unknown += found.unknown
            for held in found.stale:
                stale = Stale(page.node, held.file_id, held.index, held.generation, held.number, held.length)
                leader.stale.offer(stale)
            after = found.after
            if after is None:
                break

        if added:  # a chunk that has all its copies again is not announced by the tables
            leader.repair_planner.recheck_unplaceable()

        # If the node has restarted meanwhile, this turn is over, and the page counts for no other.
        turn.heard = self._services.seconds()
        if page.after == FIRST_PLACE and turn.covered == FIRST_PLACE:
            turn.unknown = 0
        turn.unknown += unknown
        if page.replicas or missing:  # only ranges that differ are listed
            turn.number = None
        turn.cover(page.after, page.upto)
        self._end_if_whole(leader, page.node, turn)
        return InventoryTaken(unknown, missing, added)

    def _begin(self, peer: PeerInfo, request: Inventory | CompareInventory) -> tuple[Leader, Turn]:
        leader = self._leading()
        roster = self._services.roster
        now = self._services.seconds()
        roster.check_speaker(peer, request.node, request.incarnation)
        if request.node not in roster:
            raise Forbidden(f"{peer.name} is not registered")
        leader.liveness.spoke(request.node, now)
        return leader, leader.inventories.turn(request.node, now)

    async def _propose(self, leader: Leader, command: RemoveReplicas | AddReplicas) -> int:
        changed = await self._database.propose(command, Changed)
        leader.check()
        return changed.count

    def _end_if_whole(self, leader: Leader, node: int, turn: Turn) -> None:
        if not leader.inventories.end_if_whole(node, turn):
            return
        name = self._services.roster.name(node)
        if turn.unknown:
            message = f"{name} holds {turn.unknown} copies or shards that belong to no known file; they are kept"
            if turn.unknown == 1:
                message = f"{name} holds 1 copy or shard that belongs to no known file; it is kept"
            self._services.alarms.set(ProblemKind.UNKNOWN_REPLICAS, name, message, server=node)
        else:
            self._services.alarms.clear(ProblemKind.UNKNOWN_REPLICAS, name)
