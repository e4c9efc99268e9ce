"""The XML and JSON documents of requests and responses."""

import re
import time
from functools import lru_cache
from typing import Any
from xml.etree.ElementTree import Element, TreeBuilder
from xml.parsers.expat import ExpatError, ParserCreate

from dfs.gateway.http import Response
from dfs.gateway.s3.errors import S3Error

NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/"
MAX_DOCUMENT = 4 << 20  # 10,000 parts with their checksums fit
MAX_ELEMENTS = 60_000
MAX_ATTRIBUTES = 60_000  # some clients repeat the namespace on each element
MAX_DEPTH = 32
MAX_ELEMENT_NAME = 128
MAX_TAG = 16 << 10  # with its attributes; one of twice this length is always refused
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


class _Builder:
    """Builds the tree of a request's XML, without attributes and without the prefixes of namespaces.  It refuses a
    DOCTYPE, by which a small document could grow without bound.
    """

    def __init__(self) -> None:
        self.tree = TreeBuilder()
        self._elements = 0
        self._attributes = 0
        self._depth = 0

    def start(self, tag: str, attributes: dict[str, str]) -> None:
        self._elements += 1
        self._attributes += len(attributes)
        self._depth += 1
        if self._elements > MAX_ELEMENTS:
            raise ExpatError(f"it has more than {MAX_ELEMENTS} elements")
        if self._attributes > MAX_ATTRIBUTES:
            raise ExpatError(f"it has more than {MAX_ATTRIBUTES} attributes")
        if self._depth > MAX_DEPTH:
            raise ExpatError(f"its elements are nested more than {MAX_DEPTH} deep")
        if len(tag) > MAX_ELEMENT_NAME:
            raise ExpatError(f"the name of an element has more than {MAX_ELEMENT_NAME} characters")
        self.tree.start(tag.rpartition(":")[2], {})

    def end(self, tag: str) -> None:
        self._depth -= 1
        self.tree.end(tag.rpartition(":")[2])

    def doctype(self, *_: object) -> None:
        raise ExpatError("it has a DOCTYPE")


def parse(content: bytes) -> Element:
    """Parse the XML body of a request.  An empty body gives an element without children.  Raises S3Error.

    The work is proportional to the body's length.  So namespaces are not resolved, which would copy one into each name.
    And the body is fed in pieces, because expat collects all attributes of a tag before it reports any.
    """
    if not content:
        return Element("")
    builder = _Builder()
    parser = ParserCreate()
    parser.buffer_text = True
    parser.StartElementHandler = builder.start
    parser.EndElementHandler = builder.end
    parser.CharacterDataHandler = builder.tree.data
    parser.StartDoctypeDeclHandler = builder.doctype
    try:
        for start in range(0, len(content), MAX_TAG):
            if start - parser.CurrentByteIndex > MAX_TAG:
                raise ExpatError(f"a tag or a comment has more than {MAX_TAG} bytes")
            parser.Parse(content[start : start + MAX_TAG], False)
        parser.Parse(b"", True)
    except (ExpatError, ValueError, LookupError) as error:  # the last two for its encoding
        raise S3Error("MalformedXML", f"the body is no valid document: {error}") from None
    return builder.tree.close()
