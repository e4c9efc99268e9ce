"""The fsspec file system for ``dfs://`` URLs.

- Names in the cluster are flat.  A folder is there while a name begins with ``folder/``; an empty one is kept by an
  empty file ``folder/``, its marker, as S3 tools keep it.
- Nothing is remembered of names: metadata answers in about a millisecond, and no listing is ever old.
- One client for each cluster serves all threads of a process, so that small files under way share their requests.
"""

import errno
import io
import os
import re
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime
from functools import lru_cache
from ipaddress import ip_address
from itertools import groupby
from pathlib import Path
from typing import Any

from fsspec.callbacks import DEFAULT_CALLBACK
from fsspec.compression import compr
from fsspec.core import get_compression
from fsspec.spec import AbstractFileSystem
from fsspec.transaction import Transaction
from fsspec.utils import isfilelike

from dfs.client import api, blocking
from dfs.client.errors import BadTime, DFSError, FileExists, FileNotFound, PermissionDenied
from dfs.client.folders import Folder, is_pattern, under
from dfs.client.past.history import Past
from dfs.client.past.times import FORMS, parse_time
from dfs.client.remote_file import RemoteFile
from dfs.client.threaded.output_file import PIECE_LENGTH, OutputFile
from dfs.client.upload.sources import properties_of
from dfs.disk.real import RealDisk
from dfs.fsspec.block_file import BlockFile
from dfs.fsspec.many import get_together, goes_with_others, make_local_folder, observer_of, put_together
from dfs.protocol.errors import FolderNotEmpty
from dfs.protocol.messages.folders import PastUsage, top_folder
from dfs.protocol.values import Properties

PREFIX = "dfs://"

PARALLEL_FILES = 64
"""Names that are deleted, and files that are published, at once: as many as share a request."""

PAGE_SIZE = 1000

MOVE_ALONE = "this is a folder; move it alone, and pass recursive=True to merge it into another"

_ADDRESSES = re.compile(r"[^/]*:\d+(,[^/]*:\d+)*")


def split_url(url: str) -> tuple[str, str]:
    """Split a URL into its metadata addresses, "" if it names none, and the name of the file.

    ``dfs:///10:30/x`` is the file ``10:30/x``.
    """
    rest = url.removeprefix(PREFIX)
    first, _, name = rest.partition("/")
    return (first, name) if url.startswith(PREFIX) and _ADDRESSES.fullmatch(first) else ("", rest)


@lru_cache(maxsize=64)
def _client(meta: tuple[str, ...], patience: float, login: str | None) -> blocking.BlockingClient:
    return blocking.connect(meta, patience=patience, login=login)


class _Surroundings:
    """A descriptor that gives DFS_META and the current folder, which choose the default cluster, for fsspec's instance
    cache.
    """

    def __get__(self, instance: object, owner: type) -> tuple[str | None, str]:
        return os.environ.get("DFS_META"), os.getcwd()


def _folder(name: str) -> dict[str, Any]:
    return {"name": name, "size": 0, "type": "directory"}


def _entry(info: Any) -> dict[str, Any]:
    """Describe a file or a folder as the dict that fsspec's ``info`` and ``ls`` return."""
    if isinstance(info, Folder) or info.name.endswith("/"):
        return _folder(info.name.removesuffix("/"))
    return {
        "name": info.name,
        "size": info.size,
        "type": "file",
        "created": datetime.fromtimestamp(info.created_ms / 1000, UTC),
        "mtime": info.created_ms / 1000,
        "file_id": info.file_id,
        "digest": f"dfs1:{info.digest.hex()}",
    }


class _Compressed(io.BufferedIOBase):
    """Wraps a compressor so that closing it also closes the file below, which Python's compressors do not."""

    def __init__(self, compressor: Any, file: Any) -> None:
        super().__init__()
        self._compressor = compressor
        self._file = file

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        return int(self._compressor.write(data))

    def close(self) -> None:
        if not self.closed:
            self._compressor.close()
            self._file.close()
            super().close()

    def __del__(self) -> None:
        """Do not close on garbage collection, which would store an unfinished file; see :class:`OutputFile`."""

    def _dealloc_warn(self, source: object) -> None:
        self._file._dealloc_warn(source)


class _Transaction(Transaction):  # type: ignore[misc]
    """An fsspec transaction that commits its files in parallel, each atomically."""

    def complete(self, commit: bool = True) -> None:
        """Commit or discard the transaction's files.  If one cannot be committed, those not yet committed are
        discarded.
        """
        try:
            if commit:
                with ThreadPoolExecutor(PARALLEL_FILES) as threads:
                    list(threads.map(OutputFile.commit, [file for file in self.files if not file.is_over]))
        finally:
            super().complete(commit=False)


class _Instances(type(AbstractFileSystem)):  # type: ignore[misc]
    """A metaclass that skips fsspec's instance cache for ``at=``, because ``at="10m"`` means another moment each
    time."""

    def __call__(cls, *arguments: Any, **options: Any) -> Any:
        if options.get("at") is not None:
            options["skip_instance_cache"] = True
        return super().__call__(*arguments, **options)


def _fixed(at: Past | None) -> Past | None:
    """Resolve a relative time such as ``10m`` to a datetime now.  Text that is no time stays, as the label of a
    snapshot.
    """
    try:
        return parse_time(at, datetime.now(UTC)) if isinstance(at, str) else at
    except BadTime as error:
        if error.hint != FORMS:
            raise
        return at


class DfsFileSystem(AbstractFileSystem, metaclass=_Instances):  # type: ignore[misc]
    """The files of one cluster; ``fsspec.filesystem("dfs")`` gives it.

    :param meta: the metadata nodes, ``host:port`` separated by commas; without them the cluster that the command takes:
        that of DFS_META, else that of ``./dfs-cluster``.
    :param patience: seconds without any progress after which a call gives up.
    :param login: see :func:`dfs.client.api.connect`; workers on other machines get it with the file system.
    :param at: show the files as they were then, read-only: a time such as ``"yesterday"``, a datetime, or the label of
        a snapshot (doc/history.md).
    """

    protocol = "dfs"
    transaction_type = _Transaction
    _extra_tokenize_attributes = ("_surroundings",)
    _surroundings = _Surroundings()

    def __init__(
        self,
        meta: str | None = None,
        *,
        patience: float = 30.0,
        login: str | None = None,
        at: Past | None = None,
        **storage_options: Any,
    ) -> None:
        super().__init__(**storage_options)
        self._meta = tuple(api.find_meta(meta, login))
        self._patience = patience
        self._login = login
        self._at = _fixed(at)
        self._past = dict[str, blocking.BlockingClient]()

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle with the resolved addresses, so that a worker anywhere reaches the same cluster."""
        return _again, (",".join(self._meta), self._patience, self._login, self._at)

    @property
    def _client(self) -> blocking.BlockingClient:
        """The client that makes changes.  Raises OSError if this file system shows the past."""
        if self._at is not None:
            raise OSError(errno.EROFS, "a file system with at= shows the past, which cannot be changed")
        return _client(self._meta, self._patience, self._login)

    def _reader(self, name: str) -> blocking.BlockingClient:
        """The client that reads this name.  Each top folder has a past of its own."""
        if self._at is None:
            return self._client
        client = _client(self._meta, self._patience, self._login)
        folder = top_folder(under(name))
        if folder and "/" not in name and folder not in self._past:
            info = client.folders.info(folder)
            folder = folder if info.exists or info.past != PastUsage() else name  # a file beside the folders
        if folder not in self._past:
            self._past[folder] = client.at(client.history.moment(folder, self._at))
        return self._past[folder]

    # ---- names -----------------------------------------------------------------------------

    @classmethod
    def _strip_protocol(cls, path: Any) -> Any:
        if isinstance(path, list):
            return [cls._strip_protocol(each) for each in path]
        return split_url(os.fspath(path))[1].strip("/")

    @staticmethod
    def _get_kwargs_from_urls(path: str) -> dict[str, Any]:
        meta, _ = split_url(path)
        return {"meta": meta} if meta else {}

    def unstrip_protocol(self, name: str) -> str:
        """The full URL of a name, with the cluster's addresses.  IPv6 is written out, because fsspec splits URLs at
        ``::``.
        """
        meta = re.sub(r"(?<=\[).*?(?=])", lambda found: ip_address(found[0]).exploded, ",".join(self._meta))
        return f"{PREFIX}{meta}/{self._strip_protocol(name)}"

    # ---- what is there ---------------------------------------------------------------------

    def info(self, path: str, **kwargs: Any) -> dict[str, Any]:
        """Size, time, id and digest of a file; a folder is there while something is in it, or its marker.

        :raises FileNotFoundError:
        """
        name = self._strip_protocol(path)
        if not name:
            return _folder("")
        try:
            return _entry(self._reader(name).stat(name))  # any right on a name shows its size; listing needs `list`
        except (FileNotFound, PermissionDenied) as error:
            may_see = isinstance(error, FileNotFound)
        try:
            if self._reader(name).list(under(name), limit=1):
                return _folder(name)
        except PermissionDenied:
            if not may_see:
                raise
        raise FileNotFound(f"there is no file or folder {name!r}")

    def _type(self, path: str) -> str:
        """The type of a path: "file", "directory", or "" if it is missing.  A cluster that does not answer raises an
        error.
        """
        try:
            return str(self.info(path)["type"])
        except FileNotFoundError:
            return ""

    def exists(self, path: str, **kwargs: Any) -> bool:
        return self._type(path) != ""

    def isdir(self, path: str) -> bool:
        return self._type(path) == "directory"

    def isfile(self, path: str) -> bool:
        return self._type(path) == "file"

    def _below(self, name: str, listing: Callable[[str], Sequence[Any]]) -> Sequence[Any]:
        """Call ``listing`` for the names below ``name``.  For a file it returns nothing, even without the right to
        list.
        """
        try:
            return listing(under(name))
        except PermissionDenied:
            if self.isfile(name):
                return []
            raise

    def ls(self, path: str, detail: bool = True, **kwargs: Any) -> list[Any]:
        """List one level of a folder.  For a file, list that file."""
        name = self._strip_protocol(path)
        entries = [_entry(each) for each in self._below(name, self._reader(name).level) if each.name != under(name)]
        if not entries and (entry := self.info(name))["type"] == "file":
            entries = [entry]
        return entries if detail else [entry["name"] for entry in entries]

    def find(
        self, path: str, maxdepth: int | None = None, withdirs: bool = False, detail: bool = False, **kwargs: Any
    ) -> Any:
        """All files below a folder, by one listing of all levels."""
        if maxdepth is not None:
            return super().find(path, maxdepth=maxdepth, withdirs=withdirs, detail=detail, **kwargs)
        name = self._strip_protocol(path)
        found: dict[str, dict[str, Any]] = {}
        for info in self._below(name, self._reader(name).list):
            entry = _entry(info)
            if withdirs or entry["type"] == "file":
                found[entry["name"]] = entry
            folder = self._parent(entry["name"])
            while withdirs and len(folder) >= len(name) and folder and folder not in found:
                found[folder] = _folder(folder)
                folder = self._parent(folder)
        if not found and self.isfile(name):
            found[name] = self.info(name)
        return dict(sorted(found.items())) if detail else sorted(found)

    def du(
        self, path: str, total: bool = True, maxdepth: int | None = None, withdirs: bool = False, **kwargs: Any
    ) -> Any:
        """The total size of the files below a folder, or with ``total=False`` the size of each."""
        found = self.find(path, maxdepth=maxdepth, withdirs=withdirs, detail=True)
        sizes = {name: entry["size"] for name, entry in found.items()}
        return sum(sizes.values()) if total else sizes

    def created(self, path: str) -> datetime:
        """When the file of this name was stored."""
        return self._file_info(path)["created"]  # type: ignore[no-any-return]

    def modified(self, path: str) -> datetime:
        """The same time as :meth:`created`, because a file's bytes never change: writing makes a new file."""
        return self.created(path)

    def checksum(self, path: str) -> int:
        """The digest of a file's bytes, as a number."""
        return int(self._file_info(path)["digest"].partition(":")[2], 16)

    def ukey(self, path: str) -> str:
        """A key that changes with the file's bytes: its id, and its digest because another cluster has the same ids."""
        info = self._file_info(path)
        return f"{info['file_id']}-{info['digest']}"

    def _file_info(self, path: str) -> dict[str, Any]:
        info = self.info(path)
        if info["type"] == "directory":
            raise IsADirectoryError(errno.EISDIR, "this is a folder", path)
        return info

    # ---- reading ---------------------------------------------------------------------------

    def open(self, path: str, mode: str = "rb", **options: Any) -> Any:
        """Open a file, as fsspec does.  A written file appears when it is closed, but not if an exception leaves its
        ``with``.  Mode ``x`` refuses a name that is taken.
        """
        compression = options.pop("compression", None)
        if compression is None or "b" not in mode:
            return super().open(path, mode, compression=compression, **options)
        file = super().open(path, mode, **options)
        name = get_compression(path, compression)
        if name is None:
            return file
        compressor = compr[name](file, mode=mode[0].replace("x", "w"))
        return compressor if "r" in mode else _Compressed(compressor, file)

    def _open(self, path: str, mode: str = "rb", *, autocommit: bool = True, **options: Any) -> Any:
        if mode == "rb":
            try:
                opened = self._reader(path).open(path)
            except FileNotFound:
                self._file_info(path)
                raise
            is_cached = "size" in options and options.get("cache_type") == "none"  # as blockcache asks
            return BlockFile(self, path, opened, options.get("block_size")) if is_cached else opened

        if mode not in ("wb", "xb", "ab"):
            raise NotImplementedError(
                f"mode {mode!r} is not supported, because a file's bytes cannot be changed in place"
            )
        if mode == "xb" and self.exists(path):
            raise FileExists(f"{path!r} exists already")
        file = self._client.create(path, replace=mode == "wb", append=mode == "ab")
        file.held = not autocommit
        if mode == "ab":
            with suppress(FileNotFound):
                file.offset = self._client.stat(path).size
        return file

    def cat_file(self, path: str, start: int | None = None, end: int | None = None, **kwargs: Any) -> bytes:
        """The bytes of a file, or a range of them; negative numbers count from its end."""
        found: bytes = self.cat_ranges([path], [start], [end], on_error="raise")[0]
        return found

    def cat_ranges(
        self,
        paths: Sequence[str],
        starts: Any,
        ends: Any,
        max_gap: int | None = None,
        on_error: str = "return",
        **kwargs: Any,
    ) -> list[Any]:
        """Read ranges of files in parallel.  Each file is opened once."""
        names = [self._strip_protocol(path) for path in paths]
        starts = starts if isinstance(starts, Iterable) else [starts] * len(names)
        ends = ends if isinstance(ends, Iterable) else [ends] * len(names)

        files: dict[str, RemoteFile | Exception] = {}

        async def open_file(client: api.Client, name: str) -> RemoteFile | Exception:
            try:
                return await client.open(name)
            except DFSError as error:
                return error

        async def read(client: api.Client, wanted: tuple[str, int | None, int | None]) -> bytes | Exception:
            name, start, end = wanted
            file = files[name]
            if isinstance(file, Exception):
                return file
            first, last, _ = slice(start, end).indices(file.size)
            try:
                return await file.read_range(first, max(0, last - first))
            except DFSError as error:
                return error

        found: list[Any] = []
        places = zip(names, starts, ends, strict=True)
        for _, group in groupby(places, lambda place: self._at and top_folder(place[0])):
            wanted = list(group)
            reader = self._reader(wanted[0][0])
            distinct = list(dict.fromkeys(name for name, _, _ in wanted))
            files.update(zip(distinct, reader.each(open_file, distinct), strict=True))
            found += reader.each(read, wanted)
        for each in found:
            if on_error == "raise" and isinstance(each, Exception):
                raise each
        return found

    def get(
        self,
        rpath: Any,
        lpath: Any,
        recursive: bool = False,
        callback: Any = DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **kwargs: Any,
    ) -> None:
        """Download files side by side, to the paths that fsspec gives them.  The first failure ends the others."""
        planned: list[tuple[str, Any]] = []
        super().get(rpath, lpath, recursive, maxdepth=maxdepth, planned=planned, **kwargs)
        sources = {path: name for name, path in planned}  # of several files for one path, the last one stays
        pairs = [(self._strip_protocol(name), path) for path, name in sources.items()]
        callback.set_size(len(pairs))

        left = pairs
        if len(pairs) > 1 and kwargs.get("outfile") is None and not any(map(isfilelike, sources)):
            groups = groupby(pairs, lambda pair: self._reader(pair[0]))
            left = [pair for reader, group in groups for pair in get_together(reader, list(group), callback)]
        for name, path in left:
            with callback.branched(name, path) as child:
                self.get_file(name, path, callback=child, **kwargs)
            callback.relative_update(1)

    def get_file(
        self, rpath: str, lpath: Any = None, callback: Any = DEFAULT_CALLBACK, outfile: Any = None, **kwargs: Any
    ) -> None:
        """Download and verify a file.  The local file appears only when it is whole."""
        if "planned" in kwargs:  # get only collects its files
            kwargs["planned"].append((rpath, lpath))
            return
        if outfile is not None or isfilelike(lpath):
            super().get_file(rpath, lpath, callback=callback, outfile=outfile, **kwargs)
            return
        make_local_folder(os.path.dirname(os.path.abspath(lpath)))
        try:
            name = self._strip_protocol(rpath)
            self._reader(name).download(name, lpath, force=True, progress=observer_of(callback))
        except FileNotFound:
            if not self.isdir(rpath):
                raise
            make_local_folder(os.path.abspath(lpath))

    # ---- writing ---------------------------------------------------------------------------

    def pipe_file(self, path: str, value: bytes, mode: str = "overwrite", **kwargs: Any) -> None:
        """Store bytes.  With mode ``create`` one of several writers succeeds, the others get FileExistsError."""
        self._client.upload(bytes(value), self._strip_protocol(path), replace=mode != "create")

    def pipe(self, path: Any, value: bytes | None = None, mode: str = "overwrite", **kwargs: Any) -> None:
        """Store bytes under a name, or a mapping of names to bytes with shared requests."""
        contents = path if isinstance(path, dict) else {path: value}

        async def store(client: api.Client, item: tuple[str, Any]) -> None:
            await client.upload(bytes(item[1]), self._strip_protocol(item[0]), replace=mode != "create")

        self._client.each(store, contents.items())

    def put(
        self,
        lpath: Any,
        rpath: Any,
        recursive: bool = False,
        callback: Any = DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **kwargs: Any,
    ) -> None:
        """Store local files side by side, under the names that fsspec gives them.  The first failure ends the others.
        With mode ``create`` they go one by one.
        """
        planned: list[tuple[Any, str]] = []
        super().put(lpath, rpath, recursive, maxdepth=maxdepth, planned=planned, **kwargs)
        together: dict[str, str] = {}
        alone = planned
        if len(planned) > 1 and kwargs.get("mode") != "create":
            sources = {self._strip_protocol(name): os.fspath(path) for path, name in planned}  # the last one stays
            together = {name: path for name, path in sources.items() if goes_with_others(path)}
            alone = [(path, name) for name, path in sources.items() if name not in together]
        callback.set_size(len(alone) + len(together))

        for path, name in alone:  # first, because a folder gets its marker only while it is empty
            with callback.branched(path, name) as child:
                self.put_file(path, name, callback=child, **kwargs)
            callback.relative_update(1)
        if together:
            put_together(self._client, together, callback)

    def put_file(
        self, lpath: str, rpath: str, callback: Any = DEFAULT_CALLBACK, mode: str = "overwrite", **kwargs: Any
    ) -> None:
        """Store a local file."""
        if "planned" in kwargs:  # put only collects its files
            kwargs["planned"].append((lpath, rpath))
            return
        if os.path.isdir(lpath):
            self.makedirs(rpath, exist_ok=True)
            return
        source: str | bytes = lpath
        properties: Properties | None = None
        if os.path.isfile(lpath) and os.path.getsize(lpath) <= PIECE_LENGTH:
            properties = properties_of(RealDisk().stat(lpath))
            source = Path(lpath).read_bytes()  # nothing worth resuming: it shares its requests with others
        self._client.upload(
            source,
            self._strip_protocol(rpath),
            replace=mode != "create",
            progress=observer_of(callback),
            properties=properties,
        )

    def cp_file(self, path1: str, path2: str, *, move: bool = False, **kwargs: Any) -> None:
        """Copy a file within the cluster, or make a folder of that name.

        :param move: give it the new name instead.
        """
        source = self._strip_protocol(path1)
        target = self._strip_protocol(path2)
        if source == target:
            return
        try:
            (self._client.rename if move else self._client.copy)(source, target, replace=True)
        except FileNotFound:
            if not self.isdir(source):
                raise
            if not move:
                self.makedirs(target, exist_ok=True)
                return
            with suppress(FileNotFound):  # a folder with files in it needs no marker
                self._client.compose([under(source)], under(target), replace=True)  # its files move by themselves
                self._client.delete(under(source))

    def mv(self, path1: str, path2: str, recursive: bool = False, maxdepth: int | None = None, **kwargs: Any) -> None:
        """Rename a file or a folder.  The cluster renames a folder by itself, 256 names in each step, and finishes that
        even if this program ends.  A list, a pattern, and a folder that is merged into another go file by file.

        :raises IsADirectoryError: a folder that must go file by file is named without ``recursive``, or in a list that
            has a list of new names.
        :raises OSError: some files of a folder could not be moved.
        """
        is_single = not isinstance(path1, list) and not isinstance(path2, list)
        if is_single and maxdepth is None and self._rename_folder(os.fspath(path1), os.fspath(path2), recursive):
            return

        names = self._strip_protocol(path1 if isinstance(path1, list) else [path1])
        is_pairs = isinstance(path1, list) and isinstance(path2, list)  # fsspec does not look into their folders
        if is_pairs or not recursive:
            for name in filter(self.isdir, names):
                raise IsADirectoryError(errno.EISDIR, MOVE_ALONE, name)

        self.copy(path1, path2, recursive=recursive, maxdepth=maxdepth, on_error="raise", move=True)
        for name in names:
            if recursive and "/" not in name and not is_pattern(name) and not self._client.folders.exists(name):
                self._client.folders.remove_emptied(name)

    def _rename_folder(self, path1: str, path2: str, recursive: bool) -> bool:
        """Let the cluster rename a folder.  Returns False, with nothing changed, if the move must go file by file.

        The new name is the one that fsspec's ``copy`` gives: inside ``path2`` if that is a folder, unless ``path1``
        ends with a slash.
        """
        source = self._strip_protocol(path1)
        target = self._strip_protocol(path2)
        if not source or not self.isdir(source):
            return False
        if source == target:
            return True

        there = self._type(target)
        if not path1.endswith("/") and (there == "directory" or path2.endswith("/")):
            target = under(target) + source.rpartition("/")[2]
            there = self._type(target)
        if there == "file":
            raise NotADirectoryError(errno.ENOTDIR, "a folder cannot replace this file", target)
        if source == target:
            return True
        if under(source).startswith(under(target)) or under(target).startswith(under(source)):
            return False  # one lies in the other

        try:
            result = self._client.folders.rename(source, target, exclusive=True)
        except FolderNotEmpty:
            return False
        except PermissionDenied:
            if not recursive:
                raise
            return False  # a user may have the rights on each file, and lack those on the whole folder
        if result.left:
            raise OSError(f"{result.left} files stay in {source!r}: their new names were taken meanwhile")
        return True

    def _delete(self, names: Iterable[str], missing_ok: bool = True) -> None:
        """Delete these names in parallel, so that they share requests."""

        async def delete(client: api.Client, name: str) -> None:
            try:
                await client.delete(name)
            except FileNotFound:
                if not missing_ok:
                    raise

        self._client.each(delete, names, PARALLEL_FILES)

    def rm_file(self, path: str) -> None:
        """Delete one file.  Raises FileNotFoundError."""
        self._client.delete(self._strip_protocol(path))

    def rm(self, path: Any, recursive: bool = False, maxdepth: int | None = None) -> None:
        """Delete files, and with ``recursive`` folders with all that is in them.

        :raises FileNotFoundError: one of them is not there.
        :raises IsADirectoryError: one is a folder, and ``recursive`` was not said.
        """
        if recursive and maxdepth is not None:
            names = self.expand_path(path, recursive=True, maxdepth=maxdepth)
            self._delete([*names, *map(under, names)])
            return

        names = self.expand_path(path)
        if not recursive:
            try:
                self._delete(names, missing_ok=False)
            except FileNotFound:
                for name in names:
                    if self.isdir(name):
                        raise IsADirectoryError(errno.EISDIR, "this is a folder; pass recursive=True", name) from None
                raise
            return
        for name in names:
            if not name:
                raise ValueError("an empty path would delete every file; name a folder")
            if self.info(name)["type"] == "file":
                self._delete([name])
            more = True
            while more:
                infos = self._client.list(under(name), PAGE_SIZE)
                self._delete(info.name for info in infos)
                more = len(infos) == PAGE_SIZE
            if "/" not in name:
                self._client.folders.remove_emptied(name)

    def mkdir(self, path: str, create_parents: bool = True, **kwargs: Any) -> None:
        """Store the marker of an empty folder.  Raises FileExistsError."""
        name = self._strip_protocol(path)
        parent = self._parent(name)
        if not create_parents and not self.isdir(parent):
            raise FileNotFoundError(errno.ENOENT, "there is no such folder", parent)
        self.makedirs(name)

    def makedirs(self, path: str, exist_ok: bool = False) -> None:
        """Store the marker of an empty folder.  The folders above it then exist too, without markers of their own."""
        name = self._strip_protocol(path)
        there = self._type(name)
        if there == "file" or (there and not exist_ok):
            raise FileExists(f"{name!r} exists already")
        if there:
            return
        try:
            self._client.folders.make(name)
        except FileExists:  # somebody was quicker
            if not exist_ok:
                raise

    def rmdir(self, path: str) -> None:
        """Remove an empty folder."""
        self._client.folders.remove(self._strip_protocol(path))


def _again(meta: str, patience: float, login: str | None = None, at: Past | None = None) -> DfsFileSystem:
    return DfsFileSystem(meta, patience=patience, login=login, at=at)
