"""Files made of parts: multipart uploads, copies and compositions (doc/adr/extents.md).

::

    upload = await fs.multipart.begin("video.mp4")
    second = await fs.multipart.upload_part(upload, 2, "end.bin")
    first = await fs.multipart.copy_part(upload, 1, Source("intro.mp4", length=1000))
    await fs.multipart.complete(upload, [first, second])

Any client may send parts.  An upload that gets none for ``DFS_UPLOAD_TTL`` is aborted.
"""

import hashlib
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress

from attrs import evolve

from dfs.client.download.chunk_map import find_file
from dfs.client.names import check_name
from dfs.client.parts.recipes import RecipeQueue
from dfs.client.progress import Observer
from dfs.client.small.requests import SharedRequests
from dfs.client.upload.begin import GivenProperties, UploadOptions, with_reserved_part
from dfs.client.upload_route import Uploadable, upload_any
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, DFSError, PreconditionFailed, TooManyParts, UploadGone
from dfs.protocol.limits import MAX_PAGE
from dfs.protocol.messages import FileInfo, MultipartUpload, Part, Source
from dfs.protocol.messages.multipart import MAX_PARTS, PARTS_AT_ONCE
from dfs.protocol.redundancy import follows_policy
from dfs.protocol.values import (
    ANYTHING,
    NOTHING,
    Draft,
    FileSpec,
    Lock,
    PartKey,
    Properties,
    When,
    for_other_bytes,
    with_checksums,
)

NAMED_BYTES = 32 << 10
"""Of the sources' names in one request; servers take requests of 64 KiB from clients."""


def condition(replace: bool, if_version: int | None) -> int:
    """Encode ``replace`` and ``if_version`` as the file that a new one may replace; see
    :data:`dfs.protocol.values.Replaces`.
    """
    if if_version is not None:
        return if_version
    return ANYTHING if replace else NOTHING


class Multipart:
    """
    ``fs.multipart``: upload a file in parts.  Calls raise UploadGone for an upload that was aborted, has expired or is
    completed.
    """

    def __init__(self, requests: SharedRequests, recipes: RecipeQueue) -> None:
        self._requests = requests
        self._context = requests.context
        self._recipes = recipes

    async def begin(
        self,
        name: str,
        properties: Properties | None = None,
        replication: int | None = None,
        *,
        lock: Lock | None = None,
        draft: Draft | None = None,
    ) -> MultipartUpload:
        """Open an upload.  Nothing happens to the name before :meth:`complete`.  ``draft`` is for the mount."""
        check_name(name)
        kept = with_checksums(properties, None)
        copies, spec = await self._context.policies.copies(name, replication, draft)
        spec = spec if lock is None else evolve(spec or FileSpec(), lock=lock)
        return await self._context.mutate(
            lambda operation: m.BeginMultipart(operation, name, copies, kept, spec), MultipartUpload
        )

    async def get(self, name: str, upload_id: int) -> MultipartUpload:
        """
        Look up an upload by its id.  A completed upload is still found, with its ``file``, for ``DFS_UPLOAD_TTL``.
        """
        return (await self._context.ask(m.ListParts(name, upload_id, 0, 0), m.PartPage)).upload

    async def upload_part(
        self,
        upload: MultipartUpload,
        number: int,
        source: Uploadable,
        properties: GivenProperties = None,
        *,
        progress: Observer | None = None,
        chunk_size: int | None = None,
    ) -> Part:
        """Store a part of any size, in place of the one that has this number (1 to 10,000).  The other arguments are as
        for :meth:`dfs.client.api.Client.upload`."""
        answers: list[FileInfo] = []
        key = _part(upload, number)
        options = UploadOptions(
            upload.name, chunk_size, upload.replication, None, False, part=key, committed=answers.append
        )
        usual_copies, _ = await self._context.policies.copies(upload.name, None)
        if upload.replication == usual_copies:  # else only the leader's placement can tell whether the part is coded
            options = with_reserved_part(self._context, options)
        result = await upload_any(self._requests, source, options.with_properties(properties), progress)
        if answers:
            return Part(number, result.file_id, result.size, answers[0].created_ms, answers[0].properties)

        # The commit of a reserved id does not answer with the part.
        page = await self._context.ask(m.ListParts(upload.name, upload.upload_id, number - 1, 1), m.PartPage)
        if page.parts and page.parts[0].version == result.file_id:
            return page.parts[0]
        now_ms = int(1000 * self._context.runtime.wall_time())
        return Part(number, result.file_id, result.size, now_ms, None)  # it was replaced or used up just now

    async def copy_part(
        self, upload: MultipartUpload, number: int, source: Source, properties: Properties | None = None
    ) -> Part:
        """Make a part from a stored file, or from a range of it.  The part keeps these bytes, whatever happens to the
        file.
        """
        part = _part(upload, number)
        return await self._context.mutate(
            lambda operation: m.CopyPart(operation, upload.name, part, source, properties), Part
        )

    async def parts(self, upload: MultipartUpload, after: int = 0) -> AsyncIterator[Part]:
        """List the parts of an upload whose numbers are above ``after``, in order."""
        while True:
            page = await self._context.ask(m.ListParts(upload.name, upload.upload_id, after, MAX_PAGE), m.PartPage)
            if page.upload.file is not None:
                raise UploadGone("the multipart upload is completed")
            for part in page.parts:
                yield part
            if not page.more:
                return
            after = page.parts[-1].number

    async def list(self, prefix: str = "", after: tuple[str, int] = ("", 0)) -> AsyncIterator[MultipartUpload]:
        """List the open uploads in the order of (name, upload id), starting after ``after``."""
        while True:
            page = await self._context.ask(m.ListMultiparts(prefix, *after), m.MultipartPage)
            for upload in page.uploads:
                yield upload
            if not page.more:
                return
            after = page.uploads[-1].name, page.uploads[-1].upload_id

    async def complete(
        self,
        upload: MultipartUpload,
        parts: Sequence[Part],
        properties: Properties | None = None,
        *,
        replace: bool = False,
        if_version: int | None = None,
    ) -> FileInfo:
        """Make the file of these parts, in this order; the others are dropped.  Called again with the same parts it
        gives the same answer.  After a refusal the upload is still open.

        :param properties: in place of those that the upload was begun with.
        :raises FileExists, PreconditionFailed: as an upload does.
        :raises BadRequest: a part was sent again since.
        """
        chosen = tuple(m.ChosenPart(part.number, part.version) for part in parts)
        return await self._complete(upload, chosen, properties, condition(replace, if_version))

    async def _complete(
        self,
        upload: MultipartUpload,
        chosen: tuple[m.ChosenPart, ...],
        properties: Properties | None,
        replaces: int,
        is_edit: bool = False,
    ) -> FileInfo:
        numbers = ((each.version, each.offset, each.length) if is_edit else (each.version,) for each in chosen)
        choice = hashlib.sha256(b"".join(number.to_bytes(8, "big") for each in numbers for number in each)).digest()
        first = 0
        begins = True

        def step(operation: m.Operation) -> m.CompleteMultipart:
            return m.CompleteMultipart(
                operation,
                upload.name,
                upload.upload_id,
                choice,
                len(chosen),
                begins,
                first,
                chosen[first : first + PARTS_AT_ONCE],
                replaces,
                properties,
                is_edit,
            )

        while (answer := await self._context.mutate(step, m.Completion)).file is None:
            first = answer.next
            begins = False
        await self._recipes.add(upload.name)
        return answer.file

    async def abort(self, upload: MultipartUpload) -> None:
        """Drop an open upload with its parts."""
        await self._context.mutate(lambda operation: m.AbortMultipart(operation, upload.name, upload.upload_id), m.Done)

    async def part_range(self, info: FileInfo, place: int) -> m.PartRange:
        """The byte range of a part within a file that was made of parts, and the number of parts.  ``place`` counts
        from 1.
        """
        return await self._context.ask(m.LocatePart(info.file_id, place), m.PartRange)

    async def compose(
        self,
        sources: Sequence[Source],
        target: str,
        replaces: int,
        properties: Properties | None,
        lock: Lock | None = None,
    ) -> FileInfo:
        """Make one file from ranges of others, as :meth:`dfs.client.api.Client.compose` does.  Too many for one log
        entry go part by part.
        """
        for name in (target, *(source.name for source in sources)):
            check_name(name)
        if not 1 <= len(sources) <= MAX_PARTS:
            raise BadRequest(f"a file is composed of 1 to {MAX_PARTS} others, not {len(sources)}")
        if any(source.offset < 0 or (source.length or 0) < 0 for source in sources):
            raise BadRequest("offset and length are not negative")
        if len(sources) > PARTS_AT_ONCE or sum(len(source.name.encode()) for source in sources) > NAMED_BYTES:
            return await self._compose_in_steps(sources, target, replaces, properties, lock)
        try:
            file = await self._context.mutate(
                lambda operation: m.ComposeFile(operation, target, tuple(sources), replaces, properties, _spec(lock)),
                FileInfo,
                repeatable=False,
            )
        except TooManyParts:
            return await self._compose_in_steps(sources, target, replaces, properties, lock)
        await self._recipes.add(target)
        return file

    async def unshare(self, name: str) -> None:
        """Give a file a list of extents of its own, under a new version.  An append does that by itself, unless the
        rows are too many for one log entry."""
        version = (await find_file(self._context, name)).file_id
        with suppress(PreconditionFailed):  # another writer was first
            await self._compose_in_steps([Source(name, version)], name, version, None)

    async def _compose_in_steps(
        self,
        sources: Sequence[Source],
        target: str,
        replaces: int,
        properties: Properties | None,
        lock: Lock | None = None,
    ) -> FileInfo:
        first = await self._context.read(m.GetFile(sources[0].name, None, True, _when(sources[0])), FileInfo)
        copies = None if follows_policy(first.replication, first.spec) else first.replication
        inherited = first.properties
        is_copy = len(sources) == 1 and sources[0].offset == 0 and sources[0].length in (None, first.size)
        if inherited is not None and not is_copy:  # as the cluster does in a single step
            now_ns = int(10**9 * self._context.runtime.wall_time())
            inherited = evolve(for_other_bytes(inherited), modified_ns=now_ns if inherited.modified_ns else 0)

        upload = await self.begin(target, properties or inherited, copies, lock=lock)
        try:
            parts = [await self.copy_part(upload, number, source) for number, source in enumerate(sources, 1)]
            return await self.complete(upload, parts, if_version=replaces)
        except DFSError:
            with suppress(DFSError):  # then it expires; the caller is told the first error
                await self.abort(upload)
            raise


def _when(source: Source) -> When | None:
    return None if source.version_id is None else When(version_id=source.version_id)


def _spec(lock: Lock | None) -> FileSpec | None:
    return None if lock is None else FileSpec(lock)


def _part(upload: MultipartUpload, number: int) -> PartKey:
    if not 1 <= number <= MAX_PARTS:
        raise BadRequest(f"parts have numbers from 1 to {MAX_PARTS}, not {number}")
    return PartKey(upload.upload_id, number)
