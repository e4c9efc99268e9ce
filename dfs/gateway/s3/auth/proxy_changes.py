"""Undoes the changes that a proxy may make to a request that is signed with Signature Version 4.  Pure.

A signature covers the request that the client meant, and the gateway has the one that arrived.  Each row undoes one
change.  If the signature matches then, the client has the secret, and the row says whether the request still means
the same.  Only a signature that fails as it arrived costs these tries, and there is at most one for each row.
"""

from collections.abc import Callable, Iterator, Mapping

from dfs.codec.record import record
from dfs.gateway.http import Request
from dfs.gateway.s3.auth.links import headers_in_query

METHOD = ":method"
"""The name of the method among the headers, as in HTTP/2."""

type Fields = Mapping[str, str]


@record
class Change:
    """A row of the table: one change that a proxy or a browser may make to a signed request.

    :ivar undo: gives the fields as the client may have signed them, or none if the request cannot have this change.
    :ivar refusal: the message if the request no longer means the same; "" if it is served.
    :ivar is_certain: the request as it arrived cannot be the signed one, so the later rows build on this one.
    """

    undo: Callable[[Request], Fields]
    refusal: str = ""
    is_certain: bool = False


def _headers_of_link(request: Request) -> Fields:
    return {name: value for name, value in headers_in_query(request).items() if name not in request.headers}


def _expect(request: Request) -> Fields:
    return {} if "expect" in request.headers else {"expect": "100-continue"}


def _empty_length(request: Request) -> Fields:
    return {} if request.has_length else {"content-length": "0"}


def _accept_encoding(request: Request) -> Fields:
    return {"accept-encoding": "identity"}


def _head(request: Request) -> Fields:
    return {METHOD: "HEAD"} if request.method == "GET" else {}


def _host(request: Request) -> Fields:
    return {"host": request.headers["x-forwarded-host"]} if "x-forwarded-host" in request.headers else {}


CHANGES = (
    Change(_headers_of_link, is_certain=True),  # a browser sends only the link, whose parameters are signed too
    Change(_expect, is_certain=True),  # most proxies answer it themselves
    Change(_empty_length, is_certain=True),  # Caddy and Traefik drop it from GET, HEAD and DELETE
    Change(_accept_encoding),  # tunnels and CDNs rewrite it, and dfs never encodes an answer
    Change(  # a link for HEAD must not read the bytes
        _head,
        "the request was signed as HEAD and arrived as GET: turn the proxy's cache off, or in nginx set"
        " proxy_cache_convert_head off",
    ),
    Change(  # the host may name the bucket
        _host,
        "a proxy has changed the header Host, which is signed: let it pass Host on, or give the gateway --external-url",
    ),
)


@record
class Candidate:
    """A request that the client may have signed.  ``fields`` are its headers and METHOD."""

    fields: Fields
    refusal: str = ""


def candidates(request: Request, signed: list[str]) -> Iterator[Candidate]:
    """Yield the request as it arrived, and then as it was before each change that touches what is signed."""
    base = Candidate({**request.headers, METHOD: request.method})
    yield base

    for change in CHANGES:
        undone = {
            name: value
            for name, value in change.undo(request).items()
            if (name == METHOD or name in signed) and base.fields.get(name) != value
        }
        if undone:
            candidate = Candidate({**base.fields, **undone}, change.refusal)
            yield candidate
            if change.is_certain:
                base = candidate


def missing_headers(tried: list[Candidate], signed: list[str]) -> list[str]:
    """The signed headers that did not arrive, and for which no row has a value."""
    return [name for name in signed if not any(name in candidate.fields for candidate in tried)]
