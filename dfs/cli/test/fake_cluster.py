"""A cluster that is a dict, for commands that run within a test."""

import io
import os
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from types import SimpleNamespace
from typing import Any, cast

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.test.fakes import InlineThreads
from dfs.cli.connect import flag
from dfs.cli.main import call
from dfs.cli.output import Bar
from dfs.cli.parse import parse
from dfs.cli.run import exit_code_of
from dfs.client.errors import FileExists, FileNotFound
from dfs.client.folders import Folder, matching, one_level
from dfs.client.many_files.many import Ended
from dfs.client.many_files.trees import Trees, relative_path
from dfs.client.results import DownloadResult, UploadResult
from dfs.client.test.fake_listing import page_of
from dfs.protocol import messages as m
from dfs.protocol.errors import DFSError
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import FileId
from dfs.runtime.options import SHARED
from dfs.runtime.settings import resolve


async def _plain_bucket(*arguments: Any) -> m.FolderInfo:
    return m.FolderInfo(True, False, 0, m.FolderSettings())


class FakeCluster(Trees):
    """:ivar files: the bytes of each name."""

    def __init__(self, *names: str) -> None:
        self.files = {name: name.encode() for name in names}
        context = SimpleNamespace(runtime=SimpleNamespace(reactor=Clock()), ask=_plain_bucket)
        requests: Any = SimpleNamespace(context=context)
        super().__init__(requests, self.list, self.delete_file, self.rename_file, self.copy)

    def info(self, name: str) -> m.FileInfo:
        if name not in self.files:
            raise FileNotFound(f"there is no file named {name!r}")
        return m.FileInfo(name, FileId(7), len(self.files[name]), bytes(32), 3, 4 << 20, 0, 0)

    async def page(self, request: m.ListFiles) -> m.FilePage:
        """As metadata does it."""
        return page_of(self.files, request, self.info)

    def level(self, prefix: str = "") -> AsyncIterator[m.FileInfo | Folder]:
        return one_level(self.page, prefix)

    def matching(self, pattern: str) -> AsyncIterator[m.FileInfo | Folder]:
        return matching(self.page, pattern)

    async def list(self, prefix: str = "", limit: int | None = None) -> AsyncIterator[m.FileInfo]:
        for name in sorted(self.files):
            if name.startswith(prefix) and name in self.files:
                yield self.info(name)

    async def stat(self, name: str) -> m.FileInfo:
        return self.info(name)

    async def chunks(self, info: m.FileInfo) -> AsyncIterator[m.ChunkInfo]:
        return
        yield

    async def store(self, source: Any, name: str, replace: bool = False) -> int:
        if isinstance(source, str):
            with open(source, "rb") as file:
                content = file.read()
        else:
            content = source.read()
        if self.files.get(name, content) != content and not replace:
            raise FileExists(f"{name!r} exists already")
        self.files[name] = content
        return len(content)

    async def delete_file(self, name: str | None = None, file_id: int | None = None) -> m.FileInfo:
        info = self.info(name or next(iter(self.files)))
        del self.files[info.name]
        return info

    async def rename_file(self, name: str, target: str, replace: bool = False) -> m.FileInfo:
        self.info(name)
        if target in self.files and not replace:
            raise FileExists(f"{target!r} exists already")
        self.files[target] = self.files.pop(name)
        return self.info(target)

    async def copy(self, name: str, target: str, replace: bool = False) -> m.FileInfo:
        content = self.files.get(name, b"")
        info = await self.rename_file(name, target, replace)
        self.files[name] = content
        return info


class FakeClient:
    """The calls whose names mean something else for whole folders."""

    def __init__(self, cluster: FakeCluster) -> None:
        self._cluster = cluster
        self.trees = FakeTrees(cluster)
        self.folders = SimpleNamespace(
            rename=self._refused, remove=self._refused, schemes=self._copies,
            usage=self.at_deletion, remove_emptied=self._without_settings,
            info=_plain_bucket, right_holders=self._nobody,
        )  # fmt: skip
        self.history = SimpleNamespace(moment=self._refused)

    async def _refused(self, *arguments: Any) -> None:
        """Folders and their past are not kept here, so the commands go file by file."""
        raise FileNotFound("there is no such folder")

    async def _without_settings(self, folder: str) -> None:
        """These folders have no settings that could end."""

    async def _nobody(self, folder: str) -> m.RightHolders:
        return m.RightHolders(0, ())

    def at_deletion(self) -> None:
        raise FileNotFound("no past is kept")

    async def _copies(self, files: list[m.FileInfo]) -> list[Scheme]:
        return [Scheme.copies(info.replication) for info in files]

    def __getattr__(self, name: str) -> Any:
        return getattr(self._cluster, name)

    async def upload(self, source: Any, name: str, **options: Any) -> UploadResult:
        size = await self._cluster.store(source, name, options["replace"])
        return UploadResult(name, 7, size, "dfs1:00", 1, False, size, 0, 0.5)

    async def download(self, name: str, out: Any, **options: Any) -> DownloadResult:
        content = self._cluster.files[self._cluster.info(name).name]
        if callable(out):
            await out(bytearray(content))
        else:
            with open(out, "wb") as file:
                file.write(content)
        return DownloadResult(name, len(content), "dfs1:00", 0.5, str(out))

    async def delete(self, name: str | None, file_id: int | None = None) -> m.FileInfo:
        return await self._cluster.delete_file(name, file_id)

    async def rename(self, name: str, target: str, replace: bool = False) -> m.FileInfo:
        return await self._cluster.rename_file(name, target, replace)

    async def status(self) -> Any:
        return SimpleNamespace(cluster_id=bytes(16))


class FakeTrees:
    """Whole folders: removed and renamed by the real code."""

    def __init__(self, cluster: FakeCluster) -> None:
        self._cluster = cluster
        self.delete, self.rename = cluster.delete, cluster.rename

    async def upload(self, pairs: AsyncIterator[Any], told: Callable[[Ended], None], **options: Any) -> None:
        async for pair in pairs:
            await self._tell(pair.name, told, self._cluster.store(pair.path, pair.name, options["replace"]))

    async def download(
        self, prefix: str, out: str, told: Callable[[Ended], None], files: Any = None, **options: Any
    ) -> None:
        client = FakeClient(self._cluster)
        async for info in files or self._cluster.list(prefix and prefix.rstrip("/") + "/"):
            path = os.path.join(out, relative_path(info.name, prefix))
            os.makedirs(os.path.dirname(path), exist_ok=True)
            await self._tell(info.name, told, client.download(info.name, path))

    async def _tell(self, name: str, told: Callable[[Ended], None], work: Awaitable[Any]) -> None:
        try:
            await work
        except DFSError as error:
            told(Ended(name, "", 0, False, error))
        else:
            told(Ended(name, "", len(self._cluster.files[name]), False, None))


class CommandCase(SynchronousTestCase):
    """Commands in a folder of their own, against one cluster of the test."""

    def setUp(self) -> None:
        self.cluster = FakeCluster()
        self.folder = os.path.abspath(self.mktemp())
        os.makedirs(self.folder)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.folder)

    def local(self, *paths: str) -> None:
        """Files of this machine that hold their own names."""
        for path in paths:
            os.makedirs(os.path.dirname(path) or ".", exist_ok=True)
            with open(path, "w", encoding="utf-8") as file:
                file.write(path)

    def there(self) -> dict[str, bytes]:
        """All files of this machine."""
        found = {}
        for folder, _, names in os.walk("."):
            for name in names:
                path = os.path.relpath(os.path.join(folder, name))
                with open(path, "rb") as file:
                    found[path] = file.read()
        return found

    def dfs(self, *words: str) -> tuple[int, str, str]:
        """Exit code, stdout, stderr."""
        out, err = io.TextIOWrapper(io.BytesIO(), "utf-8"), io.StringIO()
        self.patch(sys, "stdout", out)
        self.patch(sys, "stderr", err)
        try:
            options = parse(words)
            settings = resolve(SHARED, {setting.name: flag(options, setting) for setting in SHARED}, {}, "", "")
            client, runtime = cast(Any, FakeClient(self.cluster)), cast(Any, SimpleNamespace(threads=InlineThreads()))
            bar = Bar("", err, False)
            work = call(options, client=client, settings=settings, runtime=runtime, threads=runtime.threads, bar=bar)
            code = self.successResultOf(Deferred.fromCoroutine(self.ended(work)))
        except SystemExit as end:
            code = int(end.code or 0)
        except Exception as error:
            code = exit_code_of(error, "--json" in words)
        out.flush()
        return code, cast(io.BytesIO, out.buffer).getvalue().decode(), err.getvalue()

    async def ended(self, work: Awaitable[int]) -> int:
        try:
            return await work
        except Exception as error:
            return exit_code_of(error, False)
