"""Verifies AWS Signature Version 4: in a header, in a presigned URL, in a form, and over the chunks of a body.

Everything here takes the signing key of one day and region, never a user's secret.
"""

import hmac
import re
import time
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from functools import lru_cache
from hashlib import sha256
from urllib.parse import quote, unquote, urlsplit

from dfs.codec.record import record
from dfs.gateway.http import Request
from dfs.gateway.s3.auth.proxy_changes import METHOD, Candidate, Fields, candidates, missing_headers
from dfs.gateway.s3.errors import S3Error

ALGORITHM = "AWS4-HMAC-SHA256"
REGION = "us-east-1"  # the one that the gateway names; requests may name any
UNSIGNED = "UNSIGNED-PAYLOAD"
EMPTY = sha256().hexdigest()
MAX_SKEW = 900
MAX_EXPIRES = 7 * 86400
LINK_PARAMETERS = {
    "X-Amz-Algorithm", "X-Amz-Credential", "X-Amz-Date", "X-Amz-Expires", "X-Amz-SignedHeaders", "X-Amz-Signature"
}  # fmt: skip

_EXPIRES = re.compile("[0-9]{1,6}")
_CREDENTIAL = re.compile(r"([!-~]{1,128})/(\d{8})/([\w.-]{0,64})/(s3|sts)/aws4_request", re.ASCII)


@record
class Signature:
    """The Version 4 signature of a request, with the fields that it was made from.  ``moment`` is as in X-Amz-Date;
    ``payload`` is the body's SHA-256 or a word for it.
    """

    access_key: str
    region: str
    moment: str
    signed_headers: str
    payload: str
    value: str = ""
    service: str = "s3"

    @property
    def day(self) -> str:
        return self.moment[:8]

    @property
    def scope(self) -> str:
        return f"{self.day}/{self.region}/{self.service}/aws4_request"

    def sign(self, key: bytes, kind: str, *lines: str) -> str:
        return hmac.digest(key, "\n".join((ALGORITHM + kind, self.moment, self.scope, *lines)).encode(), "sha256").hex()

    def canonical_request(self, method: str, path: str, query: str, headers: Mapping[str, str]) -> bytes:
        lines = [f"{name}:{_trimmed(headers.get(name, ''))}" for name in self.signed_headers.split(";")]
        text = "\n".join((method, path, query, *lines, "", self.signed_headers, self.payload))
        return text.encode("latin-1", "replace")


def _trimmed(value: str) -> str:
    return re.sub("[ \t]+", " ", value) if "  " in value or "\t" in value else value


@lru_cache(32)
def _quoted(parameter: tuple[str, str]) -> tuple[str, str]:
    return quote(parameter[0], ""), quote(parameter[1], "")


def _canonical_queries(parameters: Iterable[tuple[str, str]]) -> Iterator[str]:
    """
    Yield the canonical query string as Amazon sorts it.  Then, where it differs, as MinIO's clients do: the values of
    one name keep their order.
    """
    pairs = [_quoted(each) for each in parameters if each[0] != "X-Amz-Signature"]
    yield "&".join(map("=".join, usual := sorted(pairs)))
    if (other := sorted(pairs, key=lambda pair: pair[0])) != usual:
        yield "&".join(map("=".join, other))


def moment_of(seconds: float) -> str:
    return time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(seconds))


def _same(ours: str, theirs: str) -> bool:
    return hmac.compare_digest(ours.encode(), theirs.encode())


def read_signature(request: Request, now: float, service: str = "s3") -> Signature:
    """Parse the signature of a request, and check its time.  It is not verified yet.  Raises S3Error."""
    headers = request.headers
    query = request.query
    scheme, _, rest = headers.get("authorization", "").partition(" ")
    is_link = query.get("X-Amz-Algorithm") == ALGORITHM
    if is_link:
        fields = {name.removeprefix("X-Amz-"): value for name, value in query.items() if name.startswith("X-Amz-")}
        payload = fields.get("Content-Sha256") or headers.get("x-amz-content-sha256", UNSIGNED)
    elif scheme == ALGORITHM:
        fields = dict(field.strip().partition("=")[::2] for field in rest.split(","))
        fields["Date"] = headers.get("x-amz-date") or headers.get("date", "")
        payload = headers.get("x-amz-content-sha256", EMPTY)
    else:
        raise S3Error(  # s3cmd and others look for the first two sentences
            "InvalidRequest",
            f"The authorization mechanism you have provided is not supported. Please use {ALGORITHM}.",
            Hint='with boto3: config=Config(signature_version="s3v4")',
        )

    signed_at, moment = read_date(fields.get("Date", ""))
    names = fields.get("SignedHeaders", "")
    credential = _CREDENTIAL.fullmatch(fields.get("Credential", ""))
    if not credential or credential[2] != moment[:8] or credential[4] != service:
        code = "AuthorizationQueryParametersError" if is_link else "AuthorizationHeaderMalformed"
        raise S3Error(code, f"the credential must be KEY/{moment[:8]}/REGION/{service}/aws4_request")
    check_time(signed_at, now, fields.get("Expires", "") if is_link else None)

    # whoever holds a link for an upload could otherwise add x-amz-copy-source, and read what its maker may read
    needed = {"host", *(name for name in headers if name.startswith("x-amz-"))} - {"x-amz-content-sha256"}
    if unsigned := needed.difference(names.split(";")):
        raise S3Error("AccessDenied", f"these headers must be signed: {', '.join(sorted(unsigned))}")
    return Signature(credential[1], credential[3], moment, names, payload, fields.get("Signature", ""), service)


def read_form_signature(fields: Mapping[str, str]) -> Signature:
    """Parse the signature of a form that has all four fields of Version 4.  The form's policy says how long it is good.
    Raises S3Error.
    """
    if fields["x-amz-algorithm"] != ALGORITHM:
        raise S3Error("InvalidArgument", f"the field x-amz-algorithm must be {ALGORITHM}")
    moment = fields["x-amz-date"]
    credential = _CREDENTIAL.fullmatch(fields["x-amz-credential"])
    if not credential or credential[2] != moment[:8] or credential[4] != "s3":
        raise S3Error(
            "InvalidArgument", "x-amz-credential must be KEY/DAY/REGION/s3/aws4_request, with x-amz-date's day"
        )
    return Signature(credential[1], credential[3], moment, "", UNSIGNED, fields["x-amz-signature"])


def verify_form(policy: str, signature: Signature, key: bytes) -> None:
    """Verify the signature of a form's policy.  Raises S3Error."""
    if not _same(hmac.digest(key, policy.encode(), "sha256").hex(), signature.value):
        raise S3Error(
            "SignatureDoesNotMatch", "the signature of the form's policy does not match: check the secret key"
        )


@lru_cache(8)
def read_date(date: str) -> tuple[float, str]:
    """Parse a request's date.  Returns it in seconds, and in the format of X-Amz-Date."""
    try:
        moment = datetime.fromisoformat(date) if date.endswith("Z") else parsedate_to_datetime(date)
        seconds = moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()  # -0000 is read as no zone
    except ValueError, OverflowError:
        raise S3Error("AccessDenied", "a signed request needs an X-Amz-Date such as 20260131T120000Z") from None
    return seconds, moment_of(seconds)


def check_time(signed_at: float, now: float, expires: str | None) -> None:
    if signed_at > now + MAX_SKEW or (expires is None and signed_at < now - MAX_SKEW):
        theirs = moment_of(signed_at)
        ours = moment_of(now)
        message = f"the request was signed at {theirs}, and the gateway's time is {ours}: set the clock that is wrong"
        raise S3Error("RequestTimeTooSkewed", message, RequestTime=theirs, ServerTime=ours)
    if expires is not None:
        if not _EXPIRES.fullmatch(expires) or int(expires) > MAX_EXPIRES:
            raise S3Error("AccessDenied", f"X-Amz-Expires must be from 1 to {MAX_EXPIRES} seconds")
        if now >= signed_at + int(expires):
            raise S3Error("AccessDenied", "Request has expired", Expires=moment_of(signed_at + int(expires)))


def verify(request: Request, signature: Signature, key: bytes, external_url: str = "") -> None:
    """
    Verify a Version 4 signature, allowing for what a proxy may change.  Raises S3Error, which shows the canonical
    request, so that a user can find what else was changed.
    """
    signed = signature.signed_headers.split(";")
    tried: list[Candidate] = []
    for candidate in candidates(request, signed):
        tried.append(candidate)
        for text in _canonical_requests(request, candidate.fields, signature, external_url):
            if _same(signature.sign(key, "", sha256(text).hexdigest()), signature.value):
                if candidate.refusal:  # the secret is right, so this is no SignatureDoesNotMatch
                    raise S3Error("AccessDenied", candidate.refusal)
                return

    advice = "check the secret key, and behind a proxy that it passes Host on, or the gateway's --external-url"
    if missing := missing_headers(tried, signed):
        advice = f"the signed header {missing[0][:100]} has not arrived; send it, and let no proxy or cache drop it"
    shown = next(_canonical_requests(request, tried[0].fields, signature, external_url), b"")
    message = f"the signature does not match: {advice}"
    raise S3Error("SignatureDoesNotMatch", message, CanonicalRequest=shown.decode("latin-1"))


def _canonical_requests(request: Request, fields: Fields, signature: Signature, external_url: str) -> Iterator[bytes]:
    """Yield each way in which a client may have written the request with these headers and this method."""
    for host, path in _addresses(request, fields.get("host", ""), external_url):
        headers = {**fields, "host": host}
        for query in _canonical_queries(request.parameters):
            yield signature.canonical_request(fields[METHOD], path, query, headers)


def _addresses(request: Request, host: str, external_url: str) -> Iterator[tuple[str, str]]:
    """The hosts and paths that the client may have signed.  All of them mean the same object."""
    external = urlsplit(external_url)
    # a signature for the external /s3/b/k is one for the bucket b, never for a bucket s3
    if not (external.path and host == external.netloc and request.path.startswith(f"{unquote(external.path)}/")):
        if request.raw_path.isascii():
            yield host, request.raw_path
        yield host, quote(request.path)
    if external_url:
        yield external.netloc, external.path + quote(request.path)


class ChunkVerifier:
    """Verifies the signatures of a body's chunks, each of which covers the one before."""

    def __init__(self, signature: Signature, key: bytes) -> None:
        self._signature = signature
        self._key = key
        self._previous = signature.value

    def chunk(self, digest: str, claimed: str) -> None:
        self._check(claimed, "-PAYLOAD", EMPTY, digest)

    def trailers(self, trailers: Mapping[str, str], claimed: str) -> None:
        text = "".join(f"{name}:{value}\n" for name, value in sorted(trailers.items()))
        self._check(claimed, "-TRAILER", sha256(text.encode()).hexdigest())

    def _check(self, claimed: str, kind: str, *digests: str) -> None:
        self._previous = self._signature.sign(self._key, kind, self._previous, *digests)
        if not _same(self._previous, claimed):
            raise S3Error("SignatureDoesNotMatch", "the signature of a chunk of the body does not match")
