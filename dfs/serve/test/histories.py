"""A few states of one cluster, each with the set of its changes as the truth that its lineage is judged against."""

from attrs import evolve, frozen

from dfs.metaserver.lineage_file import MemberLineage
from dfs.protocol.lineage import Lineage, Run
from dfs.raft.survivor import EPOCH


@frozen
class State:
    lineage: Lineage
    changes: frozenset

    def run(self, run_id):
        """Another process leads."""
        own = self.lineage
        run = Run(run_id, own.index + 2, own.changes, term=own.term + 1)
        return State(evolve(own, runs=(*own.runs, run), index=run.index, term=run.term), self.changes)

    def change(self, name):
        own = self.lineage
        return State(evolve(own, index=own.index + 1, changes=own.changes + 1), self.changes | {name})

    def in_epoch(self, epoch):
        """Its lineage under a leader of that epoch."""
        return evolve(self.lineage, term=epoch * EPOCH + self.lineage.term)

    def member(self, epoch=0):
        return MemberLineage(self.in_epoch(epoch), self.in_epoch(epoch))


COMMON = State(Lineage((Run(0), Run(1, 5, 4, term=1)), 5, 4, term=1), frozenset()).change("first")
IDLE = COMMON.run(2)
LEFT = COMMON.run(3).change("left")
FURTHER_LEFT = LEFT.run(4).change("further")
RIGHT = COMMON.run(5).change("right")
SAME_RUN = COMMON.change("in the old run")

STATES = (COMMON, IDLE, LEFT, FURTHER_LEFT, RIGHT, SAME_RUN)
