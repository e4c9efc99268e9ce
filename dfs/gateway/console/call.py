"""The request of a signed-in user as the console's handlers get it, and helpers that read its arguments."""

import json
import re
from collections.abc import Awaitable, Callable
from typing import Any

from dfs.client.api import Client
from dfs.client.errors import (
    BadTime,
    DFSError,
    FileExists,
    FileNotFound,
    HistoryGone,
    PermissionDenied,
    PreconditionFailed,
    QuotaExceeded,
)
from dfs.client.folders import under
from dfs.client.names import check_name
from dfs.codec.record import record
from dfs.gateway.console.hints import sentence
from dfs.gateway.http import HttpError, Request
from dfs.gateway.services import Services
from dfs.health.layout import Layout
from dfs.protocol.errors import Advice
from dfs.runtime.address import is_http_url
from dfs.runtime.concurrency import gather

type Document = dict[str, Any]

MAX_BODY = 1 << 20
MAX_BATCH = 200  # files that one request deletes, moves or restores
MAX_SELECTION = 1000  # entries of a folder that one request names
HINTS: dict[type[DFSError], str] = {  # in place of those that name commands and flags
    PermissionDenied: "ask an admin for the right",
    FileExists: "choose another name",
    FileNotFound: "reload the page",
    PreconditionFailed: "reload the page",
    QuotaExceeded: "that counts the whole bucket. Delete files, or ask an admin to raise the quota",
    HistoryGone: "choose a later time, or reload the page to see what is left",
    BadTime: "choose another time",
}


@record
class Call:
    """A call of the console's API.  ``fs`` acts as the user; ``arguments`` are the query, or the JSON of a POST.

    :ivar layout: gives the cluster's disks and machines, as the Safety page has seen them lately.
    """

    services: Services
    request: Request
    access_key: str
    fs: Client
    arguments: object
    layout: Callable[[], Awaitable[Layout]]

    @property
    def is_confirmed(self) -> bool:
        """Whether the user has answered the question that this request raises."""
        return self.is_set("confirmed")

    def is_set(self, key: str) -> bool:
        """Whether the request has a field that may be left out, with the value true."""
        return isinstance(self.arguments, dict) and self.arguments.get(key) is True

    def text(self, key: str) -> str:
        return argument(self.arguments, key, str)

    def optional(self, key: str) -> str:
        """A text argument of the request, or "" if it is left out."""
        return self.text(key) if isinstance(self.arguments, dict) and key in self.arguments else ""


def argument[T](document: object, key: str, kind: type[T]) -> T:
    """A field of a JSON request.  Raises HttpError if it is missing or of another type."""
    value = document.get(key) if isinstance(document, dict) else None
    if not isinstance(value, kind):
        raise HttpError(400, f"The request needs the field {key}, of type {kind.__name__}.")
    return value


def selection(call: Call) -> list[str]:
    """The full names of the entries that the user has selected: ``names`` within ``folder``.  The name "" selects the
    folder itself.

    In a query the list is JSON.  Raises HttpError, BadName.
    """
    folder = call.text("folder")
    names = _json(call.text("names")) if call.request.method == "GET" else argument(call.arguments, "names", list)
    if not isinstance(names, list) or not all(isinstance(name, str) for name in names) or folder != under(folder):
        raise HttpError(400, "The request needs a folder that ends in /, and a list of names in it.")
    if not 1 <= len(names) <= MAX_SELECTION:
        raise HttpError(400, f"Choose from 1 to {MAX_SELECTION:,} entries, or the whole folder.")
    chosen = sorted({folder + name for name in names})
    for name in filter(None, chosen):
        check_name(name)
    return chosen


def version_of(text: str) -> int:
    """The file id that a page has sent as text.  Raises HttpError."""
    if not re.fullmatch("[0-9]{1,20}", text):
        raise HttpError(400, "Name each file with the number of its version.")
    return int(text)


def versions_in(call: Call) -> list[tuple[str, int]]:
    """The name and the file id of each of the request's ``files``.  Raises HttpError."""
    listing = argument(call.arguments, "files", list)
    if len(listing) > MAX_BATCH:
        raise HttpError(400, f"Name at most {MAX_BATCH} files.")
    return [(argument(each, "name", str), version_of(argument(each, "version", str))) for each in listing]


async def each_entry[T](
    call: Call, entries: list[tuple[str, T]], change: Callable[[str, T], Awaitable[None]]
) -> Document:
    """Change several entries at once.  One that is refused stops no other, and is among the answer's ``failures``.

    The request itself fails if it has only one entry, or if the cluster is in trouble.
    """
    failures = []

    async def attempt(name: str, detail: T) -> None:
        try:
            await change(name, detail)
        except (DFSError, HttpError) as error:
            is_refusal = isinstance(error, HttpError) or error.advice is Advice.FAIL
            if len(entries) == 1 or not is_refusal:
                raise
            failures.append({"name": name, "reason": message_of(error)})

    await gather(call.services.runtime.reactor, [attempt(*each) for each in entries])
    return {"failures": failures}


def message_of(error: Exception) -> str:
    """The message that the console shows for an error, with a hint that names no command line."""
    if isinstance(error, DFSError):
        return sentence(error.message, HINTS.get(type(error), error.hint))
    return sentence(str(error))


async def read_json(request: Request) -> object:
    """Read and parse a JSON body.  Raises HttpError."""
    return _json(await request.read(MAX_BODY))


def _json(text: str | bytes) -> object:
    try:
        document = json.loads(text)
        json.dumps(document, ensure_ascii=False).encode()  # refuses lone surrogates
    except ValueError, RecursionError:
        raise HttpError(400, "The request must be JSON in UTF-8.") from None
    return document


def endpoint(services: Services, request: Request) -> str:
    """The gateway's URL as this user reaches it.  Where that is not known it is "", and the page takes its own."""
    if services.config.external_url:
        return services.config.external_url
    page = request.headers.get("origin", "")  # a browser sends it with each POST
    if is_http_url(page):
        return page
    scheme = request.origin.scheme
    return f"{scheme}://{request.headers.get('host')}" if scheme else ""
