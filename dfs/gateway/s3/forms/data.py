"""The body of a browser's upload (multipart/form-data): some fields, and then one file that streams."""

from collections.abc import AsyncIterator

from multipart import MultipartError, MultipartSegment, PushMultipartParser, parse_options_header

from dfs.gateway.s3.errors import S3Error

MAX_FIELDS = 64 << 10  # bytes of the body before the file, and after it
PARSE_STEP = 4 << 10  # bytes that are parsed at once outside the file
FILENAME = "${filename}"


def _malformed(reason: object) -> S3Error:
    return S3Error("MalformedPOSTRequest", f"the body is not well-formed multipart/form-data: {reason}")


def _too_long() -> S3Error:
    return S3Error("MaxPostPreDataLengthExceededError", f"the fields of a form may have at most {MAX_FIELDS} bytes")


class FormData:
    """Parses a multipart/form-data body as it arrives.  Read :meth:`fields` first and then :meth:`file`.  All methods
    raise S3Error.
    """

    def __init__(self, content_type: str, body: AsyncIterator[bytes]) -> None:
        kind, options = parse_options_header(content_type)
        if kind != "multipart/form-data" or not 1 <= len(options.get("boundary", "")) <= 200:
            raise _malformed("its Content-Type must be multipart/form-data with a boundary")
        self._events = self._parse(options["boundary"], body)
        self._in_file = False
        self._outside = 0  # bytes since the body began, or since the file ended

    async def _parse(
        self, boundary: str, body: AsyncIterator[bytes]
    ) -> AsyncIterator[MultipartSegment | bytes | bytearray | None]:
        try:
            parser = PushMultipartParser(boundary)
            async for piece in body:
                start = 0
                while start < len(piece):
                    # Small steps outside the file, so that a flood of fields is refused before it is parsed.
                    end = len(piece) if self._in_file else min(len(piece), start + PARSE_STEP)
                    if not self._in_file:
                        self._check_length()
                        self._outside += end - start
                    for event in parser.parse(bytes(piece[start:end])):
                        yield event
                        del event
                        self._check_length()
                    start = end
                del piece  # or it would stay in memory while the sender is silent
            parser.close()
        except (MultipartError, UnicodeError) as error:
            raise _malformed(error) from None

    def _check_length(self) -> None:
        if self._outside > MAX_FIELDS + PARSE_STEP:
            raise _too_long()

    async def fields(self) -> dict[str, str]:
        """The fields before the file, by lower-case name, with ``${filename}`` expanded."""
        values: dict[str, bytearray] = {}
        name = ""
        async for event in self._events:
            if isinstance(event, MultipartSegment):
                if (name := (event.name or "").lower()) == "file":
                    self._in_file = True
                    self._outside = 0
                    return _expanded(values, (event.filename or "").replace("\\", "/").rpartition("/")[2])
                if name in values:
                    raise S3Error("InvalidArgument", f"the form has the field {name[:100]} twice")
                values[name] = bytearray()
            elif event is not None:
                values[name] += event
        raise S3Error("InvalidArgument", "the form needs a field named file, after all other fields")

    async def file(self) -> AsyncIterator[bytes]:
        """
        Yield the bytes of the form's file.  It ends only if the form is complete; fields after the file do not count,
        as in S3.
        """
        async for event in self._events:
            if not isinstance(event, bytes | bytearray):
                self._in_file = False
                self._outside += PARSE_STEP // 32  # their bytes may lie in the file's last piece, which was not counted
            elif self._in_file:
                yield bytes(event)
            del event


def _expanded(values: dict[str, bytearray], filename: str) -> dict[str, str]:
    try:
        fields = {name: value.decode() for name, value in values.items()}
    except UnicodeDecodeError:
        raise _malformed("a field is not UTF-8") from None
    if sum(len(value) + value.count(FILENAME) * len(filename) for value in fields.values()) > MAX_FIELDS:
        raise _too_long()
    return {name: value.replace(FILENAME, filename) for name, value in fields.items()}
