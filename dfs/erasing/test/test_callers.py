"""No module deletes around the gate.  One that deletes something else says here what that is, and why it is safe."""

import ast
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

import dfs
from dfs.metaserver.apply.table import COMMANDS
from dfs.test.marks import slow

ROOT = Path(dfs.__file__).parent
SERVERS = ("chunkserver", "metaserver", "raft", "kv", "serve")
"""The packages that can reach a chunk folder or a member's folder."""

DELETING = frozenset(("unlink", "remove_tree", "truncate", "rmtree", "rmdir", "removedirs"))

OTHER_DELETIONS = {
    "chunkserver/files/markers.py": (1, "markers of changes that the saved index has"),
    "chunkserver/files/numbers.py": (1, "an unreadable counter, which is made anew"),
    "chunkserver/files/quarantine.py": (1, "a copy that could not be written; its source stays"),
    "chunkserver/files/free_space.py": (1, "temporary files of aborted writes"),
    "chunkserver/files/saved_index.py": (3, "the saved index, which a start can make anew"),
    "chunkserver/files/segment_summary.py": (1, "a summary, which a scan can make anew"),
    "chunkserver/files/segment_writer.py": (4, "a summary, filler, and appends that were never acknowledged"),
    "chunkserver/files/startup.py": (1, "temporary files of writes that were never acknowledged"),
    "chunkserver/files/writer.py": (1, "the temporary file of an aborted write"),
    "chunkserver/store/record_copy.py": (1, "a copy that did not read back as its source, which stays"),
    "kv/batch_file.py": (1, "an unfinished replacement"),
    "kv/berkeley.py": (1, "reserved space: log files that the engine has not begun"),
    "kv/folder.py": (3, "a marker, and stores that are unfinished or that a newer one has replaced"),
    "kv/sqlite_file.py": (1, "reserved space"),
    "metaserver/cluster/ballast.py": (1, "reserved space"),
    "metaserver/damaged_tables.py": (4, "its own notes and drafts, and damaged tables once sound ones replace them"),
    "metaserver/restored_folder.py": (1, "the draft of a recovery, whose base stays"),
    "metaserver/tables/scrub.py": (1, "the scrub's cursor"),
    "raft/core/follower.py": (1, "entries in memory that conflict with the leader's, and so were never committed"),
    "raft/storage/log.py": (1, "Raft's compaction: segments whose entries the synced tables have"),
    "raft/storage/recovery.py": (2, "segments that a compaction has dropped, or that never got an entry"),
    "raft/storage/segment.py": (2, "a new segment that could not be written"),
    "raft/storage/storage.py": (1, "what an interrupted creation of the log has left"),
    "serve/disk.py": (1, "the reserved space of a member that is set aside"),
    "serve/recovery/read_only.py": (4, "its own copy of a member, in a temporary folder"),
    "serve/record.py": (2, "admin's login and drafts of the key, once the key is sealed"),
    "serve/recovery/requests.py": (7, "the request of a command, and its answer"),
    "serve/recovery/restore.py": (2, "the draft of a recovery, and its note of progress"),
}
"""By module: how many such calls it has, and what they delete."""


def modules(*packages: str) -> Iterator[tuple[str, ast.Module]]:
    for package in packages:
        for path in sorted((ROOT / package).rglob("*.py")):
            if "test" not in path.relative_to(ROOT).parts:
                yield str(path.relative_to(ROOT)), ast.parse(path.read_text("utf-8"))


def name_of(node: ast.AST) -> str:
    """The last part of a name such as ``disk.unlink``.  "" for any other node."""
    if isinstance(node, ast.Attribute):
        return node.attr
    return node.id if isinstance(node, ast.Name) else ""


def is_deletion(node: ast.AST) -> bool:
    """Whether a deleting function is called or passed on.  ``names.unlink`` only takes a name out of the tables."""
    if not isinstance(node, ast.Attribute):
        return False
    owner = name_of(node.value)
    return (node.attr in DELETING and owner != "names") or (owner, node.attr) == ("os", "remove")


class CallerTests(SynchronousTestCase):
    sources: dict[str, list[ast.AST]] = {}

    def setUp(self) -> None:
        if not self.sources:
            self.sources.update((name, list(ast.walk(tree))) for name, tree in modules(*SERVERS))

    def under(self, prefix: str) -> list[str]:
        return [name for name in self.sources if name.startswith(prefix)]

    @slow
    def test_files(self) -> None:
        """S85: each call that deletes or cuts a file outside dfs.erasing has a stated reason."""
        found = Counter(name for name, nodes in self.sources.items() for node in nodes if is_deletion(node))
        self.assertEqual(dict(found), {name: count for name, (count, _) in OTHER_DELETIONS.items()})

    @slow
    def test_records(self) -> None:
        """S85: a record of a segment is marked as removed in one module, whose method for that takes a permit."""
        readers = {"chunkserver/files/segment_format.py", "chunkserver/files/segment_scan.py"}
        users = {name for name in self.under("chunkserver/") if "REMOVED" in map(name_of, self.sources[name])}
        self.assertEqual(users - readers, {"chunkserver/store/packed.py"})

    @slow
    def test_holes(self) -> None:
        """S85: in the whole product only the gate's module punches a hole.  An encrypted file passes the call on."""
        paths = [path.relative_to(ROOT) for path in ROOT.rglob("*.py") if ".punch_hole" in path.read_text("utf-8")]
        callers = {str(path) for path in paths if "test" not in path.parts}
        self.assertEqual(callers, {"erasing/unlink.py", "disk/encrypted.py"})

    @slow
    def test_permits(self) -> None:
        """S85: only the gate makes a permit."""
        for name, nodes in self.sources.items():
            calls = [node for node in nodes if isinstance(node, ast.Call) and name_of(node.func) == "ErasurePermit"]
            self.assertEqual(calls, [], name)

    @slow
    def test_jobs(self) -> None:
        """S85: no job of a leader proposes a client's change, because those go on while a fork is open."""
        changes = {row.command.__name__ for row in COMMANDS.values() if row.is_change}
        for name in self.under("metaserver/background/"):
            self.assertEqual(changes & set(map(name_of, self.sources[name])), set(), name)
