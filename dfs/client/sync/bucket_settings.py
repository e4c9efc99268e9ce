"""The one table of a bucket's settings: how each is read and set, and what carries it to another bucket.

Mirrors, restores, imports and `dfs sync` go through its rows.  Renames and undos are applied by the metadata servers,
so those two columns only say what happens, and a test holds them to it.  The same test fails for a stored field or a
sub-resource of S3 that has no row.

Nobody may do more in the new bucket than in the old one.  So what opens a bucket is carried only together with all
that limits it, and what is not carried is named.
"""

import enum
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Annotated, Any

from attrs import evolve, frozen

from dfs.client.base import BaseClient
from dfs.client.errors import BadRequest
from dfs.client.s3_formats import cors
from dfs.client.s3_formats import s3_metadata as metadata
from dfs.codec.fields import U64, AtMost
from dfs.protocol import messages as m
from dfs.protocol.messages.events import MAX_EVENT_RULES
from dfs.protocol.messages.folders import MAX_RULES
from dfs.protocol.messages.public import merged
from dfs.protocol.redundancy import Policy
from dfs.protocol.values import TAG, Properties
from dfs.runtime.concurrency import next_or

type Granted = tuple[m.Rule | m.Statement, ...]


class Fate(enum.Enum):
    """The outcome for a setting when a bucket's files are renamed, restored or imported into another bucket."""

    CARRIED = enum.auto()
    NAMED = enum.auto()  # the owner is told that it is left out
    LEFT = enum.auto()  # it is not carried, and the command does not name it
    ABSENT = enum.auto()  # the side that the files come from has no such setting


CARRIED, NAMED, LEFT, ABSENT = Fate


class CannotSet(BadRequest):
    """This cluster could not obey the setting."""


@frozen
class Stored:
    """All that a cluster stores as the settings of one top folder.  A backup of all buckets holds its bytes."""

    settings: m.FolderSettings = m.FolderSettings()
    quota: U64 | None = None
    expiry: Annotated[tuple[m.ExpiryRule, ...], AtMost(MAX_RULES)] = ()
    notifications: Annotated[tuple[m.EventRule, ...], AtMost(MAX_EVENT_RULES)] = ()

    @classmethod
    async def read(cls, client: BaseClient, folder: str) -> Stored:
        """Fetch all settings of a top folder from the cluster.  This needs only the rights to read and list."""
        settings = (await client.folders.info(folder)).settings
        usage = await next_or(client.folders.usage(folder), None)
        quota = usage.quota if usage is not None and usage.folder == folder else None
        expiry = await client.folders.expiry(folder)
        return cls(settings, quota, expiry, await client.notify.rules(folder))

    @property
    def properties(self) -> Properties:
        return self.settings.properties or Properties()


def _has_any(answer: dict[str, Any]) -> bool:
    return any(value for key, value in answer.items() if key != "ResponseMetadata")


@frozen
class Probe:
    """The way to ask an S3 service whether a bucket has a setting: boto3's operation, and a test of its answer."""

    operation: str
    is_set: Callable[[dict[str, Any]], Any] = _has_any


@frozen(kw_only=True)
class BucketSetting:
    """A row of the table: one setting of a bucket.  CONTRIBUTING.md has the steps for adding one.

    :ivar stored: the fields of Stored that hold it, as dotted paths.
    :ivar subresources: those by which S3 shows it.
    :ivar get: its value, or None if it is not set.
    :ivar set: gives a top folder such a value.  A row that dfs does not store has none.
    :ivar mirror: in a mirror's state, and so in `dfs mirror restore` and `promote`.  A restore of all buckets brings
        the same cluster back, so it carries every row.
    :ivar is_set_last: such a restore sets it after the files, because it would act on them as they arrive.
    :ivar probe: for `dfs sync`, which carries no setting and names those that a bucket has.
    :ivar instead: what dfs has in place of a setting that an import only names.
    """

    title: str
    stored: tuple[str, ...] = ()
    subresources: tuple[str, ...] = ()
    get: Callable[[Stored], Any] = lambda stored: None
    set: Callable[[BaseClient, str, Any], Awaitable[object]] | None = None
    rename: Fate
    undo: Fate
    mirror: Fate
    imports: Fate
    is_set_last: bool = False
    probe: Probe | None = None
    instead: str = ""


# ---- reading and setting


async def _set_versioning(client: BaseClient, folder: str, value: m.Versioning | None) -> None:
    await (client.versions.enable if value is m.Versioning.ENABLED else client.versions.suspend)(folder)


def _locking(stored: Stored) -> m.Locking | None:
    """The bucket's object lock setting as S3 knows it, which is without the limit ``longest_ms``."""
    found = stored.settings.locking
    return found and m.Locking(found.mode, found.default_ms)


async def _set_locking(client: BaseClient, folder: str, value: m.Locking | None) -> None:
    wanted = value or m.Locking()
    former = (await client.folders.info(folder)).settings.locking or m.Locking()
    longest_ms = max(former.longest_ms, wanted.default_ms)
    await client.versions.set_locking(folder, evolve(wanted, longest_ms=longest_ms))


def granted_by(policy: m.PublicPolicy) -> Granted | None:
    """The statements or rules of a policy, for comparing it with another.  Its text is left out, because MinIO sends
    that in another order each time.
    """
    return policy.statements or merged(policy.rules) or None


def policy_of(granted: Granted | None) -> m.PublicPolicy:
    rules = tuple(each for each in granted or () if isinstance(each, m.Rule))
    statements = tuple(each for each in granted or () if isinstance(each, m.Statement))
    return m.PublicPolicy(rules, statements=statements)


def _has_grants(answer: dict[str, Any]) -> bool:
    owner = answer.get("Owner", {}).get("ID") or None
    grantees = (grant.get("Grantee", {}) for grant in answer.get("Grants", ()))
    return any(each.get("Type") != "CanonicalUser" or (each.get("ID") or None) != owner for each in grantees)


def _properties(keys: Sequence[str], stored: Stored) -> dict[str, str] | None:
    return {key: value for key in keys if (value := stored.properties.get(key))} or None


async def _change_properties(client: BaseClient, folder: str, values: Mapping[str, str | None]) -> None:
    former = (await client.folders.info(folder)).settings.properties or Properties()
    await client.folders.set_properties(folder, former.changed(values), former)


async def _set_encryption(client: BaseClient, folder: str, value: Mapping[str, str]) -> None:
    if not (await client.users.whoami()).at_rest:
        raise CannotSet("this cluster does not promise encrypted disks")
    await _change_properties(client, folder, value)


async def _set_redundancy(client: BaseClient, folder: str, value: Policy) -> None:
    try:
        await client.folders.set_redundancy(folder, value.scheme)
    except BadRequest as error:
        raise CannotSet(error.message, error.hint) from error


WEBSITE_KEYS = (metadata.WEBSITE_INDEX, metadata.WEBSITE_ERROR)
KEYS_WITH_A_ROW = (
    cors.KEY, metadata.DROPS_SLASHES, metadata.OWNERSHIP, metadata.DEFAULT_ENCRYPTION, metadata.LOCATION, *WEBSITE_KEYS,
)  # fmt: skip


def _other_properties(stored: Stored) -> dict[str, str] | None:
    others = (each for each in stored.properties.own if each.key not in KEYS_WITH_A_ROW)
    return {each.key: each.value for each in others if not each.key.startswith(TAG)} or None


# ---- the table

IN_PROPERTIES = ("settings.properties",)

VERSIONING = BucketSetting(
    title="versioning and old versions", stored=("settings.versioning",), subresources=("versioning",),
    get=lambda stored: stored.settings.versioning or None,
    set=_set_versioning,
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=CARRIED,
    probe=Probe("get_bucket_versioning", lambda answer: answer.get("Status")),
)  # fmt: skip

LOCKING = BucketSetting(
    title="object lock", stored=("settings.locking",), subresources=("object-lock",),
    get=_locking,
    set=_set_locking, is_set_last=True,
    rename=CARRIED, undo=CARRIED, mirror=NAMED, imports=CARRIED,  # a restore may be a trial, and a lock is for good
    probe=Probe("get_object_lock_configuration"),
)  # fmt: skip

POLICY = BucketSetting(
    title="policy", stored=("settings.public.policy",), subresources=("policy", "policyStatus"),
    get=lambda stored: granted_by(stored.settings.public.policy),
    set=lambda client, folder, value: client.users.set_public_policy(folder, policy_of(value)),
    rename=LEFT, undo=LEFT, mirror=NAMED, imports=CARRIED,  # public access must be meant; a Deny is never dropped
    probe=Probe("get_bucket_policy"),
)  # fmt: skip

ACL = BucketSetting(
    title="ACL", stored=("settings.public.acl",), subresources=("acl",),
    get=lambda stored: stored.settings.public.acl or None,
    set=lambda client, folder, value: client.users.set_public_policy(folder, None, value or 0),
    rename=LEFT, undo=LEFT, mirror=NAMED, imports=NAMED,
    probe=Probe("get_bucket_acl", _has_grants), instead="`dfs public` and `dfs user` give rights",
)  # fmt: skip

BLOCK = BucketSetting(  # after the policy, which it may forbid to set
    title="public access block", stored=("settings.public.block",), subresources=("publicAccessBlock",),
    get=lambda stored: stored.settings.public.block or None,
    set=lambda client, folder, value: client.users.set_public_block(folder, value or 0),
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=CARRIED,
    probe=Probe("get_public_access_block"),
)  # fmt: skip

OWNERSHIP = BucketSetting(
    title="ownership controls", stored=IN_PROPERTIES, subresources=("ownershipControls",),
    get=lambda stored: stored.properties.get(metadata.OWNERSHIP) or None,
    set=lambda client, folder, value: _change_properties(client, folder, {metadata.OWNERSHIP: value}),
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=CARRIED,
    probe=Probe("get_bucket_ownership_controls"),
)  # fmt: skip

LIFECYCLE = BucketSetting(
    title="lifecycle rules", stored=("expiry",), subresources=("lifecycle",),
    get=lambda stored: stored.expiry or None,
    set=lambda client, folder, value: client.folders.set_expiry(folder, value or ()), is_set_last=True,
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=CARRIED,
    probe=Probe("get_bucket_lifecycle_configuration", lambda answer: answer.get("Rules")),
)  # fmt: skip

CORS = BucketSetting(
    title="CORS rules", stored=IN_PROPERTIES, subresources=("cors",),
    get=lambda stored: cors.cors_of(stored.properties) or None,
    set=lambda client, folder, value: client.folders.set_cors(folder, value or ()),
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=CARRIED,
    probe=Probe("get_bucket_cors"),
)  # fmt: skip

SLASHES = BucketSetting(
    title="dropping of slashes", stored=IN_PROPERTIES,
    get=lambda stored: bool(stored.properties.get(metadata.DROPS_SLASHES)) or None,
    set=lambda client, folder, value: client.folders.drop_slashes(folder, bool(value)),
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=CARRIED,
)  # fmt: skip

TAGS = BucketSetting(
    title="bucket tags", stored=IN_PROPERTIES, subresources=("tagging",),
    get=lambda stored: dict(metadata.tags_of(stored.properties)) or None,
    set=lambda client, folder, value: client.folders.set_tags(folder, value or {}),
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=CARRIED,
    probe=Probe("get_bucket_tagging"),
)  # fmt: skip

QUOTA = BucketSetting(
    title="quota", stored=("quota",),
    get=lambda stored: stored.quota,
    set=lambda client, folder, value: client.folders.set_quota(folder, value), is_set_last=True,
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=CARRIED,
)  # fmt: skip

ENCRYPTION = BucketSetting(
    title="encryption", stored=IN_PROPERTIES, subresources=("encryption",),
    get=partial(_properties, [metadata.DEFAULT_ENCRYPTION]),
    set=_set_encryption,
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=NAMED,
    probe=Probe("get_bucket_encryption"), instead="a disk key encrypts all buckets (`dfs serve --disk-key-file`)",
)  # fmt: skip

NOTIFICATIONS = BucketSetting(
    title="notifications", stored=("notifications",), subresources=("notification",),
    get=lambda stored: stored.notifications or None,
    set=lambda client, folder, value: client.notify.set_rules(folder, value or ()), is_set_last=True,
    rename=LEFT, undo=LEFT, mirror=NAMED, imports=CARRIED,  # the receiver must not take a trial for the real bucket
    probe=Probe("get_bucket_notification_configuration"),
)  # fmt: skip

REPLICATION = BucketSetting(
    title="replication", subresources=("replication",),
    rename=ABSENT, undo=ABSENT, mirror=ABSENT, imports=NAMED,
    probe=Probe("get_bucket_replication"), instead="`dfs mirror` keeps a copy in another place",
)  # fmt: skip

WEBSITE = BucketSetting(
    title="website", stored=IN_PROPERTIES, subresources=("website",),
    get=partial(_properties, WEBSITE_KEYS),
    set=_change_properties,
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=NAMED,
    probe=Probe("get_bucket_website"),
    instead="start `dfs serve` with --website-domain, and set it again with `aws s3 website`",
)  # fmt: skip

LOGGING = BucketSetting(
    title="access logging", subresources=("logging",),
    rename=ABSENT, undo=ABSENT, mirror=ABSENT, imports=NAMED,
    probe=Probe("get_bucket_logging"), instead="DFS_AUDIT=all logs each request",
)  # fmt: skip

REQUESTER_PAYS = BucketSetting(
    title="requester pays", subresources=("requestPayment",),
    rename=ABSENT, undo=ABSENT, mirror=ABSENT, imports=NAMED,
    probe=Probe("get_bucket_request_payment", lambda answer: answer.get("Payer") == "Requester"),
    instead="dfs charges nobody",
)  # fmt: skip

REGION = BucketSetting(
    title="region", stored=IN_PROPERTIES, subresources=("location",),
    get=partial(_properties, [metadata.LOCATION]),
    set=_change_properties,
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=LEFT,  # a gateway takes requests for any region
)  # fmt: skip

OTHER_PROPERTIES = BucketSetting(  # such as the record of an import
    title="other properties", stored=IN_PROPERTIES,
    get=_other_properties,
    set=_change_properties,
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=ABSENT,
)  # fmt: skip

WINDOW = BucketSetting(
    title="window of history", stored=("settings.history.window_ms", "settings.history.is_window_off"),
    get=lambda stored: None if stored.settings.history.inherits_window else stored.settings.history.window_ms,
    set=lambda client, folder, value: client.history.configure(folder, keep=value / 1000),
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=ABSENT,
)  # fmt: skip

SCHEDULES = BucketSetting(
    title="snapshot schedules", stored=("settings.history.schedules", "settings.history.are_schedules_off"),
    get=lambda stored: None if stored.settings.history.inherits_schedules else stored.settings.history.schedules,
    set=lambda client, folder, value: client.history.configure(folder, schedules=value), is_set_last=True,
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=ABSENT,
)  # fmt: skip

FEED = BucketSetting(
    title="feed of changes", stored=("settings.history.feed",),
    get=lambda stored: stored.settings.history.feed or None,
    set=lambda client, folder, value: client.history.configure(folder, feed=value),
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=ABSENT,
)  # fmt: skip

REDUNDANCY = BucketSetting(
    title="redundancy", stored=("settings.policy",),
    get=lambda stored: stored.settings.policy,
    set=_set_redundancy,
    rename=CARRIED, undo=CARRIED, mirror=NAMED, imports=ABSENT,  # it depends on the disks
)  # fmt: skip

EXEMPTION = BucketSetting(
    title="exemption from backups", stored=("settings.is_exempt",),
    get=lambda stored: stored.settings.is_exempt or None,
    set=lambda client, folder, value: client.mirrors.exempt(folder, bool(value)),
    rename=CARRIED, undo=CARRIED, mirror=CARRIED, imports=ABSENT,
)  # fmt: skip

SETTINGS = (
    VERSIONING, LOCKING, POLICY, ACL, BLOCK, OWNERSHIP, LIFECYCLE, CORS, SLASHES, TAGS, QUOTA, ENCRYPTION,
    NOTIFICATIONS, REPLICATION, WEBSITE, LOGGING, REQUESTER_PAYS, REGION, OTHER_PROPERTIES, WINDOW, SCHEDULES, FEED,
    REDUNDANCY, EXEMPTION,
)  # fmt: skip
