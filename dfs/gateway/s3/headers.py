"""Refuses the headers that change what a request means, unless its operation obeys them.

A test compares these tables with every header in botocore's model of S3, so a new one cannot be overlooked.  MinIO has
no such model, so each of its headers is refused unless ONLY_FOR names it.
"""

from dfs.gateway.http import Request
from dfs.gateway.s3.documents import OWNER
from dfs.gateway.s3.errors import S3Error

NO_ACLS = "objects have no ACLs; use a bucket policy or `dfs public`, or share a presigned link"
OWN_KEYS = "only AES256 with the cluster's own keys is supported; or encrypt in the client"

UNSUPPORTED = {
    "x-amz-server-side-encryption-": OWN_KEYS,
    "x-amz-copy-source-server-side-encryption": OWN_KEYS,
    "x-amz-object-lock-event-hold": "use a retention with a date, or a legal hold",
    "x-amz-bucket-object-lock-token": "object lock is enabled without a token",
    "x-amz-if-match-": "only the delete of an object can depend on a size or a time",
    "x-amz-write-offset-bytes": "append with `dfs put --append`",
    "x-amz-grant-": NO_ACLS,
    "x-amz-website-redirect-location": "redirect in the page itself",
    "x-amz-mfa": "there is no MFA delete",
    "x-amz-meta-snowball-auto-extract": "a tar is not unpacked; upload its files one by one",
    "x-minio-force-delete": "use `mc rm --recursive --versions --force`",
    "x-minio-extract": "files are not read inside a zip; download it whole",
    "x-minio-": "it is MinIO's own; leave it out",
}
"""Beginnings of the headers that no operation obeys, with what to do instead."""

_STARTS = tuple(UNSUPPORTED)
OFF = ("false", "off", "")
MINIO_PARAMETERS = ("x-minio-", "lambdaarn")

READS = ("GetObject", "HeadObject", "GetObjectAttributes")
WRITES = ("PutObject", "CopyObject", "CreateMultipartUpload", "CompleteMultipartUpload")
LOCKING = ("PutObject", "CopyObject", "CreateMultipartUpload")
ONLY_FOR = {
    "if-match": (*READS, *WRITES, "DeleteObject"),
    "if-none-match": (*READS, *WRITES),
    "if-unmodified-since": READS,
    "x-amz-if-match-size": ("DeleteObject",),
    "x-amz-if-match-last-modified-time": ("DeleteObject",),
    "content-range": (),
    "x-amz-copy-source-range": ("UploadPartCopy",),
    "x-amz-object-lock-mode": LOCKING,
    "x-amz-object-lock-retain-until-date": LOCKING,
    "x-amz-object-lock-legal-hold": LOCKING,
    "x-minio-force-delete": ("DeleteBucket",),  # it fails as usual if the bucket is not empty
}
"""Headers that only these operations obey.  Any other operation that changes something refuses them."""

STORAGE_CLASSES = (
    "STANDARD", "REDUCED_REDUNDANCY", "STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER", "GLACIER_IR",
    "DEEP_ARCHIVE", "OUTPOSTS", "SNOW", "EXPRESS_ONEZONE",
)  # fmt: skip
CANNED_ACLS = (
    "private", "public-read", "public-read-write", "authenticated-read", "aws-exec-read", "bucket-owner-read",
    "bucket-owner-full-control", "log-delivery-write",
)  # fmt: skip
VALUES = {
    "x-amz-storage-class": ("InvalidStorageClass", STORAGE_CLASSES),
    "x-amz-acl": ("InvalidArgument", CANNED_ACLS),
    "x-amz-bucket-namespace": ("NotImplemented", ("global",)),
    "x-amz-expected-bucket-owner": ("AccessDenied", (OWNER["ID"],)),
    "x-amz-source-expected-bucket-owner": ("AccessDenied", (OWNER["ID"],)),
}
"""Headers that may have only these values, and the error for any other."""


def check_headers(request: Request, operation: str) -> None:
    """Raises S3Error for a header or a parameter that the operation would not obey."""
    for name, value in request.headers.items():
        if name.startswith(_STARTS) and value.lower() not in OFF and operation not in ONLY_FOR.get(name, ()):
            advice = next(advice for start, advice in UNSUPPORTED.items() if name.startswith(start))
            raise S3Error("NotImplemented", f"dfs does not support the header {name}: {advice}")
        if name in ONLY_FOR and operation not in ONLY_FOR[name] and request.method not in ("GET", "HEAD"):
            raise S3Error("NotImplemented", f"dfs does not support the header {name} in {operation}")
        if name in VALUES and value and value not in VALUES[name][1]:
            raise S3Error(VALUES[name][0], f"the header {name} must be {' or '.join(VALUES[name][1])}")
    for name in request.query:
        if name.lower().startswith(MINIO_PARAMETERS):
            raise S3Error("NotImplemented", f"dfs does not support the parameter {name}: it is MinIO's own")
    if operation in ("PutObject", "UploadPart") and not request.has_length:
        raise S3Error("MissingContentLength", "send Content-Length; for an empty object, Content-Length: 0")
