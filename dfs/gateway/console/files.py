"""The console's calls on folders, uploads and downloads.

They do not go through S3's addresses, which cannot name a file outside of every bucket.  File ids are sent as text:
JavaScript's numbers have 53 bits.
"""

import re
from contextlib import suppress
from functools import partial
from urllib.parse import quote

from attrs import evolve

from dfs.client.admin.users import principal_of
from dfs.client.api import Client
from dfs.client.errors import FileExists, FileNotFound, PermissionDenied, PreconditionFailed
from dfs.client.names import is_bucket_name
from dfs.client.remote_file import RemoteFile
from dfs.client.s3_formats import s3_metadata as metadata
from dfs.gateway.console import home, new_names, past
from dfs.gateway.console.access import MAX_BUCKETS
from dfs.gateway.console.call import Call, Document, argument, each_entry, version_of, versions_in
from dfs.gateway.http import HttpError, Request, Response
from dfs.gateway.memory import stream
from dfs.gateway.s3 import conditions
from dfs.gateway.s3.auth.signature import UNSIGNED, Signature
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.s3.payload import Payload
from dfs.protocol.errors import FolderNotEmpty
from dfs.protocol.messages import FileInfo, Right
from dfs.protocol.messages.folders import top_folder
from dfs.runtime.units import format_size

MEDIA = {
    "png": "image/png", "jpg": "image/jpeg", "jpeg": "image/jpeg", "gif": "image/gif", "webp": "image/webp",
    "avif": "image/avif", "mp4": "video/mp4", "webm": "video/webm", "mp3": "audio/mpeg", "ogg": "audio/ogg",
    "flac": "audio/flac", "wav": "audio/wav", "m4a": "audio/mp4", "opus": "audio/ogg", "m4v": "video/mp4",
    "mov": "video/mp4",  # Chromium plays it under this type, and saves video/quicktime
}  # fmt: skip
"""The only types that are sent as what they are: none of them can hold a script."""
FOLDER_EXISTS = "A folder with this name already exists."
GONE = "It was deleted or moved meanwhile."
NO_BUCKET_NAME = "S3 programs need a bucket name of 3 to 63 lowercase letters, digits and dashes, as in photos-2026."
REPLACED = "It was replaced by another file meanwhile."


def media_type(name: str) -> str:
    return MEDIA.get(name.rpartition(".")[2].lower(), "")


def entry_of(info: FileInfo) -> Document:
    """A file as a row of a list."""
    entry: Document = {"name": info.name, "version": str(info.file_id), "size": info.size, "at": info.created_ms}
    if media := media_type(info.name):
        entry["media"] = media.partition("/")[0]
    return entry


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
    if not (is_deep or page.token or call.text("after") or call.optional("moment")):
        own = home.folders_in(await principal_of(call.fs.users), folder)
        entries += [{"name": name} for name in own if name not in page.folders]
    if entries and not folder and not call.request.query.get("moment"):
        sizes = await _bucket_sizes(call.fs)
        entries = [each | {"size": sizes[each["name"]]} if each["name"] in sizes else each for each in entries]
    entries += map(entry_of, page.files)
    after = max((each["name"] for each in entries), default="") if page.token else ""
    return {"entries": [each for each in entries if is_deep or each["name"] != folder], "after": after}


# ---- bytes


async def _check_bucket(call: Call, name: str) -> None:
    """Refuse a name that would create a top folder which S3 cannot list.  One that exists may get further files."""
    bucket = top_folder(name)
    if not bucket or is_bucket_name(bucket[:-1]):
        return
    with suppress(PermissionDenied):  # an admin has chosen this folder for a user who may only write
        if not await call.fs.folders.exists(bucket):
            raise HttpError(400, f"{NO_BUCKET_NAME} Open a bucket, and upload the folder there.")


async def _is_file(call: Call, name: str) -> bool:
    try:
        await call.fs.stat(name)
    except FileNotFound:
        return False
    return True


async def _check_namesakes(call: Call, name: str) -> None:
    """Refuse an upload that would give a file and a folder the same name, which no disk of a computer can hold.  A pair
    that S3 programs have made may still be changed.
    """
    with suppress(PermissionDenied):  # an upload needs no right to list or to read
        if not name.endswith("/") and await call.fs.folders.exists(name) and not await _is_file(call, name):
            raise HttpError(400, "A folder has this name. Rename the folder or the file, then try again.")

        folder = name.rpartition("/")[0]
        while folder and not await call.fs.folders.exists(folder):
            if await _is_file(call, folder):
                raise HttpError(400, f"There is a file {folder}. Rename it or your folder, then try again.")
            folder = folder.rpartition("/")[0]


async def check_upload(call: Call) -> None:
    """Refuse an upload before it begins if the cluster would refuse it after its last byte: for rights, a taken name or
    the quota.
    """
    name = call.text("name")
    needed = argument(call.arguments, "size", int)
    user = await principal_of(call.fs.users)
    if not user.may(Right.WRITE, name):
        raise HttpError(403, "You may not write here. Ask an admin for the right.")
    await _check_bucket(call, name)
    await _check_namesakes(call, name)
    with suppress(FileNotFound):
        needed -= (await call.fs.stat(name)).size
        if not argument(call.arguments, "replace", bool):
            raise HttpError(409, "This name is taken.")
    quota = await home.quota_of(call, user, home.folder_of(name)) if needed > 0 else None
    if quota and quota.used + needed > quota.limit:
        left = format_size(max(0, quota.limit - quota.used))
        raise HttpError(403, f"The bucket's quota leaves only {left}. Delete files, or ask an admin to raise it.")


async def upload(call: Call) -> Document:
    """Upload a file, with the ETag and content type that it would get through S3."""
    request = call.request
    services = call.services
    if not request.has_length:
        raise HttpError(411, "An upload needs the header Content-Length.")
    await _check_bucket(call, call.text("name"))
    await _check_namesakes(call, call.text("name"))
    payload = Payload(request, Signature("", "", "", "", UNSIGNED), b"", services.runtime.threads, None)
    properties = metadata.from_headers({"content-type": request.headers.get("content-type", "")})
    modified_ms = call.optional("modified") or "0"
    if not re.fullmatch("[0-9]{1,13}", modified_ms) or int(modified_ms) * 10**6 >= 1 << 63:
        raise HttpError(400, "The date of a file must lie between the years 1970 and 2262.")
    properties = evolve(properties, modified_ns=int(modified_ms) * 10**6)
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
    return send(call.request, await past.reader(call, name).open(name))


async def check_download(call: Call) -> None:
    """Refuse a download before it begins.  A browser does not show why a download has failed."""
    name = call.text("name")
    try:
        await past.reader(call, name).open(name)
    except FileNotFound:
        raise HttpError(404, GONE) from None


def attachment(name: str) -> str:
    """The Content-Disposition that makes a browser save the answer under the last part of this name."""
    return f"attachment; filename*=UTF-8''{quote(name.rpartition('/')[2])}"


def send(request: Request, file: RemoteFile) -> Response:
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


# ---- names


def _new_name(call: Call, is_folder: bool) -> str:
    """The full name for what the user has typed.  It may have several parts.  An undo sends ``is_exact``, because a
    former name may end in a space.
    """
    parent = call.text("parent")
    name = call.text("name")
    name = (name if call.is_set("is_exact") else name.strip()).removesuffix("/")
    if {"", ".", ".."} & set(name.split("/")):
        raise HttpError(400, 'Choose another name: no part of it may be empty, "." or "..".')
    if is_folder and not parent and not is_bucket_name(name):
        raise HttpError(400, NO_BUCKET_NAME)
    return parent + name


async def _check_free(call: Call, folder: str) -> None:
    with suppress(PermissionDenied):  # `dfs mkdir` and `dfs mv` need no right to list, so neither does the console
        if await call.fs.folders.exists(folder):
            raise HttpError(409, FOLDER_EXISTS)


async def make_folder(call: Call) -> Document:
    name = _new_name(call, is_folder=True)
    await _check_free(call, name)
    await call.fs.folders.make(name)
    return {"folder": f"{name}/"}


async def _gone(call: Call, name: str, version: int) -> HttpError:
    """The refusal for a file that has lost the name under which the page shows it."""
    with suppress(FileNotFound, PermissionDenied):
        if version and (now := (await call.fs.stat(file_id=version)).name) != name:
            return HttpError(404, f"It was moved to {now} meanwhile.")
    return HttpError(404, GONE)


async def _move(call: Call, source: str, version: int, target: str) -> int:
    """Give a file or a folder a name that is free.  Returns how many files of a folder have kept their old name.

    :param version: of the file that the user saw, or 0 for any.
    """
    await _check_free(call, target)
    try:
        if source.endswith("/"):
            return (await call.fs.folders.rename(source, target, exclusive=True)).left
        if version and (await call.fs.stat(source)).file_id != version:
            raise HttpError(412, REPLACED)
        await call.fs.rename(source, target)
    except FileNotFound:
        raise await _gone(call, source, version) from None
    except FolderNotEmpty:
        raise HttpError(409, FOLDER_EXISTS) from None
    except FileExists:
        raise HttpError(409, "A file with this name already exists.") from None
    return 0


async def rename(call: Call) -> Document:
    """Give a file or a folder another name within its folder.  The answer has its new full ``name``."""
    source = call.text("source")
    is_folder = source.endswith("/")
    typed = call.text("name").strip()
    if "/" in (typed.removesuffix("/") if is_folder else typed):
        raise HttpError(400, 'A name cannot contain "/". To put this into another folder, use Move.')
    target = _new_name(call, is_folder) + ("/" if is_folder else "")
    version = version_of(call.optional("version") or "0")
    if question := await new_names.question(call, {source: target}, call.text("parent")):
        return {"ask": question}
    return {"name": target, "left": await _move(call, source, version, target)}


async def restore_as(call: Call) -> Document | None:
    """Restore a deleted or replaced file under another name within its folder."""
    if "/" in call.text("name"):
        raise HttpError(400, 'A name cannot contain "/". Restore the file in its own folder, and then use Move.')
    target = _new_name(call, is_folder=False)
    version = version_of(call.text("version"))
    if question := await new_names.question(call, {call.text("source"): target}, call.text("parent")):
        return {"ask": question}

    await _check_free(call, target)
    try:
        await call.fs.restore(version, target)
    except FileExists:
        raise HttpError(409, "A file with this name already exists.") from None
    return None


def _moved_name(name: str, folder: str) -> str:
    return folder + name[name.removesuffix("/").rfind("/") + 1 :]


async def move(call: Call) -> Document:
    """Move files and folders into the folder ``to``.  Nothing there is replaced.  A folder has the version 0."""
    entries = versions_in(call)
    folder = call.text("to")
    if not folder.endswith("/"):
        raise HttpError(400, "Choose a bucket, or a folder in one.")
    targets = {name: _moved_name(name, folder) for name, _ in entries}
    if question := await new_names.question(call, targets, folder):
        return {"ask": question}

    async def one(name: str, version: int) -> None:
        target = targets[name]
        if target == name:
            raise HttpError(400, "It is in this folder already.")
        if name == top_folder(name):
            raise HttpError(400, "A bucket cannot be moved. Open it, and move what is in it.")
        if name.endswith("/") and folder.startswith(name):
            raise HttpError(400, "A folder cannot be moved into itself.")
        if left := await _move(call, name, version, target):
            reason = "their new names are taken, too long or over a quota"
            raise HttpError(409, f"Its files are in {target} now, except for {left:,}: {reason}.")

    return await each_entry(call, entries, one)


async def delete(call: Call) -> Document:
    """Delete files, but only in the versions that the user saw."""

    async def one(name: str, version: int) -> None:
        try:
            await call.fs.delete(name, if_version=version)
        except FileNotFound:
            raise await _gone(call, name, version) from None
        except PreconditionFailed:
            raise HttpError(412, REPLACED) from None

    return await each_entry(call, versions_in(call), one)


async def end_delete(call: Call) -> Document:
    """Say whether a folder ``remains`` after its files were deleted.  An empty bucket is removed, as by `dfs rm -r`."""
    folder = call.text("folder")
    await call.fs.folders.remove_emptied(folder)
    return {"remains": await call.fs.folders.exists(folder)}


async def restore_bucket(call: Call) -> None:
    """Restore the settings that a bucket has lost since a moment, once its first files are back."""
    folder = call.text("folder")
    moment = past.moment_of(call.text("moment"), folder)
    result = await call.fs.history.undo(folder, moment, partial=True, differences=(), settings=True)
    if result.failed:
        raise result.failed[0][1]
