"""The only calls that erase: they delete stored replicas, punch holes, or remove a member's folder or a disk's key.

An import contract in pyproject.toml names who may use this module, and dfs.erasing.test.test_callers keeps such calls
out of all others.  Everything here blocks and raises DiskError.  Only a hole may need free space.
"""

from collections.abc import Iterable
from contextlib import suppress

from dfs.disk.errors import NotFound
from dfs.disk.interfaces import IDisk, IDiskFile
from dfs.disk.small_files import erasing
from dfs.erasing import rule
from dfs.erasing.gate import ErasurePermit
from dfs.erasing.proofs import DiscardedFolder, DiskKey, MemberFolder
from dfs.erasing.rule import Verdict
from dfs.runtime.disk_names import METADATA

DISCARDED = f"{METADATA}.discarded"
"""The name of a member's folder while it is being deleted.  What a crash leaves of it must not look like a member."""


def erase_file(disk: IDisk, path: str, permit: ErasurePermit, is_durable: bool = True) -> None:
    """Delete a replica, a quarantined file or a segment.  A file that is missing counts as deleted."""
    assert permit.verdict.is_allowed
    with suppress(NotFound):
        disk.unlink(path)
    if is_durable:  # also if it was missing: whoever removed it may have died before the sync
        disk.sync_folder(_parent(path))


def erase_range(file: IDiskFile, offset: int, length: int, permit: ErasurePermit) -> bool:
    """Punch a hole over whole pages of a segment.  Returns False where the file system would not free them.  The
    caller syncs the file."""
    assert permit.verdict.is_allowed
    return file.punch_hole(length, offset)


def erase_member_folder(disk: IDisk, path: str, proof: MemberFolder | DiscardedFolder) -> Verdict:
    """Delete a member's folder if the proof allows it.  The caller holds the disk's lock, and has read the proof's
    facts from this very folder since it took that lock."""
    verdict = rule.decide(proof)
    if verdict.is_allowed:
        root = _parent(path)
        finish_erasing(disk, root)
        disk.rename(path, f"{root}/{DISCARDED}")
        disk.sync_folder(root)
        finish_erasing(disk, root)
    return verdict


def finish_erasing(disk: IDisk, root: str) -> None:
    """Delete what an interrupted :func:`erase_member_folder` has left in this folder."""
    if disk.exists(f"{root}/{DISCARDED}"):
        disk.remove_tree(f"{root}/{DISCARDED}")


def erase_disk_key(disk: IDisk, paths: Iterable[str], proof: DiskKey) -> Verdict:
    """Delete the files that hold a disk's secrets, and overwrite them with zeros, if the proof allows it.  Those that
    are missing are passed over."""
    verdict = rule.decide(proof)
    if verdict.is_allowed:
        for path in filter(disk.exists, paths):
            with erasing(disk, path):
                disk.unlink(path)
                disk.sync_folder(_parent(path))
    return verdict


def _parent(path: str) -> str:
    return path.rpartition("/")[0]
