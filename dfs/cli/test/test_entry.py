"""What holds before the command's modules are there."""

import gc
import io
import json
import os
import subprocess
import sys

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli import entry
from dfs.test.marks import slow

LIST = """
import os, sys
from dfs.cli.entry import main
leave = os._exit
os._exit = lambda code: (print(*sys.modules, flush=True), leave(code))
sys.argv = ["dfs", "ls", "--dir", "no-such-cluster"]
main()
"""
HEAVY = {
    "construct", "Crypto", "h11", "difflib", "tomllib", "email", "http.client", "urllib.request", "importlib.metadata",
    "cryptography.x509", "twisted.web", "twisted.application", "dfs.metaserver", "dfs.chunkserver", "dfs.gateway",
    "dfs.raft", "dfs.kv", "dfs.cli.serve", "dfs.cli.sync", "dfs.client.sync",
}  # fmt: skip


class EntryTests(SynchronousTestCase):
    def interrupt(self, *words: str) -> str:
        """Ctrl-C while the command begins; what is said of it."""

        def begin() -> int:
            raise KeyboardInterrupt

        self.patch(sys, "argv", ["dfs", *words])
        err = io.StringIO()
        self.patch(sys, "stderr", err)
        self.patch(entry, "command", begin)
        self.addCleanup(gc.enable)
        self.assertEqual(entry.main(), 130)
        return err.getvalue()

    def test_interrupted_while_it_loads(self) -> None:
        """Ctrl-C is a word and exit code 130 from the first moment on, never a traceback (S48)."""
        self.assertEqual(self.interrupt("list"), "dfs: interrupted\n")
        self.assertEqual(json.loads(self.interrupt("list", "--json"))["error"]["code"], 130)

    def test_light_start(self) -> None:
        """`dfs ls` imports the client, but no server and none of the libraries that take long to import."""
        done = subprocess.run([sys.executable, "-c", LIST], capture_output=True, text=True, check=False)
        modules = set(done.stdout.split())
        self.assertIn("dfs.client.api", modules, done.stderr)
        self.assertEqual(modules & HEAVY, set())

    @slow
    def test_nobody_reads_the_error(self) -> None:
        """A command that fails ends with its exit code, also if stderr is a pipe that was closed."""
        reader, writer = os.pipe()
        os.close(reader)
        self.addCleanup(os.close, writer)
        words = [sys.executable, "-m", "dfs.cli.main", "ls", "--dir", "no-such-cluster"]
        told = subprocess.run(words, stderr=subprocess.DEVNULL, check=False)
        self.assertEqual(subprocess.run(words, stderr=writer, check=False, timeout=20).returncode, told.returncode)

    def test_help_cannot_be_written(self) -> None:
        """That is one sentence, not a traceback."""
        with open("/dev/full", "wb") as full:
            done = subprocess.run([sys.executable, "-m", "dfs.cli.entry", "-h"], stdout=full, stderr=subprocess.PIPE)
        self.assertEqual(
            (done.returncode, done.stderr), (1, b"dfs: cannot write the output: No space left on device\n")
        )

    def test_stand_in(self) -> None:
        """Whoever uses a module whose import was avoided gets the real one."""
        self.assertIs(entry._stand_in("json").loads, json.loads)

    def test_closed_streams(self) -> None:
        """With a closed output (`>&-`) a command fails where it writes to it, and complains to nobody where there is
        nobody."""
        for name in ("stdin", "stdout", "stderr"):
            self.patch(sys, name, None)
        entry.open_missing_streams()
        self.addCleanup(sys.stdin.close)
        self.addCleanup(sys.stderr.close)
        self.assertRaises(OSError, sys.stdin.buffer.read, 1)
        print("lost", file=sys.stderr, flush=True)
        print("told", file=sys.stdout)
        self.assertRaises(OSError, sys.stdout.flush)
        self.assertRaises(OSError, sys.stdout.close)
