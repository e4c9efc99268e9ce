"""`dfs mirror prune` for a repository.  pruning.py does the deleting.

By itself the command deletes only what the runner would delete within a day, so it asks nothing.  With ``force`` it
also erases the oldest snapshots of a full disk before their time.  No round does that, because ransomware that
rewrites all files would push the good ones out.  So the owner is asked, and a snapshot that is held stays even then.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import closing
from typing import NamedTuple

from dfs.client.backup.repository.base import Base, load_base
from dfs.client.backup.repository.changes import NAMES_AT_ONCE, SourceBucket
from dfs.client.backup.repository.copying import Copied, Copier, Job
from dfs.client.backup.repository.draft import Draft
from dfs.client.backup.repository.errors import Damaged
from dfs.client.backup.repository.keys import master_key
from dfs.client.backup.repository.ledger import Ledger
from dfs.client.backup.repository.locks import holding
from dfs.client.backup.repository.manifest import Manifest, SavedBucket
from dfs.client.backup.repository.on_disk import DirectoryBackend
from dfs.client.backup.repository.opening import backend_of
from dfs.client.backup.repository.pruning import plan_room, prune
from dfs.client.backup.repository.reports import buckets_with_work
from dfs.client.backup.repository.round import drop_bucket
from dfs.client.backup.repository.store import Repository, open_repository
from dfs.client.backup.repository.summary import note_history
from dfs.client.backup.repository.writer import packing
from dfs.client.backup.rounds.other_backups import holds_a_backup
from dfs.client.backup.rounds.run import check_owner
from dfs.client.backup.stored_targets import MirrorTargets
from dfs.client.backup.target.catalog import title_of
from dfs.client.backup.target.descent import check_descent
from dfs.client.backup.target.locations import Location
from dfs.client.base import BaseClient
from dfs.client.errors import BadRequest, DFSError, FileNotFound
from dfs.client.past.times import show_time
from dfs.client.results import PruneResult
from dfs.client.sync.bucket import Full
from dfs.client.sync.bucket_settings import Stored
from dfs.health.words import count, shell_word
from dfs.protocol.messages import MirrorLag
from dfs.runtime.concurrency import batches
from dfs.runtime.errors import CommandFailed
from dfs.runtime.units import format_size

BYTES_A_FILE = 1024
"""Room for the two copies of a new file's node, and for its line in the index."""

BYTES_A_ROUND = 64 << 10
"""Room for the manifest, the snapshot and the lock, each in whole blocks of the disk."""

type Ask = Callable[[str], Awaitable[None]]


class _Lack(NamedTuple):
    """The bytes that the open round has yet to store.  Once it has, ``replaced`` older ones can be erased."""

    size: int
    replaced: int


async def prune_repository(
    client: BaseClient, cluster: str, name: str, location: Location, ask: Ask, bucket: str | None, force: bool
) -> PruneResult:
    """Prune the repository of the mirror ``name``.  Raises DFSError, CommandFailed.

    :param bucket: first take this one out of the backup.  The mirror must leave it out.
    """
    setup = location.setup
    assert setup.key is not None
    found = await client.mirrors.find(name)
    async with open_repository(backend_of(location), master_key(setup.key), setup.runtime) as repository:
        command = _Command(client, cluster, found, location, repository, ask)
        base = await command.own_base()
        deleted = 0
        if bucket is not None:
            files = command.files_to_drop(base.manifest, bucket)
            if not force:
                message = f"it is left out, and its copy has {count(files, 'file')}"
                setup.observer.failed(title_of(bucket), DFSError(message, "to delete them, add --force"))
                return PruneResult(0, files)
            where = f"{title_of(bucket)}, which is left out, from {repository.title}"
            held = base.manifest.buckets[bucket].held_files
            with_held = f", with the last copy of {count(held, 'file')} that it has lost" if held else ""
            await ask(f"this deletes all {count(files, 'file')} of {where}{with_held}")
            deleted = await drop_bucket(repository, bucket) or held

        try:
            freed = await (command.prune_by_force() if force else command.prune())
        except CommandFailed as error:
            if bucket is None:
                raise
            raise CommandFailed(f"{title_of(bucket)} has left the backup, but {error.message}", error.hint) from error
        finally:
            await note_history(client, name, repository)
    if freed and found.details.machine and found.mirror.report.problem:
        await MirrorTargets(client._context).copy_now(name)  # it would rest for up to 15 minutes
    return PruneResult(deleted, 0, freed)


class _Command:
    def __init__(
        self, client: BaseClient, cluster: str, found: MirrorLag, location: Location, repository: Repository, ask: Ask
    ) -> None:
        self._client = client
        self._cluster = cluster
        self._found = found
        self._name = found.mirror.name
        self._location = location
        self._repository = repository
        self._ask = ask

    async def own_base(self) -> Base:
        """The newest snapshots.  Raises CommandFailed unless they are this mirror's, or it is taking them over."""
        mirror = self._found.mirror
        own = Manifest(self._cluster, mirror.name, mirror.added)
        base = await load_base(self._repository, own)
        if not base.latest.number:
            raise FileNotFound(f"{self._repository.title} has no snapshot yet", "see `dfs mirror list`")

        target = self._found.details.target
        assert target is not None
        is_taking_over = base.manifest.owner == target.former_owner and mirror.position <= self._found.details.edition
        if not is_taking_over:
            check_owner(base.manifest.top_state(), self._cluster, mirror, self._location)
            await check_descent(self._client, mirror.name, base.manifest.top_state())
        return base.inherited_by(own, keeps_users=True)

    def files_to_drop(self, manifest: Manifest, bucket: str) -> int:
        """The number of files that the backup has of a bucket, or else of its held ones.  Raises DFSError unless the
        bucket is left out.
        """
        if bucket not in manifest.buckets:
            raise FileNotFound(f"{self._repository.title} has no copy of {title_of(bucket)}", "check the name")
        if bucket not in self._found.details.left_out:
            change = f"dfs mirror change {shell_word(self._name)} --leave-out {shell_word(bucket or '/')}"
            message = f"the backup {self._name} still copies {title_of(bucket)}, and has no leftovers of it"
            raise BadRequest(message, f"to give up its copy, first run `{change}`")
        return manifest.buckets[bucket].files or manifest.buckets[bucket].held_files

    def _keep(self, manifest: Manifest) -> int:
        target = self._found.details.target
        return (target.keep_ms // 1000 if target else 0) or manifest.keep

    async def _released(self, manifest: Manifest) -> set[int]:
        """The snapshots all of whose holds the owner has confirmed, although no snapshot says so yet."""
        still_held: set[int] = set()
        for folder, saved in manifest.buckets.items():
            if saved.holds:
                (record,) = (await self._client.mirrors.buckets(self._name, folder, only=True)).buckets
                open_holds = (hold for hold in saved.holds if hold.stamp > record.mirror.confirmed)
                still_held.update(number for hold in open_holds for number in hold.snapshots)
        return set(manifest.held_snapshots) - still_held

    async def prune(self) -> int:
        """Delete what has had its time, and return the bytes that were freed."""
        manifest = (await self.own_base()).manifest
        return (await prune(self._repository, self._keep(manifest), await self._released(manifest))).freed

    # ---- a full disk

    async def prune_by_force(self) -> int:
        """Prune, and then make room.  Returns the bytes that were freed."""
        try:
            freed = await self.prune()  # first, so that an unfinished round's packs count neither as sent nor as room
        except Damaged, Full:  # a full disk may keep a damaged snapshot for ever, or lack the room to copy a pack
            if freed := await self._make_room():
                return freed
            raise
        return freed + await self._make_room()

    async def _make_room(self) -> int:
        """Erase as few snapshots as the open round needs.  Returns the bytes that were freed.  Raises CommandFailed if
        the disk is too small even without them.
        """
        backend = self._repository.backend
        if not isinstance(backend, DirectoryBackend):  # a service does not tell how much room it has
            return 0
        base = await self.own_base()
        lack = await self._lack(base)
        if not lack.size or not (needed := await backend.shortfall(lack.size)):
            return 0

        keep = self._keep(base.manifest)
        released = await self._released(base.manifest)
        room = await plan_room(self._repository, keep, needed, released, await backend.free_with_reserve())
        if not room.is_enough and set(base.manifest.held_snapshots) - released:
            raise self._held(base.manifest)
        if not room.is_enough and (not room.freed or needed > room.freed + lack.replaced):
            raise self._too_small(needed - room.freed)

        if room.snapshots:
            files = f"the files in {backend.title} that were replaced or deleted up to {show_time(room.until_ms)}"
            erased = f"{format_size(room.freed)} for good: {files}"
            await self._ask(f"to make room for {format_size(lack.size)}, this erases {erased}")
            released &= await self._released((await self.own_base()).manifest)  # a round may have held one again
        return (await prune(self._repository, keep, released, room.erase_up_to, is_full=True)).freed

    def _held(self, manifest: Manifest) -> CommandFailed:
        title = self._repository.title
        message = f"most of a bucket is gone or was overwritten, so {title} keeps the files from before that"
        name = shell_word(self._name)
        held = [folder for folder, saved in manifest.buckets.items() if saved.holds]
        words = f"confirm {name}"
        if all(folder in self._found.details.left_out for folder in held):  # no round asks for their confirmation
            words = f"prune {name} --bucket {shell_word(held[0] or '/')} --force"
        hint = f"look at your files, and restore them. Only if you meant it, run `dfs mirror {words}`"
        return CommandFailed(message, hint)

    def _too_small(self, short: int) -> CommandFailed:
        word = shell_word(self._name)
        title = self._repository.title
        message = f"the disk of {title} is {format_size(short)} too small even without its past, so that stays"
        leave_out = f"`dfs mirror change {word} --leave-out BUCKET`"
        drop = f"`dfs mirror prune {word} --bucket BUCKET --force`"
        return CommandFailed(message, f"use a larger disk, or give up the copy of a bucket with {leave_out} and {drop}")

    async def _lack(self, base: Base) -> _Lack:
        """Measure the round that is open.  No file is read, so the bytes count as if they could not be compressed."""
        buckets = [each async for each in self._open_buckets(base.manifest)]
        size = replaced = 0

        def ended(copied: Copied) -> None:
            nonlocal size, replaced
            size += copied.read + BYTES_A_FILE
            replaced += min(copied.read, copied.former.size) if copied.former else 0

        async def jobs() -> AsyncIterator[Job]:
            for bucket in buckets:
                async for pair in bucket.pairs(draft.tree()):
                    if not pair.is_same:
                        yield bucket, pair

        repository = self._repository
        runtime = repository.runtime
        with closing(Ledger(runtime.threads)) as ledger:
            # Only the exclusive lock can be had on a disk without a free byte.
            async with holding(repository, is_exclusive=True) as lock, packing(repository, lock) as writer:
                await repository.refresh()
                draft = Draft(writer, base.latest.root, base.newest)
                await draft.load_unfinished()
                async for batch in batches(jobs(), NAMES_AT_ONCE):  # so that the pieces of moved files are known
                    await ledger.note_pieces(pair.former for _, pair in batch if pair.former)
                copier = Copier(runtime, draft, ledger, lambda _: None, ended, reuses_nodes=True)
                await copier.measure(job async for job in jobs() if job[1].info)
        return _Lack(size and size + BYTES_A_ROUND, replaced)

    async def _open_buckets(self, manifest: Manifest) -> AsyncIterator[SourceBucket]:
        client = self._client
        async for work in buckets_with_work(client, self._name):
            folder = work.mirror.folder
            if work.mirror.round and folder not in self._found.details.left_out:
                saved = manifest.buckets.get(folder, SavedBucket())
                bucket = SourceBucket(client, work.mirror, saved, await Stored.read(client, folder))
                if not await holds_a_backup(self._location.setup, bucket.files, folder):
                    yield bucket
