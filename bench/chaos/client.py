"""A client process of the chaos test.  It uses S3 and the Python API, and writes each operation and its answer to a
journal.

    python -m bench.chaos.client NAME SEED START

It runs in the folder of the run, uses the saved login, and goes on until its standard input ends.  All clients use the
same few names, which change every EPOCH seconds after START, so that the history of each stays short.  The client
called ``READ_BACK`` reads everything once instead.  An answer that no fault explains ends a client with a traceback.
"""

import base64
import hashlib
import io
import os
import select
import sys
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, TextIO

import boto3
from botocore import exceptions
from botocore.config import Config

from bench.chaos.checker import PUTS
from bench.chaos.journal import BUCKET, COPY, FILES, READ_BACK, Act, Entry, all_versions, read_journals
from bench.lab.network import HOSTS, address
from dfs.client import blocking
from dfs.client.errors import BadRequest, DFSError, FileExists, FileNotFound, HistoryGone, PermissionDenied
from dfs.simulation.history.files import Outcome

FAR_LOGIN = "far.login"
EPOCH = 15.0
NAMES = 3
CHUNK = 256 << 10
FILE_SIZES = (0, 1, 4000, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK + 17, 8 * CHUNK)
OBJECT_SIZES = (16, 100, 4000, 60_000, 70_000, 300_000, 1_200_000)  # copies, packed shards, and shards in files
REQUEST_TIMEOUT = 8.0
OPERATION_INTERVAL = 0.15
"""Seconds between two operations, which bound the load."""
SNAPSHOT_EVERY = 180.0
"""Seconds between two snapshots of one client.  Each is read whole at the end."""
ABSENT = ("NoSuchKey", "NoSuchVersion")
REFUSALS = {Act.PUT_DAMAGED: ("BadDigest",), Act.ERASE: ("AccessDenied",), Act.GET: ABSENT, Act.GET_VERSION: ABSENT}
BROKEN = (
    exceptions.ConnectionError, exceptions.HTTPClientError, exceptions.IncompleteReadError,
)  # fmt: skip


def digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def outcome_of(act: Act, error: Exception) -> Outcome | None:
    """Classify an error: the operation was refused, or its outcome is unknown.  Returns None for an error that no fault
    explains.
    """
    if isinstance(error, exceptions.ClientError):
        code = error.response["Error"]["Code"]
        status = error.response["ResponseMetadata"]["HTTPStatusCode"]
        if code in REFUSALS.get(act, ()):
            return Outcome.REFUSED
        return Outcome.UNKNOWN if status >= 500 or code == "RequestTimeout" else None
    if isinstance(error, FileExists | FileNotFound):
        return Outcome.REFUSED
    return None if isinstance(error, BadRequest | HistoryGone | PermissionDenied) else Outcome.UNKNOWN


class Client:
    """Performs operations on the cluster, and writes each one to the journal."""

    def __init__(self, name: str, fs: blocking.BlockingClient, journal: TextIO, timeout: float) -> None:
        self.name = name
        self.fs = fs
        self._journal = journal
        config = Config(
            retries={"max_attempts": 0},
            connect_timeout=timeout,
            read_timeout=timeout,
            proxies={},
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",  # wrong bytes are for the checker
        )
        session = boto3.Session(os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"])
        self._gateways = [
            session.client("s3", "us-east-1", endpoint_url=f"http://{address(host)}:9000", config=config)
            for host in HOSTS[:-1]
        ]

    @property
    def s3(self) -> Any:
        return self._gateways[0]

    def change_gateway(self) -> None:
        self._gateways.append(self._gateways.pop(0))

    def record(self, act: Act, name: str, subject: str, work: Callable[[], object]) -> Entry:
        """Run ``work`` and write its outcome to the journal.  ``work`` returns the answer, if the act has one."""
        began = time.monotonic()
        try:
            outcome = Outcome.DONE
            answer = self._at_any_gateway(work)
        except (DFSError, exceptions.ClientError, *BROKEN) as error:
            if (known := outcome_of(act, error)) is None:
                raise
            outcome = known
            answer = f"{type(error).__name__}: {error}"
        text = answer if isinstance(answer, str) else ""
        entry = Entry(self.name, act, name, subject, outcome, text, began, time.monotonic())
        self._journal.write(entry.line())
        return entry

    def _at_any_gateway(self, work: Callable[[], object]) -> object:
        """Run ``work``, and try the next gateway while no connection can be made.  That is safe, because the request
        that changes a key was not sent then.
        """
        for _ in self._gateways[1:]:
            try:
                return work()
            except exceptions.EndpointConnectionError:
                self.change_gateway()
        return work()

    def _get(self, name: str, **version: str) -> str:
        return digest(self.s3.get_object(**_key(name), **version)["Body"].read())

    def read(self, name: str) -> None:
        self.record(Act.READ, name, "", lambda: digest(self.fs.read(name)))

    def get(self, name: str) -> None:
        self.record(Act.GET, name, "", lambda: self._get(name))

    def get_version(self, put: Entry) -> None:
        self.record(Act.GET_VERSION, put.name, put.subject, lambda: self._get(put.name, VersionId=put.answer))

    def get_all(self, name: str) -> None:
        def work() -> str:
            key = _key(name)["Key"]
            listed = self.s3.list_object_versions(Bucket=BUCKET, Prefix=key)
            digests = [self._get(name, VersionId=each["VersionId"]) for each in listed.get("Versions", ())]
            return all_versions(reversed(digests), len(listed.get("DeleteMarkers", ())))

        self.record(Act.GET_ALL, name, "", work)

    def past(self, label: str) -> blocking.BlockingClient:
        return self.fs.at(self.fs.history.moment(f"{BUCKET}/", label))

    def get_past(self, name: str, label: str) -> None:
        self.record(Act.GET_PAST, name, label, lambda: digest(self.past(label).read(name)))

    def get_whole_past(self, names: list[str], label: str) -> None:
        """Read these names, and all that the snapshot lists, from the snapshot.  A name that it does not list counts as
        absent.
        """
        past = self.past(label)
        listed = {each.name for each in past.list(f"{BUCKET}/")} - {f"{BUCKET}/"}

        def read(name: str) -> str:
            if name not in listed:
                raise FileNotFound(f"the snapshot does not list {name}")
            return digest(past.read(name))

        for name in sorted({*names, *listed}):
            self.record(Act.GET_PAST, name, label, partial(read, name))

    def get_copy(self, name: str, far: blocking.BlockingClient) -> None:
        self.record(Act.GET_COPY, name, "", lambda: digest(far.read(COPY + name.removeprefix(BUCKET))))


def _key(name: str) -> dict[str, str]:
    return {"Bucket": BUCKET, "Key": name.removeprefix(f"{BUCKET}/")}


class Workload:
    """The random operations of one client."""

    def __init__(self, client: Client, chance: Random, start: float) -> None:
        self._client = client
        self._chance = chance
        self._start = start
        self._puts: list[Entry] = []
        self._snapshots: list[Entry] = []

    def steps(self) -> Iterator[Callable[[], object]]:
        """Yield operations without end, in rounds that contain each kind."""
        client = self._client
        chance = self._chance
        puts: list[Callable[[], object]] = [self._put, self._put_locked, self._put_parts]
        yield from puts
        steps = [
            *puts,
            *[self._upload] * 3,
            *[lambda: client.read(self._name(FILES, chance.choice((0, 0, 1, 3))))] * 3,
            *[lambda: client.get(self._name(BUCKET, chance.choice((0, 0, 1, 3))))] * 2,
            self._delete, self._put_damaged, self._mark, self._get_version, self._snapshot, self._get_past,
            lambda: self._erase(Act.PUT), lambda: self._erase(Act.PUT_LOCKED),
            client.change_gateway,
        ]  # fmt: skip
        while True:
            yield from chance.sample(steps, len(steps))

    def _name(self, folder: str, back: int = 0, now: float | None = None) -> str:
        epoch = max(0, int(((now or time.monotonic()) - self._start) / EPOCH) - back)
        return f"{folder}/{epoch}/{self._chance.randrange(NAMES)}"

    def _upload(self) -> None:
        name = self._name(FILES)
        content = self._chance.randbytes(self._chance.choice(FILE_SIZES))
        upload = self._client.fs.upload
        self._client.record(
            Act.UPLOAD, name, digest(content), lambda: upload(io.BytesIO(content), name, chunk_size=CHUNK, resume=False)
        )

    def _delete(self) -> None:
        name = self._name(FILES)
        self._client.record(Act.DELETE, name, "", lambda: self._client.fs.delete(name))

    def _store(self, act: Act, send: Callable[[dict[str, str], bytes], Any]) -> None:
        name = self._name(BUCKET)
        content = self._chance.randbytes(self._chance.choice(OBJECT_SIZES))
        entry = self._client.record(act, name, digest(content), lambda: send(_key(name), content)["VersionId"])
        if entry.outcome is Outcome.DONE:
            self._puts.append(entry)

    def _put(self, act: Act = Act.PUT, **more: object) -> None:
        self._store(act, lambda key, content: self._client.s3.put_object(**key, Body=content, **more))

    def _put_locked(self) -> None:
        until = datetime.now(UTC) + timedelta(days=30)
        locks: list[dict[str, Any]] = [{"ObjectLockLegalHoldStatus": "ON"}]
        locks += [{"ObjectLockMode": mode, "ObjectLockRetainUntilDate": until} for mode in ("COMPLIANCE", "GOVERNANCE")]
        self._put(Act.PUT_LOCKED, ChecksumAlgorithm="CRC32", **self._chance.choice(locks))

    def _put_damaged(self) -> None:
        self._put(Act.PUT_DAMAGED, ContentMD5=base64.b64encode(bytes(16)).decode())

    def _put_parts(self) -> None:
        def send(key: dict[str, str], content: bytes) -> Any:
            s3 = self._client.s3
            upload = key | {"UploadId": s3.create_multipart_upload(**key)["UploadId"]}
            part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=content)["ETag"]}
            return s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})

        self._store(Act.PUT_PARTS, send)

    def _mark(self) -> None:
        name = self._name(BUCKET)
        self._client.record(Act.MARK, name, "", lambda: self._client.s3.delete_object(**_key(name)))

    def _erase(self, made_by: Act) -> None:
        if puts := [each for each in self._puts if each.act is made_by]:
            put = self._chance.choice(puts)
            version = _key(put.name) | {"VersionId": put.answer}
            self._client.record(Act.ERASE, put.name, put.subject, lambda: self._client.s3.delete_object(**version))

    def _get_version(self) -> None:
        if self._puts:
            self._client.get_version(self._chance.choice(self._puts))

    def _snapshot(self) -> None:
        if not self._snapshots or time.monotonic() > self._snapshots[-1].ended + SNAPSHOT_EVERY:
            label = f"s{self._chance.getrandbits(40):x}"
            create = self._client.fs.history.create_snapshot
            entry = self._client.record(Act.SNAPSHOT, BUCKET, label, lambda: create(BUCKET, label))
            if entry.outcome is Outcome.DONE:
                self._snapshots.append(entry)

    def _get_past(self) -> None:
        if self._snapshots:
            snapshot = self._chance.choice(self._snapshots)
            self._client.get_past(self._name(BUCKET, self._chance.randrange(2), snapshot.ended), snapshot.subject)


def read_back(client: Client, entries: list[Entry]) -> None:
    """Read every name that was used or is listed: in every version, in every snapshot, and at the mirror's target."""
    done = [each for each in entries if each.outcome is Outcome.DONE]
    with blocking.connect(login=FAR_LOGIN) as far:
        names = {each.name for each in entries} | {each.name for each in client.fs.list()}
        copied = {each.name.removeprefix(COPY) for each in far.list(f"{COPY}/")}
        names |= {BUCKET + name for name in copied if not name.startswith("/.dfs-mirror.")}
        keys = sorted(name for name in names if name.startswith(f"{BUCKET}/") and name != f"{BUCKET}/")
        for name in sorted(name for name in names if name.startswith(f"{FILES}/")):
            client.read(name)
        for name in keys:
            client.get(name)
            client.get_all(name)
            client.get_copy(name, far)
    for each in done:
        if each.act in PUTS:
            client.get_version(each)
        elif each.act is Act.SNAPSHOT:
            client.get_whole_past(keys, each.subject)


def main() -> None:
    name, seed, start = sys.argv[1:]
    timeout = 60.0 if name == READ_BACK else REQUEST_TIMEOUT
    with blocking.connect(patience=timeout) as fs, open(f"{name}.jsonl", "w", buffering=1) as journal:
        client = Client(name, fs, journal, timeout)
        if name == READ_BACK:
            read_back(client, read_journals(Path()))
            return
        for step in Workload(client, Random(f"{seed} {name}"), float(start)).steps():
            if select.select([sys.stdin], [], [], OPERATION_INTERVAL)[0]:
                return
            step()


if __name__ == "__main__":
    main()
