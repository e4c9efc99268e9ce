"""Random system calls on a local folder and on two mounts must have the same results.

The mounts take turns, as close-to-open consistency asks: one closes its files before the other begins.  Within a turn
several descriptors are open at once, also on files that are renamed or deleted.  ``MOUNT_SEEDS=FIRST:END`` chooses the
seeds; a failure names its seed and the calls that led to it.
"""

import errno
import mmap
import os
import stat
from pathlib import Path
from random import Random

from dfs.mount.test.functional.mounts import MountCase, outlast_cache
from dfs.mount.test.functional.system_calls import fallocate

SEEDS = range(*map(int, os.environ.get("MOUNT_SEEDS", "0:4").split(":")))
TURNS, CALLS = 3, 120
FILES = ("f", "g", "größe", "d/f", "d/g", "e/f", "d/e/f")
FOLDERS = ("d", "e", "d/e")
SIZES = (1, 100, 4096, 5000, 70_000, 300_000)


class Side:
    """A folder, and the descriptors that are open in it.  Each public method is a call that the test draws."""

    def __init__(self, root):
        self.root, self.descriptors = root, []
        root.mkdir(exist_ok=True)

    def open(self, name, flags):
        self.descriptors.append(os.open(self.root / name, flags | os.O_NOFOLLOW, 0o640))

    def close(self, index):
        os.close(self.descriptors.pop(index))

    def write(self, index, seed, size, offset):
        return os.pwrite(self.descriptors[index], Random(seed).randbytes(size) if seed % 5 else bytes(size), offset)

    def read(self, index, size, offset):
        return os.pread(self.descriptors[index], size, offset)

    def change_mapped(self, index, offset):
        """Reverse some bytes through a shared map."""
        size = os.fstat(self.descriptors[index]).st_size
        if size:
            with mmap.mmap(self.descriptors[index], size) as mapped:
                piece = slice(offset % size, offset % size + 50)
                mapped[piece] = found = mapped[piece][::-1]
                return found
        return None

    def ftruncate(self, index, size):
        os.ftruncate(self.descriptors[index], size)

    def fallocate(self, index, mode, offset, length):
        fallocate(self.descriptors[index], mode, offset, length)

    def read_sparsely(self, index):
        """The file's bytes, for a program that takes the holes that ``lseek`` reports for zeros."""
        descriptor = self.descriptors[index]
        content = bytearray(os.fstat(descriptor).st_size)
        os.read(descriptor, 0)  # fails unless it is open for reading
        end = 0
        while end < len(content):
            try:
                start = os.lseek(descriptor, end, os.SEEK_DATA)
            except OSError as error:
                if error.errno != errno.ENXIO:
                    raise
                break
            end = os.lseek(descriptor, start, os.SEEK_HOLE)
            content[start:end] = os.pread(descriptor, end - start, start)
        return content

    def fsync(self, index):
        os.fsync(self.descriptors[index])

    def fstat(self, index):
        found = os.fstat(self.descriptors[index])
        return found.st_mode, found.st_size, found.st_nlink

    def truncate(self, name, size):
        os.truncate(self.root / name, size)

    def chmod(self, name, mode):
        os.chmod(self.root / name, mode)

    def symlink(self, name):
        os.symlink("nowhere", self.root / name)

    def unlink(self, name):
        os.unlink(self.root / name)

    def mkdir(self, name):
        os.mkdir(self.root / name)

    def rmdir(self, name):
        os.rmdir(self.root / name)

    def rename(self, name, target):
        os.rename(self.root / name, self.root / target)

    def tree(self):
        """All names with their modes and contents.  No two of them may have one inode number."""
        found, numbers = {}, set()
        for path in self.root.rglob("*"):
            status = path.lstat()
            content = path.read_bytes() if stat.S_ISREG(status.st_mode) else path.is_symlink() and os.readlink(path)
            found[str(path.relative_to(self.root))] = status.st_mode, content
            numbers.add(status.st_ino)
        return found, len(numbers)

    def outcome(self, call, *arguments):
        try:
            return getattr(self, call)(*arguments)
        except OSError as error:
            return errno.errorcode[error.errno]


def draw(random, flags):
    """A call and its arguments.  ``flags`` are those of the open descriptors."""
    choice, file, folder = random.choice, random.choice(FILES), random.choice(FOLDERS)
    offset = choice((0, random.randrange(10_000), random.randrange(600_000)))
    access = choice((os.O_RDONLY, os.O_WRONLY, os.O_RDWR, os.O_RDWR))
    how = choice((0, 0, os.O_APPEND, os.O_APPEND, os.O_TRUNC, os.O_EXCL, os.O_APPEND | os.O_DSYNC)) if access else 0
    calls = [("open", file, access | how | choice((0, os.O_CREAT, os.O_CREAT)))] * (8 if len(flags) < 5 else 0)
    calls += [
        ("truncate", file, offset), ("chmod", file, choice((0o600, 0o755))), ("unlink", file), ("mkdir", folder),
        ("mkdir", folder), ("rmdir", folder), ("rename", file, choice(FILES)), ("rename", file, choice(FILES)),
        ("rename", folder, choice(FOLDERS)), choice([("tree",), ("tree",), ("symlink", file)]),
    ]  # fmt: skip
    if flags:
        index = random.randrange(len(flags))
        calls += [("write", index, random.randrange(1000), choice(SIZES), offset)] * 8
        calls += [("read", index, choice(SIZES), offset)] * 4 + [("close", index)] * 3
        calls += [("ftruncate", index, offset), ("fsync", index), ("fstat", index), ("read_sparsely", index)]
        calls += [("fallocate", index, choice((0, 1, 3, 3)), offset, choice(SIZES))] * 2  # 1 keeps the size, 3 punches
        if flags[index] & (os.O_ACCMODE | os.O_APPEND) == os.O_RDWR:
            calls += [("change_mapped", index, offset)] * 2
    return choice(calls)


class ModelTests(MountCase):
    timeout = 3600

    def test_random_calls(self):
        """Each call has the result that it has on a local folder, and the other mount then finds the same tree."""
        mounts, model = (self.mount("a"), self.mount("b")), Path(self.folder, "model")
        model.mkdir()
        runs = {seed: (Random(seed), []) for seed in SEEDS}
        for turn in range(TURNS + 1):
            outlast_cache()
            for seed, (random, history) in runs.items():
                sides = Side(model / str(seed)), Side(mounts[turn % 2] / str(seed))
                try:
                    self.compare(seed, sides, history, ("tree",))
                    self.play(seed, sides, history, random, CALLS if turn < TURNS else 0)
                finally:
                    for side in sides:
                        while side.descriptors:
                            side.close(0)
        self.assertEqual(self.log(), "")
        self.until(lambda: not os.listdir(Path(self.folder, "state/mount")), "the removal of all local copies")

    def play(self, seed, sides, history, random, count):
        flags = []
        for _ in range(count):
            call = draw(random, flags)
            if self.compare(seed, sides, history, call) is None:
                if call[0] == "open":
                    flags.append(call[2])
                elif call[0] == "close":
                    del flags[call[1]]

    def compare(self, seed, sides, history, call):
        wanted, found = (side.outcome(*call) for side in sides)
        history.append(f"{sides[1].root.parent.name}: {call} -> {wanted!r:.40}")
        if found != wanted:
            self.fail("\n".join([f"seed {seed}: the mount gave {found!r:.300}, not {wanted!r:.300}", *history[-60:]]))
        return wanted
