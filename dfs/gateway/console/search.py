"""The console's search for files and folders by a part of their name.

There is no index: the search lists the names below a folder, as the user, so it finds only what that user may list.
One request looks at a bounded number of names, and answers with a cursor.  The gateway keeps nothing between two
requests, so a search stops when the page asks no more.
"""

import unicodedata
from collections.abc import Iterator

from dfs.client.folders import under
from dfs.gateway.console import past
from dfs.gateway.console.call import Call, Document
from dfs.gateway.console.files import entry_of
from dfs.gateway.http import HttpError
from dfs.protocol.messages import FileInfo

PAGE_SIZE = 500  # names that are matched without a pause
MAX_PAGES = 10  # for one request
ENOUGH_MATCHES = 200  # a request ends with the name that reaches this number
ENOUGH_SECONDS = 1.0  # a request begins no further page after this time
MAX_TEXT = 1024  # characters


def folded(text: str) -> str:
    """The text without differences of case, or of how an accent is encoded: macOS stores it as a character."""
    return unicodedata.normalize("NFC", text.casefold())


def _matches(info: FileInfo, previous: str, folder: str, wanted: str) -> Iterator[Document]:
    """Yield the entries for a file and for the folders on its path, as far as they match.

    A match must reach into the last part of a name, so that a folder does not bring all its files along.

    :param previous: the name before this one.  The folders that both lie in were yielded with that.
    :param wanted: the folded text.
    """
    if wanted not in folded(info.name[len(folder) :]):
        return
    reach = wanted.removesuffix("/").count("/") + 1  # parts of a name that the text spans
    *folders, base = info.name[len(folder) :].split("/")
    parts = [f"{each}/" for each in folders] + ([base] if base else [])
    name = folder
    for count, part in enumerate(parts, start=1):
        name += part
        if wanted not in folded("".join(parts[max(0, count - reach) : count])):
            continue
        if not name.endswith("/"):
            yield entry_of(info)
        elif not previous.startswith(name):
            yield {"name": name}


async def find(call: Call) -> Document:
    """Search the names below ``folder`` that follow ``after`` for ``text``, now or at a moment.

    The answer has the matching ``entries``, how many names were ``searched``, and the next ``after``: "" at the end.
    """
    folder = under(call.text("folder"))
    text = call.text("text").strip()
    if not text.strip("/") or len(text) > MAX_TEXT:
        raise HttpError(400, f"Type a part of a name, of at most {MAX_TEXT:,} characters.")
    wanted = folded(text.lstrip("/"))
    after = call.optional("after")
    fs = past.reader(call, folder)
    seconds = call.services.runtime.reactor.seconds
    deadline = seconds() + ENOUGH_SECONDS

    entries: list[Document] = []
    searched = 0
    for _ in range(MAX_PAGES):
        page = await fs.folders.page(folder, delimiter="", after=after, limit=PAGE_SIZE)
        for info in page.files:
            entries += _matches(info, after, folder, wanted)
            searched += 1
            after = info.name
            if len(entries) >= ENOUGH_MATCHES:
                return {"entries": entries, "searched": searched, "after": after}
        if not page.token:
            return {"entries": entries, "searched": searched, "after": ""}
        if seconds() >= deadline:
            break
    return {"entries": entries, "searched": searched, "after": after}
