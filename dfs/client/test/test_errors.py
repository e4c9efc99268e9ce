"""What the client raises, as Python programs see it."""

import errno
import pickle
import traceback

from twisted.trial.unittest import SynchronousTestCase

from dfs.client import errors
from dfs.client.errors import DFSError
from dfs.protocol.errors import BY_CODE, DeadlinePassed, Disconnected, NoSpace

KINDS = {
    errors.FileNotFound: (FileNotFoundError, errno.ENOENT),
    errors.FileExists: (FileExistsError, errno.EEXIST),
    errors.Forbidden: (PermissionError, errno.EACCES),
    errors.Unavailable: (TimeoutError, errno.ETIMEDOUT),
    errors.LocalFileMissing: (FileNotFoundError, errno.ENOENT),
    errors.OutputExists: (FileExistsError, errno.EEXIST),
    errors.ChunkUnreachable: (OSError, errno.EIO),
    DeadlinePassed: (TimeoutError, errno.ETIMEDOUT),
    Disconnected: (ConnectionError, errno.ENOTCONN),
    NoSpace: (OSError, errno.ENOSPC),
}


class ErrorTests(SynchronousTestCase):
    """Classes of errors."""

    def test_pythons_own(self) -> None:
        """Who catches Python's error for a thing catches ours, with its number, and with our sentence."""
        for kind, (expected, number) in KINDS.items():
            error = kind("a sentence", "a hint")
            self.assertIsInstance(error, expected)
            self.assertEqual((error.errno, error.strerror, str(error)), (number, "a sentence", "a sentence"))

    def test_traceback(self) -> None:
        """A traceback shows what to do, also that of an error from another process."""
        error = errors.FileNotFound("a sentence", "a hint")
        for each in (error, pickle.loads(pickle.dumps(error))):  # noqa: S301
            self.assertEqual(traceback.format_exception_only(each)[1:], ["a hint\n"])

    def test_pickled(self) -> None:
        """An error comes whole out of another process, such as one of a pool."""
        for kind in [*BY_CODE.values(), *KINDS]:
            error = pickle.loads(pickle.dumps(kind("a sentence", "a hint", ("chunk-1",), "host:1")))  # noqa: S301
            self.assertIsInstance(error, DFSError)
            self.assertEqual(
                (type(error), str(error), error.message, error.hint, error.nodes, error.leader),
                (kind, "a sentence", "a sentence", "a hint", ("chunk-1",), "host:1"),
            )
