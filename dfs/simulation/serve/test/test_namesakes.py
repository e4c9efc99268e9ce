"""Each branch of a fork has replaced the same disk, and has given the new one the same name."""

from dfs.protocol.messages import ProblemKind
from dfs.runtime.disk_names import METADATA
from dfs.simulation.serve.changes import RENAMED
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.test.test_forks import ForkCase
from dfs.simulation.serve.test.test_recovery import ONE, THREE, TWO


class NamesakeTests(ForkCase):
    def setUp(self):
        """The branch that is not served has stored files/01 and renamed files/00.  Its disk has just returned."""
        super().setUp()
        self.nas = nas = self.machine(3)
        image = self.owner.take_image()
        self.replace(nas, THREE)
        self.store()
        self.renamed(nas)
        nas.cut_power()
        self.owner.replace(nas, THREE)
        self.put_back(image, nas, ONE, TWO, with_memory=False)
        self.store()

        self.owner.bring_back(self.owner.shelf[-1])
        self.path = list(nas.drives)[-1]
        self.wait(DEAD_AFTER / 2)

    def test_other_branch_is_chosen(self):
        """Status names the member's folder as it is called once it has been set aside.  Its former path is refused."""
        self.wait()
        self.do(self.owner.recover(self.nas, f"{self.path}/{METADATA}"))
        self.assertIn("holds no metadata any more", "".join(self.nas.refusals))
        self.wait()
        self.assertTrue(self.do(self.owner.choose(other_branch=True)))
        self.wait()
        self.assertEqual(self.names(), [f"files/00{RENAMED}", "files/01", "files/02"])

    def test_recovery(self):
        """A plain `--recover` cannot ask it, and says so."""
        self.boot(self.nas, THREE, self.path)
        self.recover(self.nas)
        self.assertIn(f"These disks were not asked: {ONE}, {TWO}, {self.path}.", "".join(self.nas.log))

    def test_full_disk(self):
        """It cannot be renamed.  The end of the fork and status both name it, and its file returns once it can."""
        volume = self.nas.drives[self.path].files.volume
        volume.foreign = 1 << 50
        self.wait()
        self.assertEqual([message for message in self.nas.log if "is started again" in message], [])
        self.assertTrue(self.do(self.owner.choose(other_branch=False)))
        self.assertIn(f"These disks were not asked: {self.path}.", "".join(self.nas.log))
        self.wait()
        (problem,) = self.do(self.owner.problems(ProblemKind.UNUSED_FOLDER))
        self.assertRegex(problem.summary, f"{self.path} cannot be written: No space.* Do not erase it yet")

        volume.foreign = 0
        self.wait()
        self.assertTrue(self.do(self.owner.choose(other_branch=False)))
        self.wait()
        self.assertEqual(self.names(), ["files/00", "files/01", "files/02"])
