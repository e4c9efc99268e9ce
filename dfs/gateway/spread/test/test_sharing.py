"""Gateways with one ledger have one bound on their memory, and see each other's changes of buckets at once."""

import os

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.shared_memory import memory_file
from dfs.gateway.console.routes import API
from dfs.gateway.memory import LEDGER_POLL_INTERVAL, MemoryBudget, Share
from dfs.gateway.server import Gateway
from dfs.gateway.test.simulated import BOX, GatewayCase, outcome
from dfs.runtime.ledger import Ledger


def ledgers(case):
    """Those of a first and a further gateway."""
    text = Ledger.create(2, memory_file("ledger")).text
    for descriptor in text(0).split(",")[2:]:
        case.addCleanup(os.close, int(descriptor))
    return Ledger.parse(text(0)), Ledger.parse(text(1))


class MemoryTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.one, self.two = (MemoryBudget(self.clock, ledger=each) for each in ledgers(self))

    def assert_turns(self, take, give_back):
        """The first holds all.  It cannot pass it on to its own next request while the second has waited longer."""
        self.successResultOf(take(self.one))
        second = take(self.two)
        self.clock.pump([LEDGER_POLL_INTERVAL] * 3)
        self.assertNoResult(second)
        first = take(self.one)
        give_back(self.one)
        self.clock.pump([0, LEDGER_POLL_INTERVAL, LEDGER_POLL_INTERVAL])
        self.successResultOf(second)
        self.assertNoResult(first)
        give_back(self.two)
        self.clock.pump([0, LEDGER_POLL_INTERVAL, LEDGER_POLL_INTERVAL])
        self.successResultOf(first)
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_pool(self):
        """Bodies wait for the memory that another process holds, in turn."""
        size = self.one.users.body_limit
        self.assert_turns(lambda m: Deferred.fromCoroutine(m.users.take(size)), lambda m: m.users.give_back(size))

    def test_uploads(self):
        """So do the chunks on their way."""
        size = self.one.uploads.size
        self.assert_turns(lambda memory: memory.uploads.acquire(size), lambda memory: memory.uploads.release(size))

    def test_downloads(self):
        """Together they hold half of the pool at most."""
        shares = [Share(memory) for memory in 50 * [self.one, self.two]]
        for share in shares:
            share.for_download(32 << 20)
        self.assertLessEqual(sum(share.held for share in shares), self.one.guests.size // 2)

    def test_ended_process(self):
        """A stalled client is in the way of another process too, and what an ended process held is free."""
        self.successResultOf(Deferred.fromCoroutine(self.two.users.take(self.two.users.body_limit)))
        waiting = Deferred.fromCoroutine(self.one.users.take(1))
        self.assertTrue(self.two.users.is_wanted)
        self.one.ledger.clear(1)
        self.clock.advance(LEDGER_POLL_INTERVAL)
        self.successResultOf(waiting)


class BucketTests(GatewayCase):
    def setUp(self):
        super().setUp()
        services = self.gateway.services
        self.gateways = [Gateway(services.config, services.runtime, ledger=each) for each in ledgers(self)]

    def at(self, number):
        self.gateway = self.gateways[number]
        return self.s3

    def test_removed_bucket(self):
        """It takes no object at a gateway that has just seen it."""
        self.at(1).delete_object(**BOX, Key="a")
        self.at(0).delete_bucket(**BOX)
        self.assertEqual(outcome(self.at(1).put_object, Key="a"), "NoSuchBucket")

    def test_versioning(self):
        """The next delete at another gateway obeys it."""
        self.at(0).put_object(**BOX, Key="a")
        self.at(1).put_bucket_versioning(**BOX, VersioningConfiguration={"Status": "Enabled"})
        self.assertTrue(self.at(0).delete_object(**BOX, Key="a").get("DeleteMarker"))

    def test_signing_in(self):
        """Only the first gateway knows which tickets are used, so a further one signs nobody in without it."""
        self.at(1)
        self.assertEqual(self.ask("POST", API + "login", b"{}", {"X-Dfs-Token": "x"}).status, 503)

    def test_lifecycle(self):
        """The next answer of another gateway tells of a new rule."""
        self.at(0).put_object(**BOX, Key="a")
        rule = {"ID": "r", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
        self.at(1).put_bucket_lifecycle_configuration(**BOX, LifecycleConfiguration={"Rules": [rule]})
        self.assertIn("Expiration", self.at(0).head_object(**BOX, Key="a"))
