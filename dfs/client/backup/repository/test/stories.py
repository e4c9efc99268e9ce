"""Snapshots of plain folders of files, made and read without the trees of dfs."""

import json
import random

from dfs.client.backup.repository.packs import BlobType
from dfs.client.backup.repository.snapshots import Snapshot
from dfs.client.backup.repository.test.helpers import RepositoryCase, read_in, restic
from dfs.client.backup.repository.writer import writing

DAY = 86_400
PIECE = 50_000


def noise(seed, size=20_000):
    return random.Random(seed).randbytes(size)


async def write_tree(writer, entries, twice=False):
    """Store a dict of names to bytes, or to further dicts."""
    nodes = []
    for name, value in sorted(entries.items()):
        if isinstance(value, dict):
            subtree = await write_tree(writer, value, name == ".dfs-backup")
            nodes.append({"name": name, "type": "dir", "mode": 1 << 31 | 0o755, "subtree": subtree.hex()})
        else:
            pieces = [value[start : start + PIECE] for start in range(0, len(value), PIECE)]
            content = [each.hex() for each in await writer.add_many(BlobType.DATA, pieces, twice)]
            nodes.append({"name": name, "type": "file", "mode": 0o644, "size": len(value), "content": content})
    return await writer.add(BlobType.TREE, json.dumps({"nodes": nodes}).encode())


async def read_tree(repository, tree):
    entries = {}
    for node in json.loads(await repository.read(BlobType.TREE, tree))["nodes"]:
        if node["type"] == "dir":
            entries[node["name"]] = await read_tree(repository, bytes.fromhex(node["subtree"]))
        else:
            ids = map(bytes.fromhex, node["content"])
            entries[node["name"]] = b"".join([each async for each in repository.read_many(BlobType.DATA, ids)])
    return entries


def flat(entries, prefix=""):
    files = {}
    for name, value in entries.items():
        files |= flat(value, f"{prefix}{name}/") if isinstance(value, dict) else {prefix + name: value}
    return files


class StoryCase(RepositoryCase):
    """``states`` has what each snapshot should restore, by its number."""

    def setUp(self):
        super().setUp()
        self.states = {}

    def back_up(self, entries, days_later=0, repository=None, **fields):
        async def write(repository):
            async with writing(repository) as writer:
                number = max((each.number for each in await repository.snapshots()), default=0) + 1
                self.states[number] = entries
                tree = await write_tree(writer, entries)
                return await writer.commit(Snapshot(tree, int(self.runtime.wall_time() * 1000), number, **fields))

        self.host.wall_offset += days_later * DAY
        return self.do(write(repository or self.repository))

    def numbers(self):
        return [each.number for each in self.do(self.open().snapshots())]

    def assert_restores(self):
        """Every snapshot that is there has its files, for a process that knows nothing yet."""
        repository = self.open()
        for snapshot in self.do(repository.snapshots()):
            self.assertEqual(self.do(read_tree(repository, snapshot.tree)), self.states[snapshot.number])

    def assert_restic_agrees(self, every_snapshot=True):
        self.restic("check", "--read-data", "--no-lock")
        snapshots = self.do(self.open().snapshots())
        for snapshot in snapshots if every_snapshot else snapshots[-1:]:
            target = self.mktemp()
            restic(self.folder, "restore", "--no-lock", snapshot.id.hex(), "--target", target)
            self.assertEqual(read_in(target), flat(self.states[snapshot.number]))
