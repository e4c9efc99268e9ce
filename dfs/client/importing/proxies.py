"""Finds the policies that mean something else behind a proxy than they did at the source.

MinIO believes the headers of any proxy, and dfs only those of a proxy in --trusted-proxy.
"""

from collections.abc import Iterable

from dfs.protocol.messages import Statement
from dfs.protocol.rights.conditions import ADDRESS

NAME_THE_PROXY = f"It has a condition on {ADDRESS}, so behind a proxy dfs needs --trusted-proxy"


def asks_for_address(statements: Iterable[Statement]) -> bool:
    """Whether any of the statements depends on the client's address."""
    return any(condition.key == ADDRESS for statement in statements for condition in statement.conditions)
