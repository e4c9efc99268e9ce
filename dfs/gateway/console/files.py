"""The console's calls on folders, uploads, downloads and shared links.

They do not go through S3's addresses, which cannot name a file outside of every bucket.  File ids are sent as text:
JavaScript's numbers have 53 bits.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from urllib.parse import quote

from dfs.client.admin.users import principal_of
from dfs.client.api import Client
from dfs.client.errors import FileNotFound, PermissionDenied
from dfs.client.names import is_bucket_name
from dfs.client.remote_file import RemoteFile
from dfs.client.s3_formats import s3_metadata as metadata
from dfs.gateway.console import past
from dfs.gateway.console.access import MAX_BUCKETS
from dfs.gateway.console.call import Call, Document, argument, endpoint, versions_in
from dfs.gateway.console.tokens import LIFETIMES, SCOPE, Token, day_of, end_of
from dfs.gateway.http import HttpError, Request, Response
from dfs.gateway.memory import stream
from dfs.gateway.s3 import conditions
from dfs.gateway.s3.auth.signature import UNSIGNED, Signature
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.s3.payload import Payload
from dfs.protocol.messages import FileInfo, Right
from dfs.runtime.concurrency import gather
from dfs.runtime.units import format_size

MEDIA = {
    "png": "image/png", "jpg": "image/jpeg", "jpeg": "image/jpeg", "gif": "image/gif", "webp": "image/webp",
    "avif": "image/avif", "mp4": "video/mp4", "webm": "video/webm", "mp3": "audio/mpeg", "ogg": "audio/ogg",
    "flac": "audio/flac", "wav": "audio/wav",
}  # fmt: skip
"""The only types that are sent as what they are: none of them can hold a script."""


def media_type(name: str) -> str:
    return MEDIA.get(name.rpartition(".")[2].lower(), "")


def entry_of(info: FileInfo) -> Document:
    """A file as a row of a list."""
    return {"name": info.name, "version": str(info.file_id), "size": info.size, "at": info.created_ms}


async def _bucket_sizes(fs: Client) -> dict[str, int]:
    """The bytes in each of the first MAX_BUCKETS buckets that this user may list as a whole."""
    sizes: dict[str, int] = {}
    with suppress(PermissionDenied):  # the names are listed all the same
        async for usage in fs.folders.usage():
            sizes[usage.folder] = usage.bytes
            if len(sizes) > MAX_BUCKETS:
                break
    return sizes


async def list_folder(call: Call) -> Document:
    """List a page of a folder.  With ``deep`` it has all names below the folder, including markers."""
    folder = call.text("folder")
    is_deep = bool(call.text("deep"))
    fs = past.reader(call, folder)
    page = await fs.folders.page(folder, delimiter="" if is_deep else "/", after=call.text("after"))
    entries: list[Document] = [{"name": name} for name in page.folders]
    if entries and not folder and not call.request.query.get("moment"):
        sizes = await _bucket_sizes(call.fs)
        entries = [each | {"size": sizes[each["name"]]} if each["name"] in sizes else each for each in entries]
    entries += map(entry_of, page.files)
    after = max((each["name"] for each in entries), default="") if page.token else ""
    return {"entries": [each for each in entries if is_deep or each["name"] != folder], "after": after}


# ---- bytes


async def check_upload(call: Call) -> None:
    """Refuse an upload before it begins if the cluster would refuse it after its last byte: for rights, a taken name or
    the quota.
    """
    name = call.text("name")
    needed = argument(call.arguments, "size", int)
    if not (await principal_of(call.fs.users)).may(Right.WRITE, name):
        raise HttpError(403, "You may not write here. Ask an admin for the right.")
    with suppress(FileNotFound):
        needed -= (await call.fs.stat(name)).size
        if not argument(call.arguments, "replace", bool):
            raise HttpError(409, "This name is taken.")
    if "/" in name and needed > 0:
        with suppress(PermissionDenied):  # who may not list it learns at the end
            async for usage in call.fs.folders.usage(name[: name.index("/") + 1]):
                if usage.quota is not None and usage.bytes + needed > usage.quota:
                    left = format_size(max(0, usage.quota - usage.bytes))
                    raise HttpError(
                        403, f"The bucket's quota leaves only {left}. Delete files, or ask an admin to raise it."
                    )


async def upload(call: Call) -> Document:
    """Upload a file, with the ETag and content type that it would get through S3."""
    request = call.request
    services = call.services
    if not request.has_length:
        raise HttpError(411, "An upload needs the header Content-Length.")
    payload = Payload(request, Signature("", "", "", "", UNSIGNED), b"", services.runtime.threads, None)
    properties = metadata.from_headers({"content-type": request.headers.get("content-type", "")})
    result = await call.fs.upload(
        await payload.source(services.config.chunk_size),
        call.text("name"),
        chunk_size=services.config.chunk_size,
        replication=services.config.replication,
        replace=bool(request.query.get("replace")),
        properties=lambda: payload.describe(properties),
    )
    return {"degraded": result.degraded}


async def download(call: Call) -> Response:
    name = call.text("name")
    return _send(call.request, await past.reader(call, name).open(name))


def attachment(name: str) -> str:
    """The Content-Disposition that makes a browser save the answer under the last part of this name."""
    return f"attachment; filename*=UTF-8''{quote(name.rpartition('/')[2])}"


def _send(request: Request, file: RemoteFile) -> Response:
    info = file.info
    etag = {"ETag": f'"{metadata.etag_of(info)}"'}
    try:
        if not conditions.is_wanted(request.headers, info):
            return Response(304, etag)
    except S3Error:  # Firefox resumes a download with If-Match
        raise HttpError(412, "This file was replaced. Download it again from the start.") from None
    wanted = conditions.wanted_range(request.headers, info)
    offset, length = wanted or (0, info.size)
    headers = {
        "Content-Type": media_type(info.name) or "application/octet-stream",
        "Content-Disposition": attachment(info.name),
        "Content-Security-Policy": "sandbox",
        "Accept-Ranges": "bytes",
        **etag,
    }
    if wanted:
        headers["Content-Range"] = f"bytes {offset}-{offset + length - 1}/{info.size}"
    return Response(206 if wanted else 200, headers, partial(stream, request.share, file, offset, length), length)


async def share(call: Call) -> Document:
    """Make a signed link to a file.  A link names one version, so it never gives away what is stored under that name
    later.
    """
    seconds = argument(call.arguments, "seconds", int)
    now = call.services.runtime.wall_time()
    if not 1 <= seconds <= LIFETIMES["link"]:
        raise HttpError(400, "A link must last between one second and seven days.")
    info = (await call.fs.open(call.text("name"))).info  # only who may read may share
    key = await (await call.services.client()).users.signing_key(call.access_key, day_of(now), *SCOPE)
    expires = int(min(now + seconds, end_of(call.access_key)))
    token = Token(call.access_key, day_of(now), expires, info.file_id).signed(key, "link")
    label = quote(info.name.rpartition("/")[2].strip("."))  # for people and wget
    return {"link": f"{endpoint(call.services, call.request)}/_share/{token}/{label}", "until": 1000 * token.expires}


async def shared(request: Request, fs: Client, file_id: int) -> Response:
    with suppress(FileNotFound):
        file = await fs.open((await fs.stat(file_id=file_id)).name)
        if file.info.file_id == file_id:
            return _send(request, file)
    raise HttpError(404, "This file was deleted or replaced. Ask for a new link.")


# ---- names


def _new_name(call: Call) -> str:
    name = call.text("name").strip().removesuffix("/")
    if {"", ".", ".."} & set(name.split("/")):
        raise HttpError(400, 'Choose another name: no part of it may be empty, "." or "..".')
    return call.text("parent") + name


async def _check_free(call: Call, folder: str) -> None:
    with suppress(PermissionDenied):  # `dfs mkdir` and `dfs mv` need no right to list, so neither does the console
        if await call.fs.folders.exists(folder):
            raise HttpError(409, "A folder with this name already exists.")


async def make_folder(call: Call) -> Document:
    name = _new_name(call)
    if not call.text("parent") and not is_bucket_name(name):
        raise HttpError(
            400, "S3 programs need a name of 3 to 63 lowercase letters, digits and dashes, as in photos-2026."
        )
    await _check_free(call, name)
    await call.fs.folders.make(name)
    return {"folder": f"{name}/"}


async def rename(call: Call) -> Document:
    source = call.text("source")
    target = _new_name(call)
    if source.endswith("/"):
        await _check_free(call, target)
        return {"left": (await call.fs.folders.rename(source, target)).left}
    await call.fs.rename(source, target)
    return {"left": 0}


async def delete(call: Call) -> None:
    """Delete files, but only in the versions that the user saw."""

    async def one(name: str, version: int) -> None:
        with suppress(FileNotFound):
            await call.fs.delete(name, if_version=version)

    await gather(call.services.runtime.reactor, [one(*each) for each in versions_in(call)])


async def remove_bucket(call: Call) -> None:
    """Remove a bucket after its files were deleted, as `dfs rm -r` does."""
    await call.fs.folders.remove_emptied(call.text("folder"))


async def restore_bucket(call: Call) -> None:
    """Restore the settings that a bucket has lost since a moment, after its files were restored."""
    folder = call.text("folder")
    moment = past.moment_of(call.text("moment"), folder)
    result = await call.fs.history.undo(folder, moment, partial=True, differences=(), settings=True)
    if result.failed:
        raise result.failed[0][1]
