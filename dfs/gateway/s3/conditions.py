"""Conditional requests and ranges (RFC 9110, sections 13 and 14), and S3's own conditions of a delete."""

import re
from email.utils import mktime_tz, parsedate_tz

from dfs.client.api import Client
from dfs.client.s3_formats.s3_metadata import etag_of
from dfs.codec.record import record
from dfs.gateway.s3.errors import S3Error, number
from dfs.protocol.errors import FileNotFound
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import ANYTHING, NOTHING


def matches(etags: str, info: FileInfo) -> bool:
    return any(each.strip().removeprefix("W/").strip('"') in ("*", etag_of(info)) for each in etags.split(","))


def failed() -> S3Error:
    return S3Error("PreconditionFailed", "At least one of the pre-conditions you specified did not hold")


def _seconds(date: str | None) -> int | None:
    """Parse an HTTP date into seconds.  A date that cannot be read counts as absent, and gives None."""
    try:
        return mktime_tz(parsed) if date and (parsed := parsedate_tz(date)) else None
    except ValueError, OverflowError:
        return None


def is_wanted(headers: dict[str, str], info: FileInfo, prefix: str = "") -> bool:
    """
    Evaluate the conditional headers of a read.  False means Not Modified.  Raises S3Error if a precondition fails.
    """
    modified = info.last_change_ms // 1000
    if (etags := headers.get(f"{prefix}if-match")) is not None:
        if not matches(etags, info):
            raise failed()
    elif (since := _seconds(headers.get(f"{prefix}if-unmodified-since"))) is not None and modified > since:
        raise failed()
    if (etags := headers.get(f"{prefix}if-none-match")) is not None:
        return not matches(etags, info)
    return (since := _seconds(headers.get(f"{prefix}if-modified-since"))) is None or modified > since


async def replaceable(fs: Client, name: str, headers: dict[str, str]) -> int:
    """Turn the If-Match and If-None-Match of a write into its ``if_version``.  The log entry that makes the name checks
    it, so one of several writers wins.
    """
    wanted = headers.get("if-match")
    unwanted = headers.get("if-none-match")
    if wanted is None and unwanted in (None, "*"):
        return ANYTHING if unwanted is None else NOTHING
    try:
        info = await fs.stat(name)
    except FileNotFound:
        if wanted is None:
            return NOTHING
        raise
    if (wanted is not None and not matches(wanted, info)) or (unwanted is not None and matches(unwanted, info)):
        raise failed()
    return info.file_id


@record
class DeleteCondition:
    """What must hold of an object that is to be deleted.  None stands for any value.

    :ivar modified: in seconds, as Last-Modified has it.
    """

    etags: str | None
    size: int | None
    modified: int | None

    @classmethod
    def parse(cls, etags: str | None, size: str | None, modified: str | None) -> DeleteCondition | None:
        """Parse the texts of a request.  Returns None if it has none.  Raises S3Error."""
        if etags is None and size is None and modified is None:
            return None
        seconds = _seconds(modified)
        if modified is not None and seconds is None:
            raise S3Error("InvalidArgument", "write the time of a condition like Tue, 15 Oct 2024 15:04:05 GMT")
        return cls(etags, None if size is None else number(size, "the size of a condition"), seconds)

    def holds(self, info: FileInfo | None) -> bool:
        """Whether it holds of this object, or with None of a delete marker."""
        if info is None:
            return self == DeleteCondition("*", None, None)
        has_etag = self.etags is None or matches(self.etags, info)
        return has_etag and self.size in (None, info.size) and self.modified in (None, info.last_change_ms // 1000)


def parse_range(header: str) -> tuple[int | None, int | None]:
    """Parse a Range header into the numbers before and behind its dash.  As in S3 a malformed header, or several
    ranges, count as absent.
    """
    if not header:
        return None, None
    found = re.fullmatch("bytes=([0-9]{0,30})-([0-9]{0,30})", header)
    first, last = (min(int(text), 1 << 62) if text else None for text in (found.groups() if found else ("", "")))
    return (None, None) if first is not None and last is not None and last < first else (first, last)


def wanted_range(headers: dict[str, str], info: FileInfo) -> tuple[int, int] | None:
    """The offset and length that Range and If-Range ask for, or None for the whole file.  Raises S3Error."""
    first, last = parse_range(headers.get("range", ""))
    known = headers.get("if-range")
    if known is not None and not matches(known, info) and _seconds(known) != info.last_change_ms // 1000:
        return None
    if first is None:
        if last is None:
            return None
        first = max(0, info.size - last)
        last = None
    if first >= info.size:
        raise S3Error(
            "InvalidRange",
            f"the object has {info.size} bytes",
            {"Content-Range": f"bytes */{info.size}"},
            RangeRequested=headers["range"],
            ActualObjectSize=str(info.size),  # Amazon's CRT client learns from it that an object is empty
        )
    return first, (info.size if last is None else min(last + 1, info.size)) - first
