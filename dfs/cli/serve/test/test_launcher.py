"""The process that the user started ends in time, whatever its supervisor does."""

import os
import subprocess
import sys

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.serve import launcher

PROGRAM = """
import os, signal, sys
from dfs.cli.serve import launcher
launcher.EXIT_TIMEOUT, launcher.RELEASE_TIMEOUT, launcher.SHARED_MODULES = float(sys.argv[1]), 0.05, ()
link = launcher.Launcher(1, 1, None)
signal.signal(signal.SIGTERM, lambda *_: exec(sys.argv[2]))
woken, wake = os.pipe()
os.set_blocking(wake, False)
signal.set_wakeup_fd(wake)  # signal.pause() would miss a signal that comes just before it
print(flush=True)
while True:
    os.read(woken, 1)
"""

ARENAS = """
import ctypes, threading
from dfs.cli.serve import launcher
launcher.SHARED_MODULES = ()
link = launcher.Launcher(1, 1, None)
thread = threading.Thread(target=bytes, args=[1000])
thread.start()
thread.join()
ctypes.CDLL(None).malloc_stats()
link.finish(0)
"""

FAILURES = """
import time
from dfs.cli.serve import host, launcher
launcher.SHARED_MODULES = ()
host.PLUGINS.update(dict.fromkeys(["dfs-meta", "dfs-chunk"], "sys"))

async def start(server):
    if server.name.startswith("failing"):
        server.fail("the disk failed")

host.HostedServer.start = start
link = launcher.Launcher(2, 3, host.Log(False, False))
for name in ("disk", "failing-disk", "failing-member-1", "member-2", "failing-member-3", "member-4", "new-disk"):
    started = link.start(name, "dfs-meta" if "member" in name else "dfs-chunk", ())
    print(started.host, flush=True)
    while name.startswith("failing") and not started.has_ended:
        time.sleep(0.01)
        link.poll()
link.finish(0)
"""


class MemoryTests(SynchronousTestCase):
    def test_one_arena(self):
        """A thread of a forked process gets no malloc arena of its own, whose free end would never go back."""
        environment = {name: value for name, value in os.environ.items() if name != "MALLOC_ARENA_MAX"}
        done = subprocess.run([sys.executable, "-c", ARENAS], capture_output=True, env=environment, check=True)
        self.assertEqual(done.stderr.count(b"Arena "), 1)

    def test_members_that_fail_in_turn(self):
        """Each failed member may leave its cache behind, and its replacement has another name.  After two of them, a
        new member gets a process of its own.  Chunk servers still share theirs.
        """
        done = subprocess.run([sys.executable, "-c", FAILURES], capture_output=True, text=True, check=True, timeout=60)
        self.assertEqual(done.stdout.split(), [*["storage"] * 5, "member-4", "storage"])


class DefaultTests(SynchronousTestCase):
    def test_gateways(self):
        """One for every two cores, from one to four, unless memory is short."""
        cases = [(0.5, 8, 2, 1), (3.9, 8, 2, 1), (4, 8, 2, 2), (64, 8, 2, 4), (8, 1, 2, 1), (8, 2, 2, 2), (8, 8, 1, 1)]
        for cores, gibibytes, processes, expected in cases:
            self.patch(launcher, "usable_cores", lambda cores=cores: cores)
            self.patch(launcher, "usable_memory", lambda gibibytes=gibibytes: gibibytes << 30)
            self.assertEqual(launcher.default_gateways(processes), expected)


class EndTests(SynchronousTestCase):
    def stop(self, limit, reaction):
        """Send SIGTERM to a launcher whose supervisor reacts with this code, and never exits by itself.

        Returns the exit code and stderr, once the supervisor has ended too."""
        words = [sys.executable, "-c", PROGRAM, str(limit), reaction]
        with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
            try:
                process.stdout.readline()
                process.terminate()
                errors = process.communicate(timeout=30)[1]
            finally:
                process.kill()
        return process.returncode, errors

    def test_cannot_exit(self):
        """A supervisor that has finished but cannot exit, as beside a frozen disk, is not waited for."""
        self.assertEqual(self.stop(600, "link.finish(3)"), (3, ""))

    def test_does_not_finish(self):
        """One that does not even finish is given up at the limit, with a sentence."""
        code, errors = self.stop(0.1, "pass")
        self.assertEqual(code, 1)
        self.assertIn("did not stop", errors)
