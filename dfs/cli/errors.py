"""What a command itself has to complain of; all else is dfs.client.errors."""

from __future__ import annotations

from dfs.runtime.errors import CommandFailed as CommandFailed


class UsageError(Exception):
    """What was asked cannot be meant; exit code 2."""

    def __init__(self, message: str, hint: str = "see dfs --help") -> None:
        super().__init__(message)
        self.hint = hint
