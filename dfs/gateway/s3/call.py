"""The authenticated request as S3's handlers get it, and the gateway's cache of buckets."""

import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from urllib.parse import quote
from xml.etree.ElementTree import Element

from attrs import evolve

from dfs.client.admin.users import principal_of
from dfs.client.api import Client
from dfs.client.expiry import with_ids
from dfs.client.s3_formats.s3_metadata import DROPS_SLASHES, properties_of
from dfs.codec.record import record
from dfs.gateway.facts import facts_of
from dfs.gateway.http import Request
from dfs.gateway.s3 import checksums, documents
from dfs.gateway.s3.auth.actions import reaches
from dfs.gateway.s3.auth.authentication import Sender
from dfs.gateway.s3.errors import S3Error, number
from dfs.gateway.s3.payload import Payload
from dfs.gateway.services import Services
from dfs.protocol.errors import FileExists, PermissionDenied, PreconditionFailed
from dfs.protocol.messages import FileInfo, Layer
from dfs.protocol.messages.folders import ExpiryRule, FolderSettings
from dfs.protocol.messages.permits import ALL_ACTIONS
from dfs.protocol.messages.rights import Below
from dfs.protocol.messages.users import GUEST
from dfs.protocol.rights.evaluation import Principal, Rules
from dfs.protocol.rights.statements import binding_denials, public_actions
from dfs.protocol.values import Properties

MAX_PAGE = 1000
CACHE_SECONDS = 1.0  # seconds for which writes take a bucket that was seen to exist
MAX_SEEN = 1024
MAX_TRIES = 5  # of a change that others get in the way of


@record
class Bucket:
    """A bucket, which is a top folder of the cluster.  It has no marker if `dfs put` made it."""

    created_ms: int
    has_marker: bool
    settings: FolderSettings

    @property
    def properties(self) -> Properties:
        return self.settings.properties or Properties()


class Buckets:
    """Looks up buckets and caches them briefly.  It uses the gateway's own rights, because a user may write where they
    may not list.

    Each change is counted in the ledger, so that the other gateway processes forget what they have seen.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._changes = services.ledger.changes
        self._seen: dict[str, tuple[float, Bucket]] = {}
        self._rules: dict[str, tuple[float, list[ExpiryRule]]] = {}

    async def find(self, name: str, cached: bool = False) -> Bucket | None:
        now = self._services.runtime.reactor.seconds()
        if cached and name in self._seen and now < self._seen[name][0] + CACHE_SECONDS:
            return self._seen[name][1]
        changes = self._changes.elsewhere
        info = await (await self._services.client()).folders.info(f"{name}/")
        self._seen.pop(name, None)
        if not info.exists:
            return None
        bucket = Bucket(info.created_ms, info.has_marker, info.settings)
        if len(self._seen) >= MAX_SEEN:
            self._seen.clear()
        if changes == self._changes.elsewhere:  # or the answer may be older than one of them
            self._seen[name] = now, bucket
        return bucket

    async def get(self, name: str, cached: bool = False) -> Bucket:
        """Look up a bucket.  Raises S3Error if there is none."""
        if (bucket := await self.find(name, cached)) is None:
            raise S3Error("NoSuchBucket", f"there is no bucket {name}", BucketName=name)
        return bucket

    async def stored_key(self, name: str, key: str) -> str:
        """The key under which an object is stored: without extra slashes, if its bucket drops those.  Ask after the
        request's signature is checked, and before its rights are.
        """
        if key.startswith("/") and (bucket := await self.find(name, cached=True)):
            if bucket.properties.get(DROPS_SLASHES):
                return re.sub("/+", "/", key)[1:] or key
        return key

    async def has_public(self, name: str) -> bool:
        """Whether a bucket exists and has anything public.  Only a yes comes from the cache."""

        def is_public(bucket: Bucket | None) -> bool:
            return bucket is not None and bool(bucket.settings.public.rules(f"{name}/"))

        was_public = name in self._seen and is_public(self._seen[name][1])
        return is_public(await self.find(name, cached=was_public))

    async def rules(self, name: str) -> list[ExpiryRule]:
        """A bucket's expiry rules, cached for up to a second.  While one request asks again, others go on."""
        now = self._services.runtime.reactor.seconds()
        known = self._rules.get(name)
        if known and now < known[0] + CACHE_SECONDS:
            return known[1]
        if len(self._rules) >= MAX_SEEN:
            self._rules.clear()
        if known:
            self._rules[name] = now, known[1]
        changes = self._changes.elsewhere
        rules = with_ids(await (await self._services.client()).folders.expiry(f"{name}/"))
        if changes == self._changes.elsewhere:
            self._rules[name] = now, rules
        return rules

    def forget_rules(self, name: str) -> None:
        self._rules.pop(name, None)
        self._changes.add(1)

    async def mark(self, name: str, fs: Client, properties: Properties | None = None) -> None:
        """Create a bucket's folder marker, unless it has one."""
        with suppress(FileExists):
            await fs.folders.make(name, properties)
        self.forget(name)

    def forget(self, name: str) -> None:
        self._seen.pop(name, None)
        self._changes.add(1)

    def forget_all(self) -> None:
        self._seen.clear()
        self._rules.clear()


@record
class Call:
    """
    An authenticated S3 request.  ``fs`` acts as the user who signed: the cluster checks the rights, not the gateway.

    :ivar action: the policy action of the operation.
    :ivar is_view_only: a policy allows this operation on an object that the user may not get.
    """

    services: Services
    buckets: Buckets
    request: Request
    sender: Sender
    fs: Client
    bucket: str
    key: str
    version_id: int | None = None
    action: int = 0
    is_view_only: bool = False

    @property
    def reader(self) -> Client:
        """The client that reads the version which the request names, or else the present object."""
        return self.fs if self.version_id is None else self.fs.at_version(self.version_id)

    @property
    def folder(self) -> str:
        return f"{self.bucket}/"

    @property
    def name(self) -> str:
        """The name of the object's file, or of the bucket's marker."""
        return self.folder + self.key

    @property
    def location(self) -> str:
        """The object's URL.  It is only a path if the scheme that the client used is not known."""
        config = self.services.config
        host = self.headers.get("host", "")
        if config.external_url:
            return f"{config.external_url}/{quote(self.name)}"
        path = self.key if config.bucket_of(host) else self.name
        scheme = self.request.origin.scheme
        return f"{scheme}://{host}/{quote(path)}" if scheme else f"/{quote(path)}"

    @property
    def headers(self) -> dict[str, str]:
        return self.request.headers

    @property
    def query(self) -> dict[str, str]:
        return self.request.query

    def limit(self, parameter: str) -> int:
        """The size of a page that the request asks for in this parameter, at most MAX_PAGE."""
        return min(MAX_PAGE, number(self.query.get(parameter) or str(MAX_PAGE), parameter))

    def payload(self, algorithm: str = "", own_checksum: bool = True) -> Payload:
        """The request's body, to be read once.

        :param own_checksum: a checksum in the headers is that of the body.
        """
        claimed = checksums.claimed(self.headers) if own_checksum else None
        threads = self.services.runtime.threads
        return Payload(self.request, self.sender.signature, self.sender.signing_key, threads, claimed, algorithm)

    async def with_denials(self, user: Principal, signed: Request) -> Principal:
        """The user, with what the bucket's policy denies to every key in this request."""
        bucket = await self.buckets.find(self.bucket, cached=True)
        if bucket is None or not bucket.settings.public.policy.binds_keys:
            return user
        denials = Rules(Layer(self.folder, binding_denials(bucket.settings.public.policy, self.folder)), self.folder)
        return user.denied_by([denials], facts_of(signed), int(1000 * self.services.runtime.wall_time()))

    async def require(self, also: int = 0) -> None:
        """Refuse a sender who has the operation's action nowhere at or below its name, before a body is parsed for
        them.  The cluster still checks each change.  Raises PermissionDenied.

        :param also: other actions that are enough.
        """
        actions = self.action | also
        user = Principal(GUEST) if self.sender.is_guest else await principal_of(self.fs.users)
        if user.allows(actions, Below(self.name)):
            return
        if bucket := await self.buckets.find(self.bucket):
            if any(public_actions(rule.rights) & self.action for rule in bucket.settings.public.rules(self.folder)):
                return
        raise self.refusal(user, user.reason(self.action, self.name))

    def refusal(self, user: Principal, reason: str) -> PermissionDenied:
        """The error for an operation that the gateway itself refuses.  The audit log gets the reason."""
        signer = "" if self.sender.is_guest else user.name
        self.services.refusals.note(self.request, signer, self.sender.written, self.name, "PermissionDenied", reason)
        operation = self.request.exchange.operation
        return PermissionDenied(f"permission denied: {user.name} may not use {operation} on {self.name!r}")

    async def document(self, also: int = 0) -> Element:
        """Parse the XML body, if the sender passes :meth:`require`."""
        if self.request.length != 0:
            await self.require(also)
        return await self.admitted_document()

    async def admitted_document(self, own_checksum: bool = True) -> Element:
        """Parse the XML body of a sender whose rights the cluster has checked already."""
        too_long = S3Error("MaxMessageLengthExceeded", f"a document has at most {documents.MAX_DOCUMENT} bytes")
        return documents.parse(await self.payload(own_checksum=own_checksum).read(documents.MAX_DOCUMENT, too_long))

    async def visible(self, actions: int = ALL_ACTIONS) -> Callable[[str], bool]:
        """A function that says whether the user has any right in a folder, or by a policy one of these actions."""
        if self.sender.is_guest:  # it comes this far only where something in the bucket is public
            return lambda folder: folder == self.folder
        access = await self.fs.users.whoami()
        if access.user.admin or not access.protected:
            return lambda folder: True
        return partial(reaches, Principal.of(access), actions)

    async def own_bucket(self) -> Bucket:
        """Look up the request's bucket.  Raises S3Error if there is none, or the user has no right in it."""
        if not (await self.visible())(self.folder):
            raise S3Error("AccessDenied", f"this key has no right in {self.folder}")
        return await self.buckets.get(self.bucket)

    async def viewed_file(self) -> FileInfo:
        """Look up the object for an operation that shows only its tags, its lock or its ACL."""
        call = evolve(self, fs=await self.services.client()) if self.is_view_only else self
        return await call.reader.stat(self.name)

    async def change_properties(self, change: Callable[[Properties], Properties]) -> int:
        """
        Apply ``change`` to the properties of the object or bucket, retrying after a concurrent change.  Returns the
        version id.
        """
        for _ in range(MAX_TRIES):
            with suppress(PreconditionFailed):
                if not self.key:
                    former = (await self.own_bucket()).properties
                    await self.fs.folders.set_properties(self.folder, change(former), former)
                    self.buckets.forget(self.bucket)
                    return 0
                former = properties_of(info := await self.viewed_file())
                if self.version_id is None:
                    await self.fs.set_properties(self.name, change(former), if_version=info.file_id, former=former)
                else:
                    await self.fs.versions.set_tags(self.name, self.version_id, change(former), former)
                return info.version_id
        raise S3Error("OperationAborted", "others are changing it at the same time; try again")
