"""The state file in a mirror's target: which mirror owns the copy, and how far it has got.  The mirror's process keeps
no other state.
"""

from __future__ import annotations

import json
from typing import Any

from attrs import Factory, asdict, fields, frozen

from dfs.client.sync.mirror.marker import properties_in
from dfs.protocol.lineage import LINEAGE_CODEC, Lineage
from dfs.protocol.messages.mirrors import MIRROR_STATE
from dfs.runtime.errors import CommandFailed

STATE = MIRROR_STATE
"""Its path in the target.  A file of this name in the source is never copied."""

FENCE = ".dfs-mirror.fence"
"""An empty file beside the state in a dfs target.  The cluster accepts the mirror's changes only while it is there."""

OWN_FILES = (STATE, FENCE)
FORMAT = 1
DELETE = -1  # in place of a size in ``owed``

_ADDED = {
    "census": "", "census_at": 0, "missing": -1, "own_epoch": -1, "source": "", "ended_ms": 0, "marker": {},
    "is_inherited": False,
}  # fmt: skip
"""The fields that older versions did not write."""


class StateDamaged(CommandFailed):
    """The state file cannot be parsed, as happens after ransomware has written to the copy."""


@frozen
class State:
    """The contents of a mirror's state file.  ``cluster``, ``folder``, ``name`` and ``added`` identify the mirror.

    :ivar first: the snapshot of the first round that wrote here.
    :ivar position: the last snapshot whose files were all copied, or 0.  ``position_ms`` is its wall time.
    :ivar own_stamp: the stamp of the target's cluster at the end of that round, or 0 in a bucket.
    :ivar files: how many files the folder had at the last finished round.  It had ``peak`` files at ``peak_ms``,
        in cluster time.  Older versions wrote a wall time, which is later and counts as now.
    :ivar is_holding: the last round held deletes back.
    :ivar owed: the paths that are to be tried again, each with its size or DELETE.
    :ivar is_promoted: the folder is in use now, so no mirror may write to it.
    :ivar census: the files that the target must have (see census.py).  It is exactly those of the snapshot
        ``census_at``, unless that is 0.  Older versions wrote none, and counted markers among ``files`` and ``peak``.
    :ivar missing: how many of them the copy lacked when it was promoted, or -1.
    :ivar own_epoch: the Raft epoch of the target's cluster during that round, or -1 if it is not known.
    :ivar source: a position of the source's lineage in hexadecimal, or "" if that is not known.  See descent.py.
    :ivar ended_ms: 0 if the end of a round saved this.  Else its beginning did, and the last one ended at this time of
        the target.
    :ivar marker: the folder's own mode, owner and time.  See marker.py.
    :ivar is_inherited: an earlier mirror has written here, so the copy may have leftovers.  See leftovers.py.
    :ivar saved_ms: when the file that this was read from was written.  It is not stored.
    :ivar version: the file id or ETag of the file that this was read from.  It is not stored, and a save is refused if
        the file has changed since.  With "" a save replaces whatever is there.
    """

    cluster: str
    folder: str
    name: str
    added: int
    first: int
    position: int = 0
    position_ms: int = 0
    own_stamp: int = 0
    files: int = 0
    peak: int = 0
    peak_ms: int = 0
    is_holding: bool = False
    owed: dict[str, int] = Factory(dict)
    settings: dict[str, Any] = Factory(dict)
    is_promoted: bool = False
    census: str = ""
    census_at: int = 0
    missing: int = -1
    own_epoch: int = -1
    source: str = ""
    ended_ms: int = 0
    marker: dict[str, Any] = Factory(dict)
    is_inherited: bool = False
    saved_ms: int = 0
    version: str = ""

    @property
    def source_position(self) -> Lineage | None:
        return LINEAGE_CODEC.decode(bytes.fromhex(self.source)) if self.source else None

    @property
    def round_end_ms(self) -> int:
        """The time at which the last round saved its result, by the target's clock."""
        return self.ended_ms or self.saved_ms

    def is_of(self, epoch: int) -> bool:
        """Whether the state was saved in this epoch of the target's cluster.  After a recovery it was not: the cluster
        may then have lost changes, and issues stamps again.
        """
        return self.own_epoch in (-1, epoch)

    def encode(self) -> bytes:
        stored = {name: value for name, value in asdict(self).items() if name not in ("saved_ms", "version")}
        return json.dumps({"format": FORMAT, **stored}, indent=1).encode()


def source_of(lineage: Lineage | None) -> str:
    return LINEAGE_CODEC.encode(lineage.position()).hex() if lineage else ""


def decode(data: bytes, where: str, version: str = "", saved_ms: int = 0) -> State:
    """Parse a mirror's state file.  Raises CommandFailed."""
    try:
        found = _ADDED | json.loads(data) | {"version": version, "saved_ms": saved_ms}
        if found["format"] > FORMAT:
            raise CommandFailed(f"{where}{STATE} was written by a newer dfs", "upgrade dfs on this machine")
        state = State(**{each.name: found[each.name] for each in fields(State)})
        blank = State("", "", "", 0, 0)
        if any(type(value) is not type(getattr(blank, name)) for name, value in asdict(state).items()):
            raise TypeError("a field has another type")
        if not all(map(str.isdecimal, state.census.split())):
            raise ValueError("the census is not made of numbers")
        if (position := state.source_position) is not None and not position.runs:
            raise ValueError("the position has no run")
        if state.marker:
            properties_in(state.marker)
    except (ValueError, TypeError, KeyError) as error:
        hint = "`dfs mirror restore --at` takes an earlier copy; to go on with the mirror, delete the file"
        raise StateDamaged(f"{where}{STATE} is damaged", hint, 6) from error
    return state
