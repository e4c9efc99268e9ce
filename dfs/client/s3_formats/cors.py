"""CORS rules, which say which web pages may use a bucket.  Each is a query string in the folder's properties.  Pure."""

import re
from collections.abc import Mapping, Sequence
from urllib.parse import parse_qs, urlencode

from attrs import frozen

from dfs.client.errors import BadRequest
from dfs.client.s3_formats.s3_metadata import OF_BUCKET, S3, checked
from dfs.protocol.values import Properties

KEY = f"{S3}cors"
METHODS = ("GET", "HEAD", "PUT", "POST", "DELETE")
ELEMENTS = ("ID", "AllowedOrigin", "AllowedMethod", "AllowedHeader", "ExposeHeader", "MaxAgeSeconds")
EXPOSED = (
    "ETag", "Date", "Server", "Accept-Ranges", "Content-Range", "Content-Encoding", "Content-Disposition", "Location",
    "Retry-After", "x-amz-bucket-region", "x-amz-request-id", "x-amz-version-id", "*",
)  # fmt: skip
"""Browsers obey the ``*`` only in requests without credentials."""

_ORIGIN = re.compile(r"[a-z][a-z0-9+.-]*://([a-z0-9*_.-]+|\[[0-9a-f:]+\])(:([0-9]{1,5}|\*))?")


class BadCorsRule(BadRequest):
    """A CORS rule is invalid: no browser's request could match it."""


@frozen
class CorsRule:
    """Pages from these ``origins`` may send these ``methods`` and ``headers``, and read the ``exposed`` headers.

    An origin or a header may have one ``*``.  As in S3, the origin ``*`` allows no credentials.  A browser may remember
    the answer for ``max_age`` seconds.  ``name`` is the rule's ID in S3."""

    origins: tuple[str, ...]
    methods: tuple[str, ...] = METHODS
    headers: tuple[str, ...] = ("*",)
    exposed: tuple[str, ...] = EXPOSED
    max_age: int | None = None
    name: str = ""

    @classmethod
    def from_elements(cls, texts: Mapping[str, Sequence[str]]) -> CorsRule:
        """Build a rule from the children of S3's ``CORSRule`` element, given as texts by tag."""
        names, origins, methods, headers, exposed, ages = (tuple(texts.get(tag, ())) for tag in ELEMENTS)
        age = int(ages[0]) if ages and re.fullmatch("[0-9]{1,19}", ages[0]) else None
        return cls(origins, methods, headers, exposed, age, "".join(names[:1]))

    def elements(self) -> dict[str, list[str]]:
        names = [self.name] if self.name else []
        ages = [] if self.max_age is None else [str(self.max_age)]
        texts = (names, self.origins, self.methods, self.headers, self.exposed, ages)
        return {tag: list(each) for tag, each in zip(ELEMENTS, texts, strict=True)}

    def allows(self, origin: str, method: str, headers: Sequence[str]) -> bool:
        is_known = method in self.methods and _matches(self.origins, origin)
        return is_known and all(_matches(self.headers, name) for name in headers)


def _matches(patterns: Sequence[str], text: str) -> bool:
    return any(re.fullmatch(".*".join(map(re.escape, each.split("*", 1))), text, re.IGNORECASE) for each in patterns)


OPEN_CORS = (CorsRule(("http://*", "https://*")), CorsRule(("*",)))
"""What MinIO does by default: every origin, method and header.  The first rule lets web pages send credentials."""


def allowing(origins: Sequence[str]) -> tuple[CorsRule, ...]:
    """The rules that allow everything to these origins, as a person typed them.  Raises BadRequest."""
    named = tuple(dict.fromkeys(_origin(each) for each in origins if each != "*"))
    if "*" in origins:
        return OPEN_CORS
    return (CorsRule(named),) if named else ()


def _origin(text: str) -> str:
    """Normalise an origin to what a browser sends: lower case, without a path or the default port."""
    origin = text.lower().removesuffix("/")
    if not _ORIGIN.fullmatch(origin) or origin.count("*") > 1:
        raise BadCorsRule(f"{text!r} is not an origin", "write it as in https://app.example.org, or * for all")
    return origin.removesuffix({"http": ":80", "https": ":443"}.get(origin.partition(":")[0], ""))


def origins_of(rules: Sequence[CorsRule]) -> tuple[str, ...] | None:
    """The origins from which :func:`allowing` makes these rules, or None if the rules say more than a list of origins
    can.
    """
    if tuple(rules) == OPEN_CORS:
        return ("*",)
    origins = tuple(origin for rule in rules for origin in rule.origins)
    return origins if all(rule == CorsRule(origins) for rule in rules) else None


def cors_of(properties: Properties) -> tuple[CorsRule, ...]:
    return tuple(CorsRule.from_elements(parse_qs(text)) for text in properties.get(KEY).split())


def with_cors(properties: Properties, rules: Sequence[CorsRule]) -> Properties:
    """A copy of ``properties`` with its CORS rules replaced.  Raises BadRequest."""
    for rule in rules:
        if isinstance(rule.origins, str) or not (rule.origins and set() < set(rule.methods) <= set(METHODS)):
            raise BadCorsRule(f"each rule needs a list of origins, and methods out of {', '.join(sorted(METHODS))}")
    text = " ".join(urlencode(rule.elements(), doseq=True, safe=":/*") for rule in rules)
    return checked(properties.changed({KEY: text}), OF_BUCKET) if rules else properties.changed({KEY: None})
