"""The mount's locks, beside those of the kernel."""

import errno
import fcntl
import struct
import tempfile
from random import Random

from twisted.internet.defer import CancelledError
from twisted.trial.unittest import SynchronousTestCase

from dfs.mount import locks
from dfs.mount.locks import Lock, Locks

F_OFD_SETLK = 37  # some builds of Python lack the name


def record(owner, first, last, is_exclusive=True):
    return Lock(owner, owner, False, first, last, is_exclusive)


def is_granted(call, *arguments):
    try:
        call(*arguments)
    except BlockingIOError:
        return False
    return True


class LockTests(SynchronousTestCase):
    def setUp(self):
        self.locks = Locks()

    def test_as_the_kernel(self):
        """Random locks of both kinds are granted and refused as on a local file."""
        for seed in range(20):
            random, table = Random(seed), Locks()
            with tempfile.NamedTemporaryFile() as one, open(one.name, "r+") as two, open(one.name, "r+") as three:
                for step in range(200):
                    owner, file = random.choice(list(enumerate((one, two, three))))
                    kind = random.choice((fcntl.F_RDLCK, fcntl.F_WRLCK, fcntl.F_UNLCK))
                    first, length, is_flock = random.randrange(12), random.randint(1, 5), random.random() < 0.3
                    if is_flock:
                        first, length = 0, 1 << 63
                        how = {fcntl.F_RDLCK: fcntl.LOCK_SH, fcntl.F_WRLCK: fcntl.LOCK_EX}.get(kind, fcntl.LOCK_UN)
                        wanted = is_granted(fcntl.flock, file, how | fcntl.LOCK_NB)
                    else:
                        request = struct.pack("hhqqi4x", kind, 0, first, length, 0)
                        wanted = is_granted(fcntl.fcntl, file, F_OFD_SETLK, request)
                    lock = Lock(owner, owner, is_flock, first, first + length - 1, kind == fcntl.F_WRLCK)
                    if kind == fcntl.F_UNLCK:
                        table.unlock("file", lock)
                        continue
                    if is_flock and any(table.conflicts("file", lock)):
                        table.unlock("file", lock)  # as ClusterLocks does
                    self.assertEqual(is_granted(table.take, "file", lock), wanted, (seed, step))

    def test_waiting(self):
        """Waiters get the lock in their order, and one that gave up gets nothing."""
        self.locks.take("file", record(1, 0, 9))
        gone, second, third = (
            self.locks.until_free("file", lock).addCallback(lambda _, lock=lock: self.locks.take("file", lock))
            for lock in (record(owner, 5, 5) for owner in (2, 3, 4))
        )
        gone.cancel()
        self.failureResultOf(gone, CancelledError)
        self.locks.unlock("file", record(1, 0, 4))
        self.assertNoResult(second)
        self.locks.release("file", lambda lock: lock.owner == 1)
        self.successResultOf(second)
        self.assertNoResult(third)

    def test_downgrade(self):
        """Readers stop waiting when the writer makes its lock a shared one."""
        self.locks.take("file", record(1, 0, 9))
        reader = self.locks.until_free("file", record(2, 0, 9, False))
        self.locks.take("file", record(1, 0, 9, False))
        self.successResultOf(reader)

    def test_deadlock(self):
        """The wait that would close a circle is refused, also across files."""
        for owner in range(3):
            self.locks.take(owner, record(owner, 0, 0))
        for owner in range(2):
            self.assertNoResult(self.locks.until_free(owner + 1, record(owner, 0, 0)))
        self.assertEqual(self.assertRaises(OSError, self.locks.until_free, 0, record(2, 0, 0)).errno, errno.EDEADLK)

    def test_limit(self):
        """A file has a limited number of locked ranges, and neighbours count as one."""
        self.patch(locks, "MAX_LOCKS", 3)
        for first in (0, 1, 2, 3, 4, 10, 20):
            self.locks.take("file", record(1, first, first))
        error = self.assertRaises(OSError, self.locks.take, "file", record(1, 30, 30))
        self.assertEqual(error.errno, errno.ENOLCK)
