"""Sets up a mirror with a stored target: tests the target, and decides whether it may be used.  The command and the
console only show what these calls return.

A new encrypted backup is a repository.  Only a target that holds an encrypted mirror's copy goes on in that format.
"""

import os
from collections.abc import Callable, Collection, Iterable
from urllib.parse import urlsplit

from attrs import evolve, field, frozen

from dfs.client.admin.mirror_records import ALARM_AFTER, MirrorRecords, settings_flags, stays_encrypted, top_folders
from dfs.client.backup import target_words as words
from dfs.client.backup import turns
from dfs.client.backup.target_words import Format, format_of
from dfs.client.folders import under, usage_of
from dfs.client.names import check_name
from dfs.client.past.history import milliseconds
from dfs.client.results import MirrorSetUp, TargetTest
from dfs.health.words import shell_word
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, FileExists, Unavailable, error_of
from dfs.runtime.concurrency import pause
from dfs.runtime.units import format_size
lazy from dfs.protocol.security.backup_keys import BackupKey, chosen_key

S3 = "s3://"
MIN_RATE_LIMIT = 10_000  # bytes a second
MIN_KEEP = 86400.0
FOLDER_ALARM_AFTER = 7 * 86400.0  # its disk is meant to be away
TEST_TIMEOUT = 90.0
TEST_POLL_INTERVAL = 0.5


def cannot_encrypt(what: str, address: str) -> BadRequest:
    hint = "`dfs mirror add NAME --all --to TARGET` makes an encrypted backup. To go on unencrypted, add --no-encrypt"
    return BadRequest(f"{what} cannot be encrypted, so whoever holds {address} could read every file", hint)


def lacks_history(address: str, reason: str = "") -> BadRequest:
    message = f"{address} keeps no history, so a file that is overwritten here would be lost there too"
    return BadRequest(f"{message}. {reason}".rstrip(". "), "turn on the bucket's versioning, or add --no-history")


@frozen
class Target:
    """A place for a mirror's copy.

    :ivar address: ``s3://BUCKET/PREFIX``, or the absolute path of a folder on a machine that runs `dfs serve`.
    :ivar endpoint_url: of the S3 service.  "" is Amazon's.
    :ivar region: for a service that needs one in its signatures.
    :ivar machine: the one that has the folder.  By default it is the only one, or the caller's.
    :ivar keep: seconds for which a folder or an encrypted backup keeps replaced and deleted files.  Only days with a
        round count.  By default the target keeps the time that it has, and a new one gets 30 days.
    :ivar limit: bytes a second.
    :ivar interval: seconds between two rounds.  By default a busy folder gets one every 30 minutes.
    """

    address: str
    endpoint_url: str = ""
    access_key: str = ""
    secret_key: str = field(default="", repr=False)
    region: str = ""
    machine: str = ""
    keep: float | None = None
    limit: int | None = None
    interval: float | None = None


def stored_form(target: Target) -> tuple[m.MirrorTarget, m.TargetSecrets]:
    """Check a target, and split it into what the cluster shows and what it seals.  Raises BadRequest."""
    texts = target.endpoint_url, target.region, target.access_key, target.secret_key, target.machine
    if not all(each.isprintable() and len(each.encode()) <= m.MAX_TARGET_WORD for each in texts):
        raise BadRequest("a key, a region or a URL of the target is too long, or has more than one line")
    if not target.address.isprintable() or len(target.address.encode()) > m.MAX_MIRROR_TEXT:
        raise BadRequest("the address of the target is too long, or has a character that cannot be printed")
    if (target.limit or MIN_RATE_LIMIT) < MIN_RATE_LIMIT or min(target.interval or 0, target.keep or 0) < 0:
        raise BadRequest("a time cannot be negative, and the limit is at least 10 kB a second")
    if target.keep is not None and target.keep < MIN_KEEP:
        raise BadRequest("a backup keeps replaced files for at least a day", "write the time as in 7d")

    if target.address.startswith("/"):
        stored = _folder_form(target)
    elif target.address.startswith(S3):
        stored = _bucket_form(target)
    else:
        hint = "reach a second dfs cluster through its S3 address"
        raise BadRequest(f"{target.address!r} is neither {S3}BUCKET/PREFIX nor the absolute path of a folder", hint)
    interval_ms = None if target.interval is None else milliseconds(target.interval)
    keep_ms = milliseconds(target.keep or 0)  # with 0 the folder's mark decides, or the repository's newest snapshot
    stored = evolve(stored, keep_ms=keep_ms, limit=target.limit or 0, interval_ms=interval_ms)
    return stored, m.TargetSecrets(target.secret_key.encode())


def _folder_form(target: Target) -> m.MirrorTarget:
    if target.endpoint_url or target.region or target.access_key or target.secret_key:
        raise BadRequest("a folder takes no URL, region or keys", f"those are for a target that begins with {S3}")
    return m.MirrorTarget(os.path.normpath(target.address), machine=target.machine)


def _bucket_form(target: Target) -> m.MirrorTarget:
    if target.machine:
        raise BadRequest("only a folder has a machine", "leave --machine out")
    if not target.access_key:
        raise BadRequest("a bucket needs an access key", "give it with --access-key")
    if target.endpoint_url:
        _check_endpoint(target.endpoint_url)
    return m.MirrorTarget(target.address, target.endpoint_url, target.region, target.access_key)


def _check_endpoint(text: str) -> None:
    hint = "write it as in https://s3.example.com"
    if "@" in text:  # it is shown in status
        raise BadRequest("the URL of the service may not hold a user or a password", hint)
    try:
        url = urlsplit(text)
    except ValueError:
        url = urlsplit("")
    if url.scheme not in ("http", "https") or not url.hostname:
        raise BadRequest(f"{text!r} is not the URL of a service", hint)


def _check_keep(target: m.MirrorTarget, kind: Format) -> None:
    if target.keep_ms and not target.is_folder and kind is not Format.REPOSITORY:
        message = "this kind of backup has no time to keep files, because its history is the bucket's versions"
        raise BadRequest(message, "leave --keep out, and give the bucket a rule for old versions")


def _check_same_format(found: m.MirrorLag, new_name: str, target: m.MirrorTarget, verdict: m.TargetVerdict) -> None:
    """Raises BadRequest unless a mirror can go on in its format at a new place, or on a new disk."""
    name = found.mirror.name
    kind = format_of(target)
    if kind is Format.REPOSITORY and verdict.is_encrypted_mirror:
        raise words.other_format(name, target.address)
    if kind is Format.ENCRYPTED_MIRROR and not verdict.owner:
        raise words.no_new_copy(name, new_name, target, settings_flags(target, found.details.left_out))


def _check_history(target: m.MirrorTarget, history: bool) -> None:
    if target.is_folder and not history:
        raise BadRequest("a folder always keeps history", "leave --no-history out; --keep sets for how long")


class MirrorTargets(MirrorRecords):
    """The calls of ``fs.mirrors`` that test, store and change a target."""

    async def test_target(self, target: Target, *, encrypt: bool = True, key: str = "") -> TargetTest:
        """Test a target, and change nothing.  The `dfs serve` that would run the mirror does that, as its own user.

        :param encrypt: as it would be given to :meth:`set_up`.  Without a ``key`` it only changes the advice.
        :param key: the backup key, for a target that holds an encrypted backup already.
        :raises DFSError: the target cannot be used.
        """
        stored, secrets = stored_form(target)
        backup_key = BackupKey.parse(key) if key else None
        if backup_key and encrypt:
            stored, secrets = await self._encrypted(stored, secrets, backup_key)
        kind = Format.REPOSITORY if encrypt else Format.PLAIN
        _check_keep(stored, kind)
        machine, verdict = await self._test("", stored, secrets, prepares=False)
        if verdict.keeps_past is False:
            verdict = evolve(verdict, warning=words.MAY_GET_HISTORY)
        kind = Format.ENCRYPTED_MIRROR if verdict.is_encrypted_mirror else kind
        return words.described(stored, kind, machine, verdict)

    async def _encrypted(
        self, target: m.MirrorTarget, secrets: m.TargetSecrets, key: BackupKey
    ) -> tuple[m.MirrorTarget, m.TargetSecrets]:
        """Make a target that of a repository with this backup key."""
        key_file = await self._key_file(key)
        return evolve(target, is_encrypted=True, key_file=key_file), evolve(secrets, encryption=key.mirror_key.encode())

    def new_key(self) -> str:
        """Make a backup key for :meth:`set_up`, so that it can be stored before a mirror uses it."""
        return chosen_key("", self._context.runtime.entropy).line()

    async def set_up(
        self,
        name: str,
        target: Target,
        *,
        folder: str | None = None,
        key: str = "",
        another_key: bool = False,
        encrypt: bool = True,
        history: bool = True,
        leave_out: Iterable[str] = (),
        take_over: bool = False,
        user: str = "",
        alarm_after: float | None = None,
        on_tested: Callable[[], None] | None = None,
    ) -> MirrorSetUp:
        """Test a target, and add a mirror to it, which `dfs serve` then runs.  If the test fails, nothing is added.
        Show the ``messages`` of the result, and store its ``key`` in another place.

        :param folder: the bucket to copy.  By default the mirror copies all buckets, and the users.
        :param key: the backup key of the cluster's other backups.  For the first one, a key is made by default.
        :param another_key: accept a ``key`` that opens none of the other backups, as when theirs is lost.
        :param encrypt: make the backup a repository of encrypted snapshots, which hides the names too.  A mirror of one
            bucket cannot be encrypted, and needs False.
        :param history: a new bucket is given versioning.  Without ``encrypt``, one that has none is refused.  False
            takes the bucket as it is.
        :param leave_out: buckets that are not copied.  ``/`` stands for the files outside buckets.
        :param alarm_after: as for :meth:`add`.  The default is an hour, and for a folder seven days.
        :param take_over: use the target although it holds the copy of another mirror, or a plain one of another key.
        :param on_tested: is called when the target has passed.  After an error before that, no mirror was added.
        :raises FileExists: a mirror has this name, or the target holds the copy of another one.
        """
        for text in (name, "-" if folder is None else folder, user or "-"):
            check_name(text)
        stored, secrets = stored_form(target)
        left_out = top_folders(leave_out)
        if folder is not None and (left_out or key):
            raise BadRequest("only a mirror of all buckets has a backup key, or leaves buckets out")
        if folder is not None and encrypt:
            raise cannot_encrypt("a mirror of one bucket", stored.address)
        backup_key = None
        public_key = b""
        key_ids: set[bytes] = set()
        if folder is None:
            backup_key = chosen_key(key, self._context.runtime.entropy)
            public_key = (backup_key if encrypt else backup_key.for_plain).public_key
            key_ids = backup_key.ids
            if encrypt:
                stored, secrets = await self._encrypted(stored, secrets, backup_key)
            if not (key and (another_key or await self._goes_on_with(name, key, stored, secrets))):
                await self._check_one_key(name, key)
        await self.check_new_name(name)

        top = m.ALL_BUCKETS if folder is None else under(folder)
        machine, verdict = await self._prepare("", stored, secrets, history)
        if verdict.is_encrypted_mirror:  # a disk that is half full could not hold both formats
            stored = evolve(stored, key_file=b"")
            _check_keep(stored, Format.ENCRYPTED_MIRROR)
        await self._check_room(stored, verdict, top, left_out)
        stored = await self._as_tested(name, top, stored, machine, verdict, take_over)
        if key_ids and verdict.key_id and verdict.key_id not in key_ids and not take_over:
            # The key that the owner has saved would stop working with the next round.
            hint = "give the key that you saved for it. If that is lost, give --take-over"
            raise BadRequest(f"the backup in {stored.address} was made with another backup key", hint)
        test = words.described(stored, format_of(stored), machine, verdict)
        if history and test.keeps_past is False:
            raise lacks_history(stored.address, verdict.warning)
        if on_tested:
            on_tested()
        if alarm_after is None:
            alarm_after = FOLDER_ALARM_AFTER if stored.is_folder else ALARM_AFTER
        new = m.NewMirror(top, user, milliseconds(alarm_after), public_key)
        await self._change(m.ConfigureMirror, name, new, stored, secrets, test.machine, left_out, ())
        await self._accept_for_new_target(name, encrypt, history)
        messages = *test.messages, words.who_copies(name, test.machine)
        if encrypt and backup_key and not backup_key.is_for_encryption:
            messages += (words.OLDER_KEY,)
        return MirrorSetUp(test, messages, backup_key.line() if backup_key else "")

    async def _goes_on_with(self, name: str, key: str, target: m.MirrorTarget, secrets: m.TargetSecrets) -> bool:
        """Whether a key that no mirror uses is that of the backup which the target holds already."""
        if not await self.keyed_mirror(name, key):
            return False
        _, verdict = await self._test("", target, secrets, prepares=False)
        return verdict.key_id in BackupKey.parse(key).ids

    async def _accept_for_new_target(self, name: str, encrypt: bool, history: bool) -> None:
        no_history = not history and not (await self.find(name)).details.is_repository
        if no_history or not encrypt:
            await self.accept(name, plain=not encrypt, no_history=no_history)

    async def target(self, name: str) -> Target | None:
        """The stored target of a mirror without its secret, or None if it has none.  Raises FileNotFound."""
        stored = (await self.find(name)).details.target
        if stored is None:
            return None
        return Target(
            stored.address,
            stored.endpoint_url,
            stored.access_key,
            region=stored.region,
            machine=stored.machine,
            keep=stored.keep_ms / 1000 or None,
            limit=stored.limit or None,
            interval=None if stored.interval_ms is None else stored.interval_ms / 1000,
        )

    async def set_target(
        self,
        name: str,
        target: Target,
        *,
        take_over: bool = False,
        new_disk: bool = False,
        encrypt: bool = True,
        history: bool = True,
    ) -> tuple[str, ...]:
        """Test a target and store it for a mirror that exists, for example to change its keys.  What the target has is
        not copied again.  If the test fails, nothing changes.  Returns sentences for the owner.

        :param target: without a ``secret_key``, the stored one stays, if the service and the access key do.
        :param take_over, history: as for :meth:`set_up`.
        :param encrypt: a mirror that is not encrypted cannot become so, and needs False for a new place.
        :param new_disk: prepare the disk that is mounted at the mirror's folder now.  A further disk gets a mirror of
            its own, such as ``usb-2``.  Otherwise that folder is neither tested nor touched, so its disk may be away.
        """
        found = await self.find(name)
        stored, secrets = stored_form(target)
        former = found.details.target
        is_new_place = former is None or (former.address, former.endpoint_url) != (stored.address, stored.endpoint_url)
        if is_new_place and encrypt and not (found.details.is_encrypted or found.details.accepts_plain):
            raise cannot_encrypt(f"the mirror {name}", stored.address)
        if found.details.is_encrypted and not encrypt:
            raise stays_encrypted(name)
        if former is not None:
            stored = evolve(stored, is_encrypted=former.is_encrypted, key_file=former.key_file)
            if former.is_folder and stored.address == former.address and stored.machine in ("", former.machine):
                stored = evolve(stored, machine=former.machine, folder_id=former.folder_id)
                if not (new_disk or take_over):
                    _check_history(stored, history or not stored.is_repository)
                    await self._store_untested(found, stored, former)
                    await self._accept_for_new_target(name, encrypt, history)
                    return (words.keeps(stored),)
                _check_history(stored, history)
                has_settings = stored != evolve(former, former_owner="")
                messages = await self._use_disk(found.mirror, stored, take_over, has_settings)
                for each in (name, *turns.others_at(await self.records(), name, stored)):
                    await self._accept_for_new_target(each, encrypt, history)
                return messages
        machine, verdict = await self._prepare(name, stored, secrets, history)
        if is_new_place or verdict.owner:
            _check_same_format(found, turns.next_name(await self.records(), name), stored, verdict)
        await self._check_room(stored, verdict, found.mirror.folder, found.details.left_out)
        stored = await self._as_tested(name, found.mirror.folder, stored, machine, verdict, take_over)
        test = words.described(stored, format_of(stored), machine, verdict)
        if is_new_place and history and test.keeps_past is False:
            raise lacks_history(stored.address, verdict.warning)
        await self._change(m.ConfigureMirror, name, None, stored, secrets, test.machine, (), ())
        await self._accept_for_new_target(name, encrypt, history)
        return *test.messages, words.who_copies(name, test.machine)

    async def _use_disk(
        self, mirror: m.Mirror, target: m.MirrorTarget, take_over: bool, has_settings: bool
    ) -> tuple[str, ...]:
        """Store a mirror's folder again, for the disk that is mounted there now.  Any disk but the mirror's own gets a
        mirror of its own, unless it has one.

        :param has_settings: the target has other settings than the stored one.
        """
        machine, verdict = await self._test(mirror.name, target, m.TargetSecrets(), prepares=True)
        messages = words.described(target, format_of(target), machine, verdict).messages
        mirrors = await self.records()
        name = turns.mirror_of_disk(mirrors, target, verdict.folder_id)
        if name not in ("", mirror.name):
            if has_settings or take_over:
                hint = f"give these flags to `dfs mirror change {shell_word(name)}`"
                raise FileExists(f"the disk at {target.address} belongs to the mirror {name}", hint)
            return (f"This disk belongs to the mirror {name} already. It needs no command to take its turn.",)

        cluster, _, holder = verdict.owner.partition(" ")
        is_related = cluster == await self._cluster_id() and turns.stem_of(holder) == turns.stem_of(mirror.name)
        is_removed = all(each.mirror.name != holder for each in mirrors)
        if not name and is_related and (holder == mirror.name or is_removed):
            name = holder  # its mark was made anew, or its mirror was removed to free space
        name = name or turns.next_name(mirrors, mirror.name)

        found = await self.find(mirror.name)
        if verdict.owner or verdict.folder_id != target.folder_id:
            _check_same_format(found, name, target, verdict)
        await self._check_room(target, verdict, mirror.folder, found.details.left_out)
        target = await self._as_tested(name, mirror.folder, target, machine, verdict, take_over)
        if name == mirror.name:
            await self._change(m.ConfigureMirror, name, None, target, m.TargetSecrets(), machine, (), ())
            return *messages, words.who_copies(name, machine)
        await self.add_disk(name, mirror.name, target)
        return *words.added_disk(name, mirror.name), *messages, words.who_copies(name, machine)

    async def copy_now(self, name: str) -> None:
        """Have `dfs serve` begin a round of this mirror within seconds, instead of after its pause.  It does not wait
        for the round.  Raises BadRequest if the mirror has no stored target, or `dfs serve` does not run it.
        """
        found = await self.find(name)
        if found.details.target is None:
            hint = "to end its pause, restart its `dfs mirror run`, or the `dfs serve` that has it as --mirror"
            raise BadRequest(f"the mirror {name} has no stored target", hint)
        if not found.details.machine:
            raise BadRequest(f"`dfs serve` does not run the mirror {name}", "start its `dfs mirror run` again")
        await self._store_untested(found, found.details.target, found.details.target)

    async def _store_untested(self, found: m.MirrorLag, target: m.MirrorTarget, former: m.MirrorTarget) -> None:
        """Store settings for the same place, which makes `dfs serve` start the mirror anew.  A consent to take the
        place over stays until a round has used it.
        """
        is_consent_unused = found.mirror.position <= found.details.edition
        target = evolve(target, former_owner=former.former_owner if is_consent_unused else "")
        name = found.mirror.name
        await self._change(m.ConfigureMirror, name, None, target, m.TargetSecrets(), found.details.machine, (), ())

    async def leave_out(self, name: str, buckets: Iterable[str] = (), *, include: Iterable[str] = ()) -> None:
        """Have a mirror of all buckets leave some out, or ``include`` them again.  The target keeps what it has of a
        bucket that is left out.  ``/`` stands for the files outside buckets.
        """
        await self._change(
            m.ConfigureMirror, name, None, None, m.TargetSecrets(), "", top_folders(buckets), top_folders(include)
        )

    async def _prepare(
        self, name: str, target: m.MirrorTarget, secrets: m.TargetSecrets, history: bool
    ) -> tuple[str, m.TargetVerdict]:
        """Test a target that is about to be stored, as :meth:`_test` does.  A new mirror has the ``name`` ""."""
        _check_history(target, history)
        _check_keep(target, format_of(target))
        return await self._test(name, target, secrets, prepares=history)

    async def _check_room(
        self, target: m.MirrorTarget, verdict: m.TargetVerdict, folder: str, left_out: Collection[str]
    ) -> None:
        """Raises BadRequest if a new disk cannot hold the files that the mirror would copy today."""
        if verdict.free is None:
            return
        size = 0
        async for usage in usage_of(self._context):
            if folder in (m.ALL_BUCKETS, usage.folder) and usage.folder not in left_out:
                size += usage.bytes
        if size > verdict.free:
            message = f"{target.address} has {format_size(verdict.free)} free, but the files take {format_size(size)}"
            raise BadRequest(message, "use a larger disk, or give --leave-out to a mirror of all buckets")

    async def _cluster_id(self) -> str:
        return (await self._context.ask(m.GetStatus(), m.Status)).cluster_id.hex()

    async def _as_tested(
        self, name: str, folder: str, target: m.MirrorTarget, machine: str, verdict: m.TargetVerdict, take_over: bool
    ) -> m.MirrorTarget:
        """Complete a target with what its test has found.  Raises FileExists if it holds another mirror's copy."""
        cluster = await self._cluster_id()
        is_foreign = verdict.owner and (verdict.owner, verdict.owner_folder) != (f"{cluster} {name}", folder)
        if is_foreign:
            if not take_over:
                whose = "this cluster" if verdict.owner.startswith(cluster) else "another cluster"
                hint = (
                    "choose another target. "
                    "To overwrite this one, restore what you need from it first, and then give --take-over"
                )
                holder = verdict.owner.partition(" ")[2]
                raise FileExists(f"{target.address} holds the copy of the mirror {holder} of {whose}", hint)
            target = evolve(target, former_owner=verdict.owner)
        return evolve(target, machine=machine if target.is_folder else "", folder_id=verdict.folder_id)

    async def _test(
        self, name: str, target: m.MirrorTarget, secrets: m.TargetSecrets, prepares: bool
    ) -> tuple[str, m.TargetVerdict]:
        """Have a target tested.  Returns the machine that did it, and the verdict.  Raises DFSError if it fails."""
        runtime = self._context.runtime
        request = m.TestTarget(int.from_bytes(runtime.entropy(8)) | 1, name, target, secrets, prepares)
        end = runtime.reactor.seconds() + TEST_TIMEOUT
        while (state := await self._context.ask(request, m.TargetTestState)).is_served and state.verdict is None:
            if runtime.reactor.seconds() > end:
                who = f"`dfs serve` on {state.machine} has not" if state.machine else "no `dfs serve` has"
                hint = "check that it runs, and has the version of this command"
                raise Unavailable(f"{who} tested {target.address} within {TEST_TIMEOUT:.0f} seconds", hint)
            await pause(runtime.reactor, TEST_POLL_INTERVAL)

        verdict = state.verdict or await self._probe(target, await self._completed(name, target, secrets), prepares)
        if (refusal := verdict.refusal) is not None:
            raise error_of(refusal.code, refusal.message, refusal.hint)
        return state.machine, verdict

    async def _completed(self, name: str, target: m.MirrorTarget, given: m.TargetSecrets) -> m.TargetSecrets:
        """The secrets for a test in this process, with the stored ones in the place of those that were not given."""
        if name and (await self.find(name)).details.target is not None:
            stored = await self.open_target(name)
            given = m.completed_secrets(given, target, stored.secrets, stored.target)
        m.check_secrets(given, target)
        return given

    async def _probe(self, target: m.MirrorTarget, secrets: m.TargetSecrets, prepares: bool) -> m.TargetVerdict:
        """Test a target in this process.  ``Mirrors`` provides this, because it may import dfs.client.sync."""
        raise NotImplementedError

    async def _key_file(self, key: BackupKey) -> bytes:
        """Make the key file of a repository.  ``Mirrors`` provides this too."""
        raise NotImplementedError
