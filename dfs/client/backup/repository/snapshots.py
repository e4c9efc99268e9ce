"""The file of a *snapshot*: one state of the backup, which names the tree of its top folder.  Pure.

What only dfs needs stands in tags, because restic keeps those when it copies a snapshot.
"""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from attrs import frozen

NUMBER = "dfs-number="
PARTIAL = "dfs-partial"
HOLDS = "dfs-holds="
TREE = "dfs-tree="
"""Names the start of the tree's id.  A snapshot from which `restic rewrite` has taken files keeps its tags."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)


@frozen
class Snapshot:
    """
    :ivar number: counts the snapshots of dfs from 1, and orders them whatever the clock did.  It is 0 for one that
        restic has made or changed.
    :ivar is_partial: its round had not ended.
    :ivar holds: the numbers of earlier snapshots that must stay until the owner confirms.
    :ivar files, size: of all that it has.
    :ivar added: the bytes that its round has sent.
    """

    tree: bytes
    time_ms: int
    number: int
    is_partial: bool = False
    holds: tuple[int, ...] = ()
    files: int = 0
    size: int = 0
    added: int = 0
    id: bytes = b""

    def document(self) -> dict[str, Any]:
        tags = [f"{NUMBER}{self.number}", *[PARTIAL] * self.is_partial, *(f"{HOLDS}{each}" for each in self.holds)]
        tags.append(_tree_tag(self.tree.hex()))
        time = time_text(self.time_ms)
        summary = {
            "backup_start": time,
            "backup_end": time,
            "data_added_packed": self.added,
            "total_files_processed": self.files,
            "total_bytes_processed": self.size,
        }
        place = {"paths": ["/"], "hostname": "dfs", "username": "dfs"}
        return {"time": time, "tree": self.tree.hex(), **place, "tags": tags, "summary": summary}

    @classmethod
    def of_document(cls, snapshot_id: bytes, document: Mapping[str, Any]) -> Snapshot:
        tags = document.get("tags") or []
        summary = document.get("summary") or {}
        return cls(
            bytes.fromhex(document["tree"]),
            time_ms_of(document["time"]),
            max(_numbers(tags, NUMBER), default=0) if _tree_tag(document["tree"]) in tags else 0,
            PARTIAL in tags,
            _numbers(tags, HOLDS),
            summary.get("total_files_processed", 0),
            summary.get("total_bytes_processed", 0),
            summary.get("data_added_packed", 0),
            snapshot_id,
        )


def _tree_tag(tree: str) -> str:
    return TREE + tree[:8]


def _numbers(tags: list[str], prefix: str) -> tuple[int, ...]:
    values = (tag.removeprefix(prefix) for tag in tags if tag.startswith(prefix))
    return tuple(int(value) for value in values if value.isdecimal())


def time_text(time_ms: int) -> str:
    return (_EPOCH + time_ms * _MILLISECOND).isoformat(timespec="milliseconds")


def time_ms_of(text: str) -> int:
    return (datetime.fromisoformat(text) - _EPOCH) // _MILLISECOND
