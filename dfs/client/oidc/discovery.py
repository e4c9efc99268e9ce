"""The addresses that a provider publishes (OpenID Connect Discovery 1.0).  They are read when an admin adds it."""

import ipaddress
import re
import ssl
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from attrs import evolve

from dfs.client.errors import BadName, BadRequest, Unavailable
from dfs.client.oidc.fetch import fetch
from dfs.protocol.messages import Endpoints, Provider
from dfs.runtime.tls import https_context

WELL_KNOWN = "/.well-known/openid-configuration"
_FIELDS = "jwks_uri", "authorization_endpoint", "token_endpoint", "userinfo_endpoint", "device_authorization_endpoint"


def is_loopback(url: str) -> bool:
    host = urlsplit(url).hostname or ""
    with suppress(ValueError):
        return ipaddress.ip_address(host).is_loopback
    return host == "localhost"


def is_address(url: object) -> bool:
    """Whether ``url`` is an HTTP or HTTPS URL without a password or a fragment."""
    if isinstance(url, str) and re.fullmatch(r"https?://[!\"$-~]{1,1000}", url):
        with suppress(ValueError):
            parts = urlsplit(url)
            return bool(parts.hostname) and parts.port != 0 and "@" not in parts.netloc
    return False


def discovered(provider: Provider) -> Provider:
    """
    Complete a provider by OIDC discovery: its endpoints, its exact issuer, and a scope if it has none.  Blocks.

    Raises BadRequest, Unavailable.
    """
    issuer = provider.issuer.removesuffix(WELL_KNOWN).rstrip("/")
    if not is_address(issuer) or "?" in issuer or not (issuer.startswith("https:") or is_loopback(issuer)):
        hint = "write it as in https://id.example.com/realms/home; plain http works only on loopback"
        raise BadName(f"{provider.issuer[:200]!r} cannot be an issuer", hint)
    fields = _configuration(issuer, provider.authority)
    keys, authorization, token, userinfo, device = (_endpoint(fields, name, issuer) for name in _FIELDS)
    if not keys or not _list(fetch(keys, authority=provider.authority).fields, "keys"):
        raise BadRequest(f"{issuer} publishes no keys", "have it sign tokens with a key pair, as with RS256 or ES256")
    methods = _list(fields, "token_endpoint_auth_methods_supported")
    takes_basic = "client_secret_basic" in methods or "client_secret_post" not in methods
    names_issuer = fields.get("authorization_response_iss_parameter_supported") is True
    offered = _list(fields, "scopes_supported") or ["profile", "email"]
    wanted = ["profile", "email", *(rule.claim for rule in provider.rules)]
    scopes = provider.scope.replace(",", " ").split() or [each for each in wanted if each in offered]
    endpoints = Endpoints(keys, token and authorization, token, userinfo, token and device, takes_basic, names_issuer)
    scope = " ".join(dict.fromkeys(["openid", *scopes]))
    return evolve(provider, issuer=fields["issuer"], endpoints=endpoints, scope=scope)


def _configuration(issuer: str, authority: str) -> dict[str, Any]:
    try:
        https_context(authority)
    except ssl.SSLError, TypeError:
        raise BadName("the authority is not a certificate", "give one in PEM") from None
    try:
        answer = fetch(issuer + WELL_KNOWN, authority=authority)
    except Unavailable as error:
        raise Unavailable(error.message, "check the address; name a private authority with --ca-file") from None
    if answer.status != 200 or not isinstance(named := answer.fields.get("issuer"), str):
        message = f"{issuer}{WELL_KNOWN} answered {answer.status}, and not with the configuration of a provider"
        raise BadRequest(message, "check the issuer's address")
    if named.removesuffix("/") != issuer:
        raise BadRequest(f"the provider at {issuer} calls itself {named[:200]!r}", "give that as the issuer")
    return answer.fields


def _endpoint(fields: dict[str, Any], name: str, issuer: str) -> str:
    url = fields.get(name) or ""
    if url and not (is_address(url) and (is_loopback(issuer) if is_loopback(url) else url.startswith("https:"))):
        raise BadRequest(f"the provider's {name} is {str(url)[:200]!r}", "have it publish its own address, with https")
    return str(url)


def _list(fields: dict[str, Any], name: str) -> list[Any]:
    return found if isinstance(found := fields.get(name), list) else []
