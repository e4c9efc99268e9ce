"""A counter that other processes read."""

import os
import stat
import subprocess
import sys
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk import shared_counter
from dfs.disk.shared_counter import CounterReader, SharedCounter

OWNER = """
import pathlib, sys
from dfs.disk import shared_counter
shared_counter.FOLDER = pathlib.Path(sys.argv[1])
counter = shared_counter.SharedCounter()
print(counter.address, flush=True)
input()
"""


class CounterTests(SynchronousTestCase):
    def setUp(self):
        self.folder = Path(self.mktemp()).absolute()
        self.folder.mkdir()
        self.patch(shared_counter, "FOLDER", self.folder)

    def reader(self, address):
        reader = CounterReader(address)
        self.addCleanup(reader.close)
        return reader

    def test_moves_and_ends(self):
        """Every user can read it, whatever the umask.  It leaves no file."""
        self.addCleanup(os.umask, os.umask(0o077))
        counter = SharedCounter()
        self.assertEqual(stat.S_IMODE((self.folder / counter.address).stat().st_mode), 0o444)
        reader = self.reader(counter.address)
        first = reader.read()
        self.assertEqual((len(first), reader.read()), (8, first))
        counter.move()
        self.assertNotIn(reader.read(), (first, None))
        counter.close()
        counter.move()
        self.assertEqual((reader.read(), [*self.folder.iterdir()]), (None, []))

    def test_killed(self):
        """A reader sees that the process was killed.  The next counter removes its file, and none that is in use."""
        words = [sys.executable, "-c", OWNER, self.folder]
        top = Path(shared_counter.__file__).parents[2]
        with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=top) as owner:
            reader = self.reader(owner.stdout.readline().strip())
            self.addCleanup((first := SharedCounter()).close)
            self.assertEqual((len(reader.read()), len([*self.folder.iterdir()])), (8, 2))
            owner.kill()
        self.assertIsNone(reader.read())
        self.addCleanup((second := SharedCounter()).close)
        self.assertEqual({path.name for path in self.folder.iterdir()}, {first.address, second.address})

    def test_other_file(self):
        """An address cannot name any other file."""
        (self.folder / "secret").write_text("12345678")
        self.assertRaises(OSError, CounterReader, "secret")
