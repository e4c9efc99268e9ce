"""The claims of mounts on names, in the leader's memory (doc/adr/mount.md).  Pure; times are the leader's, in ms.

Invariants:

- two holders have claims on one name only if all of these are shared;
- while a holder has a folder, no other has that folder or the creation of a name in it;
- nothing is granted before each holder of former terms has reclaimed, or is removed;
- the claims of a silent holder end only after the log has removed it, and so refuses its changes.

A holder that is refused gets a *place* in the name's queue, which lasts a little longer than its request.  So one that
polls gets its turn too.  A place only delays the others: their last try passes it.
"""

import hashlib
from collections import Counter
from collections.abc import Callable, Iterable, Iterator

from attrs import Factory, define

from dfs.protocol.messages.claims import (
    HOLDER_LEASE,
    MAX_HELD_CLAIMS,
    ClaimMode,
    ClaimOutcome,
    KeepClaims,
    NameClaim,
    claimed_folder,
)

PLACE_MS = 1_000
MAX_HOLDERS = 1024
MAX_HOLDERS_OF_USER = 256
MAX_CLAIMS = 1 << 17  # with the places
MAX_CLAIMS_OF_USER = 1 << 14


def key_of(name: str, mode: ClaimMode) -> bytes:
    """The key of the claims that can conflict with such a claim.  It is a hash, so that a long name costs no more."""
    if mode is ClaimMode.FOLDER:
        name = claimed_folder(name)
    family = mode if mode in (ClaimMode.CREATION, ClaimMode.FOLDER) else 0
    return hashlib.blake2b(name.encode(), digest_size=16, person=bytes([family])).digest()


@define(eq=False)
class Holder:
    """A registered mount.

    :ivar claims: their keys, by number.
    :ivar folders: for its claims on creations and folders, the key of the folder.
    :ivar places: the keys in whose queues it stands.
    :ivar is_ending: its removal was proposed.  That may take effect at any time, so it is not served any more.
    """

    id: int
    user: str
    heard_ms: int
    claims: dict[int, bytes] = Factory(dict)
    folders: dict[int, bytes] = Factory(dict)
    places: dict[bytes, Place] = Factory(dict)
    is_ending: bool = False

    def has_lapsed(self, now_ms: int) -> bool:
        return self.is_ending or now_ms - self.heard_ms >= HOLDER_LEASE * 1000


@define
class Place:
    """A holder's place in a queue.  ``is_converting``: it waits for an exclusive claim, and keeps a shared one."""

    is_exclusive: bool = False
    is_converting: bool = False
    until_ms: int = 0


@define
class _Name:
    """``granted`` says for each holder and number whether that claim is exclusive.  ``queue`` is in order."""

    granted: dict[tuple[Holder, int], bool] = Factory(dict)
    queue: dict[Holder, Place] = Factory(dict)


class ClaimTable:
    """The holders and their claims.

    :ivar unheard: the holders of former terms that have not reclaimed yet.
    :ivar on_change: called with a key for which a refused claim may be granted now, or with None for any.
    """

    def __init__(self, now_ms: int) -> None:
        self.is_loaded = False
        self.holders: dict[int, Holder] = {}
        self.unheard: dict[Holder, None] = {}
        self.on_change: Callable[[bytes | None], None] = lambda key: None
        self._began_ms = now_ms
        self._names: dict[bytes, _Name] = {}
        self._creating: dict[bytes, Counter[Holder]] = {}  # the values of all Holder.folders
        self._counts = Counter[str]()  # claims and places, by user

    # ---- holders

    def load(self, registered: Iterable[tuple[int, str]]) -> None:
        """Take the holders of former terms, by id and user.  Each has a full lease from this term's beginning."""
        self.holders = {number: Holder(number, user, self._began_ms) for number, user in registered}
        self.unheard = dict.fromkeys(self.holders.values())
        self.is_loaded = True

    def crowd(self, user: str) -> list[Holder]:
        """The holders that fill a limit on holders which another one of this user would exceed."""
        own = [each for each in self.holders.values() if each.user == user]
        if len(own) >= MAX_HOLDERS_OF_USER:
            return own
        return list(self.holders.values()) if len(self.holders) >= MAX_HOLDERS else []

    def add(self, number: int, user: str, now_ms: int) -> Holder:
        """Note a holder that the log has registered.  Idempotent."""
        return self.holders.setdefault(number, Holder(number, user, now_ms))

    def remove(self, holder: Holder) -> None:
        """Forget a holder that the log has removed.  Idempotent."""
        self.holders.pop(holder.id, None)
        self.unheard.pop(holder, None)
        for number in list(holder.claims):
            self._end(holder, number)
        for key in list(holder.places):
            self._leave_queue(holder, key)
        self.on_change(None)

    def reclaim(self, holder: Holder, claims: Iterable[NameClaim], is_last: bool, now_ms: int) -> None:
        """Take a page of a holder's former claims.  Only the last page renews its lease, so that no holder can hold up
        the others for longer than that.
        """
        if holder not in self.unheard:
            return
        for claim in claims:
            if claim.number not in holder.claims and len(holder.claims) < MAX_HELD_CLAIMS:
                self._grant(holder, claim)
        if is_last:
            holder.heard_ms = now_ms
            del self.unheard[holder]
            self.on_change(None)

    def keep(self, holder: Holder, request: KeepClaims, now_ms: int) -> None:
        """Renew a holder's lease, and end the claims that it has given up."""
        holder.heard_ms = now_ms
        for number in sorted(holder.claims.keys() - request.kept):
            if number <= request.last:
                self._end(holder, number)
        for key in [key for key, place in holder.places.items() if place.until_ms <= now_ms]:
            self._leave_queue(holder, key)

    # ---- claims

    def in_the_way(self, holder: Holder | None, name: str, mode: ClaimMode) -> list[Holder]:
        """The other holders that have a conflicting claim, or may have one."""
        conflicting = self._having(key_of(name, mode), only_exclusive=mode is ClaimMode.SHARED)
        if mode is ClaimMode.CREATION:
            conflicting += self._having(key_of(name, ClaimMode.FOLDER))
        elif mode is ClaimMode.FOLDER:
            conflicting += self._creating.get(key_of(name, mode), ())
        return [other for other in dict.fromkeys((*self.unheard, *conflicting)) if other is not holder]

    def _having(self, key: bytes, only_exclusive: bool = False) -> list[Holder]:
        granted = self._names.get(key, _Name()).granted
        return [holder for (holder, _), is_exclusive in granted.items() if is_exclusive or not only_exclusive]

    def ask(
        self, holder: Holder, claim: NameClaim, is_conversion: bool, is_last_try: bool, now_ms: int
    ) -> ClaimOutcome:
        """Grant a claim, or give its holder a place in the queue."""
        if claim.number in holder.claims:
            return ClaimOutcome.OK
        if self.unheard:
            return ClaimOutcome.RECOVERING
        key = key_of(claim.name, claim.mode)
        if self._is_full(holder):
            return ClaimOutcome.FULL

        is_exclusive = claim.mode is not ClaimMode.SHARED
        others = self.in_the_way(holder, claim.name, claim.mode)
        if claim.mode is ClaimMode.FOLDER:
            if others or any(self._ahead(holder, key, True, now_ms)):
                return ClaimOutcome.TAKEN
            self._grant(holder, claim)
            return ClaimOutcome.OK
        if claim.mode is ClaimMode.CREATION and others:
            folder = key_of(claim.name, ClaimMode.FOLDER)
            if any(other is not holder for other in self._having(folder)):  # its name may be free all the same
                self._place(holder, folder).until_ms = now_ms + PLACE_MS
                return ClaimOutcome.RECOVERING

        must_queue = not (is_conversion or is_last_try) and any(self._ahead(holder, key, is_exclusive, now_ms))
        if not (others or must_queue):
            self._grant(holder, claim)
            if key in holder.places and is_exclusive >= holder.places[key].is_exclusive:
                self._leave_queue(holder, key)
            return ClaimOutcome.OK

        theirs = (other.places[key] for other in others if key in other.places)
        is_deadlock = is_conversion and any(each.is_converting and each.until_ms > now_ms for each in theirs)
        place = self._place(holder, key)
        place.is_exclusive |= is_exclusive
        place.until_ms = now_ms + PLACE_MS
        if is_conversion:
            place.is_converting = not (is_deadlock or is_last_try)
        return ClaimOutcome.DEADLOCK if is_deadlock else ClaimOutcome.TAKEN

    def _is_full(self, holder: Holder) -> bool:
        is_user_full = self._counts[holder.user] >= MAX_CLAIMS_OF_USER
        return is_user_full or len(holder.claims) >= MAX_HELD_CLAIMS or self._counts.total() >= MAX_CLAIMS

    def _ahead(self, holder: Holder, key: bytes, is_exclusive: bool, now_ms: int) -> Iterator[Holder]:
        """Yield the holders that stand before this one in a queue, and want a conflicting claim."""
        for other, place in self._names.get(key, _Name()).queue.items():
            if other is holder:
                return
            if place.until_ms > now_ms and (is_exclusive or place.is_exclusive):
                yield other

    def _grant(self, holder: Holder, claim: NameClaim) -> None:
        key = holder.claims[claim.number] = key_of(claim.name, claim.mode)
        self._names.setdefault(key, _Name()).granted[holder, claim.number] = claim.mode is not ClaimMode.SHARED
        self._counts[holder.user] += 1
        if claim.mode in (ClaimMode.CREATION, ClaimMode.FOLDER):
            folder = holder.folders[claim.number] = key_of(claim.name, ClaimMode.FOLDER)
            self._creating.setdefault(folder, Counter())[holder] += 1

    def _place(self, holder: Holder, key: bytes) -> Place:
        if key not in holder.places:
            holder.places[key] = self._names.setdefault(key, _Name()).queue[holder] = Place()
            self._counts[holder.user] += 1
        return holder.places[key]

    def _end(self, holder: Holder, number: int) -> None:
        key = holder.claims.pop(number)
        del self._names[key].granted[holder, number]
        if (folder := holder.folders.pop(number, None)) is not None:
            self._creating[folder] -= Counter([holder])
            if not self._creating[folder]:
                del self._creating[folder]
        is_awaited_folder = folder == key and bool(self._names[key].queue)
        self._shrunk(holder, key)
        if is_awaited_folder:  # they wait under the keys of their names
            self.on_change(None)

    def _leave_queue(self, holder: Holder, key: bytes) -> None:
        del holder.places[key]
        del self._names[key].queue[holder]
        self._shrunk(holder, key)

    def _shrunk(self, holder: Holder, key: bytes) -> None:
        self._counts[holder.user] -= 1
        if not self._counts[holder.user]:
            del self._counts[holder.user]
        if not (self._names[key].granted or self._names[key].queue):
            del self._names[key]
        self.on_change(key)
