"""A plain model of an S3 bucket, and seeded sequences of calls whose answers are compared with it.

A sequence depends only on its seed and on the model, never on an answer.  So every server gets the same calls:
test_model.py sends them to the gateway, and bench/s3/sequences.py also to MinIO.
"""

from collections.abc import Callable, Collection, Iterator
from itertools import count
from random import Random
from typing import Any

from attrs import define, frozen
from botocore.exceptions import ClientError

KEYS = ("a", "b", "d/1", "d/2", "d/e/1", "d0", "é +")
PREFIXES = ("", "", "", "d", "d/")
FOREIGN_ID = "0f6bd2a1-7c58-4d0e-9a57-3f1b2c4d5e6f"
MAX_PAGES = 200

type Answer = dict[str, Any]
type Shown = list[tuple[object, ...]]
type Ask = Callable[[int, Answer], tuple[Answer, Shown]]


@define(eq=False)
class Version:
    """Without ``body`` it is a delete marker.  ``serial`` rises, and ``id`` is what the server calls it.

    :ivar origin: the serial under which its bytes were stored.  A rename and an undo keep it.
    :ivar aged_from: the serial from which a lifecycle rule counts its age.
    """

    key: str
    serial: int
    body: bytes | None
    is_null: bool
    origin: int
    aged_from: int
    id: str


class Bucket:
    """The model, by Amazon's guide to versioning.  ``status`` is "", "Enabled" or "Suspended"."""

    def __init__(self) -> None:
        self.status = ""
        self.versions: list[Version] = []  # by key, the newest first
        self.serials = count(1)

    def of(self, key: str) -> list[Version]:
        return [each for each in self.versions if each.key == key]

    def present(self) -> dict[str, Version]:
        return {each.key: each for each in self.versions if self.is_latest(each) and each.body is not None}

    def is_latest(self, version: Version) -> bool:
        return self.of(version.key)[0] is version

    def write(self, key: str, body: bytes | None) -> Version:
        """Store an object, or with None delete it.  Only a null version's id is known before the server tells it."""
        serial, is_null = next(self.serials), self.status != "Enabled"
        new = Version(key, serial, body, is_null, serial, serial, "null" if is_null else "")
        kept = [each for each in self.versions if not (new.is_null and each.is_null and each.key == key)]
        added = [new] if self.status or body is not None else []
        self.versions = sorted(kept + added, key=lambda each: (each.key, -each.serial))
        return new

    def erase(self, version: Version) -> None:
        was_latest = self.is_latest(version)
        self.versions.remove(version)
        if was_latest and (uncovered := self.present().get(version.key)):
            uncovered.aged_from = next(self.serials)  # in dfs, a file that comes back counts as new


@frozen
class Entry:
    """A line of a listing.  A page goes on behind the ``place`` of the last one."""

    place: tuple[str, int]
    shown: tuple[object, ...]
    is_folder: bool = False


def page_of(entries: list[Entry], prefix: str, delimiter: str, after: Entry | None) -> list[Entry]:
    """All that a listing has left to show."""
    found: dict[tuple[str, int], Entry] = {}
    for entry in (each for each in entries if each.place[0].startswith(prefix)):
        cut = entry.place[0].find(delimiter, len(prefix)) if delimiter else -1
        folder = entry.place[0][: cut + 1]
        line = Entry((folder, 0), (folder,), True) if folder else entry
        found[line.place] = line
    return [found[place] for place in sorted(found) if after is None or place > after.place]


@frozen
class Difference:
    """An answer that is not the model's.  ``subject`` names the call and its circumstances."""

    step: int
    subject: str
    wanted: object
    found: object


class Sequence:
    """The calls of one seed, on a new bucket.

    :param without: subjects of changes that are left out.
    """

    def __init__(self, s3: Any, bucket: str, seed: int, without: Collection[str] = ()) -> None:
        self.s3, self.name, self.random, self.without = s3, bucket, Random(seed), without
        self.model = Bucket()
        self.differences: list[Difference] = []
        self.step = self.calls = 0

    def changes(self) -> list[Callable[[], None]]:
        """What may also happen between two pages."""
        return [*[self.put] * 4, self.copy, self.delete, self.delete, self.erase, self.erase, self.delete_many]

    def steps(self) -> list[Callable[[], None]]:
        reads = [self.get, self.get, self.list_objects, self.list_versions, self.list_versions, self.list_versions]
        return [*self.changes(), *reads, self.set_versioning, self.set_versioning, self.list_uploads, self.list_parts]

    def play(self, steps: int) -> list[Difference]:
        """It ends early once the bucket holds something else than the model.  Otherwise it removes the bucket."""
        self.s3.create_bucket(Bucket=self.name)
        for is_versioned in (False, self.random.random() < 0.7):  # so most null versions begin below newer ones
            if is_versioned:
                self.set_versioning()
            for _ in range(8):
                self.random.choice((self.put, self.put, self.put, self.delete))()
        for self.step in range(1, steps + 1):
            self.random.choice(self.steps())()
            if not self.agrees():
                return self.differences
        self.page_versions("", "", self.erase_all)
        if self.agrees():
            self.check("remove the emptied bucket", "", self.call("delete_bucket").get("Code", ""))
        return self.differences

    def call(self, operation: str, **arguments: Any) -> Answer:
        """The answer, or the error with its ``Code``."""
        self.calls += 1
        try:
            return dict(getattr(self.s3, operation)(Bucket=self.name, **arguments))
        except ClientError as error:
            return dict(error.response["Error"])

    def check(self, subject: str, wanted: object, found: object) -> bool:
        if wanted != found:
            self.differences.append(Difference(self.step, subject, wanted, found))
        return wanted == found

    def agrees(self) -> bool:
        """Whether all versions are the model's."""
        wanted = [each.shown for each in self.version_entries()]
        return self.check("all versions", self.by_kind(wanted), self.shown_versions(self.call("list_object_versions")))

    # ---- changes

    def is_allowed(self, subject: str) -> bool:
        return subject not in self.without

    def written(self, subject: str, key: str, body: bytes | None, answer: Answer, field: str = "VersionId") -> None:
        version = self.model.write(key, body)
        version.id = answer.get(field) or "null"
        wanted = {"error": None, "null": version.is_null, "marker": body is None and bool(self.model.status)}
        found = {"error": answer.get("Code"), "null": version.id == "null", "marker": answer.get("DeleteMarker", False)}
        self.check(subject, wanted, found)

    def set_versioning(self) -> None:
        self.model.status = self.random.choice(("Enabled", "Enabled", "Suspended"))
        self.call("put_bucket_versioning", VersioningConfiguration={"Status": self.model.status})
        self.check("versioning", self.model.status, self.call("get_bucket_versioning").get("Status"))

    def put(self) -> None:
        key, body = self.random.choice(KEYS), b"x" * next(self.model.serials)
        self.written("put", key, body, self.call("put_object", Key=key, Body=body))

    def copy(self) -> None:
        if files := [each for each in self.model.versions if each.body is not None]:
            source = self.random.choice(files)
            key = self.random.choice([each for each in KEYS if each != source.key])
            named = {"Bucket": self.name, "Key": source.key, "VersionId": source.id}
            self.written("copy a version", key, source.body, self.call("copy_object", Key=key, CopySource=named))

    def subject_of_delete(self, key: str) -> str:
        state = "an object" if key in self.model.present() else "a deleted key" if self.model.of(key) else "no key"
        if state == "an object" and any(each.is_null and each.body is None for each in self.model.of(key)):
            state = "an object above a null marker"
        return f"delete {state}, versioning {self.model.status.lower() or 'off'}"

    def delete(self) -> None:
        key = self.random.choice(KEYS)
        if self.is_allowed(subject := self.subject_of_delete(key)):
            self.written(subject, key, None, self.call("delete_object", Key=key))

    def delete_many(self) -> None:
        subjects = {key: self.subject_of_delete(key) for key in self.random.sample(KEYS, 2)}
        if keys := [key for key, subject in subjects.items() if self.is_allowed(subject)]:
            answer = self.call("delete_objects", Delete={"Objects": [{"Key": key} for key in keys]})
            told = {each["Key"]: each for each in answer.get("Deleted", ())}
            for key in keys:
                self.written(subjects[key], key, None, told.get(key, {"Code": "not told"}), "DeleteMarkerVersionId")

    def erase(self) -> None:
        if not self.model.versions:
            return
        version = self.random.choice(self.model.versions)
        kind = "version" if version.body else "null marker" if version.is_null else "marker"
        if not self.is_allowed(subject := f"erase a {kind}, versioning {self.model.status.lower() or 'off'}"):
            return
        answer = self.call("delete_object", Key=version.key, VersionId=version.id)
        self.model.erase(version)
        self.check(subject, (None, version.body is None), (answer.get("Code"), answer.get("DeleteMarker", False)))
        if self.model.status:
            again = self.call("delete_object", Key=version.key, VersionId=self.random.choice((version.id, FOREIGN_ID)))
            self.check("erase a version that is not there", None, again.get("Code"))

    def erase_all(self, page: list[Entry]) -> None:
        places = {each.place for each in page}
        if versions := [each for each in self.model.versions if (each.key, -each.serial) in places]:
            named = [{"Key": each.key, "VersionId": each.id} for each in versions]
            self.check("erase a page", None, self.call("delete_objects", Delete={"Objects": named}).get("Errors"))
        for version in versions:
            self.model.erase(version)

    # ---- reads

    def get(self) -> None:
        key = self.random.choice(KEYS)
        if (version := self.random.choice([None, *self.model.of(key)])) is None:
            present = self.model.present().get(key)
            wanted, answer = present.body if present else "NoSuchKey", self.call("get_object", Key=key)
        else:
            wanted, answer = version.body or "MethodNotAllowed", self.call("get_object", Key=key, VersionId=version.id)
        self.check("get a version" if version else "get", wanted, answer.get("Code") or answer["Body"].read())

    def pages(self, subject: str, left: Callable[[Entry | None], list[Entry]], ask: Ask) -> Iterator[list[Entry]]:
        """The model's pages.  The server is asked for each, up to its first difference.

        :param left: what the model has behind an entry.
        :param ask: gives the answer for a size and the answer before it, and what that shows.
        """
        size, last, answer, agrees = self.random.choice((1, 1, 2, 3, 5)), None, {}, True
        for _ in range(MAX_PAGES):
            entries = left(last)
            page, more = entries[:size], len(entries) > size
            if agrees:
                answer, shown = ask(size, answer)
                agrees = self.check(subject, self.by_kind([each.shown for each in page]), shown)
                agrees = agrees and self.check("IsTruncated", more, answer.get("IsTruncated"))
            yield page
            if not more:
                return
            last = page[-1]

    def by_kind(self, shown: Shown) -> Shown:
        """As boto3 has them: objects, then delete markers, then folders."""
        return sorted(shown, key=lambda each: (len(each) == 1, each[-1] is None))

    def folders(self, answer: Answer) -> Shown:
        return [(each["Prefix"],) for each in answer.get("CommonPrefixes", ())]

    def scope(self) -> tuple[str, str]:
        return self.random.choice(PREFIXES), self.random.choice(("", "", "/"))

    def change_something(self, page: list[Entry]) -> None:
        self.random.choice(self.changes())()

    def list_objects(self) -> None:
        (prefix, delimiter), is_v2 = self.scope(), self.random.random() < 0.5

        def left(after: Entry | None) -> list[Entry]:
            entries = [Entry((key, 0), (key, len(each.body or b""))) for key, each in self.model.present().items()]
            return page_of(entries, prefix, delimiter, after)

        def ask(size: int, last: Answer) -> tuple[Answer, Shown]:
            marker = {}
            if last and is_v2:
                marker["ContinuationToken"] = last["NextContinuationToken"]
            elif last:
                marker["Marker"] = last.get("NextMarker") or last["Contents"][-1]["Key"]
            operation = "list_objects_v2" if is_v2 else "list_objects"
            answer = self.call(operation, Prefix=prefix, Delimiter=delimiter, MaxKeys=size, **marker)
            return answer, [(each["Key"], each["Size"]) for each in answer.get("Contents", ())] + self.folders(answer)

        for page in self.pages("page of objects", left, ask):
            self.change_something(page)

    def version_entries(self) -> list[Entry]:
        latest, versions = self.model.is_latest, self.model.versions
        return [Entry((v.key, -v.serial), (v.key, v.id, latest(v), v.body and len(v.body))) for v in versions]

    def shown_versions(self, answer: Answer) -> Shown:
        versions = [*answer.get("Versions", ()), *answer.get("DeleteMarkers", ())]
        return [(v["Key"], v["VersionId"], v["IsLatest"], v.get("Size")) for v in versions] + self.folders(answer)

    def list_versions(self) -> None:
        def look(page: list[Entry]) -> None:
            pass

        def erase_older(page: list[Entry]) -> None:
            self.erase_all([each for each in page if not each.is_folder and not each.shown[2]])

        between = self.random.choice([look, erase_older, erase_older, self.erase_all, self.change_something])
        self.page_versions(*self.scope(), between)

    def page_versions(self, prefix: str, delimiter: str, between: Callable[[list[Entry]], None]) -> None:
        def left(after: Entry | None) -> list[Entry]:
            return page_of(self.version_entries(), prefix, delimiter, after)

        def ask(size: int, last: Answer) -> tuple[Answer, Shown]:
            marker = {name: last[f"Next{name}"] for name in ("KeyMarker", "VersionIdMarker") if last.get(f"Next{name}")}
            answer = self.call("list_object_versions", Prefix=prefix, Delimiter=delimiter, MaxKeys=size, **marker)
            return answer, self.shown_versions(answer)

        for page in self.pages(f"page of versions, {between.__name__.replace('_', ' ')}", left, ask):
            between(page)

    def list_uploads(self) -> None:
        """Each page is aborted before the next is asked for."""
        (prefix, delimiter), uploads = self.scope(), dict[tuple[str, int], str]()
        for serial, key in enumerate(self.random.choices(KEYS, k=4)):
            uploads[key, serial] = self.call("create_multipart_upload", Key=key)["UploadId"]

        def left(after: Entry | None) -> list[Entry]:
            return page_of([Entry(place, (place[0], at)) for place, at in uploads.items()], prefix, delimiter, after)

        def ask(size: int, last: Answer) -> tuple[Answer, Shown]:
            marker = {name: last[f"Next{name}"] for name in ("KeyMarker", "UploadIdMarker") if last.get(f"Next{name}")}
            answer = self.call("list_multipart_uploads", Prefix=prefix, Delimiter=delimiter, MaxUploads=size, **marker)
            shown: Shown = [(each["Key"], each["UploadId"]) for each in answer.get("Uploads", ())]
            return answer, shown + self.folders(answer)

        def abort(places: list[tuple[str, int]]) -> None:
            for place in places:
                answer = self.call("abort_multipart_upload", Key=place[0], UploadId=uploads.pop(place))
                self.check("abort an upload", None, answer.get("Code"))

        for page in self.pages("page of uploads", left, ask):
            abort([each.place for each in page if not each.is_folder])
        abort(list(uploads))

    def list_parts(self) -> None:
        """Parts come and are replaced between the pages."""
        upload, sizes = {"Key": "a", "UploadId": self.call("create_multipart_upload", Key="a")["UploadId"]}, {}

        def send() -> None:
            number, size = self.random.randint(1, 12), next(self.model.serials)
            self.call("upload_part", **upload, PartNumber=number, Body=b"x" * size)
            sizes[number] = size

        def left(after: Entry | None) -> list[Entry]:
            return page_of([Entry(("", number), (number, size)) for number, size in sizes.items()], "", "", after)

        def ask(size: int, last: Answer) -> tuple[Answer, Shown]:
            marker = last.get("NextPartNumberMarker", 0)
            answer = self.call("list_parts", **upload, MaxParts=size, PartNumberMarker=marker)
            return answer, [(each["PartNumber"], each["Size"]) for each in answer.get("Parts", ())]

        for _ in range(3):
            send()
        for _ in self.pages("page of parts", left, ask):
            send()
        self.call("abort_multipart_upload", **upload)
