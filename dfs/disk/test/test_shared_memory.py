"""Real shared memory.  Its address comes from a client, so it must lead to nothing else."""

import gc
import os
import subprocess
import sys
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk import shared_memory
from dfs.disk.errors import DiskError
from dfs.disk.real import RealDisk


class SharedMemoryTests(SynchronousTestCase):
    if sys.platform != "linux":
        skip = "shared memory is used only on Linux"

    def setUp(self):
        self.machine = RealDisk()
        self.memory = self.machine.share_memory(11)
        self.addCleanup(self.memory.close)
        self.memory.view[:] = b"firstsecond"

    def test_failed_upload_keeps_none(self):
        """Memory that only a cycle holds is gone before the next one is made."""
        gc.disable()
        self.addCleanup(gc.enable)
        cycle = [self.machine.share_memory(11)]
        cycle.append(cycle)
        cycle[0].close()
        name = cycle[0].address.split()[1]
        del cycle
        self.assertIn(name, Path("/proc/self/maps").read_text())
        self.machine.share_memory(11).close()
        self.assertNotIn(name, Path("/proc/self/maps").read_text())

    def refused(self, address):
        return self.assertRaises(DiskError, self.machine.map_memory, address).reason

    def address_of(self, descriptor, name):
        self.addCleanup(os.close, descriptor)
        return f"/proc/{os.getpid()}/fd/{descriptor} {name}"

    def test_python_without_constants(self):
        """Some builds of Python, such as conda-forge's older ones, lack os.O_PATH."""
        if hasattr(os, "O_PATH"):
            self.assertEqual(shared_memory.O_PATH, os.O_PATH)
            self.addCleanup(setattr, os, "O_PATH", os.O_PATH)
            del os.O_PATH
        self.assertEqual(bytes(shared_memory.view_of(self.memory.address)), b"firstsecond")

    def test_other_process(self):
        """Another process of this user reads it by its address."""
        program = "import sys; from dfs.disk import shared_memory as m; print(bytes(m.view_of(sys.argv[1])[5:]))"
        root = os.path.join(os.path.dirname(shared_memory.__file__), "..", "..")
        said = subprocess.check_output([sys.executable, "-c", program, self.memory.address], cwd=root)
        self.assertEqual(said, b"b'second'\n")

    def test_lives_with_its_views(self):
        """A disk can be written from it after its writer has gone.  Then nothing keeps it."""
        view = self.machine.map_memory(self.memory.address)
        self.memory.close()
        self.assertEqual((view.readonly, bytes(view)), (True, b"firstsecond"))
        del view
        self.assertRaises(DiskError, self.machine.map_memory, self.memory.address)

    def test_cannot_shrink(self):
        """That would kill the server.  So a memory is sealed, and one without the seal is refused."""
        self.assertRaises(PermissionError, os.truncate, self.memory.address.split()[0], 1)
        descriptor = shared_memory.memory_file(name := f"dfs-{32 * '0'}")
        os.write(descriptor, b"x")
        self.assertIn("not sealed", self.refused(self.address_of(descriptor, name)))

    def test_other_files(self):
        """Neither another memory nor an open file is read, nor a pipe, which would never answer."""
        for descriptor in (shared_memory.memory_file("another"), os.open(__file__, os.O_RDONLY), *reversed(os.pipe())):
            self.assertIn("gone", self.refused(self.address_of(descriptor, self.memory.address.split()[1])))

    def test_malformed(self):
        """Only a descriptor below /proc with a whole name is looked at."""
        path, name = self.memory.address.split()
        for address in ("", path, f"{__file__} {name}", f"{path}/.. {name}", f"{path} {name[:-1]}", f"{path} {name}\n"):
            self.assertIn("malformed", self.refused(address))

    def test_other_user(self):
        """A server that runs as root does not read the memory of other users."""
        self.patch(os, "geteuid", lambda user=os.geteuid(): user + 1)
        self.assertIn("another user", self.refused(self.memory.address))
