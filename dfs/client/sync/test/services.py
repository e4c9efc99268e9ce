"""A stand-in for the S3 services that owners rent: in memory, over real HTTP on loopback, with their differences.

    service = StandIn(ALL_LIMITS)       # or R2, B2, WASABI, GCS, AMAZON
    self.addCleanup(service.stop)       # service.url takes any keys, and has the bucket "backup"

None of these services was contacted.  Each difference stands beside the document that states it, and "assumed" marks
the worse reading where a document is silent.  Signatures are not verified.
"""

import gzip
import hashlib
import re
import sys
import time
import unicodedata
from base64 import b64encode
from datetime import UTC, datetime
from email.header import decode_header, make_header
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from threading import Lock, Thread
from urllib.parse import parse_qsl, quote, unquote, urlsplit
from xml.sax.saxutils import escape

from attrs import Factory, define, evolve, frozen

from dfs.client.sync.test.line import Line

META = "x-amz-meta-"
STORED = "content-type", "cache-control", "content-disposition", "content-encoding", "content-language", "expires"


@frozen
class Profile:
    """How a service differs from Amazon.

    :ivar refused: the status and code for requests with a header that begins with the key.
    :ivar has_tags: otherwise tags that are not refused are dropped.
    :ivar max_metadata: bytes of the keys and values of metadata.  With ``counts_name`` the object's name counts too.
    :ivar bad_name, bad_metadata_key: patterns of what is refused.
    :ivar checks_expires: an Expires that is no date is refused.
    :ivar decodes_metadata: values in the form of RFC 2047 are decoded.
    :ivar added: headers of an object that was stored without them.
    :ivar decompresses: an object with ``Content-Encoding: gzip`` is served unpacked, without that header and without a
        length, unless the request accepts gzip or the object has ``Cache-Control: no-transform``.
    :ivar compresses: any other object is packed on the fly for a request that accepts gzip.
    :ivar changes_accept_encoding: a signature that covers this header is wrong.
    :ivar parts_etag: "md5" as at Amazon, "random" in that form, or "plain" for one that looks like a single MD5.
    :ivar write_gap: seconds within which a second write of a key gets 429, or with ``reorders`` lands before the first.
    :ivar folds_names: names that are equal in Unicode's form NFC are one object.
    :ivar hides_below: a listing lacks ``a/b`` while ``a`` has any version or a delete marker.
    :ivar begins_empty: the first page of a listing of objects is empty, as at Amazon behind many delete markers.
    :ivar versions: "listed", "none", or "unnamed" for a listing without version ids.
    :ivar min_part: bytes.  Tests lower it, and ``page``, the keys in one answer to a listing.
    """

    server: str = "AmazonS3"
    refused: dict = Factory(dict)
    has_tags: bool = True
    max_metadata: int = 2048
    counts_name: bool = False
    bad_name: str = "(?!)"
    bad_metadata_key: str = "(?!)"
    checks_expires: bool = False
    decodes_metadata: bool = False
    added: dict = Factory(dict)
    decompresses: bool = False
    compresses: bool = False
    changes_accept_encoding: bool = False
    needs_equal_parts: bool = False
    parts_etag: str = "md5"
    write_gap: float = 0.0
    reorders: bool = False
    folds_names: bool = False
    hides_below: bool = False
    begins_empty: bool = False
    versions: str = "listed"
    min_part: int = 5 << 20
    page: int = 1000


AMAZON = Profile()

MINIO = Profile(  # as seen with the real one, which the fire drill runs
    server="MinIO",
    bad_name=r"//|(^|/)\.\.?(/|$)|[^/]{256}",
    hides_below=True,
)

R2 = Profile(  # developers.cloudflare.com/r2/
    server="cloudflare",
    refused={"x-amz-tagging": (501, "NotImplemented")},  # api/s3/api; velero-plugin-for-aws, pull request 303
    has_tags=False,
    versions="none",  # api/s3/api
    max_metadata=8192,  # platform/limits
    write_gap=1.0,  # api/error-codes, 10058
    needs_equal_parts=True,  # api/error-codes, 10048
    decodes_metadata=True,  # api/s3/extensions
    folds_names=True,  # reference/unicode-interoperability
    decompresses=True,  # rclone, docs/content/s3.md
    compresses=True,  # rclone, --s3-might-gzip
    parts_etag="random",  # rclone, backend/s3/provider/Cloudflare.yaml
)

B2 = Profile(  # backblaze.com/docs/
    server="nginx",
    refused={
        "x-amz-tagging": (400, "InvalidArgument"),  # Intrinsec/s3proxy, issue 34
        "x-amz-checksum-": (400, "InvalidArgument"),  # cloud-storage-s3-compatible-api, as of 2024
        "if-match": (501, "NotImplemented"),  # assumed: apidocs/s3-put-object does not list it
    },
    has_tags=False,
    counts_name=True,  # cloud-storage-add-file-information-with-the-native-api: 2,048 bytes with encryption
    bad_metadata_key="b2-.*|.{51,}",  # the same page
    checks_expires=True,  # assumed: by the same page, the values of such headers "must be valid"
    bad_name="[\x00-\x1f\x7f]",  # cloud-storage-files
    write_gap=1.0,  # cloud-storage-s3-compatible-api, "Successive Calls"
    reorders=True,
)

WASABI = Profile(server="WasabiS3")  # rclone lists no quirk.  docs.wasabi.com/docs/rest-api-introduction adds errors:
WASABI_ERRORS = (403, "RequestRateLimitExceeded"), (410, "ConnectionClosed")

GCS = Profile(  # cloud.google.com/storage/
    server="UploadServer",
    has_tags=False,  # docs/xml-api/reference-headers has no tags.  That they are dropped is assumed
    max_metadata=8192,  # assumed
    write_gap=1.0,  # quotas
    decompresses=True,  # docs/transcoding
    added={"cache-control": "private, max-age=0"},  # assumed
    changes_accept_encoding=True,  # rclone, backend/s3/provider/GCS.yaml
    parts_etag="plain",  # assumed
    versions="unnamed",  # without x-goog-interop-list-objects-format; see also rclone, docs/content/s3.md
)

ALL_LIMITS = evolve(
    R2,
    refused=B2.refused | R2.refused,
    max_metadata=B2.max_metadata,
    counts_name=True,
    bad_name=B2.bad_name,
    bad_metadata_key=B2.bad_metadata_key,
    checks_expires=True,
    reorders=True,
    added=GCS.added,
    changes_accept_encoding=True,
)

PROFILES = {"amazon": AMAZON, "r2": R2, "b2": B2, "wasabi": WASABI, "gcs": GCS, "all_limits": ALL_LIMITS}


@define
class Stored:
    """A version of an object.  A delete marker has no ``body``.  ``parts`` are the lengths of its parts."""

    key: str
    body: bytes | None
    headers: dict = Factory(dict)
    tags: list = Factory(list)
    etag: str = ""
    parts: tuple = ()
    time: float = 0.0
    version: str = ""


@frozen
class Request:
    method: str
    bucket: str
    key: str
    query: dict
    headers: dict
    body: bytes


@define
class Answer:
    """Without a Content-Length among its headers, the body is sent in chunks."""

    status: int
    headers: dict = Factory(dict)
    body: bytes = b""


class Refusal(Exception):
    """Its arguments are a status and an error code."""


def document(root, content, status=200):
    body = f"<{root}>{content}</{root}>".encode()
    return Answer(status, {"content-type": "application/xml", "content-length": str(len(body))}, body)


def error(status, code):
    return document("Error", elements(Code=code, Message="so says the stand-in"), status)


def elements(**values):
    return "".join(f"<{name}>{escape(str(value))}</{name}>" for name, value in values.items())


def md5(data):
    return hashlib.md5(data, usedforsecurity=False)


def iso_time(seconds):
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


class StandIn(ThreadingHTTPServer):
    """
    :ivar buckets: by bucket and key, the versions of an object, oldest first.
    :ivar clock: gives the wall time.  Beside a simulated cluster, it must be the simulated one.
    :ivar line: breaks, and fails single requests.  It is sound until a test sets another.
    :ivar seen: all requests that arrived.
    :ivar hasty: the keys that were written twice within the profile's ``write_gap``.
    :ivar tamper: is called with each request and its answer, and returns the answer that is sent.
    """

    request_queue_size = 128

    def __init__(self, profile=ALL_LIMITS, buckets=("backup",), clock=time.time) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.profile = profile
        self.clock = clock
        self.buckets = {name: {} for name in buckets}
        self.uploads = {}
        self.line = Line()
        self.seen = []
        self.hasty = []
        self.tamper = lambda request, answer: answer
        self._numbers = count(1)
        self._lock = Lock()
        Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def stop(self) -> None:
        self.shutdown()
        self.server_close()

    def handle_error(self, request, client_address):
        if not isinstance(sys.exception(), ConnectionError):  # a client may leave before the end of an answer
            super().handle_error(request, client_address)

    def objects(self, bucket="backup"):
        """The present version of each object, by key."""
        newest = (versions[-1] for versions in self.buckets[bucket].values())
        return {each.key: each for each in newest if each.body is not None}

    def answer(self, request):
        with self._lock:
            self.seen.append(request)
            try:
                self._check(request)
                answer = self._route(request)
            except Refusal as refusal:
                answer = error(*refusal.args)
            answer.headers |= {"server": self.profile.server, "date": formatdate(self.clock(), usegmt=True)}
            return self.tamper(request, answer)

    def _check(self, request):
        for beginning, refusal in self.profile.refused.items():
            if request.method in ("PUT", "POST") and any(name.startswith(beginning) for name in request.headers):
                raise Refusal(*refusal)
        if self.profile.changes_accept_encoding and "accept-encoding" in request.headers.get("authorization", ""):
            raise Refusal(403, "SignatureDoesNotMatch")
        if request.bucket and request.bucket not in self.buckets:
            raise Refusal(404, "NoSuchBucket")
        if len(request.key.encode()) > 1024 or re.search(self.profile.bad_name, request.key):
            raise Refusal(400, "InvalidRequest")
        if request.headers.get("content-md5") not in (None, b64encode(md5(request.body).digest()).decode()):
            raise Refusal(400, "BadDigest")

    def _route(self, request):
        if not request.bucket:
            raise Refusal(403, "AccessDenied")  # the keys are for one bucket
        if not request.key:
            return self._of_bucket(request)
        if "uploads" in request.query or "uploadId" in request.query:
            return self._of_upload(request)
        if request.method == "PUT" and "x-amz-copy-source" in request.headers:
            return self._copy(request)
        if request.method == "PUT":
            stored = evolve(self._described(request), body=request.body, etag=md5(request.body).hexdigest())
            self._write(request.bucket, stored)
            return Answer(200, {"etag": f'"{stored.etag}"', "content-length": "0"})
        if request.method == "DELETE":
            self._write(request.bucket, Stored(request.key, None))
            return Answer(204)
        if "tagging" not in request.query:
            return self._read(request)
        if not self.profile.has_tags:
            raise Refusal(501, "NotImplemented")
        tags = "".join(f"<Tag>{elements(Key=key, Value=value)}</Tag>" for key, value in self._find(request).tags)
        return document("Tagging", f"<TagSet>{tags}</TagSet>")

    # ---- objects

    def _folded(self, key):
        return unicodedata.normalize("NFC", key) if self.profile.folds_names else key

    def _described(self, request):
        """An object with the headers and tags of a request, and no bytes yet."""
        profile = self.profile
        headers = {name: value for name, value in request.headers.items() if name.startswith((META, *STORED))}
        metadata = {name.removeprefix(META): value for name, value in headers.items() if name.startswith(META)}
        length = sum(map(len, (*metadata, *metadata.values()))) + profile.counts_name * len(request.key.encode())
        if length > profile.max_metadata:
            raise Refusal(400, "MetadataTooLarge")
        if any(re.fullmatch(profile.bad_metadata_key, key) for key in metadata):
            raise Refusal(400, "InvalidArgument")
        if profile.checks_expires and not headers.get("expires", "GMT").endswith("GMT"):
            raise Refusal(400, "InvalidArgument")

        for key, value in metadata.items():
            if profile.decodes_metadata and value.startswith("=?"):
                text = str(make_header(decode_header(value)))
                headers[META + key] = text if text.isascii() and text.isprintable() else value
        tags = parse_qsl(request.headers.get("x-amz-tagging", ""), keep_blank_values=True)
        return Stored(request.key, None, headers, tags if profile.has_tags else [])

    def _write(self, bucket, stored):
        versions = self.buckets[bucket].setdefault(self._folded(stored.key), [])
        stored.time = self.clock()
        stored.version = f"v{next(self._numbers)}"
        if not versions or round(stored.time - versions[-1].time, 3) >= self.profile.write_gap:
            versions.append(stored)
            return
        self.hasty.append(stored.key)
        if not self.profile.reorders:
            raise Refusal(429, "TooManyRequests")
        versions.insert(-1, stored)

    def _source_of(self, request):
        bucket, _, key = unquote(request.headers["x-amz-copy-source"]).removeprefix("/").partition("/")
        return self._find(evolve(request, bucket=bucket, key=key))

    def _copy(self, request):
        source = self._source_of(request)
        is_replaced = request.headers.get("x-amz-metadata-directive") == "REPLACE"
        headers = self._described(request).headers if is_replaced else dict(source.headers)
        tagged = self._described(request) if request.headers.get("x-amz-tagging-directive") == "REPLACE" else source
        stored = Stored(request.key, source.body, headers, list(tagged.tags))
        stored.etag = md5(source.body).hexdigest()
        self._write(request.bucket, stored)
        return document("CopyObjectResult", elements(ETag=f'"{stored.etag}"'))

    def _find(self, request):
        versions = self.buckets[request.bucket].get(self._folded(request.key), [])
        found = [each for each in versions if request.query.get("versionId", each.version) == each.version]
        if not found or found[-1].body is None:
            raise Refusal(404, "NoSuchKey")
        return found[-1]

    def _read(self, request):
        profile = self.profile
        stored = self._find(request)
        etag = f'"{stored.etag}"'
        if request.headers.get("if-match", etag) != etag:
            raise Refusal(412, "PreconditionFailed")
        headers = profile.added | stored.headers
        headers |= {"etag": etag, "last-modified": formatdate(stored.time, usegmt=True)}
        if stored.tags:
            headers["x-amz-tagging-count"] = str(len(stored.tags))

        accepts_gzip = "gzip" in request.headers.get("accept-encoding", "")
        is_packed = headers.get("content-encoding") == "gzip"
        if "no-transform" not in headers.get("cache-control", ""):
            if profile.decompresses and is_packed and not accepts_gzip:
                del headers["content-encoding"]
                return Answer(200, headers | {"etag": f"W/{etag}"}, gzip.decompress(stored.body))
            if profile.compresses and accepts_gzip and not is_packed:
                headers |= {"etag": f"W/{etag}", "content-encoding": "gzip"}
                return Answer(200, headers, gzip.compress(stored.body))

        start = 0
        end = len(stored.body)
        if "range" in request.headers:
            first, last = re.fullmatch(r"bytes=(\d+)-(\d*)", request.headers["range"]).groups()
            start = int(first)
            if start >= end:
                raise Refusal(416, "InvalidRange")
            end = min(end, int(last) + 1) if last else end
            headers["content-range"] = f"bytes {start}-{end - 1}/{len(stored.body)}"
        elif "partNumber" in request.query and stored.parts:
            number = int(request.query["partNumber"])
            start = sum(stored.parts[: number - 1])
            end = sum(stored.parts[:number])
            headers["x-amz-mp-parts-count"] = str(len(stored.parts))
        status = 200 if end - start == len(stored.body) else 206
        return Answer(status, headers | {"content-length": str(end - start)}, stored.body[start:end])

    def _of_upload(self, request):
        if "uploads" in request.query:
            upload_id = f"u{next(self._numbers)}"
            self.uploads[upload_id] = evolve(self._described(request), time=self.clock()), {}
            return document("InitiateMultipartUploadResult", elements(UploadId=upload_id))
        if (upload_id := request.query["uploadId"]) not in self.uploads:
            raise Refusal(404, "NoSuchUpload")
        stored, received = self.uploads[upload_id]
        if request.method == "PUT" and "x-amz-copy-source" in request.headers:
            first, last = map(int, re.findall(r"\d+", request.headers["x-amz-copy-source-range"]))
            part = received[int(request.query["partNumber"])] = self._source_of(request).body[first : last + 1]
            return document("CopyPartResult", elements(ETag=f'"{md5(part).hexdigest()}"'))
        if request.method == "PUT":
            received[int(request.query["partNumber"])] = request.body
            stored.time = self.clock()
            return Answer(200, {"etag": f'"{md5(request.body).hexdigest()}"', "content-length": "0"})
        if request.method == "DELETE":
            del self.uploads[upload_id]
            return Answer(204)
        if request.method == "GET":
            return self._list_parts(stored, received, int(request.query.get("part-number-marker", 0)))

        parts = [part for _, part in sorted(received.items())]
        lengths = tuple(map(len, parts))
        if re.findall("[0-9a-f]{32}", request.body.decode()) != [md5(part).hexdigest() for part in parts]:
            raise Refusal(400, "InvalidPart")
        if any(length < self.profile.min_part for length in lengths[:-1]):
            raise Refusal(400, "EntityTooSmall")
        if self.profile.needs_equal_parts and len(set(lengths[:-1])) > 1:
            raise Refusal(400, "InvalidPart")
        etag = {
            "md5": f"{md5(b''.join(md5(part).digest() for part in parts)).hexdigest()}-{len(parts)}",
            "random": f"{md5(upload_id.encode()).hexdigest()}-{len(parts)}",
            "plain": md5(upload_id.encode()).hexdigest(),
        }[self.profile.parts_etag]
        self._write(request.bucket, evolve(stored, body=b"".join(parts), etag=etag, parts=lengths))
        del self.uploads[upload_id]
        return document("CompleteMultipartUploadResult", elements(ETag=f'"{etag}"'))

    def _list_parts(self, stored, received, after):
        left = sorted(number for number in received if number > after)
        page = left[: self.profile.page]
        rows = elements(IsTruncated=str(len(page) < len(left)).lower(), NextPartNumberMarker=max(page, default=0))
        for number in page:
            part = received[number]
            etag = f'"{md5(part).hexdigest()}"'
            row = elements(PartNumber=number, Size=len(part), ETag=etag, LastModified=iso_time(stored.time))
            rows += f"<Part>{row}</Part>"
        return document("ListPartsResult", rows)

    # ---- buckets

    def _of_bucket(self, request):
        query = request.query
        prefix = self._folded(query.get("prefix", ""))
        histories = [each for key, each in self.buckets[request.bucket].items() if key.startswith(prefix)]
        if self.profile.hides_below:
            folders = tuple(f"{key}/" for key in self.buckets[request.bucket])
            histories = [each for each in histories if not each[-1].key.startswith(folders)]
        histories.sort(key=lambda versions: versions[-1].key)
        has_versions = self.profile.versions != "none"
        if "list-type" in query:
            return self._list([each[-1] for each in histories if each[-1].body is not None], query)
        if "versions" in query and has_versions:
            return self._list_versions(histories)
        if "versioning" in query and has_versions:
            return document("VersioningConfiguration", elements(Status="Enabled"))
        if "uploads" in query:
            rows = "".join(
                f"<Upload>{elements(Key=stored.key, UploadId=upload_id, Initiated=iso_time(stored.time))}</Upload>"
                for upload_id, (stored, _) in self.uploads.items()
            )
            return document("ListMultipartUploadsResult", rows)
        raise Refusal(501, "NotImplemented")

    def _row(self, stored):
        row = elements(Key=quote(stored.key), LastModified=iso_time(stored.time))
        return row if stored.body is None else row + elements(ETag=f'"{stored.etag}"', Size=len(stored.body))

    def _list(self, objects, query):
        if self.profile.begins_empty and "continuation-token" not in query:
            return document("ListBucketResult", elements(IsTruncated="true", NextContinuationToken="00"))
        after = bytes.fromhex(query.get("continuation-token", "")).decode()
        left = [each for each in objects if each.key > after]
        page = left[: min(self.profile.page, int(query.get("max-keys", 1000)))]
        head = elements(EncodingType="url", IsTruncated=str(len(page) < len(left)).lower())
        if len(page) < len(left):
            head += elements(NextContinuationToken=page[-1].key.encode().hex())
        return document("ListBucketResult", head + "".join(f"<Contents>{self._row(each)}</Contents>" for each in page))

    def _list_versions(self, histories):
        rows = elements(EncodingType="url", IsTruncated="false")
        id_name = "VersionId" if self.profile.versions == "listed" else "Generation"
        for versions in histories:
            for each in reversed(versions):
                kind = "DeleteMarker" if each.body is None else "Version"
                more = elements(IsLatest=str(each is versions[-1]).lower(), **{id_name: each.version})
                rows += f"<{kind}>{self._row(each)}{more}</{kind}>"
        return document("ListVersionsResult", rows)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self):
        url = urlsplit(self.path)
        bucket, _, key = url.path[1:].partition("/")
        headers = {name.lower(): value for name, value in self.headers.items()}
        query = dict(parse_qsl(url.query, keep_blank_values=True))
        line = self.server.line

        def serve(body):
            return self.server.answer(Request(self.command, bucket, unquote(key), query, headers, body))

        answer = line.exchange(self.rfile, int(headers.get("content-length", 0)), serve, error)

        body = answer.body
        has_body = self.command != "HEAD" and answer.status != 204
        if has_body and "content-length" not in answer.headers:
            answer.headers["transfer-encoding"] = "chunked"
            body = (b"%x\r\n%b\r\n" % (len(body), body) if body else b"") + b"0\r\n\r\n"
        elif has_body and answer.headers["content-length"] != str(len(body)):
            answer.headers["connection"] = "close"  # nothing else tells where this answer ends
        self.send_response_only(answer.status)
        for name, value in answer.headers.items():
            self.send_header(name, value)
        self.end_headers()
        if has_body:
            line.write(self.wfile, body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve
