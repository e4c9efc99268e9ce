"""The actions of policies that the cluster cannot tell apart, because they are views of one record.

This only narrows what a key is shown.  The cluster still checks each request that the operation sends.
"""

from __future__ import annotations

from dfs.gateway.s3.errors import S3Error
from dfs.protocol.messages import Action, User
from dfs.protocol.messages.folders import top_folder

OF_OPERATIONS = {
    "GetObjectTagging": Action.GET_TAGS,
    "PutObjectTagging": Action.PUT_TAGS,
    "DeleteObjectTagging": Action.DELETE_TAGS,
    "GetObjectRetention": Action.GET_RETENTION,
    "GetObjectLegalHold": Action.GET_HOLD,
    "ListParts": Action.LIST_PARTS,
    "GetBucketLifecycleConfiguration": Action.GET_LIFECYCLE,
    "GetBucketVersioning": Action.GET_VERSIONING,
    "GetObjectLockConfiguration": Action.GET_LOCKING,
    "GetBucketPolicy": Action.GET_PUBLIC,
    "GetBucketAcl": Action.GET_PUBLIC,
    "GetBucketTagging": Action.GET_BUCKET_TAGS,
    "PutBucketTagging": Action.PUT_BUCKET_TAGS,
    "GetBucketCors": Action.GET_CORS,
    "GetBucketEncryption": Action.GET_ENCRYPTION,
}


def reaches(user: User, actions: int, folder: str) -> bool:
    """Whether the user has a rule somewhere in the folder, or one of these actions."""
    if any(folder.startswith(rule.prefix) or rule.prefix.startswith(folder) for rule in user.rules):
        return True
    places = [folder, *(each.prefix for each in user.allowed if each.prefix.startswith(folder))]
    return any(user.actions(place) & actions for place in places)


def check(user: User, operation: str, name: str) -> None:
    """Raises S3Error where only policies let the user into the bucket, and they lack the operation's action."""
    if user.allowed and not user.admin and not reaches(user, 0, top_folder(name)):
        if not user.actions(name) & OF_OPERATIONS[operation]:
            raise S3Error("AccessDenied", f"the policies of {user.name} do not allow {operation} on {name!r}")
