"""The XML and JSON documents of requests and responses."""

from __future__ import annotations

import re
import time
from functools import lru_cache
from typing import Any
from xml.etree.ElementTree import Element, ParseError, TreeBuilder, XMLParser

from dfs.gateway.http import Response
from dfs.gateway.s3.errors import S3Error

NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/"
MAX_DOCUMENT = 4 << 20  # 10,000 parts with their checksums fit
MAX_ELEMENTS = 60_000
OWNER = {"ID": "dfs", "DisplayName": "dfs"}
"""Files have no owner: rights go by prefix."""

_SPECIAL = re.compile('[&<>"\x00-\x1f\ufffe\uffff]')
_ENTITIES = {"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;"}


class Markup(str):
    """A string that is XML already, and so is not escaped again."""


def escape(text: str) -> str:
    if _SPECIAL.search(text) is None:
        return text
    return _SPECIAL.sub(lambda found: _ENTITIES.get(found[0]) or f"&#{ord(found[0])};", text)


def element(tag: str, value: Any) -> str:
    """Write a value as an XML element.  A dict gives children, a list repeats the element, and None leaves it out.
    ``tag`` may have attributes.
    """
    if value is None:
        return ""
    if isinstance(value, list):
        if {*map(type, value)} == {Markup}:  # the objects of a listing
            start = f"<{tag}>"
            end = f"</{tag.partition(' ')[0]}>"
            return start + (end + start).join(value) + end
        return "".join([element(tag, each) for each in value])
    if isinstance(value, dict):
        value = "".join([element(*child) for child in value.items()])
    elif not isinstance(value, Markup):
        value = str(value).lower() if isinstance(value, int) else escape(value)
    return f"<{tag}>{value}</{tag.partition(' ')[0]}>"


def answer(
    root: str, value: Any, headers: dict[str, str] | None = None, status: int = 200, namespace: bool = True
) -> Response:
    text = element(f'{root} xmlns="{NAMESPACE}"' if namespace and root != "Error" else root, value)
    body = f'<?xml version="1.0" encoding="UTF-8"?>\n{text}'.encode()
    return Response(status, {"Content-Type": "application/xml", **(headers or {})}, body)


def timestamp(wall_ms: int) -> str:
    """Format a time in whole seconds, so that a listing and Last-Modified agree."""
    hour, second = divmod(wall_ms // 1000, 3600)
    return _hour(hour) + _within_hour(second)


@lru_cache(4096)
def _hour(hour: int) -> str:
    return time.strftime("%Y-%m-%dT%H:", time.gmtime(hour * 3600))


@lru_cache(3600)
def _within_hour(second: int) -> str:
    return f"{second // 60:02}:{second % 60:02}.000Z"


def exact_timestamp(wall_ms: int) -> str:
    """Format a time with its milliseconds."""
    return f"{timestamp(wall_ms)[:-4]}{wall_ms % 1000:03d}Z"


class _Builder(TreeBuilder):
    """Builds the tree of a request's XML.  It drops namespaces, and refuses a DOCTYPE, by which a small document could
    grow without bound.
    """

    count = 0

    def start(self, tag: str, attributes: dict[str, str], /) -> Element:
        self.count += 1
        if self.count > MAX_ELEMENTS:
            raise ParseError("it has too many elements")
        return super().start(tag.rpartition("}")[2], {})

    def end(self, tag: str, /) -> Element:
        return super().end(tag.rpartition("}")[2])

    def doctype(self, *_: object) -> None:
        raise ParseError("it has a DOCTYPE")


def parse(content: bytes) -> Element:
    """Parse the XML body of a request.  An empty body gives an element without children.  Raises S3Error."""
    parser = XMLParser(target=_Builder())
    try:
        parser.feed(content)
        root: Element = parser.close() if content else Element("")
    except (ParseError, ValueError, LookupError) as error:  # the last two for its encoding
        raise S3Error("MalformedXML", f"the body is no valid document: {error}") from None
    return root
