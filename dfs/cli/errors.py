"""The errors that a command raises itself.  All others are in dfs.client.errors."""

from dfs.runtime.errors import CommandFailed as CommandFailed
from dfs.runtime.errors import UsageError as UsageError
