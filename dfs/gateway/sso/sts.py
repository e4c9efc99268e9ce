"""The Security Token Service at the S3 endpoint: AssumeRole, AssumeRoleWithWebIdentity and GetCallerIdentity.

dfs has no roles.  SDKs insist on a RoleArn, so any is taken, and it chooses nothing.
"""

import re
from collections.abc import Mapping
from hashlib import sha256
from typing import Any

from dfs.client.admin.users import key_wish
from dfs.client.api import Client
from dfs.client.iam.document import BadPolicy, PolicyTooLarge
from dfs.client.oidc.claims import person_of
from dfs.gateway.facts import facts_of
from dfs.gateway.http import Request, Response, parse_query
from dfs.gateway.s3 import documents
from dfs.gateway.s3.auth.authentication import sender_to_sts
from dfs.gateway.s3.errors import S3Error, number, translate
from dfs.gateway.services import Services
from dfs.gateway.sso import id_tokens
from dfs.gateway.sso.directory import Directory
from dfs.protocol.errors import BadRequest, DFSError, Unavailable
from dfs.protocol.messages.sign_on import MAX_LIFETIME_MS
from dfs.protocol.security.logins import Login

VERSION = "2011-06-15"
NAMESPACE = f"https://sts.amazonaws.com/doc/{VERSION}/"
ACCOUNT = "000000000000"
MAX_BODY = 96 << 10
MIN_DURATION = 900

_OF_KEYS = {"RoleArn", "RoleSessionName", "DurationSeconds", "Policy"}
PARAMETERS = {
    "AssumeRole": {*_OF_KEYS, "ExternalId"},  # only the trust policy of a role would read it
    "AssumeRoleWithWebIdentity": {*_OF_KEYS, "WebIdentityToken"},
    "GetCallerIdentity": set(),
}
_CODES: dict[type[Exception], str] = {
    id_tokens.ExpiredToken: "ExpiredTokenException",
    id_tokens.BadToken: "InvalidIdentityToken",
    PolicyTooLarge: "PackedPolicyTooLarge",
    BadPolicy: "MalformedPolicyDocument",
    BadRequest: "ValidationError",
}
_RENAMED = {
    "InvalidAccessKeyId": "InvalidClientTokenId",
    "InvalidToken": "InvalidClientTokenId",
    "InvalidArgument": "ValidationError",
}
"""Codes of S3, and what STS calls them."""

type Parameters = Mapping[str, str]


def is_for_sts(request: Request) -> bool:
    """Whether a request to the path ``/`` is an STS call."""
    return request.method == "POST" or (request.method == "GET" and "Action" in request.query)


class Sts:
    def __init__(self, services: Services, directory: Directory) -> None:
        self._services = services
        self._directory = directory

    async def respond(self, request: Request) -> Response:
        request.exchange.operation = "Unknown"
        request_id = f"{self._services.runtime.random.getrandbits(64):016X}"
        try:
            body = await request.read(MAX_BODY)
            given = _parameters(request, body)
            request.exchange.operation = action = given["Action"]
            if action == "AssumeRoleWithWebIdentity":
                result = await self._with_web_identity(request, given)
            else:
                fs = await self._as_sender(request, body)
                result = await (_assume_role(fs, given) if action == "AssumeRole" else _identity(fs))
        except (S3Error, DFSError) as cause:
            error = _translate(cause)
            request.exchange.error = code = _RENAMED.get(error.code, error.code)
            fields = {"Type": "Sender" if error.status < 500 else "Receiver", "Code": code, "Message": str(error)}
            return _answer("Error", {"Error": fields, "RequestId": request_id}, error.status)
        return _answer(action, {f"{action}Result": result, "ResponseMetadata": {"RequestId": request_id}})

    async def _as_sender(self, request: Request, body: bytes) -> Client:
        sender = await sender_to_sts(self._services, request, sha256(body).hexdigest())
        request.share.trust()
        return (await self._services.client()).acting_as(sender.access_key, facts_of(request, sender.written))

    async def _with_web_identity(self, request: Request, given: Parameters) -> dict[str, Any]:
        if not self._services.http.admit_guest(request):
            raise S3Error("SlowDown", "too many unsigned requests are under way; try again")
        if not (token := given.get("WebIdentityToken", "").removeprefix("\ufeff").strip()):  # as a file holds it
            raise S3Error("MissingParameter", "send the provider's token as WebIdentityToken")
        issuers = await self._directory.issuers()
        providers = [each.provider for each in issuers.values()]
        provider = await self._services.runtime.threads.run(id_tokens.addressee, token, providers)
        try:
            person = person_of(provider, await issuers[provider.name].claims_of(token))
        except Unavailable as error:
            raise S3Error("IDPCommunicationError", error.message) from None
        login = await (await self._services.client()).providers.admit(provider, person, key_wish(*_wish(given)))
        return {
            **_credentials(login, given),
            "SubjectFromWebIdentityToken": person.subject,
            "Provider": provider.issuer,
            "Audience": provider.client_id,
        }


async def _assume_role(fs: Client, given: Parameters) -> dict[str, Any]:
    return _credentials(await fs.users.temporary_key(*_wish(given)), given)


async def _identity(fs: Client) -> dict[str, Any]:
    name = (await fs.users.whoami()).user.name
    return {"UserId": name, "Account": ACCOUNT, "Arn": f"arn:aws:iam::{ACCOUNT}:user/{name}"}


def _parameters(request: Request, body: bytes) -> Parameters:
    """The parameters of the query and the form together.  Raises S3Error."""
    try:
        given = request.query | parse_query(body.decode())
    except UnicodeError:
        raise S3Error("MalformedInput", "the body must be a form in UTF-8") from None
    if len(given) != len(request.parameters) + sum(map(bool, body.split(b"&"))):
        raise S3Error("ValidationError", "a parameter is given twice")
    if given.get("Action") not in PARAMETERS or given.get("Version", VERSION) != VERSION:
        raise S3Error("InvalidAction", f"dfs has the actions {', '.join(PARAMETERS)} of STS version {VERSION}")
    if unknown := {name for name in given if given[name]} - {"Action", "Version", *PARAMETERS[given["Action"]]}:
        raise S3Error("ValidationError", f"dfs does not support the parameter {min(unknown)[:100]!r}; leave it out")
    return given


def _wish(given: Parameters) -> tuple[int | None, bytes | None, str]:
    """Parse the lifetime, the session policy and the label that a request wants for its temporary key."""
    label = given.get("RoleSessionName", "")
    duration = given.get("DurationSeconds")
    if not re.fullmatch(r"[\w+=,.@-]{0,64}", label, re.ASCII):
        raise S3Error("ValidationError", "RoleSessionName may have up to 64 letters, digits and _+=,.@-")
    lifetime = None if duration is None else number(duration, "DurationSeconds", MIN_DURATION, MAX_LIFETIME_MS // 1000)
    return lifetime, given["Policy"].encode() if "Policy" in given else None, label


def _credentials(login: Login, given: Parameters) -> dict[str, Any]:
    label = given.get("RoleSessionName") or "session"
    return {
        "Credentials": {
            "AccessKeyId": login.access_key_id,
            "SecretAccessKey": login.secret_access_key,
            "SessionToken": login.session_token,
            "Expiration": documents.timestamp(login.expires_ms or 0).replace(".000", ""),
        },
        "AssumedRoleUser": {
            "Arn": f"arn:aws:sts::{ACCOUNT}:assumed-role/{login.user}/{label}",
            "AssumedRoleId": f"{login.access_key_id}:{label}",
        },
    }


def _translate(error: S3Error | DFSError) -> S3Error:
    if isinstance(error, S3Error):
        return error
    code = next((code for kind, code in _CODES.items() if isinstance(error, kind)), translate(error).code)
    return S3Error(code, f"{error.message}; {error.hint}" if error.hint else error.message)


def _answer(action: str, elements: dict[str, Any], status: int = 200) -> Response:
    headers = {"Content-Type": "text/xml", "Cache-Control": "no-store"}
    return documents.answer(f'{action}Response xmlns="{NAMESPACE}"', elements, headers, status, namespace=False)
