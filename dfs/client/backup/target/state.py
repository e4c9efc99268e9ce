"""The state file in a mirror's target: which mirror owns the copy, and how far it has got.  The mirror's process keeps
no other state.

The state of an encrypted mirror is a file of age, inside a JSON document of a format that older versions refuse.
"""

import json
from base64 import b64decode
from typing import Any

from attrs import Factory, asdict, fields, frozen

from dfs.client.backup import mass_loss
from dfs.client.backup.target.marker import properties_in
from dfs.protocol.lineage import LINEAGE_CODEC, Lineage
from dfs.protocol.messages.mirrors import MIRROR_STATE
from dfs.protocol.security.age import Inauthentic
from dfs.protocol.security.mirror_keys import MirrorKey
from dfs.runtime.errors import CommandFailed

STATE = MIRROR_STATE
"""Its path in the target.  A file of this name in the source is never copied."""

FENCE = ".dfs-mirror.fence"
"""An empty file beside the state in a dfs target.  The cluster accepts the mirror's changes only while it is there."""

OWN_FILES = (STATE, FENCE)
FORMAT = 1
ENCRYPTED_FORMAT = 2
REPOSITORY_FORMAT = 3  # the file is no state, but the label of a repository
MAX_STATE = 64 << 20  # bytes; a longer file counts as damaged, and is not read
DELETE = -1  # in place of a size in ``owed``

_ADDED = {
    "census": "", "census_at": 0, "missing": -1, "own_epoch": -1, "source": "", "ended_ms": 0, "marker": {},
    "is_inherited": False, "watch": {},
}  # fmt: skip
"""The fields that older versions did not write."""

_DAMAGED_HINT = "to restore an earlier copy, use `dfs mirror restore --at`. To resume the mirror, delete that file"


class StateDamaged(CommandFailed):
    """The state file cannot be parsed, as happens after ransomware has written to the copy."""


class StateEncrypted(CommandFailed):
    """The state is encrypted, and the reader has no key.  Nothing that it says of itself is verified yet.

    :ivar is_top: it is that of a whole copy, and not of one bucket in it.
    """

    def __init__(self, where: str, key_id: str, is_top: bool) -> None:
        hint = "add `--backup-key FILE` to `dfs mirror restore` or `times`. Only a mirror with that key can write there"
        super().__init__(f"{where} holds an encrypted backup", hint, 7)
        self.key_id = key_id
        self.is_top = is_top


class IsRepository(CommandFailed):
    """The target holds a repository, and no mirror's copy."""

    def __init__(self, where: str) -> None:
        hint = "choose an empty target. To go on with that backup, use `dfs mirror add NAME --all` with its backup key"
        super().__init__(f"{where} holds an encrypted backup", hint, 7)


class OtherKey(CommandFailed):
    """The reader has a key, and the state is not encrypted, or under another one."""


class NotEncrypted(OtherKey):
    """The reader has a key, and the state is not encrypted."""


def not_encrypted(where: str) -> OtherKey:
    hint = (
        "try the key that was saved for it, such as usb-backup.key. Its files also come back without a key. "
        "If you did encrypt it, somebody has changed it, and --at takes an earlier copy"
    )
    return NotEncrypted(f"the backup in {where} is not encrypted, so it has another key", hint, 6)


def plain_folder(where: str) -> OtherKey:
    hint = (
        "if you made it with --no-encrypt, leave the backup key out. "
        "If you did encrypt it, somebody has changed it, and --at takes an earlier copy"
    )
    return NotEncrypted(f"the backup in {where} is not encrypted", hint, 6)


def wrong_key(where: str) -> OtherKey:
    hint = "give the key that you saved for this backup. To back up with another key, choose a new target"
    return OtherKey(f"the backup in {where} is encrypted with another backup key", hint, 7)


@frozen
class Watch:
    """What the alarm against a mass loss knows of a folder (see rounds/losses.py).

    :ivar stamp: the snapshot of the last finished round, or 0.  It had ``files`` files with ``bytes`` bytes at the wall
        time ``time_ms``, and its round ended at ``ended_ms``.
    :ivar windows: those of mass_loss.py, whose marks are such ends of rounds.
    :ivar alarm_at: the snapshot of the last round if that raised the alarm, or 0.  The target must then keep all that
        it has had since ``kept_from_ms``.
    """

    stamp: int = 0
    time_ms: int = 0
    ended_ms: int = 0
    files: int = 0
    bytes: int = 0
    windows: str = ""
    alarm_at: int = 0
    kept_from_ms: int = 0


@frozen
class State:
    """The contents of a mirror's state file.  ``cluster``, ``folder``, ``name`` and ``added`` identify the mirror.

    :ivar first: the snapshot of the first round that wrote here.
    :ivar position: the last snapshot whose files were all copied, or 0.  ``position_ms`` is its wall time.
    :ivar own_stamp: the stamp of the target's cluster at the end of that round, or 0 in a bucket.
    :ivar files: how many files the folder had at the last finished round.  It had ``peak`` files at ``peak_ms``,
        in cluster time.  Older versions wrote a wall time, which is later and counts as now.
    :ivar is_holding: the last round held deletes back.
    :ivar mass_delete_at: the snapshot of that round if they were a mass delete, or else 0.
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
    mass_delete_at: int = 0
    watch: Watch = Watch()
    saved_ms: int = 0
    version: str = ""

    @property
    def source_position(self) -> Lineage | None:
        return LINEAGE_CODEC.decode(bytes.fromhex(self.source)) if self.source else None

    @property
    def stamp(self) -> int:
        """Orders the states of one copy, also across one that has begun anew and has no position yet."""
        return max(self.first, self.position)

    @property
    def round_end_ms(self) -> int:
        """The time at which the last round saved its result, by the target's clock."""
        return self.ended_ms or self.saved_ms

    @property
    def is_torn(self) -> bool:
        """Whether a round has begun after the last finished one, so that the files may be of no single moment."""
        return self.ended_ms > 0 and self.position > 0 and not self.is_promoted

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
        _check_known(found, where)
        if found["format"] == ENCRYPTED_FORMAT:
            raise StateEncrypted(where, str(found["key"]), bool(found["is_top"]))
        found.setdefault("mass_delete_at", max(found["first"], found["position"]) if found["is_holding"] else 0)
        found["watch"] = _watch_in(found["watch"])
        state = State(**{each.name: found[each.name] for each in fields(State)})
        blank = State("", "", "", 0, 0)
        if any(type(value) is not type(getattr(blank, name)) for name, value in asdict(state, recurse=False).items()):
            raise TypeError("a field has another type")
        if not all(map(str.isdecimal, state.census.split())):
            raise ValueError("the census is not made of numbers")
        if (position := state.source_position) is not None and not position.runs:
            raise ValueError("the position has no run")
        if state.marker:
            properties_in(state.marker)
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise StateDamaged(f"{where}{STATE} is damaged", _DAMAGED_HINT, 6) from error
    return state


def _watch_in(document: dict[str, Any]) -> Watch:
    """Raises ValueError, TypeError."""
    watch = Watch(**document)
    if any(type(value) is not type(getattr(Watch(), name)) for name, value in asdict(watch).items()):
        raise TypeError("a field of the watch has another type")
    mass_loss.decode(watch.windows)
    return watch


def _check_known(document: dict[str, Any], where: str) -> None:
    if document["format"] == REPOSITORY_FORMAT:
        raise IsRepository(where)
    if document["format"] > ENCRYPTED_FORMAT:
        raise CommandFailed(f"{where}{STATE} was written by a newer dfs", "upgrade dfs on this machine")


def decrypt(data: bytes, key: MirrorKey, place: str, where: str) -> bytes:
    """Decrypt the state file at this place of a copy into what ``decode`` takes.  Raises CommandFailed."""
    try:
        found = json.loads(data)
        _check_known(found, where)
        if found["format"] != ENCRYPTED_FORMAT:
            raise not_encrypted(where)
        try:
            return key.decrypt_state(place, b64decode(found["age"], validate=True))
        except Inauthentic:
            if found["key"] != key.id:  # only now, because the id may be all that is damaged
                raise wrong_key(where) from None
            raise
    except (ValueError, TypeError, KeyError, RecursionError, Inauthentic) as error:
        raise StateDamaged(f"{where}{STATE} is damaged, or somebody has changed it", _DAMAGED_HINT, 6) from error
