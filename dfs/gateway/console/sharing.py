"""Makes and serves shared links.  A link names one version of a file, so it follows a rename and a restore, and never
gives away what is stored under that name later.
"""

from contextlib import suppress
from html import escape
from urllib.parse import quote

from attrs import evolve

from dfs.client.api import Client
from dfs.client.errors import FileNotFound
from dfs.gateway.console import files
from dfs.gateway.console.call import Call, Document, argument, endpoint
from dfs.gateway.console.tokens import LIFETIMES, SCOPE, Token, day_of, end_of
from dfs.gateway.http import HttpError, Request, Response

SHARE = "/_share/"
SHOWN = files.MEDIA | {"pdf": "application/pdf"}
"""The types that a link opens in the browser, by extension.  A browser runs none of them as a page of the console."""
DEAD_LINK = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>This link does not work · dfs</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="{top}_console/console.css">
<main><div class="stack narrow"><h1>This link does not work</h1><p>{reason}</p></div></main>
</html>
"""


def token_in(address: str) -> str:
    """The text of the token in a link, or in its path."""
    return address.partition(SHARE)[2].partition("/")[0].strip()


async def share(call: Call) -> Document:
    """Make a signed link to a file."""
    seconds = argument(call.arguments, "seconds", int)
    now = call.services.runtime.wall_time()
    if not 1 <= seconds <= LIFETIMES["link"]:
        raise HttpError(400, "A link must last between one second and seven days.")
    info = (await call.fs.open(call.text("name"))).info  # only who may read may share
    signing = await (await call.services.client()).users.token_key(call.access_key, day_of(now), *SCOPE)

    expires = int(min(now + seconds, end_of(call.access_key)))
    token = Token(call.access_key, day_of(now), expires, info.file_id).signed(signing.key, "link")
    while token.id in signing.ended:  # the same file and the same expiry give the same link
        token = evolve(token, expires=token.expires - 1).signed(signing.key, "link")
    label = quote(info.name.rpartition("/")[2].strip("."))  # for people and wget
    return {"link": f"{endpoint(call.services, call.request)}{SHARE}{token}/{label}", "until": 1000 * token.expires}


async def shared(request: Request, fs: Client, file_id: int) -> Response:
    """Send the file of a link."""
    with suppress(FileNotFound):
        file = await fs.open((await fs.stat(file_id=file_id)).name)
        if file.info.file_id == file_id:
            response = files.send(request, file)
            response.headers |= _to_show(file.info.name)
            return response
    raise HttpError(404, "This file was deleted or replaced. Ask for a new link.")


def as_page(request: Request, refusal: Response) -> Response:
    """A link's refusal as a page, if a browser asks.  A phone shows plain text too small to be read."""
    if "text/html" not in request.headers.get("accept", "") or not isinstance(refusal.body, bytes):
        return refusal
    page = DEAD_LINK.format(top="../" * (request.path.count("/") - 1), reason=escape(refusal.body.decode().strip()))
    return Response(refusal.status, refusal.headers | {"Content-Type": "text/html; charset=utf-8"}, page.encode())


def _to_show(name: str) -> dict[str, str]:
    """The headers that make a browser show a picture, a sound, a video or a PDF.  Any other file stays a download."""
    kind = SHOWN.get(name.rpartition(".")[2].lower())
    if kind is None:
        return {}
    return {
        "Content-Type": kind,
        "Content-Disposition": files.attachment(name).replace("attachment", "inline", 1),
        # Browsers show only pictures in a sandbox.  With nosniff, the type alone keeps a script from running.
        "Content-Security-Policy": "sandbox" if kind.startswith("image/") else "frame-ancestors 'none'",
    }
