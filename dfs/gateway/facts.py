"""Gathers the facts of a request that policy conditions and the audit log need, such as its address and user agent."""

from dfs.gateway.http import Request
from dfs.protocol.messages import Facts
from dfs.protocol.messages.users import MAX_HEADER

HEADERS = ("referer", "user-agent")


def facts_of(request: Request, access_key: str = "") -> Facts:
    """The facts that go to the cluster with each call of this request.  ``access_key`` is as the client wrote it."""
    limit = MAX_HEADER // 2  # a character of Latin-1 may take two bytes
    referer = request.headers.get("referer", "")[:limit]
    user_agent = request.headers.get("user-agent", "")[:limit]
    origin = request.origin
    is_secure = origin.scheme == "https"
    return Facts(origin.address, is_secure, access_key, referer, user_agent, not origin.scheme, origin.unnamed_proxy)
