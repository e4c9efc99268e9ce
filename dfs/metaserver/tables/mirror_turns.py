"""Mirrors whose disks take turns at one folder.  Each disk is a mirror of its own, and nothing stored ties them."""

from attrs import evolve

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import TargetRecord
from dfs.protocol import messages as m
from dfs.protocol.errors import PreconditionFailed

DRAWER_ALARM_MS = 90 * 86_400_000
"""The lag that a disk may have while another one at its folder is more up to date."""


def pattern_of(store: IKeyValueStore, name: str, target: m.MirrorTarget) -> tuple[m.NewMirror, TargetRecord]:
    """What the mirror for a further disk takes from the mirror ``name``.  Raises PreconditionFailed."""
    mirror = schema.MIRRORS.get(store, name)
    record = schema.MIRROR_TARGETS.get(store, name) or TargetRecord()
    details = record.details
    has_same_format = (target.is_encrypted, target.is_repository) == (details.is_encrypted, details.is_repository)
    if mirror is None or not (has_same_format and target.takes_turns_with(details.target)):
        raise PreconditionFailed(f"the mirror {quoted(name)} was changed or removed meanwhile", "try again")
    whole = schema.WHOLE_MIRRORS.get(store, name)
    return m.NewMirror(mirror.folder, mirror.user, mirror.alarm_ms, whole.public_key if whole else b""), record


def as_shown(found: m.MirrorLag, mirrors: list[m.MirrorLag]) -> m.MirrorLag:
    """A mirror with what follows from the other disks at its folder.

    The alarm time holds for the disk that is most up to date, because the others are meant to lie in a drawer.  And a
    disk is away while another is written to, even if its own runner has not looked yet.
    """
    if (target := found.details.target) is None:
        return found
    others = [each for each in mirrors if each is not found and target.takes_turns_with(each.details.target)]

    if any((each.lag_ms or 0) < (found.lag_ms or 0) for each in others):
        found = evolve(found, mirror=evolve(found.mirror, alarm_ms=max(found.mirror.alarm_ms, DRAWER_ALARM_MS)))
    is_other_in_use = any(each.details.disk is m.RemovableState.WRITING for each in others)
    if is_other_in_use and found.details.disk is m.RemovableState.SAFE_TO_UNPLUG:
        found = evolve(found, details=evolve(found.details, disk=m.RemovableState.ABSENT))
    return found
