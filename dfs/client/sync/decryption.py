"""Reads the object of an encrypted mirror as the file that it holds.  encryption.py has the format."""

from attrs import evolve

from dfs.client.errors import FileNotFound
from dfs.client.sync.bucket import Bucket
from dfs.client.sync.compare import Entry
from dfs.client.sync.download import Download
from dfs.client.sync.encryption import SEALED, Encryption, Summary, Tampered, listed_size, tampered
from dfs.protocol.security import age

CHANGED = "its object is damaged, or somebody has changed it"
NO_RECORD = "the disk's index has no line for it, perhaps because the index is damaged, and it cannot be read without"


async def plain_entry(bucket: Bucket, encryption: Encryption, path: str, entry: Entry) -> Entry:
    """Give the entry of an object the size of its file.  One that the mirror has not written may keep its own size, and
    is refused when it is read.  Raises DFSError.
    """
    place = encryption.place_of(bucket.prefix + path)
    size = listed_size(place, entry.size)
    if size is None:
        holder, key = (evolve(bucket, prefix=""), entry.alias) if entry.alias else (bucket, path)
        try:
            found = entry if entry.headers else await holder.head(key, entry.version)
            summary = encryption.summary(place, found.headers or {})
            size = summary.size if summary.stored_size == found.size else entry.size
        except FileNotFound, Tampered:
            size = entry.size
    return evolve(entry, size=size, stored_size=entry.size)


def _summary_in(head: bytes, place: str, stored_size: int) -> Summary:
    """What the beginning of an object tells without its metadata.  The keys of its place still prove its bytes."""
    if (size := listed_size(place, stored_size)) is None:
        raise tampered(NO_RECORD)
    return Summary(place, head[-age.NONCE_LENGTH :], size, 0, "")


class Decryption:
    """Reads a file out of the download of its object, and gives no byte before it is verified.  It has the calls of a
    Download.  Everything here blocks, and raises Tampered.

    :param is_on_disk: the object's metadata lies in an index, which may be damaged.  The file then has no record.
    """

    lacks_parts = False
    is_verified = True

    def __init__(self, download: Download, encryption: Encryption, place: str, is_on_disk: bool = False) -> None:
        self._download = download
        head = b""
        if is_on_disk and SEALED not in download.headers:
            head = download.read(age.USUAL_HEAD)
            summary = _summary_in(head, place, download.size)
        else:
            summary = encryption.summary(place, download.headers)
        if download.size != summary.stored_size:
            how = "cut" if download.size < summary.stored_size else "changed"
            raise tampered(f"its object was {how}: it has {download.size} bytes, not {summary.stored_size}")

        self.size = summary.size
        self.done = 0
        self.headers = summary.headers
        self.tags: list[tuple[str, str]] = []  # anybody may have given the object some
        self.etag = download.etag
        self.identity = summary.salt.hex()
        self._head_size = summary.head_size
        self._unread = b""  # the verified bytes from ``done`` on
        if summary.has_body:
            try:
                self.headers, self._payload = encryption.open_head(summary, head or download.read(summary.head_size))
            except age.Inauthentic:
                raise tampered(CHANGED if summary.record else NO_RECORD) from None
            if not summary.record:
                self.headers = {}
            if not self.size:  # nobody will read
                self._decrypt(0, 1)

    def ask_for_part(self) -> None:
        raise AssertionError("no part is lacking")

    def read(self, length: int) -> bytes:
        """The next bytes, fewer only at the end."""
        end = min(self.size, self.done + length)
        start = self.done + len(self._unread)
        if start < end:
            first, skipped = divmod(start, age.CHUNK)
            pieces = self._decrypt(first, age.chunk_count(end) - first)
            self._unread = b"".join([self._unread, pieces[0][skipped:], *pieces[1:]])

        content = self._unread[: end - self.done]
        self._unread = self._unread[end - self.done :]
        self.done = end
        return content

    def skip(self, content: bytes) -> None:
        """Pass over the next bytes, which an earlier download has verified."""
        self._unread = self._unread[len(content) :]
        self.done += len(content)

    def seek(self, offset: int) -> None:
        """Have the next read begin at this offset."""
        self._unread = b""
        self.done = offset

    def _decrypt(self, first: int, count: int) -> list[bytes]:
        self._download.seek(self._head_size + first * age.SEALED_CHUNK)
        try:
            return self._payload.decrypt(first, self._download.read(count * age.SEALED_CHUNK))
        except age.Inauthentic:
            raise tampered(CHANGED) from None

    def close(self) -> None:
        self._download.close()
