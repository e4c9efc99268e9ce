"""Cluster bootstrap: chooses at random where the file ids and generations of a new cluster begin.

The same key, and so the same cluster id, outlives metadata: where all metadata folders were lost and the cluster is
founded anew, the chunk servers still hold what the former history stored.  So chance decides, once and by the first
command, an incarnation for file ids (its upper 16 bits; drawn from 1 to 31, so that ids stay exact in the numbers of
JSON readers, below 2**53) and a number of the history for generations (the upper 24 bits).  Orders to delete reach
generations of their own history only.
"""

from collections.abc import Callable

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import BeginHistory
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.records import AccessRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest
from dfs.protocol.values import HISTORY_SHIFT

INCARNATIONS = 31
HISTORIES = (1 << 24) - 1


def draw(entropy: Callable[[int], bytes], protected: bool = False) -> BeginHistory:
    """
    A BeginHistory command with random ids, which the proposer draws.

    :param entropy: see Runtime.entropy.
    :param protected: the cluster refuses guests from its first moment.
    """
    incarnation = int.from_bytes(entropy(4), "big") % INCARNATIONS + 1
    return BeginHistory(incarnation, int.from_bytes(entropy(6), "big") % HISTORIES + 1, protected)


def is_begun(store: IKeyValueStore) -> bool:
    """Whether the cluster is initialised: it has applied BeginHistory, or has issued ids."""
    head = queries.head(store)
    return head is not None and (head.generation > 0 or head.file_counter > 0)


def begin(state: Transaction, command: BeginHistory) -> Changed:
    """Initialise a new cluster.  Once anything has been issued, this changes nothing."""
    head = state.head
    if not (1 <= command.incarnation <= INCARNATIONS and 1 <= command.history <= HISTORIES):
        raise BadRequest("an incarnation or a number of a history is out of range")
    if head.generation or head.file_counter:
        return Changed(0)
    head.incarnation = command.incarnation
    head.generation = command.history << HISTORY_SHIFT
    if command.protected:
        state.put(schema.ACCESS, AccessRecord(protected=True))
    return Changed(1)
