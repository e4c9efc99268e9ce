"""The bytes of a backup of the metadata."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.metadata_backup_file import BackupHead, BackupReader, BadBackup, backup_key, seal_block

HEAD = BackupHead(2, 1_700_000_000_000, bytes(range(16)))
GOLDEN = bytes.fromhex(
    "01444642000000020000018bcfe56800000102030405060708090a0b0c0d0e0f"
    "0000001b6b18d5b0de4107b7e0d6691f5f993586db72ac770da4a9e83b6c97"
    "0000001bdbf15e44c970af189442324e18342c19f38d9ecefdc0f495c85797"
)


def read(data: bytes) -> list[bytes]:
    reader = BackupReader(lambda head: backup_key(bytes(32), head.salt))
    return [block for at in range(len(data)) for block in reader.receive(data[at : at + 1])]


class BackupFileTests(SynchronousTestCase):
    def test_golden(self) -> None:
        """A stored backup stays readable, in pieces of any size."""
        self.assertEqual(read(GOLDEN), [b"one", b"two"])

    def test_hidden(self) -> None:
        """No name shows on a disk without encryption."""
        self.assertNotIn(b"secret", seal_block(HEAD, bytes(32), 0, b"secret"))

    def test_any_bit(self) -> None:
        """A flipped bit is refused, or leaves a block out.  It never gives other bytes."""
        for bit in range(8 * len(GOLDEN)):
            damaged = bytearray(GOLDEN)
            damaged[bit // 8] ^= 1 << bit % 8
            try:
                self.assertIn(read(bytes(damaged)), ([], [b"one"]))
            except BadBackup:
                continue
