"""Maps the claims of an OpenID Connect token to a person and the provider's rules that they meet.  Pure."""

import hashlib
import json
from collections.abc import Iterator, Mapping
from urllib.parse import quote

from dfs.client.errors import BadName, PermissionDenied
from dfs.protocol.messages import ClaimRule, Person, Provider, is_policy_name

MAX_NAME = 64  # bytes, as that of a user
SHOWN_NAMES = ("preferred_username", "email", "sub")

type Claims = Mapping[str, object]


def parse_claim_rule(text: str) -> list[ClaimRule]:
    """Parse a text such as ``groups=staff:readonly,reports`` into one rule for each policy.  Raises BadName."""
    claim, _, rest = text.partition("=")
    value, _, names = rest.rpartition(":")
    policies = [name.strip() for name in names.split(",")]
    if not (claim and value and text.isprintable() and all(map(is_policy_name, policies))):
        raise BadName(f"{text!r} is not a rule", "write CLAIM=VALUE:POLICY, as in groups=staff:readwrite")
    if "*" in value[:-1]:
        raise BadName(f"the value {value!r} has a * before its end", "a * may stand only at the end")
    return [ClaimRule(claim, value, policy) for policy in policies]


def show_claim_rule(rule: ClaimRule) -> str:
    return f"{rule.claim}={rule.value}:{rule.policy}"


def person_of(provider: Provider, claims: Claims) -> Person:
    """Identify the person in a token's claims, and the rules that they meet.  Raises PermissionDenied.

    Many providers let people type any email address, so only a verified one counts.
    """
    if claims.get("email_verified") not in (True, "true"):
        claims = {name: value for name, value in claims.items() if name != "email"}
    subject = claims.get("sub")
    unique = list(values_of(claims, provider.name_claim or "sub"))
    if not (isinstance(subject, str) and subject.isprintable() and 0 < len(subject.encode()) <= 255):
        raise PermissionDenied("permission denied: the token has no usable claim sub")
    if len(unique) != 1:
        raise PermissionDenied(f"permission denied: the token needs one value in the claim {provider.name_claim}")
    shown = unique[0] if provider.name_claim else next(each for name in SHOWN_NAMES for each in values_of(claims, name))
    conditions = sorted({rule.condition for rule in provider.rules if _meets(claims, rule)})
    revision = max((rule.revision for rule in provider.rules), default=0)
    return Person(_name(provider, shown), _name(provider, unique[0]), subject, tuple(conditions), revision)


def values_of(claims: Claims, name: str) -> Iterator[str]:
    """
    The values of a claim, which may be a list or a single value.  A dotted name such as ``realm_access.roles`` selects
    a nested claim.
    """
    found = claims.get(name)
    for value in found if isinstance(found, list) else [found]:
        if isinstance(value, str | int) and value != "":
            yield value if isinstance(value, str) else json.dumps(value)
    for outer, inner in claims.items():
        if isinstance(inner, dict) and name.startswith(f"{outer}."):
            yield from values_of(inner, name.removeprefix(f"{outer}."))


def _meets(claims: Claims, rule: ClaimRule) -> bool:
    values = values_of(claims, rule.claim)
    return any(each.startswith(rule.value[:-1]) for each in values) if rule.value[-1:] == "*" else rule.value in values


def _name(provider: Provider, value: str) -> str:
    """
    The user name for a claim's value.  It contains no ``/``, since it may name a folder.  Two values never get the same
    name.
    """
    name = f"{provider.name}:{quote(value, safe='@+:', errors='surrogatepass')}"
    if len(name) <= MAX_NAME:
        return name
    return f"{name[: MAX_NAME - 25]}={hashlib.sha256(name.encode()).hexdigest()[:24]}"
