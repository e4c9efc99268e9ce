"""The pad that blinds what a partial grant hides."""

from twisted.internet.defer import Deferred, execute
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.transfer.blinding import Blinding
from dfs.protocol.blocks import cut_blocks
from dfs.protocol.messages import GetChunk
from dfs.protocol.security.partial_grants import Window
from dfs.protocol.values import PIECE


class Zeros:
    """A replica of zeros, which reads as its pad when it is blinded."""

    async def read(self, offset, length, digest=None):
        return cut_blocks(memoryview(bytes(length)), offset)


class NoThreads:
    run = staticmethod(execute)


class PadTests(SynchronousTestCase):
    def pad(self, index, generation, offset):
        request = GetChunk(1, index, generation, offset, PIECE, is_blinded=True)
        source = Blinding([Window(0, 1)], bytes(16), NoThreads()).source(request, Zeros(), 2 * PIECE)
        (block,) = self.successResultOf(Deferred.fromCoroutine(source.read(offset, PIECE)))
        return b"".join(block.pieces)

    def test_used_once(self):
        """Each place has its own pad, also in an earlier attempt to write the chunk, which may have other bytes."""
        places = [(index, generation, offset) for index in (0, 1) for generation in (1, 2) for offset in (0, PIECE)]
        self.assertEqual(len({self.pad(*place)[1:] for place in places}), len(places))
