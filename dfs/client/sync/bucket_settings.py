"""The settings of a bucket, which `dfs sync` does not copy but names."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable
from typing import Any, NamedTuple

from dfs.client.errors import DFSError, FileNotFound, Unavailable
from dfs.client.sync.bucket import UNSUPPORTED, Bucket


class BucketSetting(NamedTuple):
    """
    How to ask an S3 service whether a bucket has a setting.

    :ivar is_set: judges the answer to ``operation``.
    """

    title: str
    operation: str
    is_set: Callable[[dict[str, Any]], Any]


def _has_grants(answer: dict[str, Any]) -> bool:
    owner = answer.get("Owner", {}).get("ID") or None
    grantees = (grant.get("Grantee", {}) for grant in answer.get("Grants", ()))
    return any(each.get("Type") != "CanonicalUser" or (each.get("ID") or None) != owner for each in grantees)


def _has_any(answer: dict[str, Any]) -> bool:
    return any(value for key, value in answer.items() if key != "ResponseMetadata")


SETTINGS = (
    BucketSetting("versioning and old versions", "get_bucket_versioning", lambda answer: answer.get("Status")),
    BucketSetting("object lock", "get_object_lock_configuration", _has_any),
    BucketSetting("policy", "get_bucket_policy", _has_any),
    BucketSetting("ACL", "get_bucket_acl", _has_grants),
    BucketSetting("lifecycle rules", "get_bucket_lifecycle_configuration", lambda answer: answer.get("Rules")),
    BucketSetting("CORS rules", "get_bucket_cors", _has_any),
    BucketSetting("bucket tags", "get_bucket_tagging", _has_any),
    BucketSetting("encryption", "get_bucket_encryption", _has_any),
    BucketSetting("notifications", "get_bucket_notification_configuration", _has_any),
    BucketSetting("replication", "get_bucket_replication", _has_any),
    BucketSetting("website", "get_bucket_website", _has_any),
    BucketSetting("access logging", "get_bucket_logging", _has_any),
)


async def settings_of(bucket: Bucket, among: Iterable[BucketSetting] = SETTINGS) -> AsyncIterator[str]:
    """The title of each setting that the bucket has, or that could not be read.  Raises Unavailable."""
    for setting in among:
        try:
            if setting.is_set(await bucket.service.call(setting.operation, Bucket=bucket.name)):
                yield setting.title
        except Unavailable:
            raise
        except DFSError as error:
            if not isinstance(error, (FileNotFound, *UNSUPPORTED)):
                yield f"{setting.title} (could not be read)"
