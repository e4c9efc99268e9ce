"""One request of each kind that a policy can allow, to compare what keys may do at dfs and at MinIO."""

import json
from datetime import UTC, datetime, timedelta
from typing import Any

from botocore.exceptions import ClientError

REFUSALS = ("AccessDenied", "403", "InvalidAccessKeyId")
TAGS = {"TagSet": [{"Key": "a", "Value": "b"}]}
LIFECYCLE = {"Rules": [{"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "old/"}, "Expiration": {"Days": 9}}]}


def statement(actions: str, *resources: str, effect: str = "Allow", **more: Any) -> dict[str, Any]:
    """:param actions: without ``s3:``, with blanks between them."""
    named = [f"s3:{action}" for action in actions.split()]
    return {"Effect": effect, "Action": named, "Resource": [f"arn:aws:s3:::{each}" for each in resources], **more}


def policy(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def allowed(root, s3, bucket, key="a"):
    """The names of the requests that are not refused to the client ``s3``.  The bucket must have object lock."""
    s3.meta.events.register("before-send", _close_connection, "close")
    top, one = {"Bucket": bucket}, {"Bucket": bucket, "Key": key}
    old = one | {"VersionId": root.put_object(**one, Body=b"old")["VersionId"]}
    root.put_object(**one, Body=b"new")
    upload = one | {"UploadId": root.create_multipart_upload(**one)["UploadId"]}
    until = datetime.now(UTC) + timedelta(days=1)
    lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": until}
    locked = one | {"VersionId": root.put_object(**one, **lock, Body=b"locked")["VersionId"]}
    below = top | {"Prefix": key}
    attempts = {
        "get": (s3.get_object, one),
        "head": (s3.head_object, one),
        "get-version": (s3.get_object, old),
        "attributes": (s3.get_object_attributes, one | {"ObjectAttributes": ["ETag"]}),
        "version-attributes": (s3.get_object_attributes, old | {"ObjectAttributes": ["ETag"]}),
        "get-acl": (s3.get_object_acl, one),
        "get-tags": (s3.get_object_tagging, one),
        "get-retention": (s3.get_object_retention, one),
        "get-hold": (s3.get_object_legal_hold, one),
        "list": (s3.list_objects_v2, below),
        "list-versions": (s3.list_object_versions, below),
        "list-uploads": (s3.list_multipart_uploads, below),
        "list-parts": (s3.list_parts, upload),
        "put": (s3.put_object, one | {"Body": b"x", "Tagging": "a=b"}),
        "put-locked": (s3.put_object, one | lock | {"Body": b"x"}),
        "put-part": (s3.upload_part, upload | {"PartNumber": 1, "Body": b"x"}),
        "abort": (s3.abort_multipart_upload, upload),
        "copy": (s3.copy_object, top | {"Key": f"{key}2", "CopySource": one}),
        "put-tags": (s3.put_object_tagging, one | {"Tagging": TAGS}),
        "delete-tags": (s3.delete_object_tagging, one),
        "retain": (s3.put_object_retention, one | {"Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": until}}),
        "release": (s3.put_object_legal_hold, one | {"LegalHold": {"Status": "OFF"}}),
        "delete": (s3.delete_object, one),
        "erase": (s3.delete_object, old),
        "bypass": (s3.delete_object, locked | {"BypassGovernanceRetention": True}),
        "put-lifecycle": (s3.put_bucket_lifecycle_configuration, top | {"LifecycleConfiguration": LIFECYCLE}),
        "get-lifecycle": (s3.get_bucket_lifecycle_configuration, top),
        "put-versioning": (s3.put_bucket_versioning, top | {"VersioningConfiguration": {"Status": "Enabled"}}),
        "get-versioning": (s3.get_bucket_versioning, top),
        "put-locking": (
            s3.put_object_lock_configuration,
            top | {"ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled"}},
        ),
        "get-locking": (s3.get_object_lock_configuration, top),
        "put-bucket-tags": (s3.put_bucket_tagging, top | {"Tagging": TAGS}),
        "get-bucket-tags": (s3.get_bucket_tagging, top),
        "get-policy": (s3.get_bucket_policy, top),
        "get-policy-status": (s3.get_bucket_policy_status, top),
        "get-notification": (s3.get_bucket_notification_configuration, top),
        "delete-policy": (s3.delete_bucket_policy, top),
        "delete-bucket": (s3.delete_bucket, top),
        "create-bucket": (s3.create_bucket, {"Bucket": f"{bucket}-new"}),
    }
    found = {name for name, (call, arguments) in attempts.items() if _is_allowed(call, arguments)}
    if "create-bucket" in found:
        root.delete_bucket(Bucket=f"{bucket}-new")
    return found


def _is_allowed(call, arguments):
    try:
        if body := call(**arguments).get("Body"):
            body.read()
    except ClientError as error:
        code = error.response["Error"]["Code"]
        assert code in (*REFUSALS, "BucketNotEmpty") or code.startswith("NoSuch"), error
        return code not in REFUSALS
    return True


def _close_connection(request, **_):
    """MinIO may drop a connection after a refusal, without saying so."""
    request.headers["Connection"] = "close"
