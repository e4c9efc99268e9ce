"""The two kinds of location that hold a mirror's copy: a bucket, or a folder of another cluster.

A folder of this machine answers as a bucket does (dfs.client.backup.disk).
"""

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from functools import partial
from typing import NamedTuple, cast
from urllib.parse import urlsplit

from attrs import evolve, field, frozen

from dfs.client.backup.options import Setup, check_can_encrypt, check_location, is_directory, prefix_of
from dfs.client.backup.source.lost import Read
from dfs.client.backup.target.descent import lineage_of
from dfs.client.backup.target.state import FENCE, MAX_STATE, OWN_FILES, STATE, State, decode, decrypt
from dfs.client.base import BaseClient
from dfs.client.errors import BadName, DFSError, FileExists, FileNotFound, Unavailable
from dfs.client.folders import under
from dfs.client.sync.cluster import ToCluster
from dfs.client.sync.compare import Entry, FlatComparison, Listing, stored_listing
from dfs.client.sync.encryption import Encryption
from dfs.client.sync.exclude import Excludes
from dfs.client.sync.identity import UploadTimes
from dfs.client.sync.options import S3, SCHEME
from dfs.client.sync.route import FlatRoute
from dfs.client.sync.sides import open_service
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.security.mirror_keys import SEED_LENGTH, MirrorKey
from dfs.protocol.values import Properties
from dfs.raft.survivor import epoch_of
lazy from dfs.client.backup.disk.service import DirectoryService, open_directory
lazy from dfs.client.backup.target.age_writer import ToEncryptedMirror, encrypt_state
lazy from dfs.client.sync.bucket import GATEWAY_ID, Bucket
lazy from dfs.client.sync.decryption import plain_entry
lazy from dfs.client.sync.layout import Known, Layout
lazy from dfs.client.sync.objects import to_properties
lazy from dfs.client.sync.s3 import FromMirror, ToMirror, open_download

JSON = "application/json"


class Site(NamedTuple):
    """Identifies the cluster or service that holds a mirror's copy.  For a dfs cluster, ``cluster`` has the first 16
    digits of its id.
    """

    cluster: str
    top_folder: str
    title: str


class OpenFile(NamedTuple):
    """A file of a copy that is being read.  Its last ``read`` raises DFSError if the bytes are wrong."""

    read: Read
    size: int
    properties: Properties


def comparison(
    route: FlatRoute, source: Callable[[], Listing], target: Callable[[], Listing], delete: bool
) -> FlatComparison:
    """A comparison of two listings that leaves out the mirror's own files."""
    excludes = Excludes([f"/{name}" for name in OWN_FILES])
    reactor = route.runtime.reactor
    return FlatComparison(source, target, route.is_same, delete, excludes, "", reactor, route.options.at_once)


async def stored_entry(client: BaseClient, prefix: str, path: str) -> Entry | None:
    """Look up a file, or return None.  This uses ``open``, because those calls are batched."""
    try:
        info = (await client.open(prefix + path)).info
    except FileNotFound, BadName:  # the second: no file can have so long a name
        return None
    return Entry(info.size, info=info)


@frozen
class FolderLocation:
    """A folder of a dfs cluster that holds a mirror's copy."""

    setup: Setup
    client: BaseClient
    prefix: str
    title: str

    @property
    def is_past(self) -> bool:
        """Whether this shows the copy as it was at a moment, which no round can change."""
        return self.client._context.when is not None

    def below(self, path: str) -> FolderLocation:
        """The location of a copy that begins in a folder of this one."""
        return evolve(self, prefix=self.prefix + path, title=self.title + path)

    def within(self, path: str) -> FolderLocation:
        """The part of this copy whose paths begin so, for reading."""
        return self.below(path)

    def listing(self) -> Listing:
        return stored_listing(self.client, self.prefix)

    async def lookup(self, path: str) -> Entry | None:
        return await stored_entry(self.client, self.prefix, path)

    @asynccontextmanager
    async def reading(self, path: str, listed: Entry, offset: int = 0) -> AsyncIterator[Read]:
        """Open a file of the copy, to read it from ``offset`` on."""
        async with await self.client.open(self.prefix + path) as file:
            file.seek(offset)
            yield file.read

    @asynccontextmanager
    async def opened(self, path: str, listed: Entry) -> AsyncIterator[OpenFile]:
        """Open a file of the copy, to read it whole with its properties."""
        async with await self.client.open(self.prefix + path) as file:
            yield OpenFile(file.read, file.size, file.info.properties or Properties())

    async def load(self) -> State | None:
        try:
            async with await self.client.open(self.prefix + STATE) as file:
                info = file.info
                content = await file.read_range(0, file.size) if file.size <= MAX_STATE else b""
                return decode(content, self.title, str(info.file_id), info.last_change_ms)
        except FileNotFound:
            return None

    async def save(self, state: State) -> State:
        """
        Save the state, and return it with its new version.  Raises PreconditionFailed if another one was saved
        meanwhile.
        """
        result = await self.client.upload(
            state.encode(),
            self.prefix + STATE,
            replace=not state.version,
            if_version=int(state.version or 0) or None,
            replication=self.setup.transfer.replication,
            properties=Properties(content_type=JSON),
        )
        return evolve(state, version=str(result.file_id))

    async def fenced(self, state: State) -> FolderLocation:
        """The same location with fencing: its changes are refused once the fence file is deleted.  A missing fence is
        made only while ``state`` is the present one, so never after a promotion.  Raises Fenced.
        """
        with suppress(FileNotFound):
            return evolve(self, client=self.client.fenced_by((await self.client.stat(self.prefix + FENCE)).file_id))
        with suppress(FileExists):
            await self.client.fenced_by(int(state.version)).upload(b"", self.prefix + FENCE)
        return evolve(self, client=self.client.fenced_by((await self.client.stat(self.prefix + FENCE)).file_id))

    async def own_stamp(self) -> int:
        return (await self.client.history.moment(self.prefix, partial=True)).stamp

    async def epoch(self) -> int:
        """The cluster's epoch, which changes with each recovery."""
        return epoch_of((await self.client.status()).term)

    async def run_id(self) -> int:
        """The id of the cluster's present run, which changes whenever the cluster may have been put back to an older
        state. 0 if that is not known.
        """
        lineage = await lineage_of(self.client)
        return lineage.runs[-1].id if lineage else 0

    async def site(self) -> Site:
        status = await self.client.status()
        address = min((member.address for member in status.members), default="")
        return Site(status.cluster_id.hex()[:16], top_folder(self.prefix), f"{self.title} at {address}")

    def route_from(self, client: BaseClient, prefix: str, repairs: bool = False) -> ToCluster:
        use = self.setup
        return ToCluster(
            client,
            use.transfer,
            use.runtime,
            prefix,
            self.client,
            self.prefix,
            repairs,
            limit=use.limit,
            budget=use.route_budget(),
        )

    def route_to(self, client: BaseClient, prefix: str) -> FlatRoute:
        route = FolderLocation(self.setup, client, prefix, "").route_from(self.client, self.prefix)
        return evolve(route, upload_times=UploadTimes(client))


@frozen
class BucketLocation:
    """The objects of a bucket, below a prefix, that hold a mirror's copy.  It has the calls of FolderLocation.

    :ivar inside: the end of the bucket's prefix that lies within the copy.  Aliases lie at the top of the copy.
    :ivar known: what a round has learned of the bucket.  Without it, each call asks anew.
    :ivar encryption: that of the copy.  The calls then give plaintext and its sizes, and verify all that they read.
    """

    setup: Setup
    bucket: "Bucket"  # noqa: UP037 - attrs evaluates annotations, which would import botocore
    title: str
    inside: str = ""
    known: "Known | None" = field(default=None, eq=False)  # noqa: UP037
    encryption: Encryption | None = None

    @property
    def is_past(self) -> bool:
        return self.bucket.until_ms is not None

    def encrypted(self, key: MirrorKey, is_top: bool = True) -> BucketLocation:
        """The same location as the top of an encrypted copy, or else as the folder of one bucket in it."""
        prefix = self.bucket.prefix
        top = prefix if is_top else prefix[: prefix[:-1].rfind("/") + 1]
        return evolve(self, encryption=Encryption(key, top))

    def below(self, path: str) -> BucketLocation:
        bucket = evolve(self.bucket, prefix=self.bucket.prefix + path)
        return evolve(self, bucket=bucket, title=self.title + path, inside="", known=None)

    def within(self, path: str) -> BucketLocation:
        return evolve(self.below(path), inside=self.inside + path)

    def _layout(self) -> Layout:
        return Layout(evolve(self.bucket, prefix=self.bucket.prefix.removesuffix(self.inside)), self.known or Known())

    def listing(self) -> Listing:
        listing = self._layout().listing(self.inside)
        return self._plain_listing(listing) if self.encryption else listing

    async def _plain_listing(self, listing: Listing) -> Listing:
        async for path, entry in listing:
            yield path, await self._plain(path, entry)

    async def _plain(self, path: str, entry: Entry) -> Entry:
        return await plain_entry(self.bucket, self.encryption, path, entry) if self.encryption else entry

    async def lookup(self, path: str) -> Entry | None:
        try:
            entry = await self._layout().lookup(self.inside + path)
            return entry and await self._plain(path, entry)
        except Unavailable:
            raise
        except DFSError:
            return Entry(-1)  # like no file, so the copy or the delete is tried, and fails for this name alone

    @asynccontextmanager
    async def reading(self, path: str, listed: Entry, offset: int = 0) -> AsyncIterator[Read]:
        async with open_download(self.bucket, self.encryption, self.setup.transfer, path, listed, offset) as download:
            yield partial(self.bucket.service.request, download.read)

    @asynccontextmanager
    async def opened(self, path: str, listed: Entry) -> AsyncIterator[OpenFile]:
        async with open_download(self.bucket, self.encryption, self.setup.transfer, path, listed) as download:
            properties = to_properties(download.headers, download.tags, listed)
            yield OpenFile(partial(self.bucket.service.request, download.read), download.size, properties)

    async def load(self, version: str = "") -> State | None:
        try:
            content, found = await self.bucket.read(STATE, version, MAX_STATE)
        except FileNotFound:
            return None
        can_be_promoted = GATEWAY_ID.fullmatch((found.headers or {}).get("x-amz-id-2", ""))
        saved_ms = found.modified_ns // 10**6 + 999  # the header has whole seconds
        if self.encryption:
            place = self.encryption.place_of(self.bucket.prefix + STATE)
            content = await self.setup.runtime.threads.run(decrypt, content, self.encryption.key, place, self.title)
        return decode(content, self.title, f'"{found.etag}"' if can_be_promoted else "", saved_ms)

    async def save(self, state: State) -> State:
        """
        Save the state in the bucket.  Only a state in a dfs cluster has a version, because some other services refuse
        conditional writes.
        """
        headers = {"Content-Type": JSON} | ({"If-Match": state.version} if state.version else {})
        etag = await self.bucket.send("put_object", STATE, await self._encode(state), Headers=headers)
        return evolve(state, version=state.version and etag)

    async def _encode(self, state: State) -> bytes:
        if self.encryption is None:
            return state.encode()
        runtime = self.setup.runtime
        place = self.encryption.place_of(self.bucket.prefix + STATE)
        seed = runtime.entropy(SEED_LENGTH)
        data: bytes = await runtime.threads.run(encrypt_state, state, self.encryption.key, place, seed)
        return data

    async def fenced(self, state: State) -> BucketLocation:
        """The same location for one round.  S3 cannot make the change of one object depend on another, so a bucket has
        no fence.
        """
        return evolve(self, known=Known())

    async def own_stamp(self) -> int:
        return 0

    async def epoch(self) -> int:
        return -1

    async def run_id(self) -> int:
        return 0

    async def site(self) -> Site:
        service = self.bucket.service
        if service.is_directory:
            return Site("", "", self.title)
        url = urlsplit(self.bucket.service.url)
        host = url.netloc.rpartition("@")[2]  # without a password
        return Site(await service.host_id(self.bucket.name), f"{self.bucket.name}/", f"{self.title} at {host}")

    def route_from(self, client: BaseClient, prefix: str, repairs: bool = False) -> FlatRoute:
        use = self.setup
        budget = use.route_budget()
        return (ToEncryptedMirror if self.encryption else ToMirror)(
            client,
            use.transfer,
            use.runtime,
            prefix,
            self.bucket,
            limit=use.limit,
            budget=budget,
            layout=self._layout(),
            encryption=self.encryption,
        )

    def route_to(self, client: BaseClient, prefix: str) -> FlatRoute:
        use = self.setup
        budget = use.route_budget()
        return FromMirror(
            client,
            use.transfer,
            use.runtime,
            prefix,
            self.bucket,
            budget=budget,
            warn=use.observer.warn,
            encryption=self.encryption,
        )


type Location = FolderLocation | BucketLocation


@asynccontextmanager
async def open_location(setup: Setup, text: str, writes: bool = False) -> AsyncIterator[Location]:
    """Connect to the bucket or the folder that ``text`` names.  Raises CommandFailed, UsageError, Unavailable.

    :param writes: the caller runs the mirror.  A folder of this machine is then locked whenever it is read.
    """
    check_location(text)
    check_can_encrypt(text, setup.key is not None)
    async with _connected(setup, text, writes) as location:
        yield location.encrypted(setup.key) if setup.key and isinstance(location, BucketLocation) else location


@asynccontextmanager
async def _connected(setup: Setup, text: str, writes: bool = False) -> AsyncIterator[Location]:
    if text.startswith(S3):
        async with open_service(setup.transfer, setup.runtime, setup.observer.warn) as service:
            name, _, key = text.removeprefix(S3).partition("/")
            yield BucketLocation(setup, Bucket(service, name, under(key)), under(text))
    elif is_directory(text):
        async with directory_service(setup, text, writes) as directory:
            path = await directory.find_top()
            yield BucketLocation(setup, Bucket(directory, "", under(path)), under(text))
    else:
        async with setup.copy_cluster() as client:
            yield FolderLocation(setup, client, prefix_of(text), SCHEME + prefix_of(text))


def directory_service(setup: Setup, path: str, writes: bool = False) -> AbstractAsyncContextManager[DirectoryService]:
    return open_directory(
        setup.runtime, setup.drives, path.rstrip("/"), writes, setup.keep, setup.observer.warn, setup.runs_mirror
    )


def directory_of(location: Location) -> DirectoryService | None:
    """The service of a location that lies in a folder of this machine."""
    if isinstance(location, BucketLocation) and location.bucket.service.is_directory:
        return cast("DirectoryService", location.bucket.service)
    return None
