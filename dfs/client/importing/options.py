"""The options of an import, and the observer that receives its events."""

import re
from urllib.parse import urlsplit

from attrs import frozen

from dfs.client.sync.observer import SyncObserver
from dfs.client.sync.options import TransferOptions
from dfs.runtime.errors import UsageError

FORCE_HINT = "if the source is right, add --force"


@frozen
class ImportOptions:
    """
    The options of an import.  The constructor raises UsageError.

    :ivar buckets: only these, and no users.
    :ivar delete: follow the deletions of the source, however many they are.
    :ivar force: replace what was written, deleted or set in dfs.
    :ivar move: erase at the source what dfs has proven to hold.
    :ivar reclaimable: the bytes that the buckets of a move take on MinIO's drives, if the owner has measured them.
    :ivar decrypt: take MinIO's encrypted buckets although the cluster does not promise encrypted disks.
    """

    url: str
    buckets: tuple[str, ...] = ()
    dry_run: bool = False
    delete: bool = False
    force: bool = False
    transfer: TransferOptions = TransferOptions()
    move: bool = False
    reclaimable: int | None = None
    decrypt: bool = False

    def __attrs_post_init__(self) -> None:
        if self.reclaimable is not None and not (self.move and self.reclaimable >= 0):
            raise UsageError("--reclaimable takes a size, and needs --move", "a copy frees nothing at the source")
        if "@" in self.url:
            raise UsageError("the address must not contain keys", "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
        try:
            parts = urlsplit(self.url)
            is_address = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
        except ValueError:
            is_address = False
        if not is_address:
            hint = "write it as in http://old-nas:9000; `dfs sync` copies a local folder"
            raise UsageError(f"{self.url!r} is not the address of an S3 service", hint)
        if parts.path.strip("/") or parts.query or parts.fragment:
            raise UsageError("the address must end after the host and the port", "--bucket NAME imports one bucket")
        for name in self.buckets:
            if not re.fullmatch(r"[A-Za-z0-9._-]{1,255}", name):
                raise UsageError(f"{name!r} is not the name of a bucket", "name each bucket by itself, without a /")


class ImportObserver(SyncObserver):
    """Receives the events of an import.  ``ended`` and ``deleted`` are called for each version."""

    def report(self, message: str) -> None:
        """Receive a message on what is to be copied, or on a change of a setting or of a user."""

    def left_out(self, message: str) -> None:
        """Receive a message on something that the source has and dfs cannot express."""

    def updated(self, name: str) -> None:
        """Called when an imported version has got other tags or another lock."""
