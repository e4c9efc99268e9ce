"""The leader compares the state of all members: equal log entries must have made equal tables."""

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.checkpoints import MAX_CHECKPOINTS, compare
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.cluster.alarms import Alarms
from dfs.metaserver.cluster.members import Members
from dfs.metaserver.cluster.peers import Peers
from dfs.metaserver.database import Database
from dfs.protocol.messages import Checkpoints, GetCheckpoints, ProblemKind

MAX_SKIPPED = 5  # comparisons in a row, while nothing is applied to tables that were found equal


class StateCheck:
    """
    Compares the state hashes of the members.

    :param node: this server's name.
    """

    def __init__(
        self, node: str, machine: MetadataMachine, database: Database, peers: Peers, members: Members, alarms: Alarms
    ) -> None:
        self._node = node
        self._machine = machine
        self._database = database
        self._peers = peers
        self._members = members
        self._alarms = alarms
        self._equal_at = -1  # the last applied entry when all members were found equal
        self._skipped = 0

    async def compare(self) -> bool:
        """Compare the members' state hashes, and raise an alarm if they differ.  It is cleared once all members are
        seen to be equal.
        """
        applied = self._database.applied
        if applied == self._equal_at and self._skipped < MAX_SKIPPED:
            self._skipped += 1
            return False

        self._equal_at = -1
        self._skipped = 0
        seen = {self._node: await self._database.read_stale(self._own)}
        answers = await self._peers.ask_all(GetCheckpoints(), Checkpoints)
        for member, answer in answers.items():
            seen[member] = {each.index: each.state_hash for each in answer.checkpoints}
        difference, compared = compare(seen)
        if difference is not None:
            self._alarms.set(ProblemKind.METADATA_DIFFERS, "", difference.message(), critical=True)
        elif set(compared) >= set(self._members):
            self._alarms.clear(ProblemKind.METADATA_DIFFERS)
            if all(applied in hashes for hashes in seen.values()):
                self._equal_at = applied
        return False

    def _own(self, _store: IKeyValueStore) -> dict[int, bytes]:
        """This member's latest state hashes.  Runs on the tables' thread."""
        return self._machine.latest_hashes(MAX_CHECKPOINTS)
