"""What `dfs retire` waits for before it judges the free space, and before it calls a disk safe to unplug."""

import fcntl
import io
import os
import sys
from pathlib import Path
from types import SimpleNamespace

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.errors import CommandFailed
from dfs.cli.serve import retire
from dfs.metaserver.apply.commands import ForgetReplicas, RemoveNode
from dfs.metaserver.database import Database
from dfs.protocol.errors import BadRequest, FileNotFound, Forbidden
from dfs.protocol.messages import NodeChange
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import NodeState
from dfs.serve import network
from dfs.simulation.serve.owner import Owner
from dfs.simulation.world.host import World
from dfs.test.marks import slow


def answering(answer):
    async def ask():
        return answer

    return ask


class HeartbeatTests(SynchronousTestCase):
    def setUp(self):
        """Five disks with 10 bytes each, of which a new leader has not heard yet.  The last one is dead."""
        self.nodes = [
            SimpleNamespace(name=f"nas-{number}", state=state, bytes=10, total=0, free=0)
            for number, state in enumerate([NodeState.ALIVE] * 4 + [NodeState.DEAD], 1)
        ]
        servers = [{"name": node.name, "address": "10.0.0.1:7101", "disk": None} for node in self.nodes]
        client = SimpleNamespace(
            monitor=SimpleNamespace(status=answering({"meta": [], "chunk_servers": servers})),
            operator=SimpleNamespace(nodes=answering(self.nodes)),
            folders=SimpleNamespace(coding=answering(SimpleNamespace(policies=()))),
        )
        self.clock, self.printed = Clock(), []
        self.patch(retire, "print_json", self.printed.append)
        options = SimpleNamespace(names=["nas-1"], dry_run=True, json=True)
        self.retiring = Deferred.fromCoroutine(retire.retire(client, options, self.clock))

    def report(self, *nodes):
        for node in nodes:
            node.total, node.free = 100, 4
        self.clock.advance(retire.POLL_INTERVAL)

    def test_waits_for_live_disks(self):
        """It judges the room once every live disk has reported its own, and does not wait for a dead one."""
        self.report(*self.nodes[:3])
        self.assertNoResult(self.retiring)
        self.report(self.nodes[3])
        self.assertEqual(self.successResultOf(self.retiring), 0)
        self.assertEqual(self.printed, [{"disks": ["nas-1"], "bytes": 10, "retired": False}])

    def test_wait_ends(self):
        """A disk that never reports is named after a while, and is not said to be full."""
        self.report(*self.nodes[:3])
        self.clock.advance(retire.REPORT_TIMEOUT - 2 * retire.POLL_INTERVAL)
        self.assertNoResult(self.retiring)
        self.clock.advance(2 * retire.POLL_INTERVAL)
        error = self.failureResultOf(self.retiring, CommandFailed).value
        self.assertEqual(error.message, "the free space of nas-4 is not known yet")


class RemovalTests(SynchronousTestCase):
    def setUp(self):
        self.patch(sys, "stdout", io.StringIO())
        self.patch(sys, "stderr", io.StringIO())

    def retire(self, error, seconds):
        """A drained disk, whose removal is answered with that error for so long."""
        clock = Clock()
        nodes = [
            SimpleNamespace(name=f"nas-{number}", node=number, state=each, removing=False, bytes=0, total=9, free=9)
            for number, each in enumerate([NodeState.DRAINED] + [NodeState.ALIVE] * 3, 1)
        ]
        nodes[0].left_bytes = 0

        async def change(name, change):
            if clock.seconds() >= seconds:
                del nodes[0]
            if clock.seconds() <= seconds:
                raise error("nas-1 is draining")

        client = SimpleNamespace(
            monitor=SimpleNamespace(status=answering({"meta": [], "chunk_servers": [{"name": "nas-1"}]})),
            operator=SimpleNamespace(nodes=answering(nodes), change=change),
            membership=SimpleNamespace(members=answering(SimpleNamespace(members=()))),
            folders=SimpleNamespace(coding=answering(SimpleNamespace(policies=()))),
        )
        options = SimpleNamespace(names=["nas-1"], dry_run=False, json=False, discard_unknown=False)
        retiring = Deferred.fromCoroutine(retire.retire(client, options, clock))
        clock.pump([retire.POLL_INTERVAL] * 200)
        return retiring

    def test_refused_again_and_again(self):
        """The command asks until the disk is removed, and meanwhile says why it waits."""
        self.assertEqual(self.successResultOf(self.retire(BadRequest, 15.0)), 0)
        self.assertEqual(sys.stderr.getvalue(), "0 B left to move; nas-1 is draining\n")

    def test_refusal_that_lasts(self):
        """It ends the command, so that a script does not wait for ever."""
        self.failureResultOf(self.retire(BadRequest, 1000.0), BadRequest)

    def test_disk_is_gone_already(self):
        """A removal that is sent again, because the leader changed, is no failure."""
        self.assertEqual(self.successResultOf(self.retire(FileNotFound, 0.0)), 0)

    def test_other_error(self):
        """It ends the command."""
        self.failureResultOf(self.retire(Forbidden, 15.0), Forbidden)

    @slow
    def test_two_disks(self):
        """The removal of one sends the other back to draining, just after the leader has found that one drained."""
        world, propose, forgotten = World(1), Database.propose, Deferred()
        owner, removals = Owner(world), []

        async def in_this_order(database, command, *arguments):
            if isinstance(command, RemoveNode):
                removals.append(command.node)
                if len(removals) == 2:
                    await forgotten
            result = await propose(database, command, *arguments)
            if isinstance(command, ForgetReplicas) and not forgotten.called:
                forgotten.callback(None)
            return result

        async def retiring():
            await owner.add_machine(5)
            async with owner.client() as client:
                await client.folders.set_redundancy("", Scheme.copies(3))
                for _ in range(12):
                    await owner.store(owner.machines[0], b"content")
                options = SimpleNamespace(names=["nasa-4", "nasa-5"], dry_run=False, json=False, discard_unknown=False)
                for name in options.names:
                    await client.operator.change(name, NodeChange.DRAIN)
                while [node.state for node in await client.operator.nodes()].count(NodeState.DRAINED) < 2:
                    await owner.sleep(0.5)
                await retire.retire(client, options, world.clock)
                return len(await client.operator.nodes())

        self.patch(Database, "propose", in_this_order)
        self.patch(retire, "_is_here", lambda server: False)
        self.assertEqual(world.run_until(Deferred.fromCoroutine(retiring()), 200.0), 3)
        self.assertEqual(removals[2:], [removals[1]])


class KeyTests(SynchronousTestCase):
    def setUp(self):
        """A disk that `dfs serve` has locked."""
        self.path = Path(self.mktemp()).absolute()
        self.path.mkdir()
        (self.path / "cluster.key").touch()
        self.lock = os.open(self.path, os.O_RDONLY)
        self.addCleanup(os.close, self.lock)
        fcntl.flock(self.lock, fcntl.LOCK_EX)
        self.clock = Clock()
        self.patch(sys, "stdout", io.StringIO())
        self.patch(network, "why_not_free", lambda place: "" if place.host == "10.0.0.1" else "not of this machine")

    def retire(self, host="10.0.0.1", state=NodeState.DRAINED):
        """Up to where the cluster has forgotten the disk."""
        nodes = [
            SimpleNamespace(name=f"nas-{number}", node=number, state=each, removing=False, bytes=0, total=9, free=9)
            for number, each in enumerate([state] + [NodeState.ALIVE] * 3, 1)
        ]

        async def change(name, change):
            del nodes[0]

        servers = [{"name": "nas-1", "address": f"{host}:7101", "label": {"path": str(self.path)}}]
        client = SimpleNamespace(
            monitor=SimpleNamespace(status=answering({"meta": [], "chunk_servers": servers})),
            operator=SimpleNamespace(nodes=answering(nodes), change=change),
            membership=SimpleNamespace(members=answering(SimpleNamespace(members=()))),
            folders=SimpleNamespace(coding=answering(SimpleNamespace(policies=()))),
        )
        options = SimpleNamespace(names=["nas-1"], dry_run=False, json=False, discard_unknown=False)
        retiring = Deferred.fromCoroutine(retire.retire(client, options, self.clock))
        self.clock.advance(retire.POLL_INTERVAL)
        return retiring

    def test_waits(self):
        """A disk of this machine is safe to unplug only when its key is gone and it is unlocked."""
        retiring = self.retire()
        for step in ((self.path / "cluster.key").unlink, lambda: fcntl.flock(self.lock, fcntl.LOCK_UN)):
            self.assertNoResult(retiring)
            step()
            self.clock.advance(retire.POLL_INTERVAL)
        self.assertEqual(self.successResultOf(retiring), 0)
        self.assertRegex(sys.stdout.getvalue(), f"{self.path} .*safe to unplug")

    def test_key_stays(self):
        """The command fails if `dfs serve` has ended without deleting the key."""
        retiring = self.retire()
        fcntl.flock(self.lock, fcntl.LOCK_UN)
        self.clock.pump([1] * 100)
        self.assertIn(str(self.path), self.failureResultOf(retiring, CommandFailed).value.message)

    def test_key_stays_beside_old_metadata(self):
        """`dfs serve` keeps the key while such a folder may have changes, so erasing the disk is not advised."""
        aside = self.path / "metadata.before-recovery.2"
        aside.mkdir()
        retiring = self.retire()
        self.clock.pump([1] * 100)
        error = self.failureResultOf(retiring, CommandFailed).value
        self.assertIn(f"do not erase it yet: {aside} may have changes", error.hint)

    def test_out_of_sight(self):
        """A dead disk, or one at the same path on another machine, is not waited for and is not called safe."""
        for host, state, advice in (
            ("10.0.0.2", NodeState.DRAINED, "on its machine"),
            ("10.0.0.1", NodeState.DEAD, "erase it"),
        ):
            self.assertEqual(self.successResultOf(self.retire(host, state)), 0)
            self.assertIn(advice, sys.stdout.getvalue())
        self.assertNotIn("safe", sys.stdout.getvalue())
