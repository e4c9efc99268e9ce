"""Keeps the rename of a folder apart from the requests below its two names, and from no others.

A request reads the names of its inodes, and then waits for the cluster.  If a folder above them were renamed meanwhile,
it would act on names that are gone.  So each request declares the names that it uses.  Two uses conflict if one is the
rename of a folder, and the other has a name in that folder or in its target.  Then the earlier one goes first.
"""

import unicodedata
from functools import partial
from typing import Any

from attrs import define
from twisted.internet.defer import Deferred, succeed

from dfs.mount.inodes import Holding, Inode

_ADMITTED = succeed(None)

_AT_ONCE = succeed(None)


@define(eq=False)
class NameUse:
    """The names that a request uses.  Each is an entry of a folder, or with "" the inode itself.

    :ivar moves_folder: the request changes all names below these.
    """

    names: list[tuple[Inode, str]]
    moves_folder: bool = False

    @classmethod
    def of(cls, *inodes: Inode) -> NameUse:
        return cls([(inode, "") for inode in inodes])

    def covers(self, other: NameUse) -> bool:
        """Whether this use moves a name of the other.  The paths are those of now, since a file may have moved."""
        if not self.moves_folder:
            return False
        moved = tuple(_path(*each) for each in self.names)
        return any(_path(*each).startswith(moved) for each in other.names)


def _path(inode: Inode, part: str) -> str:
    """The path of a name within the mount, in one Unicode form and with a slash at its end."""
    path = f"{part}/" if part else ""
    while inode.dentry.parent is not None:
        path = f"{inode.dentry.part}/{path}"
        inode = inode.dentry.parent
    return unicodedata.normalize("NFC", path)


class RenameGate:
    """Admits uses of names.  Their number is bounded by that of the kernel's requests."""

    def __init__(self, reactor: Any) -> None:
        self._reactor = reactor
        self._admitted: set[NameUse] = set()
        self._moving: set[NameUse] = set()  # those of them that move a folder
        self._waiting: dict[NameUse, Deferred[None]] = {}

    def holding(self, use: NameUse) -> Holding:
        """Hold a use in ``async with``.  Whoever holds one must not wait for another."""
        if not (use.moves_folder or self._moving or self._waiting):
            self._admitted.add(use)
            return Holding(self._reactor, _AT_ONCE, partial(self._release, use))
        if not (use.moves_folder or self._moving or self._waiting):  # as for nearly every request
            self._admitted.add(use)
            return Holding(self._reactor, _ADMITTED, partial(self._release, use))

        admitted = Deferred[None]()
        earlier = [each for each in self._waiting if each.moves_folder or use.moves_folder]
        if self._must_wait(use, earlier):
            self._waiting[use] = admitted
        else:
            self._admit(use, admitted)
        return Holding(self._reactor, admitted, partial(self._release, use))

    def _must_wait(self, use: NameUse, earlier: list[NameUse]) -> bool:
        others = (*(self._admitted if use.moves_folder else self._moving), *earlier)
        return any(use.covers(other) or other.covers(use) for other in others)

    def _admit(self, use: NameUse, admitted: Deferred[None]) -> None:
        self._admitted.add(use)
        if use.moves_folder:
            self._moving.add(use)
        admitted.callback(None)

    def _release(self, use: NameUse) -> None:
        self._admitted.remove(use)
        self._moving.discard(use)
        earlier: list[NameUse] = []
        for waiting in list(self._waiting):
            if self._must_wait(waiting, earlier):
                earlier.append(waiting)
            else:
                self._admit(waiting, self._waiting.pop(waiting))
