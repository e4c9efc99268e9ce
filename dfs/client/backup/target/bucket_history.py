"""Finds out for how long a bucket at a service keeps old versions, and gives an unused one a history of 30 days."""

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from dfs.client.errors import BadRequest, DFSError, FileNotFound, PermissionDenied
from dfs.client.sync.bucket import UNANSWERED, UNSUPPORTED, Bucket, Refused
from dfs.health.words import count

HISTORY_DAYS = 30
RULE_ID = "dfs-backup-history"
PROBE_PREFIX = ".dfs-mirror.test-"  # begins the objects that the test of a target writes

RULE_ACTIONS = (
    ("NoncurrentVersionExpiration", {"NoncurrentDays": HISTORY_DAYS}),
    ("Expiration", {"ExpiredObjectDeleteMarker": True}),
    ("AbortIncompleteMultipartUpload", {"DaysAfterInitiation": HISTORY_DAYS}),
)
"""The most important comes first.  A service that refuses the rule gets it again without the last one."""

GAVE_VERSIONING = "dfs has turned on the bucket's versioning."
AMAZON_DELAY = "For 15 minutes, Amazon may not find new files there."
FOR_EVER = "No rule ends old versions, so they are kept and billed for ever. Give the bucket a lifecycle rule."
MAY_GET_RULE = f"No rule ends old versions yet. A new backup with history adds one of {HISTORY_DAYS} days."
UNKNOWN = "dfs cannot read the bucket's rules, so check there for how long old versions are kept and billed."

type Rule = Mapping[str, Any]


class BucketHistory(NamedTuple):
    """The history of a bucket.

    :ivar is_kept: it has versioning.  None if the keys may not ask.
    :ivar words: tell the owner for how long, or why dfs could not turn it on.
    """

    is_kept: bool | None
    words: str


async def history_of(bucket: Bucket, has_versions: bool | None, may_change: bool) -> BucketHistory:
    """Look at a bucket's rules.  Raises BadRequest if one would delete the backup itself, and Unavailable.

    :param may_change: an unused bucket gets the rule and the versioning that it lacks.
    """
    rules = await _rules_of(bucket)
    if rules is not None:
        check_spares_files(rules, bucket.prefix)

    done = []
    lacks_something = not has_versions or not rules
    if has_versions is not None and lacks_something and (may_change or has_versions):
        try:
            if await _is_unused(bucket, has_versions):
                if not may_change:
                    return BucketHistory(has_versions, MAY_GET_RULE)
                rules = [await _put_rule(bucket)]  # first, because versions without one would be billed for ever
                if not has_versions and (has_versions := await _turn_versioning_on(bucket)):
                    done = [GAVE_VERSIONING, *[AMAZON_DELAY] * bucket.service.is_amazon]
        except (PermissionDenied, Refused, *UNSUPPORTED) as error:
            done = [f"dfs could not set up the bucket's history: {error.message.rstrip('.')}."]

    if has_versions:
        done.append(UNKNOWN if rules is None else length_in_words(rules, bucket.prefix))
    return BucketHistory(has_versions, " ".join(done))


def length_in_words(rules: Iterable[Rule], prefix: str) -> str:
    """Say for how long these rules keep the old versions below a prefix.  The shortest time counts."""
    endings = [each.get("NoncurrentVersionExpiration", {}) for each in _concerning(rules, prefix)]
    days = min((each["NoncurrentDays"] for each in endings if "NoncurrentDays" in each), default=None)
    return FOR_EVER if days is None else f"Old versions end after {count(days, 'day')}."


def check_spares_files(rules: Iterable[Rule], prefix: str) -> None:
    """Raises BadRequest if a rule expires present objects below a prefix.  An unchanged file is not sent again."""
    for rule in _concerning(rules, prefix):
        if rule.get("Expiration", {}).keys() & {"Days", "Date"}:
            message = f"the bucket's lifecycle rule {rule.get('ID', '')!r} would delete the files of the backup"
            raise BadRequest(message, "let it expire only old versions, or choose another bucket")


def _concerning(rules: Iterable[Rule], prefix: str) -> list[Rule]:
    """The rules that act on all objects below a prefix, or on all of some sizes."""
    found = []
    for rule in rules:
        conditions = rule.get("Filter") or {}
        conditions = conditions.get("And") or conditions
        has_tags = conditions.get("Tag") or conditions.get("Tags")
        beginning = conditions.get("Prefix") or rule.get("Prefix") or ""
        if rule.get("Status") == "Enabled" and prefix.startswith(beginning) and not has_tags:
            found.append(rule)
    return found


async def _read_rules(bucket: Bucket) -> list[Rule]:
    try:
        answer = await bucket.service.call("get_bucket_lifecycle_configuration", Bucket=bucket.name)
    except FileNotFound:
        return []
    return list(answer.get("Rules", ()))


async def _rules_of(bucket: Bucket) -> list[Rule] | None:
    """None if the keys may not ask, or the service has no rules."""
    try:
        return await _read_rules(bucket)
    except UNANSWERED:
        return None


async def _is_unused(bucket: Bucket, has_versions: bool) -> bool:
    """Whether our rule can replace no other, and delete nothing but the backup's own versions.  Raises DFSError.

    Versioning covers all of a bucket.  So one that lacks it must be the backup's alone, and never have had it.
    """
    call = bucket.service.call
    if not has_versions and (bucket.prefix or (await call("get_bucket_versioning", Bucket=bucket.name)).get("Status")):
        return False
    async for path, _ in bucket.first_versions() if has_versions else bucket.listed():
        if not path.startswith(PROBE_PREFIX):
            return False
    rules = await _read_rules(bucket)
    return not rules if has_versions else all(each.get("ID") == RULE_ID for each in rules)


async def _put_rule(bucket: Bucket) -> Rule:
    """Give the bucket as much of our rule as the service takes.  Raises DFSError."""
    refusal: DFSError
    for length in range(len(RULE_ACTIONS), 0, -1):
        rule = {"ID": RULE_ID, "Status": "Enabled", "Filter": {"Prefix": bucket.prefix}, **dict(RULE_ACTIONS[:length])}
        try:
            await bucket.service.call(
                "put_bucket_lifecycle_configuration", Bucket=bucket.name, LifecycleConfiguration={"Rules": [rule]}
            )
        except (Refused, *UNSUPPORTED) as error:
            refusal = error
        else:
            return rule
    raise refusal


async def _turn_versioning_on(bucket: Bucket) -> bool:
    await bucket.service.call(
        "put_bucket_versioning", Bucket=bucket.name, VersioningConfiguration={"Status": "Enabled"}
    )
    return bool(await bucket.has_versions())
