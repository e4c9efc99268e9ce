"""What alarms and refusals say, with fakes around the requests."""

from types import SimpleNamespace as Fake

from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.cluster.roster import Roster
from dfs.metaserver.leader.space import Need
from dfs.metaserver.requests import full_disks
from dfs.metaserver.requests.damage import DamageRequests
from dfs.protocol.messages import ReportHealth


class SentenceTests(SynchronousTestCase):
    def test_alarm_of_a_new_member(self):
        """A member whose tables do not have the disk yet calls it by its name, and not by its number."""
        said = []
        alarms = Fake(set=lambda kind, subject, sentence, server: said.append(sentence))
        services = Fake(roster=Roster(5.0), alarms=alarms, config=Fake(dead_after=30.0), database=None)
        peer, report = Fake(name="nas-2", incarnation=bytes(16)), ReportHealth(2, bytes(16), "slow", 0, 0, 0, 0, 0)
        reporting = DamageRequests(services, self.fail, lambda: None).report_health(peer, report)
        self.successResultOf(Deferred.fromCoroutine(reporting))
        self.assertRegex(said[0], "^nas-2: slow")

    def test_writer_waits(self):
        """It is told that space is being freed only while something is erased."""
        self.patch(full_disks.trash, "will_yield", lambda *_: succeed(False))
        self.patch(full_disks, "_is_returning", lambda leader: succeed(True))
        leader = Fake(disk_space=Fake(is_read_only=False), is_forked=False)
        for is_erasing in (True, False):
            leader.garbage = Fake(busy=is_erasing.__bool__)
            error = self.successResultOf(Deferred.fromCoroutine(full_disks._full(leader, full_disks.FULL, Need(1))))
            self.assertEqual("being freed" in error.message, is_erasing)
