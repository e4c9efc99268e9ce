"""Chunk servers list what they hold, and the records are corrected.

A replica that is missing is taken off the record only under the very number that was recorded; one that is held and
unknown is counted and left alone.  A node sends digests of ranges first, and lists only the ranges that differ from the
record.  Whose turn it is, and what an incomplete inventory forbids, is in dfs.metaserver.leader.inventories.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.task import deferLater

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import RemoveReplicas
from dfs.metaserver.healing.inventory_diff import compare, is_recorded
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
)

MAX_RANGE = 8192  # replicas in a range that is compared; a longer one is listed
LARGE_RANGE = 512  # replicas in a range that takes the tables' thread long enough to delay clients
REST = 0.25  # seconds after such a range, while the tables have other work
MOST_RESTING = 18.0  # seconds to which rests may stretch a request, because the node waits for 30


class InventoryRequests:
    """
    Compares the inventories of chunk servers with the tables.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services, self._database, self._leading = services, services.database, leading

    async def compare(self, peer: PeerInfo, request: CompareInventory) -> InventoryDiffers:
        """See CompareInventory: which ranges the node has to list.  Each range is one question, and clients come
        first.  Raises DFSError."""
        leader, turn = self._begin(peer, request)
        after, began, traffic = request.after, self._services.seconds(), self._database.traffic
        differing: list[int] = []
        equal: list[tuple[bytes, bytes]] = []
        if after == FIRST_PLACE:
            turn.begin()
        for at, told in enumerate(request.ranges):
            fits = after < told.upto and told.count <= MAX_RANGE
            if fits and await self._database.look(is_recorded, request.node, after, told):
                equal.append((after, told.upto))
            else:
                differing.append(at)
            former, traffic = traffic, self._database.traffic
            is_early = self._services.seconds() - began < MOST_RESTING * (at + 1) / len(request.ranges)
            if traffic != former and told.count >= LARGE_RANGE and is_early:
                await deferLater(self._services.runtime.reactor, REST)
            leader.check()
            after = told.upto
        for span in equal:
            turn.cover(*span)
        self._end_if_whole(leader, request.node, turn)
        return InventoryDiffers(tuple(differing))

    async def take(self, peer: PeerInfo, page: Inventory) -> InventoryTaken:
        """See Inventory: compare a page, a bounded part of it at a time, and propose the differences.  Raises
        DFSError."""
        leader, turn = self._begin(peer, page)
        missing = added = unknown = 0
        after: bytes | None = None
        while True:
            found = await self._database.look(compare, page, after, leader.is_forked)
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
        leader, roster, now = self._leading(), self._services.roster, self._services.seconds()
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
            sentence = (
                f"{name} holds {turn.unknown} replicas that metadata has no record of; they are kept, and take space"
            )
            self._services.alarms.set(ProblemKind.UNKNOWN_REPLICAS, name, sentence, server=node)
        else:
            self._services.alarms.clear(ProblemKind.UNKNOWN_REPLICAS, name)
