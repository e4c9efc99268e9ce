"""`dfs sync`: make a folder like another, one of them in the cluster.

The folders are compared several times, so that no list of all files is kept: to count the bytes, to copy, and to
delete.  Files whose size, time or permissions differ go the way of ``--recursive --skip-same --force``, which compares
their bytes.  What the source lacks is deleted last, and only if nothing failed.  It must have been lacking from the
start: a file that was moved during the run may not have been copied, and a disk may have been unmounted.  A folder
that is moved while the folders are compared can hide from that comparison, but not from the next.  So nothing is
deleted before two comparisons in a row have had their new files copied.
A file in a folder's place, or the reverse, goes when all of its replacement is there.
"""

from __future__ import annotations

import argparse
import errno
import os
import shutil
from collections.abc import AsyncIterator, Awaitable
from contextlib import nullcontext, suppress
from stat import S_IMODE
from typing import TypeVar

from attrs import evolve, frozen

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.files.compare import OTHERS, Change, Comparison, Level, Step, Swap, local_level, stored_level
from dfs.cli.files.exclude import Excludes
from dfs.cli.files.find import is_file, nothing_below
from dfs.cli.files.names import line, local_kind
from dfs.cli.files.tally import DELETED, Tally, at_once
from dfs.cli.files.walk import Skipped, mounts_of
from dfs.cli.output import Bar, print_error, print_json, printable
from dfs.client.api import Client
from dfs.client.concurrency import gather
from dfs.client.download.download import is_partial, partial_path, restore_properties
from dfs.client.errors import DFSError, LocalFileError, Unavailable
from dfs.client.folders import under
from dfs.client.many import Ended, OnFileDone, Pair
from dfs.client.names import check_name
from dfs.client.progress import Observer, Progress
from dfs.disk.real import RealDisk
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import LINK, Properties
from dfs.runtime.interfaces import Runtime
from dfs.runtime.options import CHUNK_SIZE, PARALLEL, REPLICATION
from dfs.runtime.settings import Settings

SCHEME = "dfs:"
AT_ONCE = 16  # deletions, and changes of times

T = TypeVar("T")


@frozen
class Sides:
    """``folder`` of this machine and ``prefix`` in the cluster."""

    client: Client
    options: argparse.Namespace
    settings: Settings
    runtime: Runtime
    folder: str
    prefix: str
    mounts: frozenset[str]

    async def local(self, path: str) -> Level:
        level: Level = await self.runtime.threads.run(local_level, os.path.join(self.folder, path), self.mounts)
        return level

    async def stored(self, path: str) -> Level:
        return await stored_level(self.client, self.prefix + path)


class ToCluster(Sides):
    """Carries out changes in the cluster."""

    async def transfer(self, changes: AsyncIterator[Change], told: OnFileDone, progress: Observer) -> None:
        settings = self.settings
        await self.client.trees.upload(
            (Pair(os.path.join(self.folder, each.path), self.prefix + each.path) async for each in changes), told,
            replication=settings[REPLICATION], chunk_size=settings[CHUNK_SIZE], skip_same=True, replace=True,
            parallel=settings[PARALLEL] and at_once(self.options, settings), progress=progress,
        )  # fmt: skip

    async def make(self, change: Change) -> None:
        """A folder, or a link.  Its target is its content too, for programs that know no links."""
        link = change.entry.link
        if change.former and change.path.endswith("/"):
            return await self.touch(change)
        await self.client.upload(
            link.encode(), self.prefix + change.path, replication=self.settings[REPLICATION], replace=True,
            properties=Properties().changed({LINK: link}) if link else Properties(mode=change.entry.mode),
        )  # fmt: skip

    async def touch(self, change: Change) -> None:
        """The bytes were the same: with time and permissions the next run need not read them."""
        if change.former is not None and (info := change.former.info) is not None:
            kept = (info.properties or Properties()).changed({LINK: None})
            properties = evolve(kept, modified_ns=change.entry.modified_ns, mode=change.entry.mode)
            await self.client.set_properties(info.name, properties, if_version=info.file_id)

    async def remove(self, change: Change) -> bool:
        assert change.entry.info is not None
        await self.client.delete(self.prefix + change.path, if_version=change.entry.info.file_id)
        return True


class FromCluster(Sides):
    """Carries out changes on this machine, never by way of a link."""

    async def transfer(self, changes: AsyncIterator[Change], told: OnFileDone, progress: Observer) -> None:
        async def files() -> AsyncIterator[FileInfo]:
            async for change in changes:
                assert change.entry.info is not None
                yield change.entry.info

        await self.client.trees.download(
            self.prefix, self.folder, told, files=files(), force=True, skip_same=True, progress=progress,
            parallel=at_once(self.options, self.settings),
        )  # fmt: skip

    async def make(self, change: Change) -> None:
        await self.runtime.threads.run(self._make, change)

    async def touch(self, change: Change) -> None:
        properties = Properties(change.entry.modified_ns, change.entry.mode)
        await self.runtime.threads.run(lambda: restore_properties(RealDisk(), self._path(change.path), properties))

    async def remove(self, change: Change) -> bool:
        """False for a folder that still holds something that is left alone."""
        remove = _remove_folder if change.path.endswith("/") else os.unlink
        try:
            await self.runtime.threads.run(lambda: remove(self._path(change.path)))
        except OSError as error:
            if error.errno != errno.ENOTEMPTY:
                raise
            return False
        return True

    def hidden_beside(self, path: str) -> FromCluster:
        """The same, with a hidden folder as its target.  Blocks."""
        folder = partial_path(self._path(path), 0)
        if os.path.lexists(folder):  # of a run that was killed
            shutil.rmtree(folder)
        os.makedirs(os.path.join(folder, os.path.dirname(path.removesuffix("/"))))
        return evolve(self, folder=folder)

    def take(self, hidden: FromCluster, path: str) -> None:
        """Move it from there to its place.  Blocks."""
        os.replace(hidden._path(path), self._path(path))

    def _make(self, change: Change) -> None:
        path = self._path(change.path)
        if not change.entry.link:
            mode = (change.entry.mode or 0o777) & OTHERS
            if not change.former:
                os.mkdir(path, mode | 0o700)
            if change.entry.mode:  # whatever the umask is
                with suppress(PermissionError) if not change.former else nullcontext():  # FAT has no permissions
                    os.chmod(path, S_IMODE(os.stat(path).st_mode) & ~OTHERS | mode)
            return
        partial = partial_path(path, int.from_bytes(self.runtime.entropy(8)))
        os.symlink(change.entry.link, partial)
        try:
            os.replace(partial, path)
        except OSError:
            os.unlink(partial)
            raise

    def _path(self, relative: str) -> str:
        path = os.path.join(self.folder, relative.removesuffix("/"))
        if os.path.realpath(folder := os.path.dirname(path)) != folder:
            raise LocalFileError(f"the path {path} leads through a symbolic link", "remove the link")
        return path


class Sync:
    """One run of the command."""

    def __init__(self, sides: ToCluster | FromCluster, comparison: Comparison, bar: Bar) -> None:
        self._sides, self._comparison, self._bar = sides, comparison, bar
        self._tally = Tally(sides.options.json, bar)
        self._under_way: dict[str, Change] = {}
        self._touched: list[Change] = []
        self._lacking: set[int] = set()  # hashes of the paths that the survey found to delete
        self._skipped: set[Skipped] = set()  # the failures among them, which are told once
        self._total = 0

    async def run(self, is_new: bool) -> int:
        """The exit code."""
        options, tally = self._sides.options, self._tally
        tally.counts[DELETED] = 0
        actions = await self._survey(self._comparison.changes(is_new=is_new))
        if options.dry_run:
            return tally.code()
        if actions:
            await self._copy(self._sides, self._comparison.changes())
        if {"add", "delete"} <= actions and not tally.code():
            await self._copy(self._sides, _additions(self._comparison.changes()))
        if "delete" in actions and tally.code():
            self._bar.end()
            print_error(0, "what the source lacks was not deleted, because of the failures above", "", options.json)
        elif "delete" in actions:
            await self._delete(self._comparison.changes())
        return tally.finish(f"{printable(options.source)} to {printable(options.target)}")

    async def _survey(self, steps: AsyncIterator[Step]) -> set[str]:
        options, actions = self._sides.options, set[str]()
        async for change in steps:
            if isinstance(change, Skipped):
                self._skip(change)
            elif isinstance(change, Swap):
                await self._survey(change.removals)
                actions |= {"add", *await self._survey(change.copies)}
            elif change.action == "same":
                self._tally.ended(Ended(change.path, "", change.entry.size, True, None))
            else:
                if change.action == "delete":
                    self._lacking.add(hash(change.path))
                self._total += change.entry.size if change.action == "copy" else 0
                action = "delete" if change.action != "copy" else "update" if change.former else "add"
                actions.add(action)
                if options.dry_run and options.json:
                    print_json({"action": action, "name": change.path, "size": change.entry.size})
                elif options.dry_run:
                    print(f"would {action} {printable(change.path)}")
        return actions

    def _skip(self, skipped: Skipped) -> None:
        if skipped not in self._skipped:
            self._tally.skipped(skipped)
        if skipped.failed:
            self._skipped.add(skipped)

    async def _copy(self, sides: ToCluster | FromCluster, steps: AsyncIterator[Step]) -> bool:
        """Whether all of it was copied."""
        failed, left = self._tally.counts["failed"], list[Swap | Skipped]()
        await sides.transfer(self._files(sides, steps, left), self._ended, self._show)
        await self._touch()
        done = [isinstance(each, Swap) and await self._try(each, self._swap(each)) for each in left]
        return all(done) and failed == self._tally.counts["failed"]

    async def _files(
        self, sides: ToCluster | FromCluster, steps: AsyncIterator[Step], left: list[Swap | Skipped]
    ) -> AsyncIterator[Change]:
        """The files to copy; folders and links are made on the way.  Swaps and failures are added to ``left``."""
        async for change in steps:
            if len(self._touched) >= AT_ONCE:
                await self._touch()
            if isinstance(change, Skipped):
                if change.failed:
                    self._skip(change)
                    left.append(change)
            elif isinstance(change, Swap):
                left.append(change)
            elif change.action != "copy":
                continue
            elif change.entry.link or change.path.endswith("/"):
                if await self._try(change, sides.make(change)) and change.entry.link:
                    self._tally.ended(Ended(change.path, "", 0, False, None))
            elif isinstance(sides, FromCluster) and change.former and change.former.link:  # a download would follow it
                left.append(Swap(change.path, _each(), _each(evolve(change, former=None))))
            else:
                self._under_way[sides.prefix + change.path] = change
                yield change

    async def _swap(self, swap: Swap) -> bool:
        """Whether its copies were made.  The cluster can hold a file and a folder of one name; a disk cannot."""
        sides, threads = self._sides, self._sides.runtime.threads
        if isinstance(sides, ToCluster):
            if is_copied := await self._copy(sides, swap.copies):
                await self._delete(swap.removals)
            return is_copied
        hidden = await threads.run(sides.hidden_beside, swap.path)
        try:
            if is_copied := await self._copy(hidden, swap.copies):
                await self._delete(swap.removals)
                await threads.run(sides.take, hidden, swap.path)
            return is_copied
        finally:
            await threads.run(shutil.rmtree, hidden.folder)

    def _ended(self, end: Ended) -> None:
        change = self._under_way.pop(end.name)
        new, old = change.entry, change.former
        if end.skipped and old and (new.modified_ns, new.mode, "") != (old.modified_ns, old.mode, old.link):
            self._touched.append(change)
        self._tally.ended(end)

    def _show(self, progress: Progress) -> None:
        total = max(self._total, progress.done)
        remaining = (total - progress.done) / progress.rate if progress.rate else None
        self._bar(evolve(progress, total=total, remaining=remaining))

    async def _touch(self) -> None:
        changes, self._touched = self._touched, []
        await gather(self._sides.runtime.reactor, (self._try(each, self._sides.touch(each)) for each in changes))

    async def _delete(self, steps: AsyncIterator[Step]) -> None:
        reactor, batch = self._sides.runtime.reactor, list[Change]()
        async for change in steps:
            if isinstance(change, Change) and change.action == "delete" and hash(change.path) in self._lacking:
                if len(batch) == AT_ONCE or change.path.endswith("/"):  # a folder waits for its files
                    await gather(reactor, map(self._remove, batch))
                    batch = []
                batch.append(change)
        await gather(reactor, map(self._remove, batch))

    async def _remove(self, change: Change) -> None:
        if await self._try(change, self._sides.remove(change)):
            self._tally.counts[DELETED] += 1

    async def _try(self, change: Change | Swap, work: Awaitable[bool | None]) -> bool:
        """Whether it was done.  A failure is told, and ends the run only if the cluster is away."""
        try:
            return await work is not False
        except Unavailable:
            raise
        except DFSError as error:
            self._tally.failed(change.path, error)
        except OSError as error:
            self._tally.failed(change.path, LocalFileError(f"cannot change it: {error.strerror}"))
        return False


def _remove_folder(path: str) -> None:
    """One that is empty but for unfinished downloads.  Blocks."""
    for name in () if os.path.islink(path) else filter(is_partial, os.listdir(path)):
        partial = os.path.join(path, name)
        if os.path.isdir(partial) and not os.path.islink(partial):
            shutil.rmtree(partial)
        else:
            os.unlink(partial)
    os.rmdir(path)


async def _additions(steps: AsyncIterator[Step]) -> AsyncIterator[Step]:
    async for step in steps:
        if not isinstance(step, Change) or step.former is None:
            yield step


async def _each(*items: T) -> AsyncIterator[T]:
    for item in items:
        yield item


def parse_paths(source: str, target: str) -> tuple[str, str]:
    """The local folder and the prefix.  Raises UsageError."""
    for side in (source, target):
        if not side.startswith(SCHEME):
            flags.check_local(side)
    if source.startswith(SCHEME) and target.startswith(SCHEME):
        raise UsageError("both folders are in the cluster", "`dfs cp --recursive` copies there")
    folder, stored = (target, source) if source.startswith(SCHEME) else (source, target)
    if not folder or not stored.startswith(SCHEME):
        up, down = line("sync", "photos", "dfs:photos"), line("sync", "dfs:photos", "photos")
        raise UsageError(f"name a folder of this machine, and one of the cluster with {SCHEME}", f"{up} or {down}")
    prefix = under(stored.removeprefix(SCHEME).lstrip("/"))
    if any(part in ("", ".", "..") for part in prefix.split("/")[:-1]):
        raise UsageError(f"{stored!r} has an empty part, . or ..", f"the top folder is {SCHEME}")
    if prefix:
        check_name(prefix)
    return folder, prefix


def _check_apart(given: str, folder: str, prefix: str, mounts: dict[str, str | None]) -> None:
    """A folder within a mount is a folder of the cluster too.  Raises UsageError if it overlaps ``prefix``."""
    for mount, shown in mounts.items():
        if shown is not None and under(folder).startswith(under(mount)):
            same = shown + under(folder).removeprefix(under(mount))
            if same.startswith(prefix) or prefix.startswith(same):
                message = f"{given} is {SCHEME}{same} through a mount, so one of the two folders contains the other"
                raise UsageError(message, "choose folders that lie side by side")


async def sync(client: Client, options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    """`dfs sync`."""
    given, prefix = parse_paths(options.source, options.target)
    folder = await runtime.threads.run(os.path.realpath, given)
    kind = await runtime.threads.run(local_kind, folder)
    fetches = options.source.startswith(SCHEME)
    if kind == "file" or not (kind or fetches):
        raise LocalFileError(f"{given} is not a folder", "check the path; `dfs put` and `dfs get` take single files")
    if prefix and not await client.folders.exists(prefix):
        if await is_file(client, prefix[:-1]):
            raise CommandFailed(f"{prefix[:-1]!r} is a file in the cluster", "name a folder")
        if fetches:
            raise nothing_below(prefix)
    mounts = await runtime.threads.run(mounts_of, (await client.status()).cluster_id)
    _check_apart(given, folder, prefix, mounts)
    below = frozenset(mounts) - {folder}
    sides = (FromCluster if fetches else ToCluster)(client, options, settings, runtime, folder, prefix, below)
    source, target = (sides.stored, sides.local) if fetches else (sides.local, sides.stored)
    comparison = Comparison(source, target, fetches, options.delete, options.checksum, Excludes(options.exclude))
    if options.delete and await comparison.would_empty():
        raise CommandFailed(
            f"nothing was found in {options.source}, so --delete would remove everything in {options.target}",
            "check the name; if you mean it, remove the files with `rm` or `dfs rm`",
        )
    if not kind and not options.dry_run:
        try:
            await runtime.threads.run(os.makedirs, folder)
        except OSError as error:
            raise LocalFileError(f"cannot make the folder {given}: {error.strerror}", "choose another one") from error
    return await Sync(sides, comparison, bar).run(is_new=not kind)


def _sync_flags(parser: Parser) -> None:
    parser.epilog = """examples:
  dfs sync photos dfs:photos            store what is new or changed
  dfs sync dfs:photos photos --delete   fetch it, and remove what the cluster lacks"""
    parser.add_argument("source", metavar="FROM", help="a folder; that of the cluster is written dfs:FOLDER")
    parser.add_argument("target", metavar="TO", help="the folder that gets the same contents")
    parser.add_argument("--delete", action="store_true", help="remove from TO what FROM lacks")
    parser.add_argument("-n", "--dry-run", action="store_true", help="show what differs; nothing is changed")
    parser.add_argument("-c", "--checksum", action="store_true", help="compare bytes even where size and time agree")
    parser.add_argument(
        "--exclude", action="append", default=[], metavar="PATTERN", help="leave alone what matches, such as '*.tmp'"
    )
    flags.replication(parser)
    parser.add_argument(
        "--parallel", type=flags.at_least_one, metavar="N", help="how many chunks or small files to transfer at once"
    )


SYNC = Command(sync, _sync_flags, progress="copying", if_interrupted="run the same command again to continue")
