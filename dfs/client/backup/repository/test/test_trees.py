"""The trees of a snapshot, as a map from keys to files."""

import hashlib
import json
import os
from pathlib import Path
from random import Random

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.test.fakes import InlineThreads
from dfs.client.backup.repository import trees
from dfs.client.backup.repository.errors import Damaged
from dfs.client.backup.repository.nodes import OWN_FOLDER, BackedUpFile, Totals, inline_bytes
from dfs.client.backup.repository.packs import BlobType
from dfs.client.backup.repository.snapshots import Snapshot
from dfs.client.backup.repository.test.helpers import RepositoryCase
from dfs.client.backup.repository.trees import TreeReader, edit
from dfs.client.backup.repository.writer import writing
from dfs.client.sync.identity import Identity
from dfs.mount.xattrs import with_attribute
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import ETAG, LINK, FileSpec, Lock, LockMode, Properties, file_digest
from dfs.test.marks import slow

ODD_NAMES = ("a", "a-b", "a0", "", ".", "..", 'q"\\\n', "é" * 200, ".dfs-backup", "part~dfs-000001", "z" * 1600)


class Blobs(dict):
    """A store of blobs that counts its reads and writes."""

    reads = writes = 0

    async def read(self, kind, blob_id):
        self.reads += 1
        if blob_id not in self:
            raise Damaged("it is gone")
        return self[blob_id]

    async def add(self, kind, content):
        self.writes += 1
        self[hashlib.sha256(content).digest()] = content
        return hashlib.sha256(content).digest()


async def stream(items):
    for item in items:
        yield item


async def collect(items):
    return [each async for each in items]


def file_of(size):
    return BackedUpFile(size, (bytes([size]) * 32,) if size else (), Properties(size + 1))


class TreeCase(SynchronousTestCase):
    def setUp(self):
        self.patch(trees, "MAX_NAMES", 16)
        self.blobs = Blobs()
        self.root = None

    def change(self, changes, replaced=None):
        editing = edit(self.blobs, InlineThreads(), self.root, stream(sorted(changes.items())), replaced)
        self.root = self.successResultOf(editing)
        self.tree = TreeReader(self.blobs, InlineThreads(), self.root)

    def walk(self, *arguments, **options):
        return self.successResultOf(collect(self.tree.walk(*arguments, **options)))

    def labels(self, *path):
        """The names that restic shows in a folder."""
        nodes = json.loads(self.blobs[self.root])["nodes"]
        for label in path:
            (subtree,) = (each["subtree"] for each in nodes if each["name"] == label)
            nodes = json.loads(self.blobs[bytes.fromhex(subtree)])["nodes"]
        return [each["name"] for each in nodes]


class ModelTests(TreeCase):
    def random_key(self, random):
        names = random.choice([ODD_NAMES, ("a", ""), [str(number) for number in range(60)]])
        return "/".join(random.choices(("a", "", "a-b"), k=random.randrange(3)) + random.choices(names)) or "/"

    def test_like_a_dict(self):
        """After any edits, each call gives what a dict gives, while folders are split and joined."""
        self.patch(trees, "MAX_NAMES", 8)
        self.patch(trees, "PARTS_IN_MAX", 2)
        self.patch(trees, "MAX_DEPTH", 2)
        self.patch(trees, "CACHED_LENGTH", 20_000)
        for seed in range(4):
            random = Random(seed)
            self.root = None
            model = {}
            for _ in range(10):
                count = random.choice([1, 5, 150])
                changes = {self.random_key(random): file_of(random.randrange(3)) for _ in range(count)}
                changes |= dict.fromkeys(random.sample(sorted(model), int(len(model) * random.choice([0, 0.1, 0.9]))))
                changes[self.random_key(random)] = None
                self.check_edit(model, changes)
                self.check_reads(model, random)

    def check_edit(self, model, changes):
        told = []

        async def replaced(*change):
            told.append(change)

        self.change(changes, replaced)
        self.assertEqual(told, [(key, model[key], changes[key]) for key in sorted(changes) if key in model])
        model |= changes
        for key in [key for key, file in changes.items() if file is None]:
            del model[key]

    def check_reads(self, model, random):
        items = sorted(model.items())
        self.assertEqual(self.walk(), items)
        files = [file for key, file in items if file.size or not key.endswith("/")]
        self.assertEqual(self.successResultOf(self.tree.totals()), (len(files), sum(each.size for each in files)))
        tops = sorted({key[: key.index("/") + 1] for key in model if "/" in key})
        self.assertEqual(self.successResultOf(self.tree.top_folders()), tops)
        self.assertEqual(self.walk(is_deep=False), [each for each in items if "/" not in each[0]])

        for _ in range(6):
            key = self.random_key(random)
            self.assertEqual(self.successResultOf(self.tree.look_up(key)), model.get(key))
            prefix, after = key[: random.randrange(5)], random.choice(["", self.random_key(random)])
            expected = [each for each in items if each[0].startswith(prefix) and each[0] > after]
            self.assertEqual(self.walk(prefix, after), expected)


class ShapeTests(TreeCase):
    def test_split_and_joined(self):
        """Only a folder beyond the bound is split.  A change then costs one part, and half the names join it again."""
        self.change({f"a/{number:03}": file_of(1) for number in range(16)})
        self.assertEqual(self.labels("a")[0], "000")
        self.change({f"a/{number:03}": file_of(1) for number in range(200)})
        self.assertEqual(self.labels("a")[0], "part~dfs-000001")

        self.blobs.reads = self.blobs.writes = 0
        self.change({"a/100": file_of(2)})
        self.assertEqual((self.blobs.reads, self.blobs.writes), (3, 3))
        self.change({f"a/{number:03}": None for number in range(200) if number % 25})
        self.assertEqual(self.labels("a"), [f"{number:03}" for number in range(0, 200, 25)])

    def test_long_files(self):
        """A folder is also split by the length of its nodes, even if each is longer than a part."""
        self.patch(trees, "MAX_LENGTH", 10_000)
        files = {f"a/{number}": BackedUpFile(1, (bytes(32),) * 100) for number in range(5)}
        self.change(files)
        self.assertEqual((len(self.labels("a")), self.walk()), (5, sorted(files.items())))
        self.assertEqual(self.labels("a", "part~dfs-000002"), ["1"])

    def test_file_beside_folder(self):
        """A file has a substitute only while a folder has its name."""
        self.change({"a": file_of(1), "a/b": file_of(1)})
        self.assertRegex(" ".join(self.labels()), "^a a~dfs-[0-9a-f]+$")
        self.change({"a/b": None})
        self.assertEqual(self.labels(), ["a"])

    def test_own_folder(self):
        """The snapshot's own files are not among those of the cluster."""
        self.change({OWN_FOLDER + "state": file_of(1), "a/b": file_of(2)})
        self.assertEqual((self.labels(), self.walk()), ([".dfs-backup", "a"], [("a/b", file_of(2))]))
        self.assertEqual(self.successResultOf(self.tree.totals()), Totals(1, 2))
        self.assertEqual(self.walk(OWN_FOLDER), [(OWN_FOLDER + "state", file_of(1))])

    def test_damage(self):
        """A walk names a folder whose tree is gone, and goes on.  An edit within it fails."""
        self.change({"a/x": file_of(1), "b/y": file_of(2)})
        del self.blobs[bytes.fromhex(json.loads(self.blobs[self.root])["nodes"][0]["subtree"])]
        told = []
        self.assertEqual(self.walk(on_damage=lambda *gap: told.append(gap)), [("b/y", file_of(2))])
        self.assertEqual(told, [("a/", 1)])
        self.failureResultOf(collect(self.tree.walk()), Damaged)
        self.failureResultOf(edit(self.blobs, InlineThreads(), self.root, stream([("a/z", None)])), Damaged)


class RecordTests(TreeCase):
    def info(self, content, properties):
        digest = file_digest(hashlib.sha256(content).digest())
        return FileInfo("a", 1, len(content), digest, 1, 4 << 20, 1, 5000, properties)

    def test_all_comes_back(self):
        """A file has the same properties, identity, lock and sources when it is read again."""
        properties = Properties(0, 0o600, "text/x").changed({"é": '"\n', ETAG: "ab-2"})
        lock = Lock(LockMode.COMPLIANCE, 9, True)
        info = evolve(self.info(b"x", properties), spec=FileSpec(lock), digest=bytes(32))
        file = BackedUpFile.of(info, [bytes(32)], [b"source"])
        self.assertEqual((file.identity, file.lock), (Identity("ab-2", uploaded_ms=5000), lock))
        self.assertEqual(file.properties, evolve(properties.changed({ETAG: None}), modified_ns=5 * 10**9))
        self.change({"a": file})
        self.assertEqual(self.walk(), [("a", file)])

    def test_link(self):
        """A link needs no blob, unless its bytes are not its target."""
        link = Properties().changed({LINK: "target"})
        for content, inline in (b"target", b"target"), (b"others", None):
            info = self.info(content, link)
            file = BackedUpFile.of(info, [hashlib.sha256(content).digest()])
            self.assertEqual((inline_bytes(info), file.inline or None, len(file.content)), (inline, inline, not inline))
            self.change({"a": file})
            self.assertEqual(self.walk(), [("a", file)])


class ResticTests(RepositoryCase):
    async def store(self, files):
        async with writing(self.repository) as writer:
            changes = {}
            for key, (content, properties) in files.items():
                blobs = (await writer.add(BlobType.DATA, content),) if content and not properties.get(LINK) else ()
                changes[key] = BackedUpFile(len(content), blobs, properties)
            root = await edit(writer, self.runtime.threads, None, stream(sorted(changes.items())))
            await writer.commit(Snapshot(root, 1000, 1))

    @slow
    def test_restore(self):
        """restic checks the trees.  It restores every file, and those with ordinary names under their own paths."""
        self.patch(trees, "MAX_NAMES", 40)
        plain = ["b/plain", 'b/q"\\n\n\t\x7f\u2028', "b/é", "odd/a/b"]
        odd = [f"odd/{name}{end}" for name in ODD_NAMES for end in ("", "/", "/x")]
        others = ["/", "deep/" * 800 + "x", *(f"many/{number}" for number in range(50)), OWN_FOLDER + "state"]
        files = {key: (key.encode(), Properties(1)) for key in plain + odd + others}
        noted = with_attribute(Properties(10**18 + 1, 0o4750), b"user.note", b"\xff")
        files |= {"b/": (b"", evolve(noted, mode=0o40700)), "b/noted": (b"x", noted), "b/empty": (b"", Properties(1))}
        files["b/link"] = b"plain", Properties(1).changed({LINK: "plain"})
        self.do(self.store(files))

        self.restic("check", "--read-data")
        out = Path(self.mktemp()).absolute()
        self.restic("restore", "latest", "--target", str(out))
        found = [path.read_bytes() for path in out.rglob("*") if path.is_file() and not path.is_symlink()]
        self.assertCountEqual(found, [content for key, (content, _) in files.items() if key not in ("b/", "b/link")])
        self.assertEqual([(out / key).read_bytes().decode() for key in plain], plain)
        self.assertEqual(os.readlink(out / "b/link"), "plain")
        for path, mode in ("b", 0o40700), ("b/noted", 0o100750):
            stat = (out / path).stat()
            self.assertEqual((stat.st_mode, stat.st_mtime_ns), (mode, 10**18 + 1))
            self.assertEqual(os.getxattr(out / path, "user.note"), b"\xff")
