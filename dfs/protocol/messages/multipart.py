"""Multipart uploads: a file made of parts that were stored in any order (doc/adr/extents.md).

A part is an ordinary upload whose CreateUpload has ``part`` set, or a range of a stored file.  Each request names both
the file and the upload; where they do not belong together the answer is UploadGone.
"""

from typing import Annotated

from dfs.codec.fields import U8, U16, U64, AtMost, Since
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.limits import MAX_PAGE
from dfs.protocol.messages.files import FileInfo, Operation, Source
from dfs.protocol.values import FileId, Name, PartKey, Properties, Sha256, Spec

MAX_PARTS = 10_000
MAX_EDIT_RANGES = 0xFFFF  # that an edit chooses of its parts
PARTS_AT_ONCE = 256  # in one CompleteMultipart


@record
class BeginMultipart:
    """Begin a multipart upload.  ``properties`` are those of the file, unless CompleteMultipart brings others."""

    operation: Operation
    name: Name
    replication: U8
    properties: Properties | None
    spec: Spec = None


@record
class MultipartUpload:
    """A multipart upload.  ``file`` is what it became, once it is completed.  ``created_ms`` is wall time."""

    name: Name
    upload_id: U64
    created_ms: U64
    replication: U8
    properties: Properties | None
    file: FileInfo | None


@record
class Part:
    """One stored part of a multipart upload.  A part that is sent again keeps its ``number`` and gets another
    ``version``.
    """

    number: U16
    version: U64
    size: U64
    created_ms: U64
    properties: Properties | None


@record
class CopyPart:
    """Make a range of a stored file a part of a multipart upload, without moving a stored byte."""

    operation: Operation
    name: Name
    part: PartKey
    source: Source
    properties: Properties | None


@record
class ListParts:
    """Look up a multipart upload, and list at most ``limit`` of its parts with numbers above ``after``."""

    name: Name
    upload_id: U64
    after: U16
    limit: U16


@record
class PartPage:
    """A page of the parts of a multipart upload.  A completed upload has no parts."""

    upload: MultipartUpload
    parts: Annotated[tuple[Part, ...], AtMost(MAX_PAGE)]
    more: bool


@record
class ListMultiparts:
    """List the open multipart uploads whose names begin with ``prefix``, ordered by name and id, after (``after``,
    ``after_id``).
    """

    prefix: Name
    after: Name
    after_id: U64


@record
class MultipartPage:
    uploads: Annotated[tuple[MultipartUpload, ...], AtMost(MAX_PAGE)]
    more: bool


@record
class ChosenPart:
    """A part of the file that an upload becomes.  An edit takes ``length`` bytes of it from ``offset`` on, and its
    number 0 is a hole.
    """

    number: U16
    version: U64
    offset: Annotated[U64, Since(LEVEL_11)] = 0
    length: Annotated[U64, Since(LEVEL_11)] = 0


@record
class CompleteMultipart:
    """Complete a multipart upload of ``count`` parts, in one or more steps.  ``parts`` are this step's, from place
    ``first`` on.

    ``choice`` is a hash over all of them: callers with the same choice share the work and get the same file.  Another
    choice starts anew if its step ``begins``, and is refused otherwise.  ``replaces`` is as in uploads.

    With ``is_edit`` the parts are ranges, and the file shares the lists of those that were copied (doc/adr/edits.md).
    """

    operation: Operation
    name: Name
    upload_id: U64
    choice: Sha256
    count: U16
    begins: bool
    first: U16
    parts: Annotated[tuple[ChosenPart, ...], AtMost(PARTS_AT_ONCE)]
    replaces: U64
    properties: Properties | None
    is_edit: Annotated[bool, Since(LEVEL_11)] = False


@record
class Completion:
    """The answer to a step of CompleteMultipart: the finished file, or else the place of the part with which the next
    step begins.
    """

    next: U16
    file: FileInfo | None


@record
class AbortMultipart:
    """Abort an open multipart upload, and drop its parts."""

    operation: Operation
    name: Name
    upload_id: U64


@record
class LocatePart:
    """Ask for the byte range of the part at ``place``, counted from 1, in a file that a multipart upload made."""

    file_id: FileId
    place: U16


@record
class PartRange:
    """
    The byte range of a part, and the number of parts.  ``count`` is 0 for a file that is not just the parts of one
    upload.  A place that it lacks has no bytes.
    """

    offset: U64
    length: U64
    count: U16
    properties: Properties | None = None  # the checksums that the part was uploaded with
