"""Gives a mount's changes the fence of the locks under which they are made (dfs.protocol.messages.claims)."""

from contextvars import ContextVar
from functools import lru_cache

from dfs.client.api import Client, fenced_by_holder

FENCE = ContextVar("FENCE", default=0)
"""The id of the holder under whose locks the present request of the kernel runs, or 0."""

_fenced_by_holder = lru_cache(8)(fenced_by_holder)  # each client has caches of its own


def fenced(client: Client, fence: int | None = None) -> Client:
    """The client with which to send a change that has this fence.  None takes that of the present request."""
    fence = FENCE.get() if fence is None else fence
    return _fenced_by_holder(client, fence) if fence else client
