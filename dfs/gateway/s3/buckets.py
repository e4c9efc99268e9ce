"""The S3 handlers that list, make and remove buckets, and those of the settings that are the same for all."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress

from dfs.client.admin.users import require_actions
from dfs.client.api import Client
from dfs.client.names import BUCKET_NAMES, is_bucket_name
from dfs.client.s3_formats.s3_metadata import LOCATION, MAX_BUCKET_TAGS, OWNERSHIP, with_tags
from dfs.gateway.http import Response
from dfs.gateway.s3 import locks
from dfs.gateway.s3.auth.signature import REGION
from dfs.gateway.s3.call import MAX_PAGE, Call
from dfs.gateway.s3.documents import OWNER, answer, timestamp
from dfs.gateway.s3.errors import S3Error, number
from dfs.gateway.s3.public import canned_acl, ownership_of_new_bucket
from dfs.protocol.errors import Forbidden, UploadGone
from dfs.protocol.messages import Action
from dfs.protocol.messages.history import VersionPage
from dfs.protocol.messages.permits import ALL_ACTIONS
from dfs.protocol.values import Properties

MAX_BUCKETS = 10_000  # of one page


async def _top_folders(client: Client, prefix: str, after: str, wanted: int) -> AsyncIterator[tuple[str, int]]:
    """Yield the top folders with the times of their creation, including those that hold only noncurrent versions.

    :param wanted: the size of the first page.  Later pages grow, because the user may see few of the folders.
    """
    if "/" in prefix:  # no bucket has such a name
        return
    page = VersionPage((), (), True, after, None)
    while page.more:
        wanted = min(wanted, MAX_PAGE)
        page = await client.versions.page(prefix, delimiter="/", after=page.after, after_id=page.after_id, limit=wanted)
        wanted *= 2
        for pair in zip(page.folders, page.created_ms, strict=True):
            yield pair


async def list_buckets(call: Call) -> Response:
    """List the buckets in which the user has any right."""
    limit = number(call.query.get("max-buckets", str(MAX_BUCKETS)), "max-buckets", 1, MAX_BUCKETS)
    prefix = call.query.get("prefix")
    after = call.query.get("continuation-token", "")
    visible = await call.visible(Action.SEE_BUCKET | Action.LIST)
    token = None
    found: list[dict[str, str]] = []
    async for folder, created_ms in _top_folders(await call.services.client(), prefix or "", after, limit + 1):
        name = folder.removesuffix("/")
        if folder > after and is_bucket_name(name) and visible(folder):
            if len(found) == limit:
                token = f"{found[-1]['Name']}/"
                break
            found.append({"Name": name, "CreationDate": timestamp(created_ms)})
    result = {"Owner": OWNER, "Buckets": {"Bucket": found}, "ContinuationToken": token, "Prefix": prefix}
    return answer("ListAllMyBucketsResult", result)


async def create_bucket(call: Call) -> Response:
    """Create a bucket.  It succeeds for a bucket that the user has already: rclone and Arrow ask before each write."""
    document = await call.document(also=ALL_ACTIONS)
    if unknown := {each.tag for each in document} - {"LocationConstraint", "Tags"}:
        raise S3Error("NotImplemented", f"dfs does not support the element {min(unknown)}; it has no directory buckets")
    location = document.findtext("LocationConstraint")
    tags = [(tag.findtext("Key", ""), tag.findtext("Value", "")) for tag in document.iter("Tag")]
    acl = canned_acl(call)
    ownership = ownership_of_new_bucket(call, acl)
    settings = Properties().changed({LOCATION: location or None, OWNERSHIP: ownership})
    properties = with_tags(settings, tags, MAX_BUCKET_TAGS)
    is_locking = locks.is_wanted_for_bucket(call)
    if (bucket := await call.buckets.find(call.bucket)) is None:
        if not is_bucket_name(call.bucket):
            raise S3Error("InvalidBucketName", BUCKET_NAMES)
        if acl or ownership:
            await require_actions(call.fs.users, Action.PUT_PUBLIC, call.folder)
        if is_locking:
            await require_actions(call.fs.users, Action.PUT_VERSIONING | Action.PUT_LOCKING, call.folder)
        await call.buckets.mark(call.bucket, call.fs, properties)
        if acl:
            await call.fs.users.set_public_policy(call.folder, None, acl)
        if is_locking:
            await call.fs.versions.enable(call.folder)
            await call.fs.versions.set_locking(call.folder)
            call.buckets.forget(call.bucket)
    elif not (await call.visible())(call.folder):
        raise S3Error("BucketAlreadyExists", f"the bucket exists, and this key has no right in {call.folder}")
    elif tags or acl not in (None, bucket.settings.public.acl):
        raise S3Error("BucketAlreadyOwnedByYou", "the bucket exists; change it with PutBucketTagging or PutBucketAcl")
    elif ownership not in (None, bucket.properties.get(OWNERSHIP)):
        raise S3Error("BucketAlreadyOwnedByYou", "the bucket exists; change it with PutBucketOwnershipControls")
    elif is_locking and bucket.settings.locking is None:
        raise S3Error("BucketAlreadyOwnedByYou", "the bucket exists; enable versioning and then object lock for it")
    return Response()


async def head_bucket(call: Call) -> Response:
    await call.own_bucket()
    return Response(headers={"x-amz-bucket-region": call.sender.signature.region or REGION})


async def delete_bucket(call: Call) -> Response:
    """Remove an empty bucket, and abort its multipart uploads.  The cluster ends its settings."""
    await call.fs.folders.remove(call.folder)
    call.buckets.forget(call.bucket)
    call.buckets.forget_rules(call.bucket)
    with suppress(Forbidden, UploadGone):  # then they expire
        async for upload in call.fs.multipart.list(call.folder):
            await call.fs.multipart.abort(upload)
    return Response(204)


async def get_location(call: Call) -> Response:
    return answer("LocationConstraint", (await call.own_bucket()).properties.get(LOCATION))


def fixed(root: str, **elements: str) -> Callable[[Call], Awaitable[Response]]:
    """Make the handler that gets a setting which is the same for all buckets."""

    async def get(call: Call) -> Response:
        await call.own_bucket()
        return answer(root, elements)

    return get


def absent(code: str, what: str) -> Callable[[Call], Awaitable[Response]]:
    """Make the handler that gets a setting which no bucket has.  It always answers with the error ``code``."""

    async def get(call: Call) -> Response:
        await call.own_bucket()
        raise S3Error(code, f"the bucket has no {what} configuration, and dfs supports none", BucketName=call.bucket)

    return get
