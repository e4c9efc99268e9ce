"""What the status says of one mirror."""

from typing import Literal

from attrs import frozen


@frozen
class MirrorStatus:
    """The settings of a mirror, and how far its target lags behind.

    :ivar folder: ``*`` for a mirror of all buckets.
    :ivar user: who may run it, besides admins.
    :ivar target: where it last ran to, or "".
    :ivar state: ``behind`` if the lag is longer than ``alarm_seconds``.
    :ivar lag_seconds: the age of the oldest change that has not been copied, or 0.
    :ivar copied_up_to_ms: the target has every change before this time.  None before the first round has ended.
    :ivar refused: how many names could not be copied or deleted.  They are tried again.
    :ivar held_deletes: how many deletes wait for :meth:`Mirrors.confirm`.
    :ivar problem: why the last round failed, or "".
    :ivar keeps_past: whether the target has snapshots, a window or versions.  None if that is not known.
    :ivar target_address: that target as a command takes it, or "".
    :ivar target_flags: the words by which a command reaches the target, such as ``--profile`` and its name.
    :ivar is_stored: the cluster keeps the target, and `dfs serve` on ``machine`` runs the mirror.
    :ivar is_encrypted: the files are encrypted for the stored target.
    :ivar left_out: the buckets that a mirror of all buckets does not copy.
    :ivar disk: the state of the disk of a folder target, or None.
    :ivar tested_ms: when the weekly test or a check last recorded what it found in the copy, or None.
    :ivar test_problem: what a test has found, or "".  It stays until :meth:`Mirrors.check` leaves no file wrong.
    :ivar shares_disk: the target is a folder on a disk of the cluster, so it does not count as a backup.
    :ivar is_repository: the target holds snapshots in restic's format.  Every encrypted backup does, except one that
        dfs 0.8.0 or an earlier release has made.
    :ivar settings_flags: the words by which `dfs mirror add` gives another mirror the same buckets, history and pace.
    """

    name: str
    folder: str
    user: str
    target: str
    state: Literal["current", "copying", "first round", "behind"]
    lag_seconds: float
    alarm_seconds: float
    copied_up_to_ms: int | None
    refused: int
    held_deletes: int
    problem: str
    keeps_past: bool | None = None
    target_flags: tuple[str, ...] = ()
    is_stored: bool = False
    is_encrypted: bool = False
    machine: str = ""
    left_out: tuple[str, ...] = ()
    disk: Literal["absent", "writing", "safe to unplug"] | None = None
    tested_ms: int | None = None
    test_problem: str = ""
    shares_disk: bool = False
    target_address: str = ""
    is_repository: bool = False
    settings_flags: tuple[str, ...] = ()
