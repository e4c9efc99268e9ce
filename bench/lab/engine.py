"""The base of tests that run the container image on a real Docker engine: the machine's own, or else one that
tools/engine.sh starts.
"""

import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from twisted.trial.unittest import SkipTest

from dfs.test.functional.served import ServeCase
from dfs.test.harness.fork import enter_network
from dfs.test.pieces import ROOT

ENGINE = str(ROOT / "tools" / "engine.sh")
IMAGE = "dfs-test"
CANNOT = 2  # the exit code of the scripts


class EngineCase(ServeCase):
    """A test with a Docker engine.  It runs on the engine's host, so published ports are on its 127.0.0.1.

    :ivar on_host: what goes before a command that is to run there.
    :ivar engine: the folder of the engine that was started for the test, or "".
    """

    needs_own_engine = False

    def setUp(self) -> None:
        super().setUp()
        self.on_host: list[str] = []
        self.engine = ""
        has_docker = shutil.which("docker") and not self.attempt("docker", "compose", "ls").returncode
        if self.needs_own_engine or not has_docker:
            self._start_engine()
        self.must("docker", "build", "--quiet", f"--tag={IMAGE}", str(ROOT))

    def _start_engine(self) -> None:
        self.engine = str(ROOT / ".build" / "engine" / "state")  # it keeps the layers of the image
        self.script(ENGINE, "start", self.engine, str(ROOT))
        self.addCleanup(subprocess.run, [ENGINE, "stop", self.engine], check=True)
        network = self.script(ENGINE, "network", self.engine)
        self.on_host = [ENGINE, "run", self.engine]
        own = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        self.addCleanup(os.close, own)
        self.addCleanup(enter_network, f"/proc/self/fd/{own}")
        enter_network(network)

    def script(self, *argv: str) -> str:
        """Run one of the scripts.  The test is skipped if that cannot work on this machine."""
        done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if done.returncode == CANNOT:
            raise SkipTest(done.stderr.strip().splitlines()[-1])
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def attempt(self, *argv: str, folder: Path | None = None) -> subprocess.CompletedProcess[str]:
        command: Sequence[str] = [*self.on_host, *argv]
        return subprocess.run(
            command, cwd=folder or self.folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
        )

    def must(self, *argv: str, folder: Path | None = None) -> str:
        done = self.attempt(*argv, folder=folder)
        assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
        return done.stdout.strip()

    def situation(self) -> str:
        return self.attempt("docker", "ps", "--all").stdout
