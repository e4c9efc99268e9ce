"""The format of an encrypted mirror's objects and keys, without a service."""

import hashlib
import shutil
import subprocess
from pathlib import Path
from random import Random

from attrs import evolve
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from dfs.client.backup.target import state
from dfs.client.backup.target.age_writer import MAX_RECORD, encrypt
from dfs.client.errors import BadRequest
from dfs.client.sync import objects
from dfs.client.sync.decryption import Decryption
from dfs.client.sync.encryption import SEALED, Encryption, Tampered, listed_size
from dfs.protocol.messages import FileInfo
from dfs.protocol.security import age
from dfs.protocol.security.age import CHUNK, SEALED_CHUNK, USUAL_HEAD
from dfs.protocol.security.backup_keys import BackupKey, chosen_key
from dfs.protocol.values import TAG, Properties
from dfs.test.marks import slow

KEY = BackupKey(b"\x42" * 32, is_for_encryption=True)
IDENTITY = "AGE-SECRET-KEY-1" + "GFPYYSJZ" * 6 + "GFPQ4EGAEX"
ENCRYPTION = Encryption(KEY.mirror_key, "")
PLACE = "photos/a.jpg"
SIZES = 0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK
WORDY = {"note": "x" * MAX_RECORD}


def info_of(content, own=None):
    properties = Properties(5, 0o640, "image/jpeg").changed({TAG + "year": "2026"} | (own or {}))
    digest = hashlib.sha256(content).digest()
    return FileInfo(PLACE, 1, len(content), digest, 1, 1 << 20, 1, 1000, properties=properties)


def part_of(encrypted, content, offset, length):
    pieces = []
    for step in encrypted.steps(offset, length, 2 * CHUNK):
        start, count = encrypted.source_of(*step)
        pieces += encrypted.make(*step, content[start : start + count])
    return b"".join(pieces)


def stored(content, own=None, seed=b"seed", place=PLACE):
    """The body and the headers of a file's object."""
    encrypted = encrypt(ENCRYPTION, place, info_of(content, own), seed)
    return part_of(encrypted, content, 0, encrypted.size), encrypted.headers


class FakeDownload:
    etag = ""

    def __init__(self, body, headers):
        self.body = body
        self.headers = headers
        self.size = len(body)
        self.offset = 0

    def seek(self, offset):
        self.offset = offset

    def read(self, length):
        self.offset += length
        return self.body[self.offset - length : self.offset]


def opened(body, headers, place=PLACE):
    return Decryption(FakeDownload(body, headers), ENCRYPTION, place)


def flipped(data, offset):
    return data[:offset] + bytes([data[offset] ^ 1]) + data[offset + 1 :]


class ObjectTests(SynchronousTestCase):
    def test_round_trip(self):
        """Files of each kind of size come back with their records, and a listing never gives a wrong size."""
        for size in SIZES:
            for own in (None, WORDY):
                content = Random(size).randbytes(size)
                body, headers = stored(content, own)
                reader = opened(body, headers)
                self.assertEqual(reader.read(7) + reader.read(CHUNK) + reader.read(size), content)
                self.assertEqual(
                    reader.headers[objects.EXTRA], objects.to_headers(info_of(content, own))[objects.EXTRA]
                )
                self.assertEqual(listed_size(PLACE, len(body)), None if own else size)
                self.assertTrue(
                    objects.is_copy_of_file(ENCRYPTION.summary(PLACE, headers).headers, info_of(content, own))
                )

    def test_metadata_fits(self):
        """The longest metadata is within the 2 KiB of Amazon."""
        lengths = [len(stored(b"", {"note": "x" * count})[1][SEALED]) for count in range(900, 1400, 10)]
        self.assertTrue(1700 < max(lengths) < 1900)

    def test_ranges(self):
        """Parts of any size add up to the object, and a download may go on at any offset."""
        content = Random(1).randbytes(2 * CHUNK + 5)
        encrypted = encrypt(ENCRYPTION, PLACE, info_of(content), b"seed")
        body, headers = stored(content)
        for length in (USUAL_HEAD * 50, SEALED_CHUNK, SEALED_CHUNK + USUAL_HEAD, 100_000):
            ranges = [(start, min(length, len(body) - start)) for start in range(0, len(body), length)]
            self.assertEqual(b"".join(part_of(encrypted, content, *each) for each in ranges), body)
            reader = opened(body, headers)
            reader.skip(content[:length])
            self.assertEqual(reader.read(len(content)), content[length:])
        self.assertEqual(part_of(encrypted, content, 3, 100), body[3:103])

    def test_no_nonce_twice(self):
        """Even with the same random bytes, other contents, properties and places get other keys."""
        variants = stored(b"one"), stored(b"two"), stored(b"one", {"a": "b"}), stored(b"one", place="b")
        nonces = {body[USUAL_HEAD - 16 : USUAL_HEAD] for body, _ in (*variants, stored(b"one", seed=b"other"))}
        self.assertEqual(len(nonces), 5)

    def test_no_nonce_twice_for_one_digest(self):
        """Two files get other keys although they have one digest.  A writer can choose that, as XXH3 is in it."""
        info = info_of(b"one")
        one, other = (encrypt(ENCRYPTION, PLACE, each, b"seed") for each in (info, evolve(info, file_id=2)))
        self.assertNotEqual(one.payload.key, other.payload.key)

    def test_golden(self):
        """The format does not change.  A resumed upload relies on that too."""
        found = [stored(b"text", own) for own in (None, WORDY)]
        digest = hashlib.sha256(b"".join(body + headers[SEALED].encode() for body, headers in found))
        self.assertEqual(
            (KEY.mirror_key.id, digest.hexdigest()[:32]), ("e754d3db242e0710", "661c88e9e5d82d793765fc9342071f98")
        )

    def assert_refused(self, body, headers, content, place=PLACE):
        """Reading fails, and gives only right bytes until then."""
        with self.assertRaises(Tampered):
            reader = opened(body, headers, place)
            for start in range(0, len(content), CHUNK):
                self.assertEqual(reader.read(CHUNK), content[start : start + CHUNK])

    @slow
    def test_each_byte(self):
        """A flipped bit or a cut at any byte of a small object or of its metadata is refused."""
        for content in (b"", b"text"):
            body, headers = stored(content)
            for offset in range(len(body)):
                self.assert_refused(flipped(body, offset), headers, content)
                self.assert_refused(body[:offset], headers, content)
        for offset in range(len(headers[SEALED].rstrip("=")) - 1):
            self.assert_refused(body, {SEALED: flipped(headers[SEALED].encode(), offset).decode()}, content)
            self.assert_refused(body, {SEALED: headers[SEALED][:offset]}, content)

        body, headers = stored(content, WORDY)
        for offset in (*range(115, 140), 1000, len(body) - 90):
            self.assert_refused(flipped(body, offset), headers, content)

    def test_faults_of_the_test_vectors(self):
        """The kinds of fault that the test vectors of age have are refused, and so is a forgery by the public key."""
        content = Random(1).randbytes(3 * CHUNK)
        body, headers = stored(content)
        head = body[:USUAL_HEAD]
        one, two, last = (body[start : start + SEALED_CHUNK] for start in range(USUAL_HEAD, len(body), SEALED_CHUNK))
        keys = KEY.mirror_key.file_keys("file", head[-16:], PLACE)
        not_final = next(keys.payload(4 * CHUNK).encrypt(2, content[-CHUNK:]))
        early_final = next(keys.payload(2 * CHUNK).encrypt(1, content[CHUNK:-CHUNK]))
        forger = evolve(keys, file_key=bytes(16), ephemeral=bytes(range(32)))
        faults = [
            head + two + one + last,
            head + one + one + last,
            head + one + two,
            head + one + two + not_final,
            head + one + early_final + last,
            head + one + two + not_final + next(keys.payload(0).encrypt(0, b"")),
            body + b"\n",
            head,
            body.replace(b"/v1\n", b"/v2\n", 1),
            body.replace(b"\n", b"\r\n", 1),
            body.replace(b"X25519", b"x25519", 1),
            body[:32] + b"A" * 43 + body[75:],  # a point of low order
            keys.head(b"grease") + body[USUAL_HEAD:],
            b"".join([forger.head(), *forger.payload(len(content)).encrypt(0, content)]),
        ]
        for fault in faults:
            self.assert_refused(fault, headers, content)
        self.assert_refused(body, headers, content, "private/a.jpg")
        self.assert_refused(body, stored(content, seed=b"other")[1], content)
        self.assert_refused(body, {}, content)

    def test_age_opens_it(self):
        """The program `age` decrypts each kind of object with the key's file."""
        if not shutil.which("age"):
            raise SkipTest("age is not installed")
        key_file = Path(self.mktemp())
        key_file.write_text(KEY.line() + "\n")
        for size in SIZES:
            for own in (None, WORDY):
                content = Random(size).randbytes(size)
                command = ["age", "-d", "-i", key_file]
                done = subprocess.run(command, input=stored(content, own)[0], capture_output=True, check=False)
                self.assertEqual((done.stderr, done.stdout), (b"", content))


class KeyTests(SynchronousTestCase):
    def test_identity(self):
        """A key for encryption is written as age writes it, and may be typed from paper.  A wrong letter is noticed."""
        self.assertEqual(KEY.line(), IDENTITY)
        for text in (f"# public key: age1...\n{IDENTITY}\n", " ".join(IDENTITY.lower()).replace("1", "l")):
            self.assertEqual(BackupKey.parse(text), KEY)
        self.assertRaises(BadRequest, BackupKey.parse, IDENTITY.replace("Q", "P"))

    def test_both_forms(self):
        """A key of 0.6.0 encrypts too, but a key for encryption makes no plain backup."""
        older = BackupKey(KEY.secret)
        self.assertEqual(chosen_key(older.line(), bytes).mirror_key, KEY.mirror_key)
        self.assertNotEqual(chosen_key(IDENTITY, bytes).for_plain.public_key, KEY.public_key)

    def test_state(self):
        """A state opens only at its place, unchanged, and if it is no file of the source."""
        key = KEY.mirror_key
        data = key.encrypt_state("a/" + state.STATE, b"{}", b"seed")
        self.assertEqual(key.decrypt_state("a/" + state.STATE, data), b"{}")
        self.assertRaises(age.Inauthentic, key.decrypt_state, "b/" + state.STATE, data)
        faults = [stored(b"{}", place="a/" + state.STATE)[0], *(data[:end] for end in (0, 100, USUAL_HEAD, -1))]
        for fault in (*faults, *(flipped(data, offset) for offset in range(0, len(data), 7))):
            self.assertRaises(age.Inauthentic, key.decrypt_state, "a/" + state.STATE, fault)
