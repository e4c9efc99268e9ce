"""Finds the handler of each request by its signature, so that no second list of requests is needed.

A handler is a public method that returns an awaitable and takes one request, annotated with its class or a union of
classes.  If it matters who asks, the method has one of these forms::

    async def list_files(self, request: m.ListFiles, user: Principal) -> m.FilePage
    async def register(self, peer: PeerInfo, request: m.Register) -> m.Registered
    async def space(self, peer: PeerInfo, request: m.GetSpace, user: Principal) -> m.SpaceUse
"""

import inspect
from collections.abc import Awaitable, Callable
from functools import cache
from typing import Any, get_args, get_origin, get_type_hints

from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.messages.table import REQUESTS
from dfs.protocol.rights.evaluation import Principal

type Handler = Callable[[PeerInfo, Any, Principal], Awaitable[object]]

_CLASSES = frozenset(entry.cls for entry in REQUESTS.values())


def handlers_of(*owners: object) -> dict[type[Any], Handler]:
    """The handlers among the methods of these objects, by class of request."""
    found: dict[type[Any], Handler] = {}
    for owner in owners:
        for name, function in vars(type(owner)).items():
            if inspect.isfunction(function) and not name.startswith("_"):
                for request in _served_by(function):
                    assert request not in found, f"{request.__name__} has two handlers"
                    found[request] = _with_arguments(getattr(owner, name), function.__annotations__)
    return found


@cache
def _served_by(function: Callable[..., object]) -> list[type[Any]]:
    hints = get_type_hints(function)
    if not (get_origin(hints.pop("return")) is Awaitable or inspect.iscoroutinefunction(function)):
        return []
    asked = [hint for name, hint in hints.items() if name not in ("peer", "user")]
    return [each for each in get_args(asked[0]) or asked if each in _CLASSES] if len(asked) == 1 else []


def _with_arguments(method: Callable[..., Awaitable[object]], parameters: dict[str, Any]) -> Handler:
    if "peer" in parameters and "user" in parameters:
        return method
    if "peer" in parameters:
        return lambda peer, request, user: method(peer, request)
    if "user" in parameters:
        return lambda peer, request, user: method(request, user)
    return lambda peer, request, user: method(request)
