"""Counts the uploads that are under way at MinIO.

MinIO decides whether an upload gets a version id when the request begins.  One that began before the move turned
versioning on therefore replaces the null version when it ends, however late that is, and erasing the proven null
version by its id would erase the new one.  S3 does not show such requests, but MinIO's metrics count them.
"""

import re

from dfs.client.importing.listing import BadAnswer
from dfs.client.sync.bucket import UNANSWERED, Bucket

BUCKET_METRICS = "/minio/v2/metrics/bucket"  # since 2023, and of the first 100 buckets only
CLUSTER_METRICS = "/minio/v2/metrics/cluster"
MAX_METRICS_LENGTH = 32 << 20

METRICS_CACHE_SECONDS = 10.0
"""MinIO answers with figures that are up to so old."""

UPLOAD_APIS = frozenset({
    "putobject", "putobjectextract", "postpolicybucket", "copyobject", "newmultipartupload", "completemultipartupload",
})  # fmt: skip
"""The requests that store an object, or decide on its version id.  MinIO names them so."""

_SAMPLE = re.compile(r"^(\w+)\{([^\n]*)\} ([0-9.e+]+)$", re.MULTILINE)
_LABEL = re.compile(r'(\w+)="([^"]*)"')


def count_uploads(metrics: bytes, family: str, bucket: str | None = None) -> int | None:
    """Sum the uploads in flight on all servers.  Returns None if the page counts no request of that family and bucket.

    :param family: how the names of the metrics begin.
    """
    is_covered = False
    uploads = 0
    for name, label_text, value in _SAMPLE.findall(metrics.decode("utf-8", "replace")):
        labels = dict(_LABEL.findall(label_text))
        if name.startswith(family) and labels.get("bucket") == bucket:
            is_covered = True
            if name == f"{family}_inflight_total" and labels.get("api", "").lower() in UPLOAD_APIS:
                uploads += int(float(value))
    return uploads if is_covered else None


async def uploads_in_flight(bucket: Bucket) -> int:
    """Count the uploads to this bucket, or to all buckets if MinIO does not tell them apart.  Raises DFSError."""
    service = bucket.service
    try:
        page = await service.metrics(BUCKET_METRICS, MAX_METRICS_LENGTH)
    except UNANSWERED:  # an older MinIO; any other cause refuses the next request too
        page = b""
    uploads = await service.run(count_uploads, page, "minio_bucket_requests", bucket.name)

    if uploads is None:
        page = await service.metrics(CLUSTER_METRICS, MAX_METRICS_LENGTH)
        uploads = await service.run(count_uploads, page, "minio_s3_requests")
    if uploads is None:
        raise BadAnswer(f"{service.url}{CLUSTER_METRICS} counts no requests")
    return uploads
