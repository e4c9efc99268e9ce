"""A choice against a mere position, and the member of that branch (S39, S86)."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands
from dfs.metaserver.tables.schema import pin_of
from dfs.metaserver.test.bench import Bench
from dfs.protocol.levels import REOPEN_LEVEL
from dfs.protocol.lineage import Lineage, Run
from dfs.protocol.messages import EndForks, Fork, ReportWitness

LINEAGE = Lineage((Run(0), Run(77, 5, 4)), index=66, changes=13, term=3)
MEMBER = Fork(LINEAGE, "nas:/mnt/1/metadata", has_member=True)
POSITION = Fork(LINEAGE.position(), "position", has_member=True)

RETURNS_DURING_THE_CHOICE = ReportWitness(POSITION), ReportWitness(MEMBER), EndForks((POSITION,))
RETURNS_LATER = ReportWitness(POSITION), EndForks((POSITION,)), ReportWitness(MEMBER)
IS_GIVEN_UP_TOO = *RETURNS_LATER, EndForks((MEMBER,))


def given_up_after(log, level):
    bench = Bench()
    bench.do(commands.PinMember(pin_of(level), bytes(16)))
    bench.nodes(3)
    for command in commands.BeginRun(1, bench.time_ms, 0, 1, 0), *log:
        bench.do(command)
    return {fork.where: fork.is_given_up for fork in bench.machine.lineage_record.forks}


class ReopenTests(SynchronousTestCase):
    def test_member_needs_its_own_choice(self):
        """Its fork is open, whenever it returns."""
        for log in RETURNS_DURING_THE_CHOICE, RETURNS_LATER:
            self.assertEqual(given_up_after(log, REOPEN_LEVEL), {"position": True, MEMBER.where: False})
        self.assertEqual(given_up_after(IS_GIVEN_UP_TOO, REOPEN_LEVEL), {MEMBER.where: True})

    def test_beside_the_previous_release(self):
        """The tables are those that 0.5.0 makes of the same entries."""
        for log in RETURNS_DURING_THE_CHOICE, RETURNS_LATER, IS_GIVEN_UP_TOO:
            self.assertEqual(given_up_after(log, REOPEN_LEVEL - 1), {"position": True})
