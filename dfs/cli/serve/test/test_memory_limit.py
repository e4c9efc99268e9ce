"""`dfs serve` fits itself into its memory, and tells when the kernel has killed a server for lack of it."""

import signal

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.errors import CommandFailed
from dfs.cli.serve import launcher
from dfs.cli.serve.memory_limit import MIB, disk_key_warning, gateway_memory, index_memory
from dfs.runtime.units import parse_size
from dfs.serve.index_memory import WARN_FROM, needed


class MemoryTests(SynchronousTestCase):
    def test_default(self):
        """It grows with the limit up to 2 GiB, and more disks leave less."""
        cases = {(256, 1): 58, (256, 4): 55, (2048, 4): 512, (4096, 4): 512, (8192, 4): 1024, (65536, 4): 2048}
        found = {(limit, disks): gateway_memory(limit * MIB, 2, disks) // MIB for limit, disks in cases}
        self.assertEqual(found, cases)

    def test_left_for_indexes(self):
        """The 120 million pieces of doc/internals/scale.md fit into 4 GiB, but not into 3."""
        fits = [needed(120_000_000, 0) < WARN_FROM * index_memory(gib << 30, 2, 12, 512 * MIB) for gib in (3, 4)]
        self.assertEqual(fits, [False, True])

    def test_too_little(self):
        """The limit that the refusal names is enough."""
        hint = self.assertRaises(CommandFailed, gateway_memory, 128 * MIB, 2, 4).hint
        self.assertEqual(gateway_memory(parse_size("".join(hint.split()[-4:-2])), 2, 4), 48 * MIB)

    def test_disk_key(self):
        """With a disk key, 256 MiB get a warning.  The limit that it names gets none, nor does that of the manual."""
        named = parse_size("".join(disk_key_warning(256 * MIB, 2, 4).split()[-4:-2]))
        self.assertEqual([disk_key_warning(limit, 2, 4) for limit in (named, 384 * MIB)], ["", ""])

    def test_kills(self):
        """Only a SIGKILL that the kernel has counted is put down to memory."""
        counts = [5, 5, 6, 6]
        self.patch(launcher, "memory_kills", lambda: counts.pop(0))
        kills = launcher._Kills()
        told = [kills.message(-signal.SIGKILL).startswith(launcher.OUT_OF_MEMORY) for _ in range(3)]
        self.assertEqual(told, [False, True, False])
