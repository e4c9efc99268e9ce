"""The actions of policies that the cluster cannot tell apart, because they are views of one record.

The gateway reads the record of a bucket with its own rights, and that of an object for a key without GetObject.  It
shows only the part that the action names.  The cluster still checks each change.
"""

from __future__ import annotations

from dfs.gateway.s3.errors import S3Error
from dfs.protocol.messages import Action, Right, User
from dfs.protocol.messages.folders import top_folder

OF_OPERATIONS = {
    "GetObjectTagging": Action.GET_TAGS,
    "PutObjectTagging": Action.PUT_TAGS,
    "DeleteObjectTagging": Action.DELETE_TAGS,
    "GetObjectRetention": Action.GET_RETENTION,
    "GetObjectLegalHold": Action.GET_HOLD,
    "GetObjectAttributes": Action.GET_ATTRIBUTES,
    "GetObjectAcl": Action.GET_PUBLIC,
    "PutObjectAcl": Action.PUT_PUBLIC,
    "ListParts": Action.LIST_PARTS,
    "GetBucketLifecycleConfiguration": Action.GET_LIFECYCLE,
    "GetBucketVersioning": Action.GET_VERSIONING,
    "GetObjectLockConfiguration": Action.GET_LOCKING,
    "GetBucketPolicy": Action.GET_PUBLIC,
    "GetBucketAcl": Action.GET_PUBLIC,
    "PutBucketAcl": Action.PUT_PUBLIC,
    "GetBucketPolicyStatus": Action.GET_PUBLIC_STATUS,
    "GetPublicAccessBlock": Action.GET_PUBLIC,
    "GetBucketOwnershipControls": Action.GET_PUBLIC,
    "PutBucketOwnershipControls": Action.PUT_PUBLIC,
    "DeleteBucketOwnershipControls": Action.PUT_PUBLIC,
    "GetBucketLogging": Action.GET_PUBLIC,
    "GetBucketWebsite": Action.GET_PUBLIC,
    "PutBucketWebsite": Action.PUT_PUBLIC,
    "DeleteBucketWebsite": Action.PUT_PUBLIC,
    "GetBucketRequestPayment": Action.GET_PUBLIC,
    "GetBucketNotificationConfiguration": Action.GET_NOTIFICATION,
    "ListenBucketNotification": Action.LISTEN,
    "GetBucketReplication": Action.GET_REPLICATION,
    "GetBucketTagging": Action.GET_BUCKET_TAGS,
    "PutBucketTagging": Action.PUT_BUCKET_TAGS,
    "DeleteBucketTagging": Action.PUT_BUCKET_TAGS,
    "GetBucketCors": Action.GET_CORS,
    "PutBucketCors": Action.PUT_CORS,
    "DeleteBucketCors": Action.DELETE_CORS,
    "GetBucketEncryption": Action.GET_ENCRYPTION,
    "DeleteBucketEncryption": Action.PUT_ENCRYPTION,
}
_OF_VERSIONS = OF_OPERATIONS | {"GetObjectAttributes": Action.GET_VERSION_ATTRIBUTES}


def reaches(user: User, actions: int, folder: str) -> bool:
    """Whether the user has a rule somewhere in the folder, or one of these actions."""
    if any(folder.startswith(rule.prefix) or rule.prefix.startswith(folder) for rule in user.rules):
        return True
    places = [folder, *(each.prefix for each in user.allowed if each.prefix.startswith(folder))]
    return any(user.actions(place) & actions for place in places)


def may_see_tags(user: User, name: str) -> bool:
    has_rule = any(name.startswith(rule.prefix) and rule.rights & Right.READ for rule in user.rules)
    return user.admin or bool(user.actions(name) & Action.GET_TAGS) or (has_rule and user.may(Right.READ, name))


def check(user: User, operation: str, name: str, of_version: bool) -> bool:
    """Whether policies allow the operation, but not GetObject.

    Raises S3Error where only policies let the user into the bucket, and they lack the operation's action."""
    if user.admin or not (user.allowed or user.denied):
        return False
    if (held := user.actions(name)) & (_OF_VERSIONS if of_version else OF_OPERATIONS)[operation]:
        return not held & Action.GET
    if not reaches(user, 0, top_folder(name)):
        raise S3Error("AccessDenied", f"the policies of {user.name} do not allow {operation} on {name!r}")
    return False
