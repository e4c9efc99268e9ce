"""Reads and changes the metadata's records of mirrors and their lag.  dfs.client.backup does the copying."""

import builtins
from collections.abc import Callable, Iterable
from typing import Any

from dfs.client.context import Context
from dfs.client.folders import under
from dfs.client.names import check_name
from dfs.client.past.history import milliseconds
from dfs.health.mirror_status import MirrorStatus
from dfs.health.words import count
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, FileExists, FileNotFound, Unavailable
from dfs.protocol.messages.mirrors import DEFAULT_ALARM_MS, MIRROR_NAME
from dfs.protocol.reported_target import ReportedTarget
from dfs.runtime.units import duration_word
lazy from dfs.protocol.security.backup_keys import BackupKey, chosen_key

ALARM_AFTER = DEFAULT_ALARM_MS / 1000
DISK_WORDS: dict[m.RemovableState, Any] = {
    m.RemovableState.ABSENT: "absent",
    m.RemovableState.WRITING: "writing",
    m.RemovableState.SAFE_TO_UNPLUG: "safe to unplug",
}


def status_of(found: m.MirrorLag) -> MirrorStatus:
    mirror = found.mirror
    report = found.mirror.report
    target = ReportedTarget.decode(report.target)
    details = found.details
    stored = details.target
    lag_ms = found.lag_ms or 0
    state: Any
    if lag_ms > mirror.alarm_ms:
        state = "behind"
    elif found.lag_ms is None:
        state = "current"
    else:
        state = "copying" if mirror.position else "first round"

    return MirrorStatus(
        mirror.name,
        mirror.folder,
        mirror.user,
        target.title or (stored.address if stored and details.machine else ""),
        state,
        lag_ms / 1000,
        mirror.alarm_ms / 1000,
        _copied_up_to_ms(found),
        report.refused,
        report.held_deletes,
        report.problem,
        report.keeps_past,
        target.flags,
        is_stored=stored is not None,
        is_encrypted=stored is not None and stored.is_encrypted,
        machine=details.machine,
        left_out=details.left_out,
        disk=DISK_WORDS.get(details.disk) if target.title.startswith("/") and not details.shares_disk else None,
        tested_ms=details.test.at_ms if details.test else None,
        test_problem=_finding(details.test),
        shares_disk=details.shares_disk,
        target_address=target.address,
        is_repository=details.is_repository,
        settings_flags=settings_flags(stored, details.left_out) if stored else (),
    )


def settings_flags(target: m.MirrorTarget, left_out: Iterable[str]) -> tuple[str, ...]:
    """The words by which `dfs mirror add` leaves out these buckets, and sets the history and pace of this target."""
    words = [word for folder in left_out for word in ("--leave-out", folder.removesuffix("/") or "/")]
    if target.keep_ms:
        words += "--keep", duration_word(target.keep_ms)
    if target.limit:
        words += "--limit", str(target.limit)
    if target.interval_ms:
        words += "--interval", duration_word(target.interval_ms)
    return tuple(words)


def _copied_up_to_ms(found: m.MirrorLag) -> int | None:
    """The time before which the target has every change.  A round of all buckets ends even if one has failed."""
    mirror = found.mirror
    return min(mirror.position_ms, found.lacks_from_ms or mirror.position_ms) if mirror.position else None


def _finding(test: m.BackupTest | None) -> str:
    if test is None or not test.wrong:
        return ""
    if not test.example:  # the weekly test of a repository counts pieces, and knows no names
        return f"a test has found {count(test.wrong, 'missing or damaged piece')} of files at the target"
    files = count(test.wrong, "missing or damaged file")
    return f"a test has found {files} at the target, among them {test.example}"


def unprotected_document(found: m.Unprotected) -> dict[str, Any]:
    """The buckets without a backup, for JSON.  With ``more`` there are others too."""
    return {"buckets": [{"folder": each.folder, "bytes": each.bytes} for each in found.buckets], "more": found.is_cut}


def top_folders(names: Iterable[str]) -> tuple[str, ...]:
    """The top folders of these buckets.  ``/`` stands for the files outside buckets.  Raises BadRequest."""
    names = (names,) if isinstance(names, str) else tuple(names)
    for name in names:
        check_name(name or "/")
    if len(names) > m.MAX_LEFT_OUT:
        raise BadRequest(f"a mirror leaves at most {m.MAX_LEFT_OUT} buckets out", "mirror single buckets instead")
    return tuple(under(name.removesuffix("/")) for name in names)


def stays_encrypted(name: str) -> BadRequest:
    return BadRequest(f"the mirror {name} is encrypted, and stays so", "add another mirror with --no-encrypt")


class MirrorRecords:
    """The calls of ``fs.mirrors`` that only ask the metadata servers."""

    def __init__(self, context: Context) -> None:
        self._context = context

    async def add(self, name: str, folder: str, *, user: str = "", alarm_after: float = ALARM_AFTER) -> None:
        """Add a mirror of a top folder, and turn the folder's feed on.

        :param user: who may run it besides admins.  This user needs only the rights to read and list the folder.
        :param alarm_after: a lag or an error that lasts more seconds raises an alarm.
        :raises FileExists: a mirror has this name.
        """
        for text in (name, folder, user or "-"):
            check_name(text)
        await self._change(m.AddMirror, name, under(folder), user, milliseconds(alarm_after))

    async def add_all(
        self,
        name: str,
        *,
        key: str = "",
        another_key: bool = False,
        user: str = "",
        alarm_after: float = ALARM_AFTER,
        leave_out: Iterable[str] = (),
    ) -> str:
        """Add a mirror of all buckets, present and future, with their settings and the users.  Returns the backup key.
        The cluster does not keep it, and the users cannot be restored without it, so store it in another place.

        :param key: the backup key of the cluster's other backups.  For the first one, a key is made by default.
        :param another_key: accept a ``key`` that opens none of the other backups, as when theirs is lost.
        :param user: who may run it besides admins.  This user needs the rights to read and list all names.
        :param leave_out: buckets that are not copied.  ``/`` stands for the files outside buckets.
        """
        check_name(user or "-")
        if not (key and another_key):
            await self._check_one_key(name, key)
        chosen = chosen_key(key, self._context.runtime.entropy)
        fields = m.ALL_BUCKETS, user, milliseconds(alarm_after), chosen.for_plain.public_key
        if left_out := top_folders(leave_out):  # in one request, so that no refusal leaves a mirror that copies them
            await self._change(m.ConfigureMirror, name, m.NewMirror(*fields), None, m.TargetSecrets(), "", left_out, ())
        else:
            await self._change(m.AddMirror, name, *fields)
        return chosen.line()

    async def _check_one_key(self, name: str, key: str) -> None:
        """Raises BadRequest if a new mirror would get a second backup key, although nobody has asked for one."""
        other = await self.keyed_mirror(name, key)
        if other and key:
            raise BadRequest(f"this backup key does not open the backup {other}", "give the key that you saved for it")
        if other:
            hint = "give that key. If it is lost, give one from `new_key`, with `another_key`"
            raise BadRequest(f"this cluster has a backup key already, which the mirror {other} uses", hint)

    async def check_new_name(self, name: str) -> None:
        """Raises BadRequest or FileExists unless a new mirror may have this name.  Call it before a key is saved."""
        if not MIRROR_NAME.fullmatch(name) or len(name) > 64:
            raise BadRequest("that cannot be the name of a mirror", "use 1 to 64 letters, digits, _, . and -")
        if any(each.name == name for each in await self.list()):
            raise FileExists(f"there is a mirror named {name} already", "choose another name, or change that one")

    async def keyed_mirror(self, besides: str = "", key: str = "") -> str:
        """The name of a mirror that has a backup key, or "" if the cluster has none yet.

        :param key: the answer is also "" if this is the key of one of those mirrors.
        """
        keyed = [each for each in await self.records() if each.mirror.is_whole and each.mirror.name != besides]
        ids = {*BackupKey.parse(key).ids, b""} if key else set()  # a leader of 0.8.0 tells no id
        is_known = any(each.key_id in ids for each in keyed)
        return keyed[0].mirror.name if keyed and not is_known else ""

    async def accept(self, name: str, *, plain: bool = False, no_history: bool = False) -> None:
        """Accept a weakness of a mirror, so that it may begin and the status shows no problem for it.

        :param plain: whoever holds the target can read the files.
        :param no_history: a file that is overwritten here is lost at the target too.
        """
        found = await self.find(name)
        if plain and found.details.is_encrypted:
            raise stays_encrypted(name)
        if no_history and found.details.is_repository:
            raise BadRequest(f"the backup {name} always keeps history", "--keep sets for how long")
        await self._note(found.mirror, accepts_plain=plain, accepts_no_history=no_history)

    async def unprotected(self) -> m.Unprotected:
        """The buckets that hold data and have no finished backup, among those that this user may list.  The folder ""
        stands for the files outside buckets."""
        return await self._context.ask(m.ListUnprotected(), m.Unprotected)

    async def exempt(self, folder: str, on: bool = True) -> None:
        """Mark a bucket as needing no backup, so that the status stops naming it.  Mirrors still copy it.

        :param folder: "" stands for the files outside buckets.
        :param on: False takes the mark away.
        """
        check_name(folder or "/")
        await self._context.mutate(lambda operation: m.SetExempt(operation, under(folder), on), m.Done)

    async def list(self) -> builtins.list[MirrorStatus]:
        """The mirrors of the folders that this user may list, by name."""
        return [status_of(each) for each in await self.records()]

    async def remove(self, name: str) -> None:
        """Remove a mirror and its snapshots.  The files at its target stay.  Raises FileNotFound."""
        is_left = (await self._change(m.RemoveMirror, name)).is_whole
        while is_left and any(each.name == name for each in await self.list()):
            await self._change(m.RemoveMirror, name)

    async def confirm(
        self, name: str, *, always: bool = False, count: int | None = None, bucket: str | None = None
    ) -> int:
        """Let a mirror carry out the deletes that it holds back because most of its folder is gone, or because the
        source has lost the file.  Later deletes are not covered.  Returns how many were confirmed.

        :param always: it never holds deletes back again.  This is for folders that are often emptied.
        :param count: the ``held_deletes`` that you saw.  Raises PreconditionFailed if there are more or fewer by now.
        :param bucket: of a mirror of all buckets, confirm only the deletes in this one.
        """
        if count is not None and count < 1:
            raise BadRequest("the count is the number of deletes that are held back, so it is at least 1")
        check_name(bucket or "/")
        folder = None if bucket is None else under(bucket)
        return (await self._change(m.ConfirmDeletes, name, always, count or 0, folder)).report.held_deletes

    async def records(self) -> tuple[m.MirrorLag, ...]:
        """For `dfs mirror run`: the records of the mirrors that this user may see."""
        return (await self._context.ask(m.ListMirrors(), m.MirrorList)).mirrors

    async def add_disk(self, name: str, like: str, target: m.MirrorTarget) -> None:
        """For `dfs mirror run`: add a mirror for a disk that takes turns with that of the mirror ``like``."""
        accepts_plain = (await self.find(like)).details.accepts_plain
        await self._change(m.AddMirrorDisk, name, like, target)
        if accepts_plain:
            await self.accept(name, plain=True)

    async def find(self, name: str) -> m.MirrorLag:
        """For `dfs mirror run`: the record of a mirror.  Raises FileNotFound."""
        for each in await self.records():
            if each.mirror.name == name:
                return each
        raise FileNotFound(f"there is no mirror named {name!r} that you may see", "an admin runs `dfs mirror add`")

    async def buckets(self, name: str, start: str = "", only: bool = False) -> m.MirrorBucketPage:
        """For `dfs mirror run`: list the buckets that a mirror of all buckets has yet to copy, or ``only`` one
        bucket."""
        return await self._context.ask(m.ListMirrorBuckets(name, start, only), m.MirrorBucketPage)

    async def sealed_users(self, name: str, known: bytes) -> tuple[m.SealedUsers, bytes]:
        """For `dfs mirror run`: fetch the users, encrypted for the backup.  The bytes are empty if their digest is
        ``known``.
        """
        first = await self._context.ask(m.GetSealedUsers(name, known, 0), m.SealedUsers)
        data = bytearray(first.piece)
        while first.digest != known and len(data) < first.length:
            later = await self._context.ask(m.GetSealedUsers(name, known, len(data)), m.SealedUsers)
            if later.edition != first.edition:
                raise Unavailable("the users were changed while they were saved", "try again")
            data += later.piece
        return first, bytes(data)

    async def restore_account(self, user: m.User, terms: m.UserTerms, key: m.SavedKey | None) -> None:
        """For `dfs mirror restore`: restore a user from a backup, and one of the user's keys if it is given."""
        await self._context.mutate(lambda operation: m.RestoreAccount(operation, user, terms, key), m.Done)

    async def restore_provider(self, saved: m.Registration) -> None:
        """For `dfs mirror restore`: bring a provider of single sign-on back, without asking its issuer."""
        await self._context.mutate(lambda operation: m.SetProvider(operation, saved, False), m.Done)

    async def move(
        self, mirror: m.Mirror, runner: int, step: m.MirrorStep, report: m.MirrorReport | None = None
    ) -> m.Mirror:
        """For `dfs mirror run`: begin or finish a round.  Raises PreconditionFailed if another process took over."""
        return await self._change(m.MoveMirror, mirror.name, mirror.folder, runner, step, report)

    async def note(
        self, mirror: m.Mirror, *, disk: m.RemovableState | None = None, test: m.BackupTest | None = None
    ) -> None:
        """For `dfs mirror run`: record the state of the target's disk, or the result of a test of the copy."""
        await self._note(mirror, disk, test)

    async def note_shared_disk(self, mirror: m.Mirror, shares_disk: bool) -> None:
        """For `dfs mirror run`: record whether the target is a folder on a disk of the cluster."""
        await self._note(mirror, shares_disk=shares_disk)

    async def note_history(self, mirror: m.Mirror, history: m.BackupHistory) -> None:
        """For `dfs mirror run`: record which snapshots the repository has."""
        await self._note(mirror, history=history)

    async def _note(
        self, mirror: m.Mirror, disk: m.RemovableState | None = None, test: m.BackupTest | None = None, **more: Any
    ) -> None:
        fields = mirror.name, mirror.folder, disk, test
        await self._context.mutate(lambda operation: m.NoteMirror(operation, *fields, **more), m.Done)

    async def open_target(self, name: str, machine: str = "", test: int = 0) -> m.OpenedTarget:
        """For `dfs mirror run`: fetch the stored target with its secrets.  This takes the cluster's key."""
        return await self._context.ask(m.GetMirrorTarget(name, machine, test), m.OpenedTarget)

    async def claim(self, machine: str) -> m.ClaimedMirrors:
        """For `dfs serve`: ask which mirrors and tests this machine is to run."""
        return await self._context.ask(m.ClaimMirrors(machine), m.ClaimedMirrors)

    async def report_test(self, number: int, verdict: m.TargetVerdict) -> None:
        """For `dfs serve`: give the verdict on a target."""
        await self._context.ask(m.ReportTargetTest(number, verdict), m.Done)

    async def finish_round(self, prefix: str) -> None:
        """For `dfs mirror run`, at the target: have the snapshots taken that wait for the end of a round."""
        await self._context.mutate(lambda operation: m.FinishRound(operation, prefix), m.Done)

    async def _change(self, request: Callable[..., object], name: str, *fields: object) -> m.Mirror:
        check_name(name)
        if len(name.encode()) > 64:
            raise BadRequest("the name of a mirror has at most 64 characters", "choose a shorter one")
        return await self._context.mutate(
            lambda operation: request(operation, name, *fields), m.Mirror, repeatable=False
        )
