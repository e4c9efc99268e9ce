"""Folders on top of flat names: lists one level, matches patterns like ``reports/*.csv``, and changes whole folders.

The cluster keeps names, not folders: ``reports/`` is there while a name begins so.  An empty folder is kept by its
marker, an empty file that is named ``reports/``.
"""

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from fnmatch import translate
from functools import partial

from attrs import frozen
from twisted.internet.task import deferLater

from dfs.client.context import Context
from dfs.client.names import check_name
from dfs.client.s3_formats.cors import CorsRule, cors_of, with_cors
from dfs.client.s3_formats.s3_metadata import DROPS_SLASHES, MAX_BUCKET_TAGS, tags_of, with_tags
from dfs.protocol import messages as m
from dfs.protocol.errors import FileNotFound, FolderNotEmpty, Forbidden, PermissionDenied, PreconditionFailed
from dfs.protocol.messages import ExpiryRule, FileInfo, FilePage, FolderRename, ListFiles, Usage
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.policies import MAX_SCHEMES
from dfs.protocol.messages.public import check_protection_stays
from dfs.protocol.redundancy import Scheme, best_scheme, policy_for
from dfs.protocol.values import PIECE, Properties

PAGE_SIZE = 1000
MAX_ATTEMPTS = 5  # of a change that others get in the way of
POLL_INTERVAL = 0.1  # seconds between two questions how far a rename is

type Read = Callable[[ListFiles], Awaitable[FilePage]]


@frozen
class Folder:
    """A folder in a listing.  It stands for all names that begin with ``name``, which ends in ``/``."""

    name: str


def under(prefix: str) -> str:
    """A folder's name with a ``/`` at its end, which is the prefix of all names in it.  "" stays ""."""
    return prefix if not prefix or prefix.endswith("/") else f"{prefix}/"


def is_marker(info: FileInfo) -> bool:
    """Whether a file is a folder marker: empty, with a name that ends in ``/``."""
    return info.name.endswith("/") and not info.size


async def has_contents(listing: Callable[[str, int], AsyncIterator[FileInfo]], folder: str) -> bool:
    """Whether a folder holds more than its marker.  It may do so if this user may not list it, so that counts too."""
    try:
        return any([info.name != folder async for info in listing(folder, 2)])
    except PermissionDenied:
        return True


async def remove_emptied(context: Context, folder: str) -> None:
    """End the settings of a top folder whose files were all deleted; see :meth:`Folders.remove_emptied`."""
    if folder and folder == top_folder(folder):
        with suppress(FileNotFound, FolderNotEmpty, Forbidden):
            await context.mutate(partial(m.RemoveFolder, folder=folder, leaves_versions=True), m.Done, repeatable=False)


async def check_may_dissolve(context: Context, folder: str, target: str) -> None:
    """Raises Forbidden if a bucket would lose its Deny or its public access block, were its files moved to ``target``
    one by one.  The cluster checks this only for a rename of the whole folder.
    """
    if not folder or folder != top_folder(folder):
        return
    own = (await context.ask(m.GetFolder(folder), m.FolderInfo)).settings.public
    if own.block or own.policy.denials:
        of_target = (await context.ask(m.GetFolder(top_folder(target)), m.FolderInfo)).settings.public
        check_protection_stays(folder, own, of_target)


async def one_level(read: Read, prefix: str) -> AsyncIterator[FileInfo | Folder]:
    """List the files and subfolders directly below ``prefix``, in byte order.

    Those are the names that begin with it and have no further ``/``, except at their end.  The folder's own marker is
    left out.
    """
    token = b""
    while True:
        page = await read(ListFiles(prefix, token, PAGE_SIZE, "/", properties=True))
        level: list[FileInfo | Folder] = [info for info in page.files if not is_marker(info)]
        level += map(Folder, page.folders)
        for found in sorted(level, key=lambda each: each.name.encode()):
            yield found
        if not page.token:
            return
        token = page.token


def is_pattern(name: str) -> bool:
    """Whether a name contains a wildcard."""
    return any(letter in name for letter in "*?[")


def fixed_part(pattern: str) -> str:
    """The folder in which all matches of a pattern lie: its parts before the first one with a ``*``, ``?`` or ``[``."""
    plain = re.split(r"[*?\[]", pattern, maxsplit=1)[0]
    return plain[: plain.rfind("/") + 1]


async def matching(read: Read, pattern: str, folder: str = "") -> AsyncIterator[FileInfo | Folder]:
    """Files and folders below ``folder`` whose names match, as a shell matches paths: ``*`` and ``?`` stand for no
    ``/``.  With a ``/`` at its end the pattern matches folders only."""
    plain = fixed_part(pattern)
    folder += plain
    part, slash, rest = pattern[len(plain) :].partition("/")
    matches = re.compile(translate(part)).match
    async for found in one_level(read, folder + re.split(r"[*?\[]", part, maxsplit=1)[0]):
        if not matches(found.name[len(folder) :].removesuffix("/")):
            continue
        if not rest:
            if isinstance(found, Folder) or not slash:
                yield found
        elif isinstance(found, Folder):
            async for below in matching(read, rest, found.name):
                yield below


async def usage_of(context: Context, prefix: str = "") -> AsyncIterator[Usage]:
    token = b""
    while True:
        page = await context.ask(m.ListUsage(prefix, token), m.UsagePage)
        for usage in page.folders:
            yield usage
        if not (token := page.token):
            return


class Folders:
    """Make, remove and rename folders, and change their settings.  The ``/`` at the end of a folder name is
    optional."""

    def __init__(self, context: Context, upload: Callable[..., Awaitable[object]]) -> None:
        self._context = context
        self._upload = upload

    async def page(self, prefix: str, *, delimiter: str = "/", after: str = "", limit: int = PAGE_SIZE) -> FilePage:
        """List one page: at most ``limit`` files and folders whose names are greater than ``after``.  Folder markers
        are among the files.  Only the last page is shorter.  A server with slow tables ends its pages early, and those
        are joined.
        """
        token = after.encode()
        if delimiter and after.startswith(prefix) and (cut := after.find(delimiter, len(prefix))) >= 0:
            token = after[: cut + len(delimiter)].encode() + b"\xff"  # behind all names of that folder
        page = FilePage((), token)
        while True:
            left = limit - len(page.files) - len(page.folders)
            part = await self._context.read(ListFiles(prefix, page.token, left, delimiter, properties=True), FilePage)
            changed_ms = page.changed_ms or part.changed_ms
            page = FilePage(page.files + part.files, part.token, page.folders + part.folders, changed_ms)
            if not part.token or len(part.files) + len(part.folders) >= left:
                return page

    async def exists(self, folder: str) -> bool:
        """Whether the folder has a marker or contains any file."""
        return bool((await self.page(under(folder), delimiter="", limit=1)).files)

    async def info(self, folder: str) -> m.FolderInfo:
        """Whether a top folder exists, and its settings."""
        return await self._context.ask(m.GetFolder(under(folder)), m.FolderInfo)

    async def set_properties(self, folder: str, properties: Properties, former: Properties) -> None:
        """Replace the properties of a top folder, which hold a bucket's CORS rules and tags.

        Raises FileNotFound, and PreconditionFailed where it has others than ``former``."""
        await self._change(m.SetFolderProperties, under(folder), properties, former)

    async def cors(self, folder: str) -> tuple[CorsRule, ...]:
        """The rules that say which web pages may use a bucket.  Raises FileNotFound."""
        return cors_of(await self._properties(folder))

    async def set_cors(self, folder: str, rules: Sequence[CorsRule]) -> None:
        """Replace the CORS rules of a bucket.  ``OPEN_CORS`` allows every page, and ``()`` none."""
        await self._change_properties(folder, lambda former: with_cors(former, rules))

    async def tags(self, folder: str) -> dict[str, str]:
        """The S3 tags of a bucket.  Raises FileNotFound."""
        return dict(tags_of(await self._properties(folder)))

    async def set_tags(self, folder: str, tags: Mapping[str, str]) -> None:
        """Replace the S3 tags of a bucket."""
        await self._change_properties(folder, lambda former: with_tags(former, list(tags.items()), MAX_BUCKET_TAGS))

    async def drop_slashes(self, folder: str, on: bool = True) -> None:
        """Let S3 clients of a bucket reach ``a/b`` as ``/a//b`` too, as MinIO does."""
        await self._change_properties(folder, lambda former: former.changed({DROPS_SLASHES: "1" if on else None}))

    async def _properties(self, folder: str) -> Properties:
        name = under(folder)
        if not name.strip("/") or name != top_folder(name) or not (info := await self.info(name)).exists:
            raise FileNotFound(f"there is no bucket {folder!r}", "a bucket is a top folder; `dfs ls` lists them")
        return info.settings.properties or Properties()

    async def _change_properties(self, folder: str, change: Callable[[Properties], Properties]) -> None:
        for _ in range(MAX_ATTEMPTS):
            former = await self._properties(folder)
            with suppress(PreconditionFailed):
                return await self.set_properties(folder, change(former), former)
        raise PreconditionFailed(f"others are changing the settings of {folder!r} at the same time", "try again")

    async def make(self, folder: str, properties: Properties | None = None) -> None:
        """Create an empty folder, by storing its marker.  Raises FileExists."""
        await self._upload(b"", under(folder), properties=properties)

    async def remove(self, folder: str) -> None:
        """Remove an empty folder, and end its settings.  Raises FolderNotEmpty, FileNotFound."""
        check_name(folder)
        await self._change(m.RemoveFolder, under(folder))

    async def remove_emptied(self, folder: str) -> None:
        """Finish the deletion of a top folder whose files are gone: it loses its settings, even if it had no marker or
        leaves older versions.  Nothing happens to other folders, to one that has files, or without the right.
        """
        await remove_emptied(self._context, under(folder))

    async def rename(
        self,
        folder: str,
        target: str,
        replace: bool = False,
        progress: Callable[[FolderRename], None] | None = None,
        *,
        exclusive: bool = False,
    ) -> FolderRename:
        """
        Rename a folder by moving its files, 256 in each step.  Once this has begun the cluster finishes it, even
        without this client.

        If the target is missing or empty, all files move or none, and readers of the two folders wait meanwhile.
        Otherwise a file is ``left`` if its new name is taken (unless ``replace``) or too long, or a quota forbids it.
        A top folder takes its settings along, if the target is a top folder that holds nothing.
        With ``exclusive`` the target must be missing or empty, so only one of several renames to it succeeds.
        Public access to the folder ends, and the rights of users keep the old name (:meth:`right_holders`).
        Raises FileNotFound, FolderNotEmpty, QuotaExceeded, BadRequest for a name that would be too long, and Forbidden
        for a bucket that would lose its Deny or its public access block.
        """
        check_name(folder)
        check_name(target)
        context = self._context
        old = under(folder)
        new = under(target)
        state = await context.mutate(
            lambda operation: m.RenameFolder(operation, old, new, replace, exclusive), FolderRename, repeatable=False
        )
        while state.number:
            if progress is not None:
                progress(state)
            await deferLater(context.runtime.reactor, POLL_INTERVAL)
            state = await context.ask(m.GetFolderRename(old, state.number), FolderRename)
        return state

    async def right_holders(self, folder: str) -> m.RightHolders:
        """The users, policies and keys whose rights name a folder or something in it.  It needs the right to delete
        the whole folder, and only an admin gets the names.
        """
        check_name(folder)
        return await self._context.ask(m.GetRightHolders(under(folder)), m.RightHolders)

    async def usage(self, prefix: str = "") -> AsyncIterator[Usage]:
        """List the usage of each top folder that begins with ``prefix``.  The folder "" holds the names without a
        ``/``."""
        async for usage in usage_of(self._context, prefix):
            yield usage

    async def set_quota(self, folder: str, quota: int | None) -> None:
        """Limit the bytes of a top folder, or with None lift the limit.  Writes beyond it raise QuotaExceeded."""
        await self._change(m.SetQuota, under(folder), quota)

    async def redundancy(self, folder: str) -> m.FolderPolicy:
        """The policy that applies to a top folder, and where it is set.  The folder "" holds the default."""
        return await self._context.ask(m.GetPolicy(under(folder)), m.FolderPolicy)

    async def set_redundancy(self, folder: str, scheme: Scheme | str | None, *, automatic: bool = False) -> None:
        """Set how the files of a top folder are stored, also those that are there.  The folder "" sets the default.

        :param scheme: such as ``"4+2"`` for an erasure code, ``"3"`` for copies, or ``"auto"``.  None unsets it.
        :param automatic: for ``dfs serve``, which may then choose again when the cluster grows.
        :raises BadRequest: the scheme is not possible, or the cluster has too few disks or too little space for it.
        """
        policy = None
        if scheme is not None:
            machines = (await self.coding()).machines
            if isinstance(scheme, str):
                scheme = best_scheme(machines) if scheme == "auto" else Scheme.parse(scheme)
            scheme.check()
            policy = policy_for(scheme, machines, automatic)
        await self._change(m.SetPolicy, under(folder), policy)
        self._context.policies.forget()

    async def coding(self, folder: str = "", scheme: Scheme | None = None) -> m.Coding:
        """The redundancy policies of all folders, the disks of each machine, and how many bytes wait to be converted.

        :param scheme: also estimate whether the files of ``folder`` would fit in it.
        """
        return await self._context.ask(m.GetCoding(under(folder), scheme), m.Coding)

    async def schemes(self, files: Sequence[m.FileInfo]) -> list[Scheme]:
        """The redundancy scheme in which each file is stored now.  During a conversion it is that of the first
        chunk."""
        found = {info.file_id: Scheme.copies(info.replication) for info in files}
        asked = [info.file_id for info in files if info.size > PIECE or (info.size and not info.count)]
        for first in range(0, len(asked), MAX_SCHEMES):
            some = tuple(asked[first : first + MAX_SCHEMES])
            answer = await self._context.ask(m.GetSchemes(some), m.Schemes)
            found |= {file_id: scheme for file_id, scheme in zip(some, answer.schemes, strict=True) if scheme}
        return [found[info.file_id] for info in files]

    async def expiry(self, folder: str) -> tuple[ExpiryRule, ...]:
        """The rules by which files of a top folder are deleted when they are old."""
        return (await self._context.ask(m.GetExpiry(under(folder)), m.Expiry)).rules

    async def set_expiry(
        self, folder: str, rules: Sequence[ExpiryRule], former: Sequence[ExpiryRule] | None = None
    ) -> None:
        """Replace all rules of a top folder.  Raises PreconditionFailed where it has others than ``former``."""
        condition = None if former is None else m.Expiry(tuple(former))
        await self._change(m.SetExpiry, under(folder), m.Expiry(tuple(rules)), condition)

    async def _change(self, request: Callable[..., object], *fields: object) -> None:
        await self._context.mutate(lambda operation: request(operation, *fields), m.Done, repeatable=False)
