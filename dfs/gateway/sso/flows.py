"""Signing in: by an authorization code or by the device flow (RFC 8628), both with PKCE (RFC 7636).

No gateway remembers a sign-in that has begun.  The browser keeps a random *seed*, from which state, nonce and code
verifier follow.  The functions raise PermissionDenied, BadRequest and Unavailable.
"""

import hashlib
import hmac
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlencode

from attrs import field, frozen

from dfs.client.oidc.claims import Claims, person_of, values_of
from dfs.client.oidc.fetch import Answer
from dfs.codec.record import record
from dfs.gateway.sso.id_tokens import BadToken
from dfs.gateway.sso.issuer import Issuer
from dfs.protocol.errors import BadRequest, DFSError, PermissionDenied, Unavailable
from dfs.protocol.messages import Person

DEVICE_GRANT = "urn:ietf:params:oauth:grant-type:device_code"
MAX_WAIT = 3600  # seconds for a person to confirm a code


@frozen
class CodeFlow:
    """
    One browser's run of the authorization code flow.  The provider checks ``redirect`` against the addresses registered
    there.
    """

    issuer: Issuer
    redirect: str
    seed: str = field(repr=False)

    def address(self) -> str:
        """The URL of the provider's sign-in page, to which the browser is sent."""
        provider = self.issuer.provider
        if not (endpoint := provider.endpoints.authorization):
            raise BadRequest(f"{provider.name} only issues tokens, and has no page to sign in at")
        query = {
            "response_type": "code",
            "client_id": provider.client_id,
            "redirect_uri": self.redirect,
            "scope": provider.scope,
            "state": self._derived("state"),
            "nonce": self._derived("nonce"),
            **_challenge(self._derived("verifier")),
        }
        return f"{endpoint}{'&' if '?' in endpoint else '?'}{urlencode(query)}"

    async def finish(self, response: Mapping[str, str]) -> Person:
        """
        Redeem the authorization code, and return the person who signed in.

        :param response: the parameters with which the provider sent the browser back.
        """
        provider = self.issuer.provider
        state = response.get("state", "").encode()
        if not self.seed or not hmac.compare_digest(state, self._derived("state").encode()):
            raise PermissionDenied("this sign-in was not begun in this tab, or is over", "sign in again")
        if response.get("iss", "" if provider.endpoints.names_issuer else provider.issuer) != provider.issuer:
            raise PermissionDenied(f"the answer does not come from {provider.name}", "sign in again")
        if "error" in response or not response.get("code"):
            raise _refusal(self.issuer, response)
        answer = await self.issuer.post(
            provider.endpoints.token,
            grant_type="authorization_code",
            code=response["code"],
            redirect_uri=self.redirect,
            code_verifier=self._derived("verifier"),
        )
        return await _person(self.issuer, answer, self._derived("nonce"))

    def _derived(self, purpose: str) -> str:
        return _base64(hmac.digest(self.seed.encode(), f"{purpose} {self.issuer.provider.name}".encode(), "sha256"))


@frozen
class DeviceCode:
    """A sign-in by the device flow that has begun.  The person opens ``url`` and confirms ``user_code``.  Times are in
    seconds.
    """

    provider: str
    device_code: str
    user_code: str
    url: str
    interval: int
    expires_in: int
    verifier: str = field(repr=False)


@record
class Pending:
    """The person has not confirmed the code yet."""

    slow_down: bool


async def begin_device_flow(issuer: Issuer, entropy: bytes) -> DeviceCode:
    """Ask the provider for a code that the person confirms in a browser.  RFC 8628 has no PKCE, but Keycloak can demand
    it here too.  Other providers must ignore it (3.1).
    """
    provider = issuer.provider
    verifier = _base64(entropy)
    if not provider.endpoints.device:
        raise BadRequest(f"the provider {provider.name} has no device flow", "get temporary keys from the console")
    answer = await issuer.post(provider.endpoints.device, scope=provider.scope, **_challenge(verifier))
    fields = _granted(issuer, answer)
    url = fields.get("verification_uri_complete") or fields.get("verification_uri") or fields.get("verification_url")
    code = fields.get("device_code")
    shown = fields.get("user_code")
    if not (isinstance(url, str) and isinstance(code, str) and isinstance(shown, str)):
        raise Unavailable(f"the provider {provider.name} answered without a code")
    interval = _seconds(fields.get("interval"), 5)
    expires_in = _seconds(fields.get("expires_in"), 600)
    return DeviceCode(provider.name, code, shown, url, interval, expires_in, verifier)


async def poll(issuer: Issuer, device_code: str, verifier: str) -> Person | Pending:
    form = {"grant_type": DEVICE_GRANT, "device_code": device_code, "code_verifier": verifier}
    try:
        answer = await issuer.post(issuer.provider.endpoints.token, **form)
    except Unavailable:
        return Pending(slow_down=True)  # RFC 8628, 3.5
    if (error := answer.fields.get("error")) in ("authorization_pending", "slow_down"):
        return Pending(error == "slow_down")
    return await _person(issuer, answer, None)


async def _person(issuer: Issuer, answer: Answer, nonce: str | None) -> Person:
    provider = issuer.provider
    tokens = _granted(issuer, answer)
    if not isinstance(token := tokens.get("id_token"), str):
        raise BadToken(f"the provider {provider.name} gave no ID token", "allow this client the scope openid")
    claims = await issuer.claims_of(token)
    if nonce is not None and claims.get("nonce") != nonce:
        raise BadToken("the token belongs to another sign-in", "sign in again")
    if claims.get("azp", claims["aud"]) not in (provider.client_id, [provider.client_id]):
        raise BadToken("the token was issued to another client")
    needed = {provider.name_claim or "preferred_username", *(rule.claim for rule in provider.rules)}
    if provider.endpoints.userinfo and not all(any(values_of(claims, name)) for name in needed):
        claims = await _with_userinfo(issuer, claims, tokens)
    return person_of(provider, claims)


async def _with_userinfo(issuer: Issuer, claims: Claims, tokens: Mapping[str, Any]) -> Claims:
    """Add the claims from the provider's userinfo endpoint.  Many providers keep groups and names out of their ID
    tokens (OpenID Connect Core 1.0, 5.4).
    """
    if not (access_token := tokens.get("access_token")) or str(tokens.get("token_type")).lower() != "bearer":
        hint = "ask an admin to check the client's type of token there"
        raise BadToken(f"the provider {issuer.provider.name} gave no bearer token", hint)
    answer = await issuer.call(issuer.provider.endpoints.userinfo, headers={"Authorization": f"Bearer {access_token}"})
    if (more := _granted(issuer, answer)).get("sub") != claims["sub"]:
        raise BadToken(f"the provider {issuer.provider.name} described another person than its token names")
    with_email = more if "email" in more else claims  # an address counts only with its own proof
    return {**more, **claims, "email": with_email.get("email"), "email_verified": with_email.get("email_verified")}


def _granted(issuer: Issuer, answer: Answer) -> dict[str, Any]:
    fields = answer.fields
    if "error" in fields and answer.status < 500:
        raise _refusal(issuer, fields)
    if answer.status != 200 or not fields:
        raise Unavailable(f"the provider {issuer.provider.name} gave no usable answer (status {answer.status})")
    return fields


def _refusal(issuer: Issuer, fields: Mapping[str, Any]) -> DFSError:
    reason = fields.get("error_description") or fields.get("error")
    is_ours = fields.get("error") in ("invalid_client", "unauthorized_client", "invalid_scope")
    hint = "ask an admin to compare `dfs sso list` with the provider's settings" if is_ours else "sign in again"
    return PermissionDenied(f"the provider {issuer.provider.name} refused the sign-in: {reason!r:.200}", hint)


def _seconds(value: object, default: int) -> int:
    return min(value, MAX_WAIT) if isinstance(value, int) and value > 0 else default


def _challenge(verifier: str) -> dict[str, str]:
    return {"code_challenge": _base64(hashlib.sha256(verifier.encode()).digest()), "code_challenge_method": "S256"}


def _base64(data: bytes) -> str:
    return urlsafe_b64encode(data, padded=False).decode()
