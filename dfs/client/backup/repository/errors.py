"""The errors of a repository."""

from dfs.client.errors import ChunkUnreadable, Unavailable
from dfs.runtime.errors import CommandFailed


class Damaged(ChunkUnreadable):
    """Something in the repository is missing, or no copy of it has the right bytes."""


class WrongKey(CommandFailed):
    """The key does not open the repository."""


class RepositoryLocked(Unavailable):
    """Another program has a lock that excludes this work, or has removed the lock of this work."""
