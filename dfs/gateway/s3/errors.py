"""The errors of S3, and which of them stands for an error of the cluster.

SDKs repeat a request after 500 and 503, so whatever would fail again has another status.
"""

from dfs.client.iam.document import BadPolicy, PolicyTooLarge, UnsupportedPolicy
from dfs.client.s3_formats.cors import BadCorsRule
from dfs.client.s3_formats.lifecycle import BadRuleValue, MalformedRule, UnsupportedRule
from dfs.client.s3_formats.s3_metadata import BadTags, MetadataTooLarge, ReservedKey
from dfs.protocol import errors as dfs

STATUS = {
    "AccessDenied": 403,
    "AccessForbidden": 403,
    "InvalidAccessKeyId": 403,
    "QuotaExceeded": 403,
    "RequestTimeTooSkewed": 403,
    "SignatureDoesNotMatch": 403,
    "NoSuchBucket": 404,
    "NoSuchBucketPolicy": 404,
    "NoSuchCORSConfiguration": 404,
    "NoSuchKey": 404,
    "NoSuchLifecycleConfiguration": 404,
    "NoSuchObjectLockConfiguration": 404,
    "NoSuchPublicAccessBlockConfiguration": 404,
    "NoSuchTagSet": 404,
    "OwnershipControlsNotFoundError": 404,
    "NoSuchUpload": 404,
    "NoSuchVersion": 404,
    "NoSuchWebsiteConfiguration": 404,
    "ObjectLockConfigurationNotFoundError": 404,
    "ReplicationConfigurationNotFoundError": 404,
    "ServerSideEncryptionConfigurationNotFoundError": 404,
    "MethodNotAllowed": 405,
    "BucketAlreadyExists": 409,
    "BucketAlreadyOwnedByYou": 409,
    "BucketNotEmpty": 409,
    "InvalidBucketState": 409,
    "OperationAborted": 409,
    "MissingContentLength": 411,
    "PreconditionFailed": 412,
    "InvalidRange": 416,
    "InternalError": 500,
    "NotImplemented": 501,
    "ServiceUnavailable": 503,
    "SlowDown": 503,
    "InsufficientStorage": 507,
}
"""Every other code has the status 400."""

CODES: dict[type[Exception], str] = {
    BadCorsRule: "MalformedXML",
    BadRuleValue: "InvalidArgument",
    MalformedRule: "MalformedXML",
    UnsupportedRule: "NotImplemented",
    BadPolicy: "MalformedPolicy",
    PolicyTooLarge: "PolicyTooLarge",
    UnsupportedPolicy: "NotImplemented",
    BadTags: "InvalidTag",
    MetadataTooLarge: "MetadataTooLarge",
    ReservedKey: "InvalidArgument",
    dfs.BadRequest: "InvalidRequest",
    dfs.Busy: "SlowDown",
    dfs.FileExists: "PreconditionFailed",
    dfs.FileNotFound: "NoSuchKey",
    dfs.FolderNotEmpty: "BucketNotEmpty",
    dfs.Forbidden: "AccessDenied",
    dfs.InternalError: "InternalError",
    dfs.NoSpace: "InsufficientStorage",
    dfs.PreconditionFailed: "PreconditionFailed",
    dfs.QuotaExceeded: "QuotaExceeded",
    dfs.UnknownRequest: "NotImplemented",
    dfs.UploadGone: "NoSuchUpload",
    dfs.DFSError: "ServiceUnavailable",
}


class S3Error(Exception):
    """An error with one of S3's codes.  ``details`` are further elements of the error document."""

    def __init__(self, code: str, message: str, headers: dict[str, str] | None = None, **details: str) -> None:
        super().__init__(message)
        self.code = code
        self.status = STATUS.get(code, 400)
        self.headers = headers or {}
        self.details = details


def translate(error: S3Error | dfs.DFSError) -> S3Error:
    if isinstance(error, S3Error):
        return error
    message = f"{error}; {error.hint}" if isinstance(error, dfs.NoSpace) and error.hint else str(error)
    return S3Error(next(CODES[kind] for kind in type(error).__mro__ if kind in CODES), message)


def number(text: str | None, what: str, minimum: int = 0, maximum: int = (1 << 63) - 1) -> int:
    """Parse a whole number that a client has sent, within these bounds.  Raises S3Error, which names it as ``what``."""
    text = (text or "").strip()
    if text.isascii() and text.isdigit() and len(text) < 20 and minimum <= int(text) <= maximum:
        return int(text)
    raise S3Error("InvalidArgument", f"{what} must be a whole number from {minimum} to {maximum}")
