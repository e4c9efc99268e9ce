"""Temporary keys, and the OpenID Connect providers whose people get them (doc/adr/temporary-keys.md)."""

import hashlib
import re
from typing import Annotated

from attrs import field, frozen

from dfs.codec.fields import U64, AtMost, Blob, Bytes32, Since, Text
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_7
from dfs.protocol.messages.files import Operation
from dfs.protocol.messages.permits import MAX_CLAIM_RULES, NamedPolicy, PolicyName
from dfs.protocol.messages.users import MAX_CHOSEN, SessionToken, UserName

MAX_PROVIDERS = 8
MAX_AUTHORITY = 16 << 10  # bytes of PEM
MAX_REASON = 300
MAX_CLAIM = MAX_CLIENT_ID = 255
MAX_CLAIM_VALUE = MAX_SCOPE = 512
MAX_LABEL = 64
MAX_LIFETIME_MS = 7 * 86400_000
DEFAULT_LIFETIME_MS = 3600_000
SIGN_IN_LIFETIME_MS = 12 * 3600_000

ProviderName = Annotated[str, Text(20)]
ClaimName = Annotated[str, Text(MAX_CLAIM)]
Url = Annotated[str, Text(1024)]
ClientSecret = Annotated[bytes, Blob(MAX_CHOSEN)]


def is_provider_name(name: str) -> bool:
    return re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_-]{0,19}", name) is not None


@record
class ClaimRule:
    """A rule of single sign-on: whoever has this value in this claim gets the policy.  A ``*`` at the end of the value
    stands for any rest.

    :ivar revision: set by the cluster, and higher for a claim and value that were added later.
    """

    claim: ClaimName
    value: Annotated[str, Text(MAX_CLAIM_VALUE)]
    policy: PolicyName
    revision: Annotated[U64, Since(LEVEL_7)] = 0

    @property
    def condition(self) -> int:
        """A number for the claim and the value.  Session tokens hold these, so that they stay short."""
        return int.from_bytes(hashlib.sha256(f"{self.claim}\0{self.value}".encode()).digest()[:8])


@record
class Endpoints:
    """The URLs that an OpenID Connect provider published when it was added, with "" for those that it lacks.  Gateways
    call no other address.

    :ivar takes_basic: it takes the client's secret in the Authorization header, rather than in the form.
    :ivar names_issuer: its authorization responses have the parameter ``iss`` (RFC 9207).
    """

    keys: Url = ""
    authorization: Url = ""
    token: Url = ""
    userinfo: Url = ""
    device: Url = ""
    takes_basic: bool = True
    names_issuer: bool = False


@record
class Provider:
    """An OpenID Connect provider.

    :ivar name_claim: a claim that an admin knows to be unique, and that people cannot change.
    :ivar lifetime_ms: of a sign-in, and the longest of any key of its people.
    :ivar authority: the certificates to trust for it, in place of the system's.
    """

    name: ProviderName
    issuer: Url = ""
    client_id: Annotated[str, Text(MAX_CLIENT_ID)] = ""
    rules: Annotated[tuple[ClaimRule, ...], AtMost(MAX_CLAIM_RULES)] = ()
    endpoints: Endpoints = Endpoints()
    scope: Annotated[str, Text(MAX_SCOPE)] = "openid"
    name_claim: ClaimName = ""
    lifetime_ms: U64 = SIGN_IN_LIFETIME_MS
    authority: Annotated[str, Text(MAX_AUTHORITY)] = ""


@frozen
class Registration:
    """A provider, and the secret that dfs has as its client.  A public client has none."""

    provider: Provider
    secret: ClientSecret = field(default=b"", repr=False)


@record
class SetProvider:
    """Add or replace a provider.  The keys of its people end with ``revoke``, or if the issuer or client changes."""

    operation: Operation
    registration: Registration
    revoke: bool


@record
class RemoveProvider:
    """Remove an OpenID Connect provider.  The keys of those who signed in through it end."""

    operation: Operation
    name: ProviderName


@record
class ListProviders:
    """List the identity providers.  Only gateways and admins may ask."""


@record
class Registrations:
    registrations: Annotated[tuple[Registration, ...], AtMost(MAX_PROVIDERS)]


@record
class Outage:
    """The reason why a gateway cannot fetch the signing keys of an OpenID Connect provider."""

    provider: ProviderName
    reason: Annotated[str, Text(MAX_REASON)]


@record
class Person:
    """A person who has signed in through an OpenID Connect provider.  Both names begin with ``PROVIDER:``, as no user's
    name can.

    :ivar name: for people to read.
    :ivar unique_name: stands for OWN_NAME in policies.
    :ivar conditions: of the provider's rules that the claims met.
    :ivar revision: the highest of the rules that were tried.  Later ones count with their denials.
    """

    name: UserName
    unique_name: UserName
    subject: Annotated[str, Text(255)]
    conditions: Annotated[tuple[U64, ...], AtMost(MAX_CLAIM_RULES)]
    revision: Annotated[U64, Since(LEVEL_7)] = 0


@record
class KeyWish:
    """The lifetime, label and policy that are requested for a temporary key.  ``lifetime_ms`` 0 is the default;
    ``label`` appears in the audit log.
    """

    lifetime_ms: U64 = 0
    label: Annotated[str, Text(MAX_LABEL)] = ""
    policy: NamedPolicy | None = None


@record
class GetTemporaryKey:
    """Request a temporary key that derives from the caller's key.  The guard fills in ``key`` and ``token``."""

    wish: KeyWish
    key: U64 = 0
    token: SessionToken = b""


@record
class AdmitPerson:
    """A gateway requests a temporary key for a person whose token it has checked, of this ``issuer`` for this
    ``client_id``.  Without a wish it is a sign-in.
    """

    provider: ProviderName
    issuer: Url
    client_id: Annotated[str, Text(255)]
    person: Person
    wish: KeyWish | None


@frozen
class IssuedKey:
    token: SessionToken
    secret: Bytes32 = field(repr=False)
