"""What the Tab key offers."""

import shutil
import subprocess

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from dfs.cli.admin.completion import SCRIPTS
from dfs.cli.complete import MAX_COMPLETIONS, collect, question
from dfs.cli.test.fake_cluster import FakeCluster


class QuestionTests(SynchronousTestCase):
    """What may stand at a place."""

    def test_words(self) -> None:
        """Commands, then their actions, flags and the values that these take."""
        for before, typed, word in (
            ([], "", "put"),
            (["--dir", "put"], "", "status"),
            (["cluster"], "", "restart"),
            (["--json", "cluster", "--dir", "d"], "", "up"),
            (["put"], "--r", "--recursive"),
            (["cluster", "up"], "--", "--racks"),
            (["get", "--read-from"], "", "any"),
            (["cluster", "add"], "", "chunk"),
            (["completion"], "", "fish"),
        ):
            self.assertIn(word, question(before, typed).words, before)
        self.assertEqual(question(["nonsense"], "").words, [])

    def test_names(self) -> None:
        """Names of the cluster where a command takes them; files of this machine where it takes those."""
        for before in (["get"], ["rm", "a"], ["--json", "ls"], ["mv", "--to"], ["stat", "--name"]):
            self.assertTrue(question(before, "").remote, before)
        for before in (["put"], ["get", "--out"], ["meta", "remove", "--name"], ["status"], ["get", "--config"]):
            self.assertFalse(question(before, "").remote, before)

    def test_one_level(self) -> None:
        """Of a folder its name is offered, not all that it holds, and no more names than can be read."""
        cluster = FakeCluster(
            "reports/a", "reports/b", "rest", *(f"many/{number}" for number in range(MAX_COMPLETIONS + 5))
        )
        for typed, names in (("re", ["reports/", "rest"]), ("reports/", ["reports/a", "reports/b"])):
            found: list[str] = []
            self.successResultOf(Deferred.fromCoroutine(collect(cluster, typed, found)))
            self.assertEqual(found, names)
        found = []
        self.successResultOf(Deferred.fromCoroutine(collect(cluster, "many/", found)))
        self.assertEqual(len(found), MAX_COMPLETIONS)

    def test_scripts(self) -> None:
        """Each shell that is installed here reads its script."""
        shells = {shell: shutil.which(shell) for shell in SCRIPTS}
        if not any(shells.values()):
            raise SkipTest("no shell is installed")
        for shell, path in shells.items():
            if path is not None:
                done = subprocess.run([path, "-n"], input=SCRIPTS[shell], capture_output=True, text=True, check=False)
                self.assertEqual((done.returncode, done.stderr), (0, ""), shell)
