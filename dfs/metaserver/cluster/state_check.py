"""The leader compares the state of all members: equal log entries must have made equal tables."""

from __future__ import annotations

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.checkpoints import KEPT, compare
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.cluster.alarms import Alarms
from dfs.metaserver.cluster.members import Members
from dfs.metaserver.cluster.peers import Peers
from dfs.metaserver.database import Database
from dfs.protocol.messages import Checkpoints, GetCheckpoints, ProblemKind


class StateCheck:
    """
    Compares the state hashes of the members.

    :param node: this server's name.
    """

    def __init__(
        self, node: str, machine: MetadataMachine, database: Database, peers: Peers, members: Members, alarms: Alarms
    ) -> None:
        self._node, self._machine, self._database = node, machine, database
        self._peers, self._members, self._alarms = peers, members, alarms

    async def compare(self) -> bool:
        """Raise an alarm where the tables differ; end it once all members are seen to be equal."""
        seen = {self._node: await self._database.look(self._own)}
        answers = await self._peers.ask_all(GetCheckpoints(), Checkpoints)
        for member, answer in answers.items():
            seen[member] = {each.index: each.state_hash for each in answer.checkpoints}
        difference, compared = compare(seen)
        if difference is not None:
            self._alarms.set(ProblemKind.METADATA_DIFFERS, "", difference.sentence(), critical=True)
        elif set(compared) >= set(self._members):
            self._alarms.clear(ProblemKind.METADATA_DIFFERS)
        return False

    def _own(self, _store: IKeyValueStore) -> dict[int, bytes]:
        """This member's latest state hashes.  Runs on the tables' thread."""
        return self._machine.latest_hashes(KEPT)
