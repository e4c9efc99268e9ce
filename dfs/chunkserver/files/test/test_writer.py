"""Which replicas stay in the kernel's cache."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.files.writer import is_read_soon
from dfs.chunkserver.test.fakes import REF
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import Description, Label

MIB = 1 << 20


class CacheTests(SynchronousTestCase):
    def test_read_soon(self):
        """Copies and data shards of files up to 4 MiB do; parity and the pieces of larger files do not."""

        def cached(scheme, length, size):
            said = Description(Label("a", size, 4 * MIB, 3), True, 0)
            return [is_read_soon(evolve(REF, index=index), length, said) for index in scheme.indexes(0)]

        self.assertEqual(cached(Scheme(2, 2), MIB, 2 * MIB), [True, True, False, False])
        self.assertEqual(cached(Scheme(2, 2), MIB, 64 * MIB), [False] * 4)
        self.assertEqual(cached(Scheme(2, 2), 2 * MIB, None), [False] * 4)
        self.assertEqual([is_read_soon(REF, length, None) for length in (MIB, 4 * MIB)], [True, False])
