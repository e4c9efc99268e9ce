"""The table of S3's operations.  One row says all about one: its route, its handler, its action and who may ask.

What a row leaves out is the strict choice: the gateway checks the action, guests are refused, and so is a versionId.
dfs.test.denials denies the action of each row, and expects a refusal.
"""

import enum
from collections.abc import Awaitable, Callable

from dfs.codec.record import record
from dfs.gateway.http import Response
from dfs.gateway.s3 import (
    buckets,
    cors,
    deletes,
    encryption,
    events,
    lifecycle,
    listing,
    locks,
    multipart,
    objects,
    public,
    tags,
    versions,
    website,
)
from dfs.gateway.s3.buckets import absent, fixed
from dfs.gateway.s3.call import Call
from dfs.protocol.messages import Action

type Handler = Callable[[Call], Awaitable[Response]]


class Check(enum.Enum):
    """The place at which the policy action of an operation is enforced."""

    GATEWAY = "the gateway checks it before the handler runs, because the cluster cannot tell it from other actions"
    CLUSTER = "the handler asks in the user's name, and the cluster requires the action for that request"
    ANY_RIGHT = "it tells only that a bucket exists, and where, which any right in the bucket allows"


@record
class Operation:
    """A row of the table: one S3 operation, with its handler and the policy action that it needs.

    :ivar handler: None for a form, whose body has its key and its signature, and so gives the handler.
    :ivar is_for_guests: an unsigned request may ask for it, if the bucket's rules allow that.
    :ivar version_action: the action of a request with a versionId; None if the operation takes none.
    """

    name: str
    handler: Handler | None
    action: Action
    check: Check = Check.GATEWAY
    is_for_guests: bool = False
    version_action: Action | None = None


CLUSTER = Check.CLUSTER
ANY_RIGHT = Check.ANY_RIGHT
FORM = "PostObject"
_REQUEST_PAYMENT = fixed("RequestPaymentConfiguration", Payer="BucketOwner")
_NO_REPLICATION = absent("ReplicationConfigurationNotFoundError", "replication")

OPERATIONS: dict[str, Operation] = {
    "GET /": Operation("ListBuckets", buckets.list_buckets, Action.SEE_BUCKET, ANY_RIGHT),
    "PUT /bucket": Operation("CreateBucket", buckets.create_bucket, Action.CREATE_BUCKET, CLUSTER),
    "HEAD /bucket": Operation("HeadBucket", buckets.head_bucket, Action.SEE_BUCKET, ANY_RIGHT, is_for_guests=True),
    "DELETE /bucket": Operation("DeleteBucket", buckets.delete_bucket, Action.DELETE_BUCKET, CLUSTER),
    "GET /bucket": Operation("ListObjects", listing.list_objects, Action.LIST, CLUSTER, is_for_guests=True),
    "GET /bucket?list-type": Operation(
        "ListObjectsV2", listing.list_objects_v2, Action.LIST, CLUSTER, is_for_guests=True
    ),
    "GET /bucket?versions": Operation("ListObjectVersions", listing.list_versions, Action.LIST_VERSIONS, CLUSTER),
    "GET /bucket?uploads": Operation("ListMultipartUploads", multipart.list_uploads, Action.LIST_UPLOADS, CLUSTER),
    "POST /bucket?delete": Operation(
        "DeleteObjects", deletes.delete_objects, Action.DELETE, CLUSTER, is_for_guests=True
    ),
    "GET /bucket?lifecycle": Operation("GetBucketLifecycleConfiguration", lifecycle.get, Action.GET_LIFECYCLE),
    "PUT /bucket?lifecycle": Operation("PutBucketLifecycleConfiguration", lifecycle.put, Action.PUT_LIFECYCLE, CLUSTER),
    "DELETE /bucket?lifecycle": Operation("DeleteBucketLifecycle", lifecycle.delete, Action.PUT_LIFECYCLE, CLUSTER),
    "GET /bucket?cors": Operation("GetBucketCors", cors.get, Action.GET_CORS),
    "PUT /bucket?cors": Operation("PutBucketCors", cors.put, Action.PUT_CORS),
    "DELETE /bucket?cors": Operation("DeleteBucketCors", cors.delete, Action.DELETE_CORS),
    "GET /bucket?tagging": Operation("GetBucketTagging", tags.get, Action.GET_BUCKET_TAGS),
    "PUT /bucket?tagging": Operation("PutBucketTagging", tags.put, Action.PUT_BUCKET_TAGS),
    "DELETE /bucket?tagging": Operation("DeleteBucketTagging", tags.delete, Action.PUT_BUCKET_TAGS),
    "GET /bucket?acl": Operation("GetBucketAcl", public.get_acl, Action.GET_PUBLIC),
    "PUT /bucket?acl": Operation("PutBucketAcl", public.put_acl, Action.PUT_PUBLIC),
    "GET /bucket?location": Operation(
        "GetBucketLocation", buckets.get_location, Action.SEE_BUCKET, ANY_RIGHT, is_for_guests=True
    ),
    "GET /bucket?versioning": Operation("GetBucketVersioning", versions.get, Action.GET_VERSIONING),
    "PUT /bucket?versioning": Operation("PutBucketVersioning", versions.put, Action.PUT_VERSIONING, CLUSTER),
    "GET /bucket?requestPayment": Operation("GetBucketRequestPayment", _REQUEST_PAYMENT, Action.GET_PUBLIC),
    "GET /bucket?notification": Operation("GetBucketNotificationConfiguration", events.get, Action.GET_NOTIFICATION),
    "PUT /bucket?notification": Operation(
        "PutBucketNotificationConfiguration", events.put, Action.PUT_NOTIFICATION, CLUSTER
    ),
    "GET /bucket?events": Operation("ListenBucketNotification", events.listen, Action.LISTEN),
    "GET /bucket?logging": Operation("GetBucketLogging", fixed("BucketLoggingStatus"), Action.GET_PUBLIC),
    "GET /bucket?website": Operation("GetBucketWebsite", website.get, Action.GET_PUBLIC),
    "PUT /bucket?website": Operation("PutBucketWebsite", website.put, Action.PUT_PUBLIC),
    "DELETE /bucket?website": Operation("DeleteBucketWebsite", website.delete, Action.PUT_PUBLIC),
    "GET /bucket?replication": Operation("GetBucketReplication", _NO_REPLICATION, Action.GET_REPLICATION),
    "GET /bucket?policy": Operation("GetBucketPolicy", public.get_policy, Action.GET_PUBLIC),
    "PUT /bucket?policy": Operation("PutBucketPolicy", public.put_policy, Action.PUT_PUBLIC, CLUSTER),
    "DELETE /bucket?policy": Operation("DeleteBucketPolicy", public.delete_policy, Action.DELETE_PUBLIC, CLUSTER),
    "GET /bucket?policyStatus": Operation("GetBucketPolicyStatus", public.get_policy_status, Action.GET_PUBLIC_STATUS),
    "GET /bucket?publicAccessBlock": Operation("GetPublicAccessBlock", public.get_block, Action.GET_PUBLIC),
    "PUT /bucket?publicAccessBlock": Operation("PutPublicAccessBlock", public.put_block, Action.PUT_PUBLIC, CLUSTER),
    "DELETE /bucket?publicAccessBlock": Operation(
        "DeletePublicAccessBlock", public.delete_block, Action.PUT_PUBLIC, CLUSTER
    ),
    "GET /bucket?ownershipControls": Operation("GetBucketOwnershipControls", public.get_ownership, Action.GET_PUBLIC),
    "PUT /bucket?ownershipControls": Operation("PutBucketOwnershipControls", public.put_ownership, Action.PUT_PUBLIC),
    "DELETE /bucket?ownershipControls": Operation(
        "DeleteBucketOwnershipControls", public.delete_ownership, Action.PUT_PUBLIC
    ),
    "GET /bucket?encryption": Operation("GetBucketEncryption", encryption.get, Action.GET_ENCRYPTION),
    "PUT /bucket?encryption": Operation("PutBucketEncryption", encryption.put, Action.PUT_ENCRYPTION),
    "DELETE /bucket?encryption": Operation("DeleteBucketEncryption", encryption.delete, Action.PUT_ENCRYPTION),
    "GET /bucket?object-lock": Operation("GetObjectLockConfiguration", locks.get_configuration, Action.GET_LOCKING),
    "PUT /bucket?object-lock": Operation(
        "PutObjectLockConfiguration", locks.put_configuration, Action.PUT_LOCKING, CLUSTER
    ),
    "POST /bucket": Operation(FORM, None, Action.PUT, CLUSTER, is_for_guests=True),
    "PUT /bucket/key": Operation("PutObject", objects.put_object, Action.PUT, CLUSTER, is_for_guests=True),
    "PUT /bucket/key copy": Operation("CopyObject", objects.copy_object, Action.PUT, CLUSTER, is_for_guests=True),
    "GET /bucket/key": Operation(
        "GetObject", objects.get_object, Action.GET, CLUSTER, is_for_guests=True, version_action=Action.GET
    ),
    "HEAD /bucket/key": Operation(
        "HeadObject", objects.get_object, Action.GET, CLUSTER, is_for_guests=True, version_action=Action.GET
    ),
    "DELETE /bucket/key": Operation(
        "DeleteObject", deletes.delete_object, Action.DELETE, CLUSTER, is_for_guests=True, version_action=Action.ERASE
    ),
    "GET /bucket/key?attributes": Operation(
        "GetObjectAttributes",
        objects.get_attributes,
        Action.GET_ATTRIBUTES,
        is_for_guests=True,
        version_action=Action.GET_VERSION_ATTRIBUTES,
    ),
    "GET /bucket/key?tagging": Operation("GetObjectTagging", tags.get, Action.GET_TAGS, version_action=Action.GET_TAGS),
    "PUT /bucket/key?tagging": Operation("PutObjectTagging", tags.put, Action.PUT_TAGS, version_action=Action.PUT_TAGS),
    "DELETE /bucket/key?tagging": Operation(
        "DeleteObjectTagging", tags.delete, Action.DELETE_TAGS, version_action=Action.DELETE_TAGS
    ),
    "GET /bucket/key?acl": Operation(
        "GetObjectAcl", public.get_acl, Action.GET_PUBLIC, version_action=Action.GET_PUBLIC
    ),
    "PUT /bucket/key?acl": Operation(
        "PutObjectAcl", public.put_acl, Action.PUT_PUBLIC, version_action=Action.PUT_PUBLIC
    ),
    "GET /bucket/key?retention": Operation(
        "GetObjectRetention", locks.get_retention, Action.GET_RETENTION, version_action=Action.GET_RETENTION
    ),
    "PUT /bucket/key?retention": Operation(
        "PutObjectRetention", locks.put_retention, Action.PUT_RETENTION, CLUSTER, version_action=Action.PUT_RETENTION
    ),
    "GET /bucket/key?legal-hold": Operation(
        "GetObjectLegalHold", locks.get_legal_hold, Action.GET_HOLD, version_action=Action.GET_HOLD
    ),
    "PUT /bucket/key?legal-hold": Operation(
        "PutObjectLegalHold", locks.put_legal_hold, Action.SET_HOLD, CLUSTER, version_action=Action.SET_HOLD
    ),
    "POST /bucket/key?uploads": Operation(
        "CreateMultipartUpload", multipart.create, Action.PUT, CLUSTER, is_for_guests=True
    ),
    "PUT /bucket/key?uploadId": Operation("UploadPart", multipart.upload_part, Action.PUT, CLUSTER, is_for_guests=True),
    "PUT /bucket/key?uploadId copy": Operation(
        "UploadPartCopy", multipart.copy_part, Action.PUT, CLUSTER, is_for_guests=True
    ),
    "POST /bucket/key?uploadId": Operation(
        "CompleteMultipartUpload", multipart.complete, Action.PUT, CLUSTER, is_for_guests=True
    ),
    "DELETE /bucket/key?uploadId": Operation(
        "AbortMultipartUpload", multipart.abort, Action.ABORT_UPLOAD, CLUSTER, is_for_guests=True
    ),
    "GET /bucket/key?uploadId": Operation("ListParts", multipart.list_parts, Action.LIST_PARTS, is_for_guests=True),
}
"""By route: the method, the kind of path, the subresource, and ``copy`` if the request names a source."""
