"""Disks that take turns at one folder: whose disk is there, and what the mirror of a further disk is called.  Pure.

Each disk is a mirror of its own, with its own snapshot, time, test and alarm.  The id in a disk's mark tells its
mirror.
"""

import re
from collections.abc import Iterable
from itertools import count

from dfs.protocol.messages import MirrorLag, MirrorTarget

MAX_STEM = 60  # a name has at most 64 characters


def mirror_of_disk(mirrors: Iterable[MirrorLag], target: MirrorTarget, folder_id: str) -> str:
    """The name of the mirror whose disk has this id at the folder of ``target``, or ""."""
    for each in mirrors:
        stored = each.details.target
        if stored is not None and target.takes_turns_with(stored) and stored.folder_id == folder_id:
            return each.mirror.name
    return ""


def others_at(mirrors: Iterable[MirrorLag], name: str, target: MirrorTarget | None) -> list[str]:
    """The names of the mirrors that take turns with the mirror ``name``, which has this target."""
    at_folder = (each.mirror.name for each in mirrors if target and target.takes_turns_with(each.details.target))
    return [each for each in at_folder if each != name]


def stem_of(name: str) -> str:
    """The part of a name that the mirrors of all its disks share: ``usb`` for ``usb`` and ``usb-2``."""
    return re.sub(r"-[1-9]\d?$", "", name)[:MAX_STEM]


def next_name(mirrors: Iterable[MirrorLag], name: str) -> str:
    """The name for the mirror of a further disk: the first free one of ``usb-2``, ``usb-3`` and so on."""
    taken = {each.mirror.name for each in mirrors}
    names = (f"{stem_of(name)}-{number}" for number in count(2))
    return next(each for each in names if each not in taken)
