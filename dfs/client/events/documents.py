"""The JSON of an event.  The feed does not know who made a change, nor from where, so those fields are empty."""

from datetime import UTC, datetime
from typing import Any
from urllib.parse import quote_plus

from dfs.client.event_rules import name_of
from dfs.client.s3_formats.s3_metadata import DEFAULT_TYPE, META, RESERVED
from dfs.client.watch import FileEvent
from dfs.protocol.messages.history import ChangeKind

type Document = dict[str, Any]

ABOVE_MINIO = 1 << 62
"""Added to sequencers.  MinIO's are nanoseconds since 1970, and a receiver that has kept them drops lower ones."""


def s3_record(event: FileEvent, name: str, rule: str, key: str | None = None) -> Document:
    """An item of ``Records`` as Amazon sends it, in its version 2.1.

    :param key: in place of the URL-encoded one.
    """
    bucket, _, plain = event.name.partition("/")
    described: Document = {"key": key or quote_plus(plain, safe="/"), "sequencer": f"{event.stamp:016X}"}
    if event.kind is ChangeKind.PUT:
        described |= {"size": event.size, "eTag": event.etag}
    time = datetime.fromtimestamp(event.time_ms // 1000, UTC)
    return {
        "eventVersion": "2.1",
        "eventSource": "aws:s3",
        "awsRegion": "us-east-1",
        "eventTime": f"{time.isoformat()[:19]}.{event.time_ms % 1000:03d}Z",
        "eventName": name,
        "userIdentity": {"principalId": ""},
        "requestParameters": {"sourceIPAddress": ""},
        "responseElements": {"x-amz-request-id": "", "x-amz-id-2": ""},
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": rule,
            "bucket": {"name": bucket, "ownerIdentity": {"principalId": ""}, "arn": f"arn:aws:s3:::{bucket}"},
            "object": described,
        },
    }


def minio_record(event: FileEvent, rule: str, key: str) -> Document:
    """An item of ``Records`` as MinIO sends it: :func:`s3_record` with MinIO's changed and additional fields."""
    record = s3_record(event, name_of(event), rule or "Config", key)
    record |= {"eventVersion": "2.0", "eventSource": "minio:s3", "source": {"host": "", "port": "", "userAgent": ""}}
    described = record["s3"]["object"]
    described["sequencer"] = f"{ABOVE_MINIO + event.stamp:016X}"
    if event.version_id:
        described["versionId"] = str(event.version_id)
    if (properties := event.properties) is not None:
        own = {(META + each.key).title(): each.value for each in properties.own if not each.key.startswith(RESERVED)}
        content_type = properties.content_type or DEFAULT_TYPE
        described |= {"contentType": content_type, "userMetadata": {**own, "content-type": content_type}}
    return record


def for_webhook(event: FileEvent, rule: str) -> Document:
    """The JSON body that is posted to a webhook for one event.  As at MinIO, the record's key is URL-encoded, even its
    slashes.
    """
    record = minio_record(event, rule, quote_plus(event.name.partition("/")[2]))
    return {"EventName": record["eventName"], "Key": event.name, "Records": [record]}


def for_listener(event: FileEvent) -> Document:
    """The JSON line that `mc watch` gets for one event.  As at MinIO, its key is not encoded."""
    return {"Records": [minio_record(event, "", event.name.partition("/")[2])]}
