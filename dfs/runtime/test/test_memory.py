"""When a server gives freed memory back."""

import subprocess
import sys

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.runtime.memory import IDLE_CHECK_INTERVAL, release_when_idle

REUSE = """
import ctypes, sys
from dfs.runtime import memory
memory.keep_freed_memory()
if sys.argv[1] == "wiped":
    memory.wipe_freed_memory()
libc = ctypes.CDLL(None)
libc.malloc.restype = ctypes.c_void_p
content = b"secret" * 200_000
del content
print(b"secret" in ctypes.string_at(libc.malloc(1_000_000), 1_000_000))
"""


class WipeTests(SynchronousTestCase):
    def test_no_former_content(self):
        """Memory that a library gets from malloc shows the freed bytes of a file, unless memory is wiped."""
        shown = [subprocess.check_output([sys.executable, "-c", REUSE, how]).strip() for how in ("kept", "wiped")]
        self.assertEqual(shown, [b"True", b"False"])


class ReleaseTests(SynchronousTestCase):
    def test_only_when_idle(self):
        """Memory is kept while the process works, and goes back at each look that finds it idle."""
        clock, released = Clock(), []
        cpu_seconds = iter([0.0, 3.0, 6.0, 6.1, 9.0, 9.1])
        release_when_idle(clock, cpu_seconds.__next__, lambda: released.append(clock.seconds() / IDLE_CHECK_INTERVAL))
        clock.pump([IDLE_CHECK_INTERVAL] * 5)
        self.assertEqual(released, [3, 5])
