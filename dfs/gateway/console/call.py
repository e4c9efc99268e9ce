"""One request of a user who is signed in, as a handler sees it."""

from __future__ import annotations

import json
from collections.abc import Coroutine
from typing import Any, TypeVar

from attrs import frozen
from twisted.internet.defer import Deferred

from dfs.client.api import Client
from dfs.client.errors import Unavailable
from dfs.gateway.http import HttpError, Request
from dfs.gateway.services import Services
from dfs.runtime.errors import DeadlineExceeded
from dfs.runtime.timeout import deadline

T = TypeVar("T")
Document = dict[str, Any]

MAX_BODY = 1 << 20


@frozen
class Call:
    """``fs`` acts as the user; ``arguments`` are the query, or the JSON of a POST."""

    services: Services
    request: Request
    access_key: str
    fs: Client
    arguments: object

    def text(self, key: str) -> str:
        return argument(self.arguments, key, str)


def argument(document: object, key: str, kind: type[T]) -> T:
    """Raises HttpError."""
    value = document.get(key) if isinstance(document, dict) else None
    if not isinstance(value, kind):
        raise HttpError(400, f"The request needs the field {key}, of type {kind.__name__}.")
    return value


async def read_json(request: Request) -> object:
    """Raises HttpError."""
    try:
        document = json.loads(await request.read(MAX_BODY))
        json.dumps(document, ensure_ascii=False).encode()  # refuses lone surrogates
    except (ValueError, RecursionError):
        raise HttpError(400, "The body must be JSON in UTF-8.") from None
    return document


def endpoint(services: Services, request: Request) -> str:
    """The gateway's address as users reach it."""
    return services.config.external_url or f"{'https' if request.secure else 'http'}://{request.headers.get('host')}"


async def within(services: Services, seconds: float, work: Coroutine[Any, Any, T]) -> T:
    """People wait less long than programs.  Raises Unavailable."""
    try:
        return await deadline(Deferred.fromCoroutine(work), seconds, services.runtime.reactor)
    except DeadlineExceeded:
        raise Unavailable(f"the cluster gave no answer within {seconds:g} s") from None
