"""Buckets as static websites.

A site is served only as BUCKET.DOMAIN of a website domain, where there is neither S3 nor a console.  So its scripts may
run.  Each page is a guest's GetObject, and the bucket's public rules decide.
"""

from collections.abc import Awaitable, Callable
from urllib.parse import quote

from attrs import evolve

from dfs.client.names import is_bucket_name
from dfs.client.s3_formats.s3_metadata import OF_BUCKET, WEBSITE_ERROR, WEBSITE_INDEX, checked
from dfs.gateway import facts
from dfs.gateway.http import Request, Response
from dfs.gateway.s3.call import Buckets, Call
from dfs.gateway.s3.documents import answer
from dfs.gateway.s3.errors import S3Error
from dfs.protocol.errors import DFSError
from dfs.protocol.messages import Action

PASSED = ("range", "if-range", "if-match", "if-none-match", "if-modified-since", "if-unmodified-since", "origin")
"""The headers of a visitor that reach GetObject."""
MISSING = (400, 403, 404)  # a visitor does not learn which private objects there are


async def get(call: Call) -> Response:
    properties = (await call.own_bucket()).properties
    if not (index := properties.get(WEBSITE_INDEX)):
        raise S3Error("NoSuchWebsiteConfiguration", "the bucket is not a website", BucketName=call.bucket)
    error = {"Key": properties.get(WEBSITE_ERROR)} if properties.get(WEBSITE_ERROR) else None
    return answer("WebsiteConfiguration", {"IndexDocument": {"Suffix": index}, "ErrorDocument": error})


async def put(call: Call) -> Response:
    document = await call.document(also=Action.CREATE_BUCKET.value)
    if not call.services.config.website_domains:
        raise S3Error("InvalidRequest", "this gateway serves no websites; start it with --website-domain")
    if unknown := {each.tag for each in document} - {"IndexDocument", "ErrorDocument"}:
        raise S3Error("NotImplemented", f"dfs does not support {min(unknown)}; redirect in the pages, or in a proxy")
    index = document.findtext("IndexDocument/Suffix", "")
    error = document.findtext("ErrorDocument/Key")
    if not index or "/" in index:
        raise S3Error("InvalidArgument", "give an index document without a slash, such as index.html")
    pages = {WEBSITE_INDEX: index, WEBSITE_ERROR: error or None}
    await call.change_properties(lambda former: checked(former.changed(pages), OF_BUCKET))
    return Response()


async def delete(call: Call) -> Response:
    await call.change_properties(lambda former: former.changed({WEBSITE_INDEX: None, WEBSITE_ERROR: None}))
    return Response(204)


def _plain(status: int, message: str, **headers: str) -> Response:
    return Response(status, {"Content-Type": "text/plain; charset=utf-8", **headers}, f"{message}\n".encode())


async def visit(
    request: Request, name: str, buckets: Buckets, s3: Callable[[Request], Awaitable[Response]]
) -> Response:
    """Answer a visitor of a bucket's website with a page, a redirect to a folder, or the error document.

    :param s3: answers a request of S3 whose path names the bucket.
    """

    async def fetch(key: str, method: str = request.method, passed: tuple[str, ...] = ()) -> Response:
        headers = {each: request.headers[each] for each in (*passed, *facts.HEADERS) if each in request.headers}
        path = f"/{name}/{key}"
        asked = evolve(request, method=method, path=path, raw_path=quote(path), raw_query="", query={}, headers=headers)
        request.exchange.error = ""
        response = await s3(asked)
        response.headers.pop("Content-Security-Policy", None)
        return response

    if request.method not in ("GET", "HEAD"):
        return _plain(405, "A website can only be read.", Allow="GET, HEAD")
    try:
        bucket = await buckets.find(name, cached=True) if is_bucket_name(name) else None
    except DFSError:
        return _plain(503, "The website is not available at the moment.")
    if bucket is None or not (index := bucket.properties.get(WEBSITE_INDEX)):
        return _plain(404, "There is no such website.")
    key = request.path.removeprefix("/")
    is_folder = not key.rpartition("/")[2]
    if (page := await fetch(key + index if is_folder else key, passed=PASSED)).status not in MISSING:
        return page
    if not is_folder and (await fetch(f"{key}/{index}", "HEAD")).status == 200:
        query = quote(request.raw_query, safe="%&=+;,/:@")
        return _plain(302, "This is a folder.", Location=f"./{quote(key.rpartition('/')[2])}/{query and '?'}{query}")
    if (error := bucket.properties.get(WEBSITE_ERROR)) and (page := await fetch(error)).status == 200:
        page.status = 404
        return page
    return _plain(404, "There is no such page.")
