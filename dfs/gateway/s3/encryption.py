"""Server-side encryption (SSE-S3).  It needs no cipher here: after `dfs protect --at-rest` every object lies on
encrypted disks.

From then on each object is reported as AES256, as at AWS, whether or not its writer asked for it.  Before, whatever
asks for encryption is refused.  Keys of customers and of KMS are never supported.
"""

from dfs.client.s3_formats.s3_metadata import DEFAULT_ENCRYPTION, OF_BUCKET, checked
from dfs.gateway.http import Response
from dfs.gateway.s3.call import Call
from dfs.gateway.s3.documents import answer
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.services import Services

HEADER = "x-amz-server-side-encryption"
AES256 = "AES256"
KMS = ("aws:kms", "aws:kms:dsse", "aws:fsx")

MAY_ASK = ("PutObject", "PostObject", "CopyObject", "CreateMultipartUpload", "UploadPart", "CompleteMultipartUpload")
REPORTED = (*MAY_ASK, "UploadPartCopy", "GetObject", "HeadObject")
CACHE_SECONDS = 2.0  # seconds for which the cluster's answer is used again


def check_consistent(headers: dict[str, str], operation: str) -> None:
    """Raises S3Error if the headers about encryption contradict one another or the operation."""
    method = headers.get(HEADER, "")
    if method and operation not in MAY_ASK:
        raise S3Error("InvalidArgument", f"{operation} does not take the header {HEADER}")
    if method and method not in (AES256, *KMS):
        raise S3Error("InvalidArgument", f"the header {HEADER} must be {AES256}")
    if method and any(name.startswith(f"{HEADER}-customer-") for name in headers):
        raise S3Error("InvalidArgument", f"a customer's key cannot be combined with {HEADER}")
    if method not in KMS and headers.get(f"{HEADER}-aws-kms-key-id"):
        raise S3Error("InvalidArgument", f"a KMS key needs {HEADER}: aws:kms")
    if method in KMS:
        raise _no_kms()


def _no_kms() -> S3Error:
    return S3Error("NotImplemented", f"dfs does not support KMS: use {AES256}, or encrypt in the client")


def _not_encrypted() -> S3Error:
    return S3Error(
        "NotImplemented",
        "this cluster does not promise encrypted disks: encrypt them and run `dfs protect --at-rest`, or encrypt in"
        " the client",
    )


class Encryption:
    """Caches whether the cluster promises encrypted disks."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._at_rest = False
        self._until = float("-inf")

    async def headers_for(self, headers: dict[str, str], operation: str) -> dict[str, str]:
        """The headers on encryption for the response.  Raises S3Error if the request asks for encryption and would not
        get it.
        """
        if operation not in REPORTED:
            return {}
        now = self._services.runtime.reactor.seconds()
        is_asked = bool(headers.get(HEADER))
        if now >= self._until or (is_asked and not self._at_rest):
            self._at_rest = (await (await self._services.client()).users.whoami()).at_rest
            self._until = now + CACHE_SECONDS
        if is_asked and not self._at_rest:
            raise _not_encrypted()
        return {HEADER: AES256} if self._at_rest else {}


async def get(call: Call) -> Response:
    if not (await call.own_bucket()).properties.get(DEFAULT_ENCRYPTION) or not (await call.fs.users.whoami()).at_rest:
        raise S3Error("ServerSideEncryptionConfigurationNotFoundError", "the bucket has no default encryption")
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": AES256}, "BucketKeyEnabled": "false"}
    return answer("ServerSideEncryptionConfiguration", {"Rule": rule})


async def put(call: Call) -> Response:
    rules = (await call.document()).findall("Rule")
    method = rules[0].findtext("ApplyServerSideEncryptionByDefault/SSEAlgorithm") if len(rules) == 1 else None
    if method in KMS:
        raise _no_kms()
    if method != AES256:
        raise S3Error("MalformedXML", f"give one rule, with the SSEAlgorithm {AES256}")
    if rules[0].findtext("ApplyServerSideEncryptionByDefault/KMSMasterKeyID"):
        raise S3Error("InvalidArgument", f"a KMS key cannot be combined with {AES256}")
    if not (await call.fs.users.whoami()).at_rest:
        raise _not_encrypted()
    await call.change_properties(lambda former: checked(former.changed({DEFAULT_ENCRYPTION: AES256}), OF_BUCKET))
    return Response()


async def delete(call: Call) -> Response:
    await call.change_properties(lambda former: former.changed({DEFAULT_ENCRYPTION: None}))
    return Response(204)
