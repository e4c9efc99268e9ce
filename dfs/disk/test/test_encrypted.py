"""The encrypted disk behaves as a plain one, and shows nothing of what it holds."""

import errno
import hashlib
import hmac
import os
from itertools import product
from random import Random

from Crypto.Cipher import AES
from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.encrypted import BATCH, BLOCK, COPIES, START, UNIT, EncryptedDisk
from dfs.disk.errors import DiskError
from dfs.disk.keys import DiskKeys, WrongKey
from dfs.disk.real import RealDisk
from dfs.disk.test.contract import DiskContract
from dfs.simulation.world.disk import SimulatedDisk

KEY = bytes(range(32))


class ContractTests(DiskContract, SynchronousTestCase):
    def setUp(self):
        self.disk, self.root = EncryptedDisk(RealDisk(), KEY, os.urandom), os.path.abspath(self.mktemp())
        os.mkdir(self.root)


class EncryptedFileTests(SynchronousTestCase):
    def setUp(self):
        self.below, self.random = SimulatedDisk(), Random(1)
        self.disk = EncryptedDisk(self.below, KEY, self.random.randbytes)
        self.file = self.disk.open("/f", create=True)
        self.disk.sync_folder("/")

    def content(self):
        return self.disk.open("/f").pread(1 << 20, 0)

    def stored(self, path="/f"):
        return self.below.open(path).pread(1 << 20, 0)

    def place(self):
        """Near the end of a block, a sector or a unit."""
        return max(0, self.random.choice([0, BLOCK, 512, UNIT, 2 * UNIT]) + self.random.randrange(-20, 20))

    def test_like_a_plain_file(self):
        """Any writes, truncations and reads give what they give on a plain file."""
        plain = self.below.open("/plain", create=True)
        for _ in range(600):
            pieces = [self.random.randbytes(self.place()) for _ in range(self.random.randrange(3))]
            step, offset, length = self.random.randrange(4), self.place(), self.place()
            for file in (self.file, plain):
                file.pwrite(pieces, offset) if step else file.truncate(offset)
                file.sync()
            self.assertEqual(self.disk.stat("/f").length, plain.size())
            self.assertEqual(self.disk.open("/f").pread(length, offset), plain.pread(length, offset))
            self.assertEqual(self.content(), plain.pread(1 << 20, 0))

    def test_past_the_cache(self):
        """Reads past the cache give the same bytes, up to the end of the file and beyond it."""
        for size in (2 * UNIT - 1, 2 * UNIT, 2 * UNIT + 1):
            content = self.random.randbytes(size)
            self.file.pwrite([content], 0)
            self.file.distrust_cache()
            for offset, end in product((0, 7, UNIT), (UNIT, 2 * UNIT, 3 * UNIT)):
                self.assertEqual(self.file.pread(end - offset, offset), content[offset:end])

    def test_several_batches(self):
        """A write and a read that are longer than the buffer, and begin and end anywhere, are exact."""
        for offset, length in ((0, 2 * BATCH), (UNIT + 7, 2 * BATCH + 5), (3 * BATCH + 1, 1)):
            content = self.random.randbytes(length)
            self.file.pwrite([content], offset)
            self.assertEqual((self.file.size(), self.file.pread(4 * BATCH, offset) == content), (offset + length, True))

    def test_power_cut(self):
        """A torn write leaves every synced byte outside its range, also in the blocks that it shares with them."""
        for _ in range(300):
            old, offset, new = (self.random.randbytes(self.random.randrange(1, 1500)) for _ in range(3))
            start, end = len(offset), len(offset) + len(new)
            file = self.disk.open("/f")
            file.truncate(0)
            file.pwrite([old], 0)
            file.sync()
            file.pwrite([new], start)
            self.below.crash(self.random)
            found = self.content()[: len(old)]
            self.assertEqual((found[:start], found[end:]), (old[:start], old[end:]))

    def test_standard_xts(self):
        """The stored bytes are the documented ones, worked out here block by block from IEEE 1619 with another AES."""
        content = self.random.randbytes(UNIT + 100)
        self.file.pwrite([content[: UNIT + 40]], 0)
        self.file.pwrite([content[UNIT + 40 :]], UNIT + 40)
        stored = self.stored()
        key = hmac.digest(KEY, b"dfs file key" + stored[4:36], "sha512")
        first, second = AES.new(key[:32], AES.MODE_ECB), AES.new(key[32:], AES.MODE_ECB)
        tweak = int.from_bytes(second.encrypt((1).to_bytes(16, "little")), "little")
        for at in range(UNIT, len(content), BLOCK):
            block = (int.from_bytes(content[at : at + BLOCK], "little") ^ tweak).to_bytes(16, "little")
            expected = (int.from_bytes(first.encrypt(block), "little") ^ tweak).to_bytes(16, "little")
            self.assertEqual(stored[START + at : START + at + BLOCK], expected)
            tweak = tweak << 1 ^ (tweak >> 127) * (1 << 128 | 0x87)

    def test_golden_bytes(self):
        """The format does not change."""
        EncryptedDisk(self.below, KEY, bytes).open("/f").pwrite([b"golden"], 0)
        self.assertEqual(hashlib.sha256(self.stored()).hexdigest()[:32], "3b9f3ff91b7b1df20e5f35053a5cfbd9")

    def test_no_block_comes_twice(self):
        """Equal bytes at other offsets, in other files, or written after emptying the file, look unrelated."""
        blocks = []
        for path in ("/f", "/g", "/f"):
            file = self.disk.open(path, create=True)
            file.truncate(0)
            file.truncate(2 * UNIT)
            blocks += [self.stored(path)[START + at :][:BLOCK] for at in range(0, 2 * UNIT, 256)]
        self.assertEqual(len(set(blocks)), len(blocks))

    def test_written_twice(self):
        """Two versions of a range do not give away the difference of their bytes, as a stream cipher would."""
        versions = []
        for content in (bytes(20), bytes([1] * 20)):
            self.file.pwrite([content], 0)
            versions.append(self.stored()[START : START + 20])
        difference = bytes(one ^ other for one, other in zip(*versions, strict=True))
        self.assertNotIn(b"\1\1", difference)

    def test_damaged_header(self):
        """One copy of the header is enough.  Without any the file reads as zeros, or fails if one cannot be read."""
        self.file.pwrite([b"content"], 0)
        self.below.flip_bits("/f", COPIES[0] + 10)
        self.assertEqual(self.content(), b"content")
        self.below.bad_sector("/f", COPIES[1])
        self.assertEqual(self.assertRaises(DiskError, self.content).errno, errno.EIO)
        self.below.recover()
        self.below.flip_bits("/f", COPIES[1] + 10)
        self.assertEqual(self.content(), bytes(7))
        self.disk.open("/f").pwrite([b"new"], 32)
        self.assertEqual(self.content()[32:], b"new")

    def test_misread_headers(self):
        """Headers that are wrong only in the cache are not replaced by a write."""
        self.file.pwrite([b"content"], 0)
        for offset in COPIES:
            self.below.flip_bits("/f", offset + 10)
        below = self.below.open("/f")

        def read_from_the_disk():
            for offset in COPIES:
                self.below.flip_bits("/f", offset + 10)

        self.patch(type(below), "distrust_cache", staticmethod(read_from_the_disk))
        self.disk.open("/f").pwrite([b" more"], 7)
        self.assertEqual(self.content(), b"content more")

    def test_first_write_fails(self):
        """A header that a full disk cut short is written again."""
        self.below.capacity = 20
        self.assertRaises(DiskError, self.file.pwrite, [b"first"], 0)
        self.below.capacity = 1 << 20
        self.file.pwrite([b"second"], 0)
        self.assertEqual(self.content(), b"second")


class DiskKeysTests(SynchronousTestCase):
    keys = DiskKeys("/key", (KEY,))

    def test_seal(self):
        """A secret opens with its key and purpose only, never with a changed byte, and looks different each time."""
        sealed = self.keys.seal(b"purpose", b"secret", os.urandom)
        self.assertEqual(self.keys.unseal(b"purpose", sealed), b"secret")
        self.assertNotEqual(sealed[-22:], self.keys.seal(b"purpose", b"secret", os.urandom)[-22:])
        self.assertRaises(WrongKey, self.keys.unseal, b"other", sealed)
        self.assertRaises(WrongKey, DiskKeys("/other", (bytes(32),)).unseal, b"purpose", sealed)
        for at in range(len(sealed)):
            self.assertRaises(WrongKey, self.keys.unseal, b"purpose", sealed[:at])
            changed = sealed[:at] + bytes([sealed[at] ^ 1]) + sealed[at + 1 :]
            self.assertRaises(WrongKey, self.keys.unseal, b"purpose", changed)

    def test_golden_bytes(self):
        """The format does not change."""
        sealed = self.keys.seal(b"p", b"s", bytes)
        self.assertEqual(hashlib.sha256(sealed).hexdigest()[:32], "fb2b8cf1090cc95bedcb923373f74056")

    def test_former_key(self):
        """A key in a later line still opens, and what it sealed is not current."""
        sealed, rotated = self.keys.seal(b"", b"secret", os.urandom), DiskKeys("/key", (bytes(32), KEY))
        self.assertEqual((rotated.unseal(b"", sealed), rotated.is_current(sealed)), (b"secret", False))

    def test_file(self):
        """A file that is missing, empty, or has a password in it is refused; a good one is read back."""
        disk = SimulatedDisk()
        self.assertRaises(WrongKey, DiskKeys.read, disk, "/key")
        file = disk.open("/key", create=True)
        for content in (b"", b"correct horse", self.keys.text()[2:], self.keys.text() * 17):
            file.truncate(0)
            file.pwrite([content], 0)
            self.assertRaises(WrongKey, DiskKeys.read, disk, "/key")
        file.truncate(65)
        self.assertEqual(DiskKeys.read(disk, "/key"), self.keys)

    def test_file_saved_by_an_editor(self):
        """The longest file is read with spaces and CRLF, as UTF-8, or as UTF-16 with a byte-order mark."""
        disk, keys = SimulatedDisk(), DiskKeys("/key", tuple(bytes([number]) * 32 for number in range(16)))
        file = disk.open("/key", create=True)
        for encoding in ("utf-8", "utf-8-sig", "utf-16"):
            file.truncate(0)
            file.pwrite([keys.text().decode().replace("\n", "    \r\n").encode(encoding)], 0)
            self.assertEqual(DiskKeys.read(disk, "/key"), keys)
