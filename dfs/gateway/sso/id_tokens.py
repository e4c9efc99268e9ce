"""Checks a token's signature and claims (OpenID Connect Core 1.0, 3.1.3.7).  Call these functions on a thread.

PyJWT is imported at the first token, since it takes memory that most gateways can spare.
"""

from collections.abc import Sequence
from typing import Any

lazy import jwt

from dfs.client.oidc.claims import Claims
from dfs.protocol.errors import PermissionDenied
from dfs.protocol.messages import Provider

ALGORITHMS = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA")
"""Only those of key pairs.  With a shared secret, a public key could be passed off as that secret."""

LEEWAY = 30  # seconds by which the provider's clock may differ
MAX_LENGTH = 20_000  # as in STS

type PublicKey = dict[str, Any]
"""A JSON Web Key."""


class BadToken(PermissionDenied):
    """An ID token is malformed, wrongly signed or meant for another client."""


class ExpiredToken(BadToken):
    """An ID token has expired."""


class UnknownSigner(BadToken):
    """None of the provider's known keys has signed the token.  The provider may have a new one."""


def addressee(token: str, providers: Sequence[Provider]) -> Provider:
    """Find the provider whose keys must verify a token, by its unverified issuer and audience.  Raises BadToken."""
    claims = _unverified(token)[1]
    issuer = claims.get("iss")
    audience = claims.get("aud")
    if not (of_issuer := [each for each in providers if each.issuer == issuer]):
        raise BadToken(f"no provider has the token's issuer {issuer!r:.200}", "an admin adds one with `dfs sso add`")
    for provider in of_issuer:
        if provider.client_id in (audience if isinstance(audience, list) else [audience]):
            return provider
    raise BadToken(f"the token is for the audience {audience!r:.200}", "ask for one with the client id of dfs")


def verified(token: str, provider: Provider, keys: Sequence[PublicKey]) -> Claims:
    """Verify a token with the provider's keys, and return its claims.  Keys and addresses in the token's own header are
    never used.  Raises BadToken.
    """
    header = _unverified(token)[0]
    algorithm = header["alg"]
    for key in keys:
        if not _fits(key, header):
            continue
        try:
            claims: Claims = jwt.decode(
                token,
                jwt.PyJWK(key, algorithm),
                [algorithm],
                {"require": ["iss", "sub", "aud", "exp", "iat"]},
                audience=provider.client_id,
                issuer=provider.issuer,
                leeway=LEEWAY,
            )
        except jwt.InvalidSignatureError:
            continue
        except jwt.ExpiredSignatureError:
            raise ExpiredToken("the token has expired", "get a new one, or check the clocks") from None
        except jwt.ImmatureSignatureError:
            raise BadToken("the token is not valid yet", "check the clocks of the provider and the gateway") from None
        except jwt.InvalidTokenError as error:
            raise BadToken(f"the token is not valid: {error}") from None
        except jwt.PyJWTError, ValueError, TypeError, OverflowError:  # the key is malformed, or of another type
            continue
        if "events" in claims:
            raise BadToken("the token reports an event, such as a logout, and is no proof of identity")
        return claims
    raise UnknownSigner(f"the token is not signed by a key of {provider.name}")


def _fits(key: PublicKey, header: dict[str, Any]) -> bool:
    is_named = "kid" not in header or header["kid"] == key.get("kid")
    is_for_signing = key.get("use", "sig") == "sig" and key.get("alg", header["alg"]) == header["alg"]
    return is_named and is_for_signing and "d" not in key  # a private key that is published proves nothing


def _unverified(token: str) -> tuple[dict[str, Any], dict[str, Any]]:
    """A token's header and claims, without checking its signature."""
    if len(token) > MAX_LENGTH:
        raise BadToken(f"the token has more than {MAX_LENGTH:,} characters")
    try:
        header = jwt.get_unverified_header(token)
        claims = jwt.decode(token, options={"verify_signature": False})
    except jwt.PyJWTError, ValueError, RecursionError:
        raise BadToken("the token is not a signed JSON Web Token", "send the provider's ID token") from None
    if header.get("alg") not in ALGORITHMS:
        raise BadToken(f"the token has the algorithm {header.get('alg')!r:.20}", "have the provider use RS256 or ES256")
    return header, claims
