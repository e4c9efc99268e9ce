"""``fs.mirrors``: copies of top folders in other places (doc/backups.md)."""

import builtins
from collections.abc import Callable, Iterable, Sequence

from dfs.client.backup.stored_targets import MirrorTargets, Target
from dfs.client.folders import under
from dfs.client.many_files.many import OnFileDone
from dfs.client.progress import Observer
from dfs.client.results import (
    CheckResult,
    CopyTime,
    LostResult,
    Mismatch,
    PruneResult,
    RestoreResult,
    RoundResult,
    TrialResult,
)
from dfs.health.mirror_status import MirrorStatus
from dfs.protocol import messages as m
from dfs.protocol.security.logins import Login
lazy from dfs.client.backup import calls
lazy from dfs.client.backup.repository.keys import key_file_for
lazy from dfs.protocol.security.backup_keys import BackupKey

__all__ = ["MirrorStatus", "Mirrors", "Target"]


class Mirrors(MirrorTargets):
    """``fs.mirrors``: add, run, check, restore and remove mirrors.  Only admins change them."""

    # The calls import the copying when they run, so that programs that make no backup start sooner.

    async def _probe(self, target: m.MirrorTarget, secrets: m.TargetSecrets, prepares: bool) -> m.TargetVerdict:
        return await calls.probe_target(self._context, target, secrets, prepares)

    async def _key_file(self, key: BackupKey) -> bytes:
        runtime = self._context.runtime
        key_file: bytes = await runtime.threads.run(key_file_for, key, runtime.entropy)
        return key_file

    async def run(
        self,
        name: str,
        target: str = "",
        *,
        source_login: Login | str | None = None,
        target_login: Login | str | None = None,
        once: bool = True,
        take_over: bool = False,
        encrypt: bool = True,
        history: bool = True,
        interval: float | None = None,
        limit: int | None = None,
        parallel: int | None = None,
        endpoint_url: str | None = None,
        profile: str | None = None,
        told: OnFileDone | None = None,
        progress: Observer | None = None,
    ) -> RoundResult:
        """Bring the target up to date, as `dfs mirror run --once` does.  Look at ``is_complete`` of the result.
        Warnings, such as that the target is no backup, and outages go to Twisted's log.

        :param target: ``s3://BUCKET/PREFIX``, or ``dfs:FOLDER`` with a login for the cluster that is not this one.
            "" is the stored target, which takes the cluster's key.
        :param source_login: for the cluster that has the mirror: a login, its text, or the path of a file that has it.
        :param target_login: the same for the cluster of the target.
        :param once: without it the call goes on, round after round and through outages, until it is cancelled.
        :param encrypt: only a stored target is encrypted, so a first run to another bucket or disk needs False.
        :param history: False accepts a target that keeps no history, and cannot be given one.
        :param interval: seconds between two rounds.  By default a busy folder gets one every 30 minutes.
        :param limit: bytes a second.
        :param told: is called for each name that fails.
        """
        transfer = calls.transfer_options(self._context, parallel, endpoint_url=endpoint_url, profile=profile)
        recorder = calls.MirrorRecorder(told, None, progress)
        return await calls.run_mirror(
            self._context,
            name,
            target,
            source_login,
            target_login,
            transfer,
            recorder,
            limit=limit,
            interval=interval,
            once=once,
            take_over=take_over,
            encrypt=encrypt,
            history=history,
        )

    async def check(
        self,
        name: str,
        target: str = "",
        *,
        source_login: Login | str | None = None,
        target_login: Login | str | None = None,
        quick: bool = False,
        repair: bool = False,
        parallel: int | None = None,
        endpoint_url: str | None = None,
        profile: str | None = None,
        found: Callable[[Mismatch], None] | None = None,
    ) -> CheckResult:
        """Read the folder and its copy, as `dfs mirror check` does.  The target is named as for :meth:`run`.

        :param quick: compare digests and properties, but read no bytes.
        :param repair: copy what is missing or different.  Nothing is deleted.
        :param found: is called with each difference.
        """
        transfer = calls.transfer_options(
            self._context, parallel, checksum=not quick, endpoint_url=endpoint_url, profile=profile
        )
        recorder = calls.MirrorRecorder(found=found)
        return await calls.check_mirror(
            self._context, name, target, source_login, target_login, transfer, recorder, repair
        )

    async def prune(
        self,
        name: str,
        target: str,
        approve: Callable[[str], bool],
        *,
        source_login: Login | str | None = None,
        target_login: Login | str | None = None,
        bucket: str | None = None,
        force: bool = False,
        parallel: int | None = None,
        endpoint_url: str | None = None,
        profile: str | None = None,
        told: OnFileDone | None = None,
        found: Callable[[Mismatch], None] | None = None,
    ) -> PruneResult:
        """Delete the files at the target that the source lacks, as `dfs mirror prune` does.  Look at ``left`` of the
        result.  The target is named as for :meth:`run`.  Of a repository, this deletes the expired snapshots.

        :param approve: is called for each bucket with a sentence that says what would be deleted, and returns whether
            to go ahead.
        :param bucket: only in this one.  ``/`` is the files outside buckets.
        :param force: also where that is most of a bucket's copy.  On a full disk, also erase the oldest history.
        :param told: is called for each bucket whose files stay, with the reason.
        :param found: is called with each file, before ``approve``.
        :raises PreconditionFailed: ``approve`` has returned False.
        """
        transfer = calls.transfer_options(self._context, parallel, endpoint_url=endpoint_url, profile=profile)
        recorder = calls.MirrorRecorder(told, found)
        folder = bucket and under(bucket.removesuffix("/"))
        logins = source_login, target_login
        return await calls.prune_mirror(
            self._context, name, target, *logins, transfer, recorder, approve, bucket=folder, force=force
        )

    async def restore_all(
        self,
        copy: str,
        *,
        key: str = "",
        login: Login | str | None = None,
        force: bool = False,
        at: str | None = None,
        rights: Callable[[Sequence[str]], bool] | None = None,
        old_keys: bool = False,
        first: Iterable[str] = (),
        ready: Callable[[Sequence[str]], None] | None = None,
        parallel: int | None = None,
        endpoint_url: str | None = None,
        profile: str | None = None,
        told: OnFileDone | None = None,
        progress: Observer | None = None,
    ) -> RestoreResult:
        """Bring the target of a mirror of all buckets into this cluster, as `dfs mirror restore --all` does.  It can
        be repeated.  Look at ``is_complete`` of the result.  Warnings go to Twisted's log.
        A cluster that has users or buckets of its own gets only files.

        :param copy: ``s3://BUCKET/PREFIX``, ``dfs:FOLDER``, or the name of a mirror that has a stored target.
        :param key: the backup key that :meth:`add_all` returned.  Without it the users do not come back, and an
            encrypted copy opens only in the cluster of its mirror.
        :param login: for the cluster that has the copy, unless that is this one.
        :param force: replace files that differ from the copy.
        :param at: take the copy as it was at this time.
        :param rights: give such a cluster the users and settings too.  It is called first, with the names of all that
            would be added, and returns whether to go ahead.
        :param old_keys: with ``at``, ``key`` and ``rights``, also bring the keys that the newest backup does not have.
        :param first: the buckets to restore before the users and all others.  A user's key reaches each bucket only
            once it is finished.
        :param ready: is called with the usable buckets, when the first ones and the users are back.
        :param told: is called for each file, and for everything that fails.
        :raises PermissionDenied: the backup was made with another key.
        """
        transfer = calls.transfer_options(self._context, parallel, endpoint_url=endpoint_url, profile=profile)
        recorder = calls.MirrorRecorder(told, None, progress)
        return await calls.restore_mirror(
            self._context, copy, key, login, transfer, recorder, force, at, rights, old_keys, first, ready
        )

    async def restore(
        self,
        copy: str,
        folder: str,
        *,
        key: str = "",
        without_locks: bool = False,
        login: Login | str | None = None,
        force: bool = False,
        at: str | None = None,
        parallel: int | None = None,
        endpoint_url: str | None = None,
        profile: str | None = None,
        told: OnFileDone | None = None,
        progress: Observer | None = None,
    ) -> RestoreResult:
        """Fetch the copy of one bucket, or one file or folder of it, as `dfs mirror restore` does.  Look at
        ``is_complete`` of the result.  The other parameters are those of :meth:`restore_all`.

        :param copy: the target of a mirror of one bucket, or ``TARGET/BUCKET``.  A path within it may follow.
        :param folder: ``dfs:FOLDER``, or the absolute path of a folder of this machine.  It gets the files.
        :param without_locks: go on although the bucket had object lock, and this folder does not lock new files.
        """
        transfer = calls.transfer_options(self._context, parallel, endpoint_url=endpoint_url, profile=profile)
        recorder = calls.MirrorRecorder(told, None, progress)
        return await calls.restore_folder(
            self._context, copy, folder, login, transfer, recorder, key, force=force, at=at, without_locks=without_locks
        )

    async def restore_lost(
        self,
        copy: str,
        folder: str | None = None,
        *,
        key: str = "",
        login: Login | str | None = None,
        force: bool = False,
        at: str | None = None,
        parallel: int | None = None,
        endpoint_url: str | None = None,
        profile: str | None = None,
        told: OnFileDone | None = None,
        progress: Observer | None = None,
    ) -> LostResult:
        """Bring back exactly the files that cannot be read, as `dfs mirror restore --lost` does.  Each is checked
        against its recorded digest, and keeps its properties and its lock.  Look at ``is_complete`` of the result.
        The other parameters are those of :meth:`restore_all`.

        :param copy: the target of any mirror.
        :param folder: ``dfs:FOLDER`` that has the files of one bucket's copy, if they are not in that bucket.
        :param force: where the copy has another version, take that.
        """
        transfer = calls.transfer_options(self._context, parallel, endpoint_url=endpoint_url, profile=profile)
        recorder = calls.MirrorRecorder(told, None, progress)
        return await calls.restore_lost_files(
            self._context, copy, login, transfer, recorder, key, folder=folder, force=force, at=at
        )

    async def try_restore(
        self,
        copy: str,
        *,
        key: str = "",
        login: Login | str | None = None,
        endpoint_url: str | None = None,
        profile: str | None = None,
        told: OnFileDone | None = None,
    ) -> TrialResult:
        """Read the users and a sample of files from a target, as `dfs mirror test` does.  It changes nothing.  Look at
        ``has_passed`` of the result.  The other parameters are those of :meth:`restore_all`.

        :param copy: the address of a target, or the name of a mirror that has a stored one.
        :param told: is called for each bucket or file that cannot be read.
        """
        transfer = calls.transfer_options(self._context, None, endpoint_url=endpoint_url, profile=profile)
        return await calls.try_mirror(self._context, copy, key, login, transfer, calls.MirrorRecorder(told))

    async def times(
        self,
        copy: str,
        *,
        every: bool = False,
        key: str = "",
        login: Login | str | None = None,
        endpoint_url: str | None = None,
        profile: str | None = None,
    ) -> builtins.list[CopyTime]:
        """The states of a copy that a restore can take with ``at``, oldest first, as `dfs mirror times` lists them.

        :param every: list all.  By default there is one for each hour of the last day, and one for each day before.
        :param key: the backup key, if the copy is encrypted.
        """
        transfer = calls.transfer_options(self._context, None, endpoint_url=endpoint_url, profile=profile)
        return await calls.mirror_times(self._context, copy, login, transfer, every, key)
