"""Real shared memory.  Its address comes from a client, so it must lead to nothing else."""

import os
import subprocess
import sys

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk import shared_memory
from dfs.disk.errors import DiskError
from dfs.disk.real import RealDisk


class SharedMemoryTests(SynchronousTestCase):
    if sys.platform != "linux":
        skip = "shared memory is used only on Linux"

    def setUp(self):
        self.machine = RealDisk()
        self.memory = self.machine.share_memory()
        self.addCleanup(self.memory.close)
        self.memory.write([memoryview(b"first"), memoryview(b"second")])

    def refused(self, address, length=1, offset=0):
        return self.assertRaises(DiskError, self.machine.read_memory, address, length, offset).reason

    def test_other_process(self):
        """Another process of this user reads a part of it by its address."""
        program = "import sys; from dfs.disk import shared_memory as m; print(m.read(sys.argv[1], 6, 5))"
        root = os.path.join(os.path.dirname(shared_memory.__file__), "..", "..")
        said = subprocess.check_output([sys.executable, "-c", program, self.memory.address], cwd=root)
        self.assertEqual(said, b"b'second'\n")

    def test_too_short(self):
        """A read gives all its bytes or none."""
        self.assertIn("too short", self.refused(self.memory.address, 7, 5))

    def test_descriptor_is_used_again(self):
        """The address of closed memory does not lead to the next one."""
        first = self.machine.share_memory()
        first.close()
        second = self.machine.share_memory()
        self.addCleanup(second.close)
        second.write([memoryview(b"x")])
        self.assertIn("gone", self.refused(shared_memory.address_of(second.fileno(), first.address.split()[1])))

    def test_other_files(self):
        """Neither an open file nor a pipe is read, which would never answer."""
        for descriptor in (os.open(__file__, os.O_RDONLY), *os.pipe()):
            self.addCleanup(os.close, descriptor)
            self.assertIn("gone", self.refused(shared_memory.address_of(descriptor, shared_memory.new_name())))

    def test_malformed(self):
        """Only a descriptor below /proc with a whole name is looked at."""
        path, name = self.memory.address.split()
        for address in ("", path, f"{__file__} {name}", f"{path}/.. {name}", f"{path} {name[:-1]}", f"{path} {name}\n"):
            self.assertIn("malformed", self.refused(address))

    def test_other_user(self):
        """A server that runs as root does not read the memory of other users."""
        self.patch(os, "geteuid", lambda user=os.geteuid(): user + 1)
        self.assertIn("another user", self.refused(self.memory.address))
