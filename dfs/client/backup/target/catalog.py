"""The catalog of a mirror of all buckets: what its target holds besides the copies of the buckets.

Each bucket lies in a folder of its name, which is an ordinary copy with a state of its own.  The state at the top has
the folder ALL_BUCKETS, and keeps the Catalog in place of settings.
"""

import binascii
from base64 import b64decode, b64encode
from typing import Any
from urllib.parse import quote

from attrs import Factory, asdict, fields, frozen

from dfs.client.backup.target.state import STATE, State, StateDamaged
from dfs.runtime.errors import CommandFailed

OWN = ".dfs-"  # begins the names that are the mirror's own
OUTSIDE = f"{OWN}outside/"

_OPTIONAL: dict[str, Any] = {"stamps": {}, "moment": 0, "moment_ms": 0}  # these values are not stored


def path_of(folder: str) -> str:
    """The path of a bucket's copy within the target.  A name that the mirror uses itself, or that no folder can have,
    is quoted.
    """
    if not folder:
        return OUTSIDE
    if folder.startswith(OWN) or folder in ("/", "./", "../"):
        return f"{OWN}bucket-{quote(folder[:-1], safe='')}/"
    return folder


def title_of(folder: str) -> str:
    return folder or "the files outside buckets"


@frozen
class Catalog:
    """The list of buckets and the encrypted users that a mirror of all buckets keeps at the top of its target.

    :ivar buckets: all that have a copy here, or are about to get one.
    :ivar size: the bytes of all files of the source.
    :ivar users: sealed, in base64.  ``digest`` (in hexadecimal), ``has_users`` and ``has_keys`` are as in SealedUsers.
    :ivar are_users_inherited: they are of a cluster or a history that the source does not descend from.
    :ivar is_protected, is_encrypted: the source refused guests; it had only encrypted disks.
    :ivar former_owners: the mirrors that this one has taken the target over from, as :func:`owner_of` gives them.
    :ivar target_run: the ``run_id`` of the target when this was saved.
    :ivar stamps: in an encrypted copy, the ``stamp`` with which each bucket's state was last saved.
    :ivar lagging: the buckets that lacked changes when the last round ended, each with the time up to which it had
        them all, or 0.  None if dfs 0.7.0 or older has saved the catalog.
    :ivar moment: the stamp as of which the target has all buckets (see rounds/moments.py), or 0 if none is known.
        ``moment_ms`` is its wall time.
    """

    buckets: list[str] = Factory(list)
    size: int = 0
    users: str = ""
    digest: str = bytes(32).hex()
    has_users: bool = False
    has_keys: bool = False
    are_users_inherited: bool = False
    is_protected: bool = False
    is_encrypted: bool = False
    former_owners: list[str] = Factory(list)
    target_run: int = 0
    stamps: dict[str, int] = Factory(dict)
    lagging: dict[str, int] | None = None
    moment: int = 0
    moment_ms: int = 0

    @property
    def sealed_users(self) -> bytes:
        return b64decode(self.users, validate=True)

    def document(self) -> dict[str, Any]:
        return {name: value for name, value in asdict(self).items() if value or name not in _OPTIONAL}

    def time_of(self, folder: str, top: State) -> int:
        """A time before which every change of a bucket is in its copy, or 0.  The bucket's own state may have a later
        one.  A quiet bucket gets no rounds, so only the catalog knows that its copy is current.

        :param top: the state that holds this catalog.
        """
        if self.lagging is None:
            return 0
        return min(self.lagging.get(folder, top.position_ms), top.position_ms)

    def check_is_recent(self, state: State) -> None:
        """Raises CommandFailed if a bucket's state is older than the one that the mirror had saved before this catalog.
        Whoever puts an old one back could else make a bucket public again, or give it a former rule of expiry.
        """
        if state.stamp < self.stamps.get(state.folder, 0):
            message = "its record at the target was replaced by an older one, whose settings may be outdated"
            raise CommandFailed(message, "take an earlier copy with --at; or restore it alone, and check its settings")

    @classmethod
    def of(cls, state: State, where: str) -> Catalog:
        """Read the catalog in the state of a whole mirror.  Raises StateDamaged."""
        try:
            document = _OPTIONAL | {"lagging": None} | state.settings
            found = cls(**{each.name: document[each.name] for each in fields(cls)})
            blanks = asdict(cls(lagging=None if found.lagging is None else {}))
            if any(type(getattr(found, name)) is not type(blank) for name, blank in blanks.items()):
                raise TypeError("a field has another type")
            if not all(isinstance(each, str) and "/" not in each[:-1] for each in found.buckets):
                raise TypeError("that is no bucket")
            if not all(type(each) is int for each in (*found.stamps.values(), *(found.lagging or {}).values())):
                raise TypeError("that is no stamp or time")
            if len(bytes.fromhex(found.digest)) != 32 or (found.users and not found.sealed_users):
                raise ValueError("the users are damaged")
        except (KeyError, TypeError, ValueError, binascii.Error) as error:
            hint = "to restore an earlier copy, use `dfs mirror restore --at`. To resume the mirror, delete that file"
            raise StateDamaged(f"{where}{STATE} is damaged", hint, 6) from error
        return found


def as_text(sealed: bytes) -> str:
    return b64encode(sealed).decode()


def owner_of(state: State) -> str:
    return f"{state.cluster} {state.name}"
