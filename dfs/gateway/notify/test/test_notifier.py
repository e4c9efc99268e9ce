"""Who sends what, with several gateways on a simulated cluster."""

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.errors import BadRequest
from dfs.gateway.notify.all_clears import AllClearFile
from dfs.gateway.notify.notifier import Notifier
from dfs.gateway.services import GatewayConfig, Services
from dfs.metaserver.background import failing_targets
from dfs.metaserver.requests.notify import UNKNOWN_FAILURE
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import FailingTarget, NotifyRecord
from dfs.protocol.messages import Delivery, NotifyTarget
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World
from dfs.test.marks import slow

HOOK, PING = "http://hook.invalid/", "http://ping.invalid/"  # never connected to
LONG = 70.0
DOWN, UP = ("began", "no-leader"), ("ended", "no-leader")


class NotifierCase(SynchronousTestCase):
    """The gateways a, b and c run, and a is the sender.  ``beats`` are the times of heartbeats."""

    def setUp(self):
        self.world = World(1)
        self.cluster = cluster = SimulatedCluster(self.world, ClusterSettings(tick=0.1, chunk_servers=4))
        self.notices, self.beats, self.meta = [], [], cluster.meta
        cluster.start()
        cluster.run(cluster.wait_ready())
        self.notify = cluster.run(cluster.client().enter()).notify
        cluster.run(self.notify.add(HOOK))
        for name in "abc":
            self.world.host(name)
            self.boot(name)
            self.world.run(5.0)
        self.assertEqual(self.sender(), "a")

    def boot(self, name, login=None):
        config = GatewayConfig((self.cluster.meta_addresses,), login or self.cluster.login)
        runtime = (host := self.world.hosts[name]).restart()
        all_clears = AllClearFile(host.disk, runtime.threads, "/state")
        Notifier(Services(config, runtime), all_clears, self.deliver).start(name)

    def deliver(self, target, fields):
        if target.is_heartbeat:
            self.beats.append(self.world.clock.now)
        else:
            self.notices.append((fields["gateway"], fields["event"], fields["kind"]))
        return ""

    def sender(self):
        return self.cluster.run(self.notify.list()).sender

    def crash(self, *names):
        for name in names:
            self.world.hosts[name].crash()

    def reported(self):
        """The notices of the next while."""
        self.world.run(LONG)
        notices, self.notices = self.notices, []
        return notices


class MessageTests(NotifierCase):
    def deliver(self, target, fields):
        self.notices.append((target.text, fields["event"], fields["message"]))
        return self.failure if fields["event"] == "message" else ""

    def messages(self):
        self.world.run(LONG)
        return [(target, message) for target, event, message in self.notices if event == "message"]

    @slow
    def test_two_at_once(self):
        """Each arrives once, and not at a heartbeat's URL, which would take it for a sign of life."""
        self.failure = ""
        self.cluster.run(self.notify.add(PING, heartbeat=True))
        sending = [Deferred.fromCoroutine(self.notify.send(message)) for message in ("one", "two")]
        self.assertEqual(sorted(self.messages()), [(HOOK, "one"), (HOOK, "two")])
        self.assertEqual([self.successResultOf(each) for each in sending], [(Delivery(NotifyTarget(HOOK)),)] * 2)

    @slow
    def test_failed_target(self):
        """The caller is told, and the message is sent again until it arrives."""
        self.failure = "no route"
        self.assertEqual([each.failure for each in self.cluster.run(self.notify.send("one"))], ["no route"])
        self.failure = ""
        self.assertEqual(self.messages(), [(HOOK, "one")] * 2)


class SenderTests(NotifierCase):
    @slow
    def test_new_leaders(self):
        """A dead disk is told once and gets one all-clear, however often the leader changes meanwhile."""
        self.crash("chunk-1")
        self.assertEqual(self.reported(), [("a", "began", "disk")])
        for _ in range(4):
            self.cluster.run(self.cluster.clients[0].files.membership.transfer())
            self.world.run(20.5)
        self.cluster.start()
        self.assertEqual(self.reported(), [("a", "ended", "disk")])

    @slow
    def test_repair_with_a_restart(self):
        """The all-clear comes although the machine was switched off for the repair, and it comes once."""
        self.crash("b", "c", "chunk-1")
        self.assertEqual(self.reported(), [("a", "began", "disk")])
        for is_repaired, expected in ((False, ["began"]), (True, ["ended"]), (True, [])):
            self.crash("a")
            if is_repaired:
                self.cluster.start()
            self.boot("a")
            self.assertEqual(self.reported(), [("a", event, "disk") for event in expected])

    @slow
    def test_repair_without_the_sender(self):
        """The gateway that takes over sends the all-clear, also under a new leader.  The former sender does not."""
        self.crash("chunk-1")
        self.assertEqual(self.reported(), [("a", "began", "disk")])
        self.crash("a", "c")
        self.cluster.run(self.cluster.clients[0].files.membership.transfer())
        self.cluster.start()
        self.assertEqual(self.reported(), [("b", "ended", "disk")])
        self.boot("a")
        self.assertEqual(self.reported(), [])
        self.crash("b")
        self.assertEqual((self.reported(), self.sender()), ([], "a"))

    @slow
    def test_repair_with_all_switched_off(self):
        """Whichever gateway starts first sends the all-clear."""
        self.crash("chunk-1")
        self.assertEqual(self.reported(), [("a", "began", "disk")])
        self.crash("a", "b", "c", *self.meta)
        self.cluster.start()
        self.boot("c")
        self.assertEqual(self.reported(), [("c", "ended", "disk")])

    @slow
    def test_takeover_during_a_problem(self):
        """The new sender tells the problem again, and gives no all-clear before its end."""
        self.crash("chunk-1")
        self.assertEqual(self.reported(), [("a", "began", "disk")])
        self.crash("a", "c")
        self.assertEqual(self.reported(), [("b", "began", "disk")])
        self.cluster.start()
        self.assertEqual(self.reported(), [("b", "ended", "disk")])

    @slow
    def test_filling_disks(self):
        """The owner hears of filling disks while uploads still work, again when they stop, and gets one all-clear."""
        disks, client = [node.host.disk for node in self.cluster.chunks.values()], self.cluster.clients[0]

        def fill(share):
            for disk in disks:
                disk.fill(int(disk.capacity * (1 - share)))
            return self.reported()

        self.assertEqual(fill(0.92), [("a", "began", "full")])
        self.cluster.run(client.upload(b"it fits", "new"))
        self.assertEqual(fill(1.0), [("a", "began", "full")])
        self.assertEqual(fill(0.5), [("a", "ended", "full")])

    @slow
    def test_outage_takes_the_sender(self):
        """One of the gateways that are left tells of the outage and of its end."""
        self.crash("a", "meta-1", "meta-2")
        ((gateway, *notice),) = self.reported()
        self.assertEqual(tuple(notice), DOWN)
        self.cluster.start()
        self.boot("a")
        self.assertEqual(self.reported(), [(gateway, *UP)])

    @slow
    def test_outage_spares_the_sender(self):
        """The others stay silent."""
        self.crash("meta-1", "meta-2")
        self.assertEqual(self.reported(), [("a", *DOWN)])

    @slow
    def test_restart_in_an_outage(self):
        """After a power cut one member and one gateway come back.  The member knows the targets."""
        self.crash(*self.world.hosts)
        self.meta["meta-3"].start()
        self.boot("c")
        self.assertEqual(self.reported(), [("c", *DOWN)])

    @slow
    def test_no_member_is_left(self):
        """Nobody can choose a sender, so each gateway tells what it sees."""
        self.crash("a", *self.meta)
        self.assertEqual(sorted(self.reported()), [("b", *DOWN), ("c", *DOWN)])

    @slow
    def test_login_of_a_gateway(self):
        """A gateway needs no admin's login for notices and all-clears.  If its login is revoked, that is no outage."""
        users = self.cluster.clients[0].files.users
        self.crash("b", "c", "chunk-1")
        self.boot("a", self.cluster.run(users.add("gate", gateway=True)))
        self.assertEqual(self.reported(), [("a", "began", "disk")])
        self.cluster.start()
        self.assertEqual(self.reported(), [("a", "ended", "disk")])
        self.cluster.run(users.remove("gate"))
        self.assertEqual(self.reported(), [("a", "began", "gateway")])

    @slow
    def test_gateway_that_was_cut_off(self):
        """It takes back what it said, and leaves the rest to the sender."""
        self.crash("chunk-1")
        self.world.isolate("b")
        self.assertEqual(sorted(self.reported()), [("a", "began", "disk"), ("b", *DOWN)])
        self.world.heal()
        self.assertEqual(self.reported(), [("b", *UP)])
        self.assertEqual(self.sender(), "a")


class HeartbeatTests(NotifierCase):
    @slow
    def test_only_while_all_is_well(self):
        """One gateway calls once a minute.  It stops during a problem, and goes on afterwards."""
        self.cluster.run(self.notify.add(PING, heartbeat=True))
        self.world.run(130.0)
        self.assertEqual(len(self.beats), 3)
        self.assertApproximates(self.beats[1] - self.beats[0], 61.0, 2.0)
        self.crash("chunk-1")
        self.world.run(130.0)
        self.assertEqual(len(self.beats), 3)
        self.cluster.start()
        self.world.run(30.0)
        self.assertEqual(len(self.beats), 4)

    @slow
    def test_no_command(self):
        """A command cannot be a heartbeat."""
        self.assertRaises(BadRequest, self.cluster.run, self.notify.add("true", command=True, heartbeat=True))


class FailingTargetTests(NotifierCase):
    """The targets in ``broken`` answer 500.  Only the gateway a runs."""

    def setUp(self):
        self.patch(failing_targets, "ALARM_AFTER_MS", 30_000)
        self.broken = set()
        super().setUp()
        self.crash("b", "c")
        self.cluster.run(self.notify.add(PING, heartbeat=True))

    def deliver(self, target, fields):
        return "it answered 500" if target.text in self.broken else super().deliver(target, fields)

    def problems(self):
        health = self.cluster.run(self.cluster.clients[0].files.monitor.health(counts=False))
        return [(each.kind.value, each.subject) for each in health.problems]

    def failures(self):
        return [each.failure for each in self.cluster.run(self.notify.list()).deliveries]

    @slow
    def test_webhook(self):
        """It is a problem after a while, and stays one across a restart of everything, until it takes a notice.  The
        heartbeats stop meanwhile, so that the owner hears of it.
        """
        failing = [("notify-fails", "hook.invalid")]
        self.broken = {HOOK}
        self.cluster.run(self.notify.test())
        self.world.run(10.0)
        self.assertEqual(self.problems(), [])
        self.world.run(40.0)
        self.assertEqual(self.problems(), failing)

        self.crash("a", *self.meta)
        self.cluster.start()
        self.cluster.run(self.cluster.wait_ready())
        self.world.run(3.0)
        self.assertEqual((self.failures(), self.problems()), ([UNKNOWN_FAILURE, ""], failing))
        self.boot("a")
        self.beats.clear()
        for _ in range(10):
            self.world.run(2.0)
            self.assertEqual(self.problems(), failing)
        self.assertEqual((self.failures(), self.beats), (["it answered 500", ""], []))

        self.broken = set()
        self.assertEqual(self.reported(), [("a", "began", "notify-fails"), ("a", "ended", "notify-fails")])
        self.assertEqual((self.problems(), self.failures()), ([], ["", ""]))

    @slow
    def test_heartbeat(self):
        """The webhook is told of a heartbeat that keeps failing.  That problem does not stop the heartbeats."""
        self.broken = {PING}
        self.assertEqual(self.reported(), [("a", "began", "heartbeat-fails")])
        self.broken = set()
        self.assertEqual(self.reported(), [("a", "ended", "heartbeat-fails")])


class FormatTests(SynchronousTestCase):
    def test_failing_targets(self):
        """They follow all bytes of earlier releases."""
        codec, hook = schema.NOTIFY_TARGETS.codec, NotifyTarget("h")
        record = NotifyRecord((hook,), (FailingTarget(hook, 2),))
        stored = "0100010001680000000000000000000100016800000000000000000000000000000002"
        self.assertEqual(codec.encode(record).hex(), stored)
        self.assertEqual(codec.decode(bytes.fromhex(stored)), record)

    def test_stored_targets(self):
        """Targets without a heartbeat are stored as before there were heartbeats."""
        codec, hook = schema.NOTIFY_TARGETS.codec, NotifyTarget("h")
        both = hook, NotifyTarget("p", is_heartbeat=True)
        for targets, stored in (((hook,), "01000100016800"), (both, "01000200016800000170000001")):
            self.assertEqual(codec.encode(NotifyRecord(targets)).hex(), stored)
            self.assertEqual(codec.decode(bytes.fromhex(stored)), NotifyRecord(targets))
