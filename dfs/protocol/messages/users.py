"""Users, their rights and keys; whether the cluster is protected; what a gateway asks for its users."""

import enum
import re
from typing import Annotated

from dfs.codec.fields import U8, U64, AtMost, Blob, Bytes32, Since, Text
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_5, LEVEL_6, LEVEL_7, LEVEL_8, LEVEL_9, LEVEL_10
from dfs.protocol.messages.files import Operation
from dfs.protocol.messages.permits import (
    MANAGING,
    MAX_ATTACHED,
    MAX_CLAIM_RULES,
    MAX_PERMITS,
    Layer,
    NamedPolicy,
    Origin,
    Permit,
    PolicyName,
)
from dfs.protocol.values import Address, Name

MAX_USERS = 1000
MAX_RULES = 64  # of one user
MAX_RULE_BYTES = 8192  # of the prefixes of one user
MAX_KEYS = 100  # of one user
FORMER_MAX_KEYS = 8  # below level 6
MAX_ACCOUNTS = 50  # on one page
MAX_GROUPS = 500
MAX_OF_GROUPS = MAX_CLAIM_RULES - MAX_ATTACHED  # policies that one user gets from groups
GROUP_PAGE = 8
MAX_HEADER = 512  # bytes of a header that a condition sees
MAX_GUESTS = 256
MAX_ENDED_TOKENS = 1000  # of one key, that have not expired yet
MAX_CHOSEN = 128  # bytes of an access key, and of a secret, that a user chose
MAX_SIGNED = 32 << 10  # bytes of a text whose signature metadata checks
MAX_SESSION_TOKEN = 2400  # bytes; it fits into Hello, and as text into a cookie
PIECE_LENGTH = 0xFFFF

UserName = Annotated[str, Text(64)]
Word = Annotated[str, Text(64)]
AccessKey = Annotated[str, Text(MAX_CHOSEN)]
SessionToken = Annotated[bytes, Blob(MAX_SESSION_TOKEN)]
"""Of a temporary key (dfs.protocol.security.session_tokens).  Beside one, a key's number is that of its parent."""
Held = Annotated[tuple[Permit, ...], AtMost(MAX_RULES + MAX_PERMITS * (MAX_CLAIM_RULES + 1)), Since(LEVEL_6)]


class Right(enum.IntFlag):
    """The rights that a user's rule can give; doc/security.md says what each one covers.  MANAGE is not part of ALL."""

    READ = 1
    WRITE = 2
    LIST = 4
    DELETE = 8
    ALL = 15
    MANAGE = 16


@record
class Rule:
    """A rule of a user: it gives rights, a sum of :class:`Right`, to all names that begin with ``prefix``.

    :ivar has_star: the prefix is no folder, and was written with a ``*``.  Up to 0.7.0 that could be left out, so such
        a prefix without this mark may have been meant as a folder.
    """

    prefix: Name
    rights: U8
    has_star: Annotated[bool, Since(LEVEL_10)] = False


@record
class User:
    """A user and their rights.  An ``admin`` may do everything.  A ``gateway`` may act as any user, and list all names.

    ``allowed`` and ``denied`` are never stored.  They come from the policies of whoever asks, and of the key, and
    leave out what patterns and conditions allow.  So the methods may say no where the cluster says yes.
    """

    name: UserName
    rules: Annotated[tuple[Rule, ...], AtMost(MAX_RULES)] = ()
    admin: bool = False
    gateway: bool = False
    allowed: Held = ()
    denied: Held = ()

    def prefixes(self, rights: int) -> tuple[str, ...]:
        """The prefixes below which the user has at least one of these rights, apart from what is ``denied``."""
        if self.admin or (self.gateway and rights & Right.LIST):
            return ("",)
        found = tuple([rule.prefix for rule in self.rules if rule.rights & int(rights)])
        if not self.allowed:
            return found
        return (*found, *(each.prefix for each in self.allowed if each.actions & _main_actions(rights)))

    def may(self, rights: int, name: str) -> bool:
        """Whether the user has at least one of these rights to a name, or to all that is in a folder."""
        if self.denied:
            return bool(self.actions(name, throughout=name[-1:] in ("", "/")) & _main_actions(rights))
        return name.startswith(self.prefixes(rights))

    def actions(self, name: str, throughout: bool = False) -> int:
        """The actions that the user's policies allow on a name, or ``throughout`` the names that begin with it."""
        held = 0
        for permit in self.allowed:
            if name.startswith(permit.prefix):
                held |= permit.actions
        for permit in self.denied:
            if name.startswith(permit.prefix) or (throughout and permit.prefix.startswith(name)):
                held &= ~int(permit.actions)
        return held


def _main_actions(rights: int) -> int:
    return int(rights) & Right.ALL.value | (MANAGING if int(rights) & Right.MANAGE.value else 0)


ADMIN = User("admin", admin=True)
"""Is always there, and has a key that follows from the cluster's."""

GUEST = User("guest")
"""Whoever comes without a login."""


def is_user_name(name: str) -> bool:
    return re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._@-]{0,63}", name) is not None and name != GUEST.name


@record
class UserTerms:
    """A user's attached policies, and whether the user is disabled.  The ``policies`` add to the user's rules.  No key
    of a ``disabled`` user works.
    """

    policies: Annotated[tuple[PolicyName, ...], AtMost(MAX_ATTACHED)] = ()
    disabled: bool = False
    origin: Origin = ""


@record
class KeyTerms:
    """A key's policy, label and description, and whether it is disabled.  A key with a ``policy`` may do only what both
    that and its user allow.
    """

    policy: PolicyName = ""
    disabled: bool = False
    label: Word = ""
    description: Annotated[str, Text(256)] = ""
    origin: Origin = ""


@record
class KeySettings:
    """The settings with which a key is made or changed.  An ``own_policy`` becomes the policy of the terms, and ends
    with the key.  ``expires_ms`` is as in KeyInfo.
    """

    terms: KeyTerms = KeyTerms()
    expires_ms: U64 = 0
    own_policy: NamedPolicy | None = None


@record
class KeyInfo:
    """One key of a user.  Times are wall time; ``expires_ms`` 0 is never.  ``access_key`` is the id of
    the S3 keys that were chosen for it, if any."""

    number: U64
    created_ms: U64
    expires_ms: U64
    access_key: Annotated[AccessKey, Since(LEVEL_5)] = ""
    terms: Annotated[KeyTerms, Since(LEVEL_6)] = KeyTerms()


@record
class ChosenKey:
    """An S3 access key and secret that the user chose.  They work beside those that follow from the key's login."""

    access_key: AccessKey
    secret: Annotated[bytes, Blob(MAX_CHOSEN)]


@record
class Account:
    user: User
    keys: Annotated[tuple[KeyInfo, ...], AtMost(MAX_KEYS)]
    terms: Annotated[UserTerms, Since(LEVEL_6)] = UserTerms()
    groups: Annotated[tuple[PolicyName, ...], AtMost(MAX_GROUPS), Since(LEVEL_7)] = ()


Names = Annotated[tuple[UserName, ...], AtMost(MAX_USERS)]
Attached = Annotated[tuple[PolicyName, ...], AtMost(MAX_ATTACHED)]


@record
class Group:
    """A group of users.  Its members have its policies.  No key of a member of a ``disabled`` group works."""

    name: PolicyName
    members: Names = ()
    policies: Attached = ()
    disabled: bool = False
    origin: Origin = ""


@record
class ChangeGroup:
    """Add members and policies to a group, or drop them.  ``disabled`` None changes nothing.  The group gets this
    ``origin``.
    """

    operation: Operation
    name: PolicyName
    add: Names = ()
    drop: Names = ()
    attach: Attached = ()
    detach: Attached = ()
    disabled: bool | None = None
    origin: Origin = ""
    may_create: bool = False


@record
class RemoveGroup:
    """Remove a group.  It must have no members, since they might lose a denial."""

    operation: Operation
    name: PolicyName


@record
class ListGroups:
    """List the groups whose names sort after ``after``."""

    after: PolicyName


@record
class GroupPage:
    """A page of groups, sorted by name.  An empty page is the end."""

    groups: Annotated[tuple[Group, ...], AtMost(GROUP_PAGE)]


@record
class GetAccess:
    """Ask for the caller's user and rights.  Any member answers, to guests too."""


@record
class Access:
    user: User
    protected: bool
    at_rest: Annotated[bool, Since(LEVEL_5)] = False  # every chunk server's disk is encrypted; see RequireEncryption
    layers: Annotated[tuple[Layer, ...], AtMost(3), Since(LEVEL_7)] = ()  # for dfs.protocol.rights.evaluation


@record
class ListUsers:
    """List the users whose names sort after ``after``; with ``only`` just that one."""

    after: UserName
    only: Annotated[UserName, Since(LEVEL_7)] = ""


@record
class AccountPage:
    """A page of accounts, sorted by name.  An empty page is the end."""

    accounts: Annotated[tuple[Account, ...], AtMost(MAX_ACCOUNTS)]


@record
class AddKey:
    """Make a key that lasts ``lifetime_ms``, 0 for ever.  With ``is_new`` the user is made in the same step; without
    it only the user's name counts, and ``terms`` do not.  The key that it ``replaces`` ends in the same step."""

    operation: Operation
    user: User
    is_new: bool
    lifetime_ms: U64
    chosen: Annotated[ChosenKey | None, Since(LEVEL_5)] = None
    terms: Annotated[UserTerms, Since(LEVEL_6)] = UserTerms()
    settings: Annotated[KeySettings, Since(LEVEL_6)] = KeySettings()
    replaces: Annotated[KeyInfo | None, Since(LEVEL_6)] = None


@record
class NewKey:
    """The answer to AddKey: the new key's number and secret.  No other answer has a user's secret."""

    number: U64
    secret: Bytes32


@record
class ChangeUser:
    """Replace a user's rights.  Refused where they are not those of ``former`` any more."""

    operation: Operation
    user: User
    former: User


@record
class ChangeTerms:
    """Replace a user's terms.  Refused where they are not ``former`` any more."""

    operation: Operation
    name: UserName
    terms: UserTerms
    former: UserTerms


@record
class ChangeKey:
    """Replace the settings of a user's key.  Refused where the key is not ``former`` any more."""

    operation: Operation
    name: UserName
    settings: KeySettings
    former: KeyInfo


@record
class RevokeKeys:
    """End one key of a user, or with None all; ``remove`` ends the user too.  The guard sets ``by_user`` unless an
    admin asks."""

    operation: Operation
    name: UserName
    key: U64 | None
    remove: bool
    by_user: Annotated[bool, Since(LEVEL_7)] = False


@record
class Protect:
    """Turn the cluster's protection on, so that it refuses guests, or off, so that they may do everything."""

    operation: Operation
    on: bool


@record
class ListGuests:
    """List the machines that came without a login since the member started.  With ``everywhere`` it asks the other
    members too.
    """

    everywhere: bool


@record
class Guest:
    """A machine that came without a login: how many requests it sent, the kind of the last one, and how long ago that
    was.
    """

    host: Address
    count: U64
    request: Word
    ago_ms: U64


@record
class Guests:
    guests: Annotated[tuple[Guest, ...], AtMost(MAX_GUESTS)]


@record
class GetSigningKey:
    """A gateway asks for the key with which a user signs S3 requests and presigned URLs on one ``day`` (as in
    20261231), from a week ago to tomorrow.
    """

    key: U64
    day: Word
    region: Word
    service: Word
    token: Annotated[SessionToken, Since(LEVEL_6)] = b""


@record
class GetChosenSigningKey:
    """A gateway asks for a signing key as in GetSigningKey, but for S3 keys that a user chose."""

    access_key: AccessKey
    day: Word
    region: Word
    service: Word


@record
class SigningKey:
    """
    A key derived from a user's secret, for a gateway.  ``number`` is that of the user's key, in the answer to
    GetChosenSigningKey.  ``ended`` comes with a key for the console: the ids that EndToken has recorded for it.
    """

    key: Bytes32
    number: Annotated[U64, Since(LEVEL_5)] = 0
    ended: Annotated[tuple[U64, ...], AtMost(MAX_ENDED_TOKENS), Since(LEVEL_10)] = ()


@record
class EndedToken:
    """A session or a shared link of the console that was ended before it expired, which is at this wall time."""

    id: U64
    expires_ms: U64


@record
class EndToken:
    """A gateway ends a token that this key has signed, or a temporary key of it."""

    operation: Operation
    key: U64
    token: EndedToken


@record
class CheckSignature:
    """A gateway asks whether this is the text's signature (Version 2, in base64).  That takes the secret, which a
    gateway never gets.  A ``sha512`` is checked in its place: the HMAC of a JWT.
    """

    access_key: AccessKey
    text: Annotated[bytes, Blob(MAX_SIGNED)]
    signature: Word
    even_disabled: Annotated[bool, Since(LEVEL_6)] = False
    token: Annotated[SessionToken, Since(LEVEL_6)] = b""
    sha512: Annotated[bytes, Blob(64), Since(LEVEL_7)] = b""


@record
class GetBodyKey:
    """Ask for the key that encrypts a body of MinIO's admin API: Argon2id or PBKDF2 of the secret of one of the asking
    user's keys.
    """

    access_key: AccessKey
    salt: Bytes32
    is_argon2: bool


@record
class SignatureChecked:
    """The answer to CheckSignature.  ``number`` is that of the user's key."""

    number: U64
    matches: bool


@record
class Facts:
    """The facts about an HTTP request that policy conditions and the audit log use.  ``access_key`` is as the client
    wrote it.

    :ivar address: "" if it is not known.
    :ivar has_unknown_scheme: a proxy hides whether the client used HTTPS.  ``is_secure`` is then False.
    :ivar unnamed_proxy: the address that connected, if it sent a proxy's headers and --trusted-proxy does not name it.
        Only the audit log uses it.
    """

    address: Word = ""
    is_secure: bool = False
    access_key: AccessKey = ""
    referer: Annotated[str, Text(MAX_HEADER)] = ""
    user_agent: Annotated[str, Text(MAX_HEADER)] = ""
    has_unknown_scheme: Annotated[bool, Since(LEVEL_8)] = False
    unnamed_proxy: Annotated[Word, Since(LEVEL_9)] = ""


@record
class AsUser:
    """Wraps a request that a gateway sends in the name of a key's user, or with None of a guest.  The request has this
    ``code``, and its bytes are the joined ``pieces``.  The answer is that request's.

    A code above 255 is sent as code 0, and the bytes begin with the real code as a u16.
    """

    key: U64 | None
    code: U8
    pieces: Annotated[tuple[Annotated[bytes, Blob(PIECE_LENGTH)], ...], AtMost(16)]
    token: Annotated[SessionToken, Since(LEVEL_6)] = b""
    facts: Annotated[Facts | None, Since(LEVEL_7)] = None
