"""Authenticates the sender of an S3 request or of a form.  The gateway never has a secret: it gets the signing key of
one day, and for Signature Version 2 the cluster compares.
"""

from collections.abc import Awaitable, Iterable, Mapping

from attrs import evolve, field, frozen

from dfs.gateway.http import Request
from dfs.gateway.s3.auth import signature_v2
from dfs.gateway.s3.auth.links import is_v2_link
from dfs.gateway.s3.auth.signature import (
    UNSIGNED,
    Signature,
    read_form_signature,
    read_signature,
    verify,
    verify_form,
)
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.services import Services
from dfs.protocol.errors import PermissionDenied
from dfs.protocol.security import session_tokens
from dfs.protocol.security.logins import ANONYMOUS, access_key_id

GUEST_KEY = access_key_id(ANONYMOUS)
TOKEN = "x-amz-security-token"
V2_FIELDS = ("awsaccesskeyid", "signature", "policy")
V4_FIELDS = ("x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-signature", "policy")


@frozen
class Sender:
    """The authenticated sender of a request, or a guest.  ``access_key`` is the id by which the cluster knows the key,
    also where the user chose another.  For a temporary key it is the session token.  ``signature`` and ``signing_key``
    serve to check the chunks of a body.  ``written`` is the access key as the client wrote it.
    """

    access_key: str
    signature: Signature = Signature("", "", "", "", UNSIGNED)
    signing_key: bytes = field(default=b"", repr=False)
    written: str = ""

    @property
    def is_guest(self) -> bool:
        return self.access_key == GUEST_KEY


class _SignatureCheck:
    """A context around the check of a signature.  A wrong one goes to the audit log, and its sender is slowed."""

    def __init__(self, services: Services, request: Request, access_key: str) -> None:
        self._refusals = services.refusals
        self._request = request
        self._access_key = access_key

    async def __aenter__(self) -> None:
        await self._refusals.before_secret(self._request, self._access_key)

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if isinstance(error, S3Error) and error.code in ("InvalidAccessKeyId", "SignatureDoesNotMatch"):
            await self._refusals.wrong_secret(self._request, self._access_key, error.code)


def _without_key(access_key: str, request: Request, written: str = "") -> Sender:
    payload = request.headers.get("x-amz-content-sha256", UNSIGNED)
    return Sender(access_key, Signature("", "", "", "", payload), written=written)


async def sender_of(services: Services, request: Request, operation: str, hosted_bucket: str) -> Sender:
    """Verify the signature of a request, and return its sender.  That is a guest if nothing is signed.  Raises
    S3Error."""
    now = services.runtime.wall_time()
    external_url = "" if hosted_bucket else services.config.external_url  # a host that names the bucket is signed

    if is_v2_link(request):
        link = signature_v2.read_link(request, operation, now, hosted_bucket, external_url)
        access_key = _or_token(services, link.access_key, request.query, request.headers)
        async with _SignatureCheck(services, request, link.access_key):
            known = await _check_v2(services, access_key, link.texts, link.signature)
        return _without_key(known, request, link.access_key)

    if signature_v2.is_in_header(request):
        claim = signature_v2.read_header(request, now, hosted_bucket, external_url)
        access_key = _or_token(services, claim.access_key, request.headers)
        async with _SignatureCheck(services, request, claim.access_key):
            known = await _check_v2(services, access_key, claim.texts, claim.signature)
        return _without_key(known, request, claim.access_key)

    if not request.headers.get("authorization") and not {"X-Amz-Algorithm", "X-Amz-Signature"} & set(request.query):
        return _without_key(GUEST_KEY, request)

    signature = read_signature(request, now)
    async with _SignatureCheck(services, request, signature.access_key):
        access_key, key = await _signer(services, signature, request.query, request.headers)
        verify(request, signature, key, external_url)
    is_unhashed = "x-amz-content-sha256" not in request.headers and "X-Amz-Algorithm" not in request.query
    if is_unhashed and operation in ("PutObject", "UploadPart"):
        signature = evolve(signature, payload=UNSIGNED)  # `curl --aws-sigv4 -T` signs an empty body in its place
    return Sender(access_key, signature, key, signature.access_key)


async def sender_to_sts(services: Services, request: Request, body_digest: str) -> Sender:
    """
    Authenticate an STS request.  The signature always covers the body, so nobody can take a session policy out of it.
    Raises S3Error.
    """
    if not request.headers.get("authorization"):
        raise S3Error("AccessDenied", "this action must be signed; `dfs login --s3` prints your keys")
    signature = evolve(read_signature(request, services.runtime.wall_time(), "sts"), payload=body_digest)
    async with _SignatureCheck(services, request, signature.access_key):
        access_key, key = await _signer(services, signature, request.headers)
        verify(request, signature, key, services.config.external_url)
    return Sender(access_key, signature, key, signature.access_key)


async def signer_of_form(services: Services, request: Request, fields: dict[str, str]) -> Sender:
    """Verify the signature of a browser's form, and return its signer.  That is a guest if the form has no field of a
    signature.  Raises S3Error.
    """
    if not any(name in fields for name in V2_FIELDS + V4_FIELDS):
        return Sender(GUEST_KEY)
    needed = V4_FIELDS if any(name in fields for name in V4_FIELDS[:-1]) else V2_FIELDS
    if missing := [name for name in needed if not fields.get(name)]:
        raise S3Error("InvalidArgument", f"a signed form needs the field {missing[0]} before its file")

    if needed is V2_FIELDS:
        texts = [fields["policy"].encode()]
        access_key = _or_token(services, fields["awsaccesskeyid"], fields)
        async with _SignatureCheck(services, request, fields["awsaccesskeyid"]):
            known = await _check_v2(services, access_key, texts, fields["signature"])
        return Sender(known, written=fields["awsaccesskeyid"])

    signature = read_form_signature(fields)
    async with _SignatureCheck(services, request, signature.access_key):
        access_key, key = await _signer(services, signature, fields)
        verify_form(fields["policy"], signature, key)
    return Sender(access_key, written=signature.access_key)


def _or_token(services: Services, access_key: str, *sources: Mapping[str, str]) -> str:
    """The session token of a temporary key, and otherwise the access key.

    A lasting key counts by itself, even if a token of earlier keys is still in the client's environment."""
    if not access_key.startswith(session_tokens.ID_PREFIX) or not session_tokens.ID.fullmatch(access_key):
        return access_key
    text = next((value for source in sources for name, value in source.items() if name.lower() == TOKEN), "")
    if not text:
        raise S3Error("InvalidAccessKeyId", "a temporary key needs its session token; set AWS_SESSION_TOKEN")
    try:
        key = session_tokens.read(session_tokens.from_text(text))
    except PermissionDenied as error:
        raise S3Error("InvalidToken", error.message) from None
    if key.access_key_id != access_key:
        raise S3Error("InvalidToken", "the session token belongs to another access key")
    if key.expires_ms <= 1000 * services.runtime.wall_time():
        raise S3Error("ExpiredToken", "The provided token has expired.")  # clients look for these words
    return text


async def _signer(services: Services, signature: Signature, *sources: Mapping[str, str]) -> tuple[str, bytes]:
    """Ask the cluster for the id of the key that has signed, and for its signing key of that day.

    :param sources: where a session token may stand.
    """
    access_key = _or_token(services, signature.access_key, *sources)
    users = (await services.client()).users
    return await _of_known_key(users.signer(access_key, signature.day, signature.region, signature.service))


async def _check_v2(services: Services, access_key: str, texts: Iterable[bytes], signature: str) -> str:
    users = (await services.client()).users
    tried = []
    for text in texts:
        if known := await _of_known_key(users.check_signature(access_key, text, signature)):
            return known
        tried.append(text.decode("latin-1"))
    message = "the signature does not match: check the secret key, and send the Content-Type that was signed"
    raise S3Error("SignatureDoesNotMatch", message, StringToSign=tried[0])


async def _of_known_key[T](asking: Awaitable[T]) -> T:
    try:
        return await asking
    except PermissionDenied as error:
        raise S3Error("InvalidAccessKeyId", f"{error.message}; `dfs login --s3` prints your keys") from None
