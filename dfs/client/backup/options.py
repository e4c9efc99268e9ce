"""The options of a mirror, and the runtime, clients and observer that its caller provides."""

import re
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager

from attrs import evolve, field, frozen

from dfs.client.backup.disk.drives import Drives, RealDrives
from dfs.client.backup.stored_targets import MIN_RATE_LIMIT
from dfs.client.base import BaseClient
from dfs.client.folders import under
from dfs.client.names import check_name
from dfs.client.sync.observer import SyncObserver
from dfs.client.sync.options import BUCKET, S3, SCHEME, ServiceKeys, TransferOptions
from dfs.client.sync.route import Budget, RateLimit
from dfs.protocol.messages import MirrorTarget, TargetSecrets
from dfs.protocol.reported_target import ReportedTarget
from dfs.protocol.security.mirror_keys import MirrorKey
from dfs.runtime.errors import UsageError
from dfs.runtime.interfaces import Runtime

POLL_INTERVAL = 10.0  # seconds between two looks for changes, unless an interval is given
MIRROR_NAME = re.compile(r"[A-Za-z0-9][\w.-]{0,63}", re.ASCII)

type Connect = Callable[[], AbstractAsyncContextManager[BaseClient]]
"""Gives a client to enter, such as a new one or ``nullcontext(client)``.  It is called again after an outage."""


@frozen
class Setup:
    """The runtime, the connections and the limits that all parts of one mirror command share.

    :ivar folder_cluster: the cluster of the mirrored folder, or of the one that is restored.
    :ivar copy_cluster: the cluster of the copy, unless that lies in a bucket.
    :ivar limit, runs_mirror: are set by the runner.
    :ivar budget: is set where several buckets are copied at once.
    :ivar copy_login_file: the path of the login for ``copy_cluster``, if it came from a file.
    :ivar stored, secrets: the mirror's stored target, if that is the one in use.
    :ivar keep: seconds for which a folder of this machine keeps replaced and deleted files.  None changes nothing.
    :ivar drives: the file systems on which such a folder lies.
    :ivar key: that of an encrypted mirror.  A location that is opened with it accepts nothing else.
    """

    runtime: Runtime
    folder_cluster: Connect
    copy_cluster: Connect
    observer: SyncObserver = SyncObserver()
    transfer: TransferOptions = TransferOptions()
    limit: RateLimit | None = None
    budget: Budget | None = None
    copy_login_file: str = ""
    stored: MirrorTarget | None = None
    secrets: TargetSecrets = field(default=TargetSecrets(), repr=False)
    keep: int | None = None
    drives: Drives = field(factory=RealDrives)
    key: MirrorKey | None = None
    runs_mirror: bool = False

    def with_stored(self, target: MirrorTarget, secrets: TargetSecrets) -> Setup:
        """The setup with which the ``address`` of a stored target is opened."""
        keys = None if target.is_folder else ServiceKeys(target.access_key, secrets.secret_key.decode(), target.region)
        transfer = evolve(self.transfer, endpoint_url=target.endpoint_url or None, profile=None, keys=keys)
        key = MirrorKey.decode(secrets.encryption) if target.is_encrypted else None
        keep = target.keep_ms // 1000 or None
        return evolve(self, transfer=transfer, stored=target, secrets=secrets, keep=keep, key=key)

    async def for_target(self, name: str, target: str) -> tuple[Setup, str]:
        """The setup and the address for a command on the mirror ``name``.  The ``target`` "" stands for the stored one,
        which takes the cluster's key.  Raises DFSError.
        """
        if target:
            return self, target
        async with self.folder_cluster() as client:
            opened = await client.mirrors.open_target(name)
        return self.with_stored(opened.target, opened.secrets), opened.target.address

    def reported(self, title: str) -> ReportedTarget:
        """A target as the mirror reports it: with the settings by which a restore reaches it."""
        endpoint = re.sub("(?<=//)[^/]*@", "", self.transfer.endpoint_url or "")  # without a password
        return ReportedTarget(title, self.transfer.profile or "", endpoint, self.copy_login_file or "")

    def route_budget(self) -> Budget:
        return self.budget or Budget(self.transfer)

    def with_shared_budget(self) -> Setup:
        return evolve(self, budget=Budget(self.transfer))


@frozen
class MirrorOptions:
    """The options for running the mirror ``name``.  The constructor raises UsageError.

    :ivar target: ``dfs:FOLDER``, ``s3://BUCKET/PREFIX``, or the absolute path of a folder of this machine.
    :ivar limit: bytes a second.
    :ivar interval: seconds between two rounds.  With None, pace.py decides.
    :ivar once: end when the target is up to date.
    :ivar take_over: use a target that is another mirror's, or was promoted.
    :ivar encrypt, history: False accepts a target that can read the files, or one that keeps no history.
    """

    name: str
    target: str
    limit: int | None = None
    interval: float | None = None
    once: bool = False
    take_over: bool = False
    encrypt: bool = True
    history: bool = True

    def __attrs_post_init__(self) -> None:
        if self.take_over and not self.once:
            raise UsageError("--take-over works only with --once", "a service must never take over by itself")
        if not self.poll_interval >= 0 or (self.limit is not None and self.limit < MIN_RATE_LIMIT):
            raise UsageError("the interval cannot be negative, and the limit is at least 10 kB a second", "")

    @property
    def poll_interval(self) -> float:
        """Seconds between two looks for changes."""
        return POLL_INTERVAL if self.interval is None else self.interval


def prefix_of(folder: str) -> str:
    """The name prefix that ``dfs:FOLDER`` stands for.  Raises UsageError, BadName."""
    prefix = under(folder.removeprefix(SCHEME))
    if not folder.startswith(SCHEME) or any(part in ("", ".", "..") for part in prefix[:-1].split("/")):
        raise UsageError(f"{folder!r} is not a folder of a cluster", f"write it as in {SCHEME}photos")
    check_name(prefix)
    return prefix


def names_mirror(address: str) -> bool:
    """Whether the address of a copy has the form ``MIRROR`` or ``MIRROR/PATH``."""
    return bool(MIRROR_NAME.fullmatch(address.partition("/")[0]))


def is_directory(text: str) -> bool:
    """Whether an address is that of a folder of this machine."""
    return text.startswith("/")


def check_location(text: str) -> None:
    """Check that ``text`` names a bucket, or a folder of a cluster or of this machine.  Raises UsageError, BadName."""
    if text.startswith(SCHEME):
        prefix_of(text)
    elif is_directory(text):
        if not text.strip("/") or not text.isprintable():
            raise UsageError(f"{text!r} cannot hold a backup", "name a folder on another disk, such as /mnt/usb")
    elif not text.startswith(S3) or not BUCKET.fullmatch(text.removeprefix(S3)):
        raise UsageError(
            f"{text!r} is neither {S3}BUCKET/PREFIX nor {SCHEME}FOLDER", "a folder of this machine begins with /"
        )


def check_can_encrypt(target: str, is_encrypted: bool) -> None:
    """Raises UsageError if an encrypted mirror is to write to a folder of another cluster."""
    if is_encrypted and target.startswith(SCHEME):
        hint = f"name it as {S3}BUCKET, through the gateway of that cluster"
        raise UsageError(f"an encrypted mirror cannot have a target of the form {SCHEME}FOLDER", hint)


def check_logins(location: str, transfer: TransferOptions, for_copy: bool, for_folder: bool, flags: str) -> None:
    """Raises UsageError unless the given logins fit the location: a bucket takes none, and a second cluster needs one.
    ``flags`` names the flags that give a login.  The location "" is a stored target, and so is a mirror's name.
    """
    if not location or names_mirror(location):
        if for_copy or transfer.endpoint_url or transfer.profile or transfer.keys:
            raise UsageError(
                "a stored target takes no login, profile, key or URL", "leave them out, or give the target's address"
            )
        return
    if location.startswith(S3):
        if for_copy:
            raise UsageError("a bucket takes no dfs login", "choose its service with --profile or --endpoint-url")
        return
    transfer.check_no_service("place")
    if is_directory(location):
        if for_copy:
            raise UsageError("a folder of this machine takes no dfs login", "leave it out")
        return
    if not (for_copy or for_folder):
        raise UsageError("two clusters are needed", f"give a login for the other one with {flags}")
