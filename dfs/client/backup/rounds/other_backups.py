"""Recognises a bucket that holds the backup of another cluster.  Two clusters that back each other up would copy their
copies without end.
"""

from dfs.client.backup.options import Setup
from dfs.client.backup.target.locations import FolderLocation
from dfs.client.backup.target.state import StateDamaged, StateEncrypted
from dfs.client.base import BaseClient
from dfs.client.errors import ChunkUnreadable
from dfs.health.words import shell_word
from dfs.protocol.messages import ALL_BUCKETS
from dfs.runtime.errors import CommandFailed


async def holds_a_backup(setup: Setup, source: BaseClient, folder: str) -> bool:
    """Whether a bucket is the target of a backup of all buckets."""
    if not folder:
        return False
    try:
        state = await FolderLocation(setup, source, folder, folder).load()
    except ChunkUnreadable, StateDamaged:  # it is only a file of that name
        return False
    except StateEncrypted as encrypted:
        return encrypted.is_top
    except CommandFailed:  # it is the label of a repository, or of a newer dfs
        return True
    return state is not None and state.folder == ALL_BUCKETS


def not_copied(folder: str) -> str:
    """The problem that is reported for such a bucket."""
    return f"it holds the backup of another cluster, which is not copied; run `dfs mirror exempt {shell_word(folder)}`"
