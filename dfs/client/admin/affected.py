"""Names the present files that show a lost chunk, for `dfs fsck`.

The survey lists contents, under the names that they were stored with.  A copy or an edited file shows ranges of them,
and no table leads back from a content to those files.  So after a loss the composed files are read once.
"""

from collections.abc import AsyncIterator
from contextlib import suppress

from attrs import evolve

from dfs.client.admin.check import Finding
from dfs.client.context import Context
from dfs.client.download.chunk_map import extents_of, find_file, is_composed
from dfs.client.errors import BadRequest, FileGone, FileNotFound, PermissionDenied
from dfs.protocol.limits import MAX_PAGE
from dfs.protocol.messages import FileInfo, FilePage, ListFiles

MAX_HELD = 100_000  # findings.  Further ones are reported under the names of their contents.


class LostContents:
    """Holds back the findings of lost chunks, until it is known which files they affect."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._held: dict[int, list[Finding]] = {}  # by content
        self._present: set[int] = set()  # those of these contents that have their names
        self._count = 0

    async def hold(self, finding: Finding) -> bool:
        """Note a finding about a chunk.  Returns False if the caller must report it now: because its content is a
        present file itself, or because too many are noted.
        """
        if self._count == MAX_HELD:
            return False
        if finding.file_id not in self._held:
            with suppress(FileNotFound, PermissionDenied, BadRequest):  # a backup of the metadata has no file's name
                if (await find_file(self._context, finding.name)).file_id == finding.file_id:
                    self._present.add(finding.file_id)
        self._count += 1
        self._held.setdefault(finding.file_id, []).append(finding)
        return finding.file_id not in self._present

    async def findings(self, prefix: str) -> AsyncIterator[Finding]:
        """Yield the findings for each composed file with this prefix that shows a lost chunk.  Those of chunks that no
        such file shows come last.
        """
        names = {findings[0].name for findings in self._held.values()}
        replaced: set[str] = set()  # names of contents that a composed file has now
        shown: set[Finding] = set()
        async for info in self._files(prefix):
            if not is_composed(info):
                continue

            try:
                touched = await self._touched(info)
            except FileGone, PermissionDenied:  # its losses are then reported under the names of the contents
                continue
            shown.update(touched)
            replaced.update(names & {info.name})
            for finding, offset in touched.items():
                sentence = f"from byte {offset} on: {finding.sentence}"
                yield Finding(info.name, info.file_id, None, finding.damage, "", sentence)

        for findings in self._held.values():
            for finding in findings:
                if finding not in shown and finding.file_id not in self._present:
                    yield evolve(finding, is_shared=finding.is_shared or finding.name in replaced)

    async def _touched(self, info: FileInfo) -> dict[Finding, int]:
        """The findings that concern a composed file, each with the first offset at which it shows that chunk."""
        touched: dict[Finding, int] = {}
        async for extent in extents_of(self._context, info):
            for finding in self._held.get(extent.content.file_id, ()):
                assert finding.index is not None
                start = finding.index * extent.content.chunk_size - extent.offset
                if -extent.content.chunk_size < start < extent.length:
                    touched.setdefault(finding, extent.start + max(0, start))
        return touched

    async def _files(self, prefix: str) -> AsyncIterator[FileInfo]:
        token = b""
        while self._held:
            page = await self._context.ask(ListFiles(prefix, token, MAX_PAGE), FilePage)
            for info in page.files:
                yield info
            if not (token := page.token):
                return
