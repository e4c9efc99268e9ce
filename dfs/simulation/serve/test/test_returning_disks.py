"""Disks that return after the cluster has forgotten them, and disks that leave with files which it does not know."""

import io
import sys
from types import SimpleNamespace

from dfs.cli.serve import retire
from dfs.client.rebuild import rebuild
from dfs.metaserver.leader.inventories import InventoryTurns
from dfs.protocol.errors import BadRequest, Unavailable
from dfs.protocol.lineage import Lineage, Run
from dfs.protocol.messages import Fork, NodeChange, ProblemKind
from dfs.protocol.redundancy import Scheme
from dfs.runtime.disk_names import CHUNKS, METADATA
from dfs.runtime.local_cluster import KEY_FILE
from dfs.simulation.cluster.disk_view import peek, remove_file
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.test.test_recovery import ONE, THREE, TWO, ServeCase

USB = "/mnt/usb"
NEWER = b"the bytes of the newer file"


class ReturningCase(ServeCase):
    def setUp(self):
        super().setUp()
        self.patch(sys, "stdout", io.StringIO())
        self.patch(sys, "stderr", io.StringIO())
        self.patch(retire, "_is_here", lambda server: False)  # the command would look at real folders

    def nodes(self):
        return {node.name: node for node in self.ask(lambda client: client.operator.nodes())}

    def problems(self):
        return self.do(self.owner.health()).problems

    def has_key(self, drive):
        return bool(peek(drive.files, f"{ROOT}/{KEY_FILE}"))

    def retire(self, name, discard_unknown=False):
        """`dfs retire`.  Raises BadRequest."""
        options = SimpleNamespace(names=[name], dry_run=False, json=False, discard_unknown=discard_unknown)
        self.ask(lambda client: retire.retire(client, options, self.world.clock))
        self.wait()

    def three_disks_with_two_copies(self):
        """So that one of them can be retired."""
        nas = self.machine(3)
        self.ask(lambda client: client.folders.set_redundancy("", Scheme.copies(2)))
        self.settle()
        return nas

    def replace(self, nas, path):
        """Mount an empty drive in the place of this one, until the cluster has forgotten the old.  Returns that."""
        old, before = nas.drives[path], self.nodes().keys()
        nas.plug(path)
        self.boot(nas, *nas.drives)
        self.wait()
        self.assertEqual(len(before - self.nodes().keys()), 1)
        return old

    def bring_back(self, nas, drive):
        nas.drives[USB] = drive
        self.boot(nas, *nas.drives)

    def replaced_with_a_newer_file(self):
        """The second disk went on alone, then the first one did, and then the second was replaced."""
        nas = self.machine(2)
        self.boot(nas, TWO)
        self.do(self.owner.recover(nas))
        self.settle()
        self.write("files/newer", NEWER)
        self.boot(nas, ONE, is_reinstalled=True)
        self.do(self.owner.recover(nas))
        self.settle()
        old = self.replace(nas, TWO)
        self.store()  # so that each branch has a change of its own
        return nas, old

    def returned_with_unknown_replicas(self):
        """The same disk is back, but only its replicas tell of the newer file."""
        nas, old = self.replaced_with_a_newer_file()
        old.files.remove_tree(f"{ROOT}/{METADATA}")
        remove_file(old.files, f"{ROOT}/{CHUNKS}/position")
        self.bring_back(nas, old)
        return nas, old

    def assert_newer_file_outlives(self, nas, old):
        """The old disk leaves by itself, and both others have the file by then."""
        self.wait()
        self.assertFalse(self.has_key(old))
        self.assertTrue(all(nas.drives[path].holds(CHUNKS, [NEWER]) for path in (ONE, TWO)))
        self.assertEqual(self.ask(lambda client: client.read("files/newer")), NEWER)


class ReturningDiskTests(ReturningCase):
    def test_nothing_new(self):
        """It leaves again without a command, also if it holds files that have ended since (S71)."""
        nas = self.machine(3)
        self.write("files/ended", NEWER)
        old = self.replace(nas, THREE)
        self.ask(lambda client: client.delete("files/ended"))
        self.ask(lambda client: client.history.empty_trash())
        self.wait()
        self.bring_back(nas, old)
        self.assertFalse(self.has_key(old))
        self.assertEqual(sorted(self.nodes()), ["nasa-1", "nasa-2", "nasa-4"])

    def test_newer_file(self):
        """It keeps its key and gets no new chunks, until the owner has ended the fork and the file is copied (S85)."""
        nas, old = self.replaced_with_a_newer_file()
        self.bring_back(nas, old)
        self.assertTrue(self.has_key(old))
        self.assertEqual([problem.kind for problem in self.problems()], [ProblemKind.FORKED])
        self.write("files/later", b"the bytes of a later file")
        self.assertFalse(old.holds(CHUNKS, [b"the bytes of a later file"]))

        self.do(self.owner.choose(other_branch=False))
        self.wait()
        self.assertTrue(self.has_key(old))  # its member's folder has changes that were not added
        (problem,) = self.problems()
        old.files.remove_tree(problem.subject.replace(f"{nas.host.ip}:{USB}", ROOT))
        self.assert_newer_file_outlives(nas, old)

    def test_unknown_replicas(self):
        """They alone keep the disk, and status names both ways to end that.  A rebuild adds their files (S85)."""
        nas, old = self.returned_with_unknown_replicas()
        self.assertTrue(self.has_key(old))
        (problem,) = self.problems()
        commands = [" ".join(step.commands[0]) for step in problem.advice]
        self.assertEqual(commands, ["dfs rebuild", "dfs retire nasa-2 --discard-unknown"])

        self.do(self.owner.rebuild())
        self.assert_newer_file_outlives(nas, old)

    def test_unknown_replicas_after_an_election(self):
        """The new leader says that it does not know yet, and a rebuild waits until it does (S85)."""
        nas, old = self.returned_with_unknown_replicas()
        held_back = self.patch(InventoryTurns, "ask", lambda *arguments: False)
        self.boot(nas, *nas.drives)
        health = self.do(self.owner.health())
        self.assertEqual(health.healing.owed_inventories, len(health.layout.disks))

        short_wait = self.patch(rebuild, "INVENTORY_TIMEOUT", 2.0)
        with self.assertRaisesRegex(Unavailable, "still counting"):
            self.do(self.owner.rebuild())
        short_wait.restore()

        nas.host.runtime.reactor.callLater(30.0, held_back.restore)
        self.do(self.owner.rebuild())
        self.assert_newer_file_outlives(nas, old)
        self.assertEqual(self.do(self.owner.health()).healing.owed_inventories, 0)

    def test_unknown_replicas_are_given_up(self):
        """`dfs retire` says what it waits for and ends.  With the flag that it names, the disk goes."""
        _, old = self.returned_with_unknown_replicas()
        refusal = self.assertRaises(BadRequest, self.retire, "nasa-2")
        self.assertRegex(refusal.hint, "dfs rebuild.*--discard-unknown")
        self.assertIn(refusal.hint, sys.stderr.getvalue())
        self.assertTrue(self.has_key(old))

        self.retire("nasa-2", discard_unknown=True)
        self.assertFalse(self.has_key(old))

    def test_name_is_not_given_away(self):
        """A disk that is added meanwhile gets another one, so the old disk can be inspected and leave (S71)."""
        nas = self.three_disks_with_two_copies()
        old = nas.drives.pop(THREE)
        self.boot(nas, *nas.drives)
        self.retire("nasa-3")
        nas.plug()
        self.boot(nas, *nas.drives)
        self.bring_back(nas, old)
        self.assertFalse(self.has_key(old))
        self.assertEqual(sorted(self.nodes()), ["nasa-1", "nasa-2", "nasa-4"])


class LeavingDiskTests(ReturningCase):
    def test_unplugged_after_a_restart(self):
        """A retired disk is not missed then either."""
        nas = self.three_disks_with_two_copies()
        self.retire("nasa-3")
        self.boot(nas, *nas.drives)
        nas.detach(THREE)
        self.wait()
        self.assertEqual(self.problems(), ())

    def test_during_a_fork(self):
        """No live disk is removed until the fork has ended, whatever the flags (S85)."""
        nas = self.three_disks_with_two_copies()
        self.ask(lambda client: client.monitor.report_witness(Fork(Lineage((Run(5, 1),), 9, 9), "elsewhere")))
        self.ask(lambda client: client.operator.change("nasa-3", NodeChange.DRAIN))
        self.wait()
        answer = self.ask(lambda client: client.operator.change("nasa-3", NodeChange.REMOVE))
        self.assertIn("history has forked", answer.sentences[-1])
        refusal = self.assertRaises(BadRequest, self.retire, "nasa-3", discard_unknown=True)
        self.assertIn("history has forked", refusal.message)
        self.assertTrue(self.has_key(nas.drives[THREE]))

        self.do(self.owner.rebuild())
        self.wait()
        self.assertFalse(self.has_key(nas.drives[THREE]))
