"""Lets many creations with O_EXCL in one folder share a claim, so that each needs no request (doc/adr/mount.md).

The first creation claims its whole folder, and learns from the answer whether its own name is taken.  The others are
known to be free: the kernel looks a name up just before it creates it, and holds the folder's lock for both.  So that
look-up was made under the claim.

Other mounts wait meanwhile.  So a folder's claim takes new names only for a short turn.  The files that still need it
after another turn get claims of their own.
"""

import math
from typing import Any

from attrs import Factory, define
from twisted.internet.defer import Deferred

from dfs.client.claims import Claims, Grant, Refused
from dfs.client.errors import DFSError, Forbidden
from dfs.mount.inodes import Inode
from dfs.protocol.messages import ClaimMode, NameClaim

FOLDER_TURN = 1.0
HOLD_OFF = 10.0  # seconds after a refusal in which no folder is claimed


@define(eq=False)
class _Turn:
    """The claim on a folder of this name, and the creations that rely on it."""

    grant: Grant
    name: str
    covered: dict[Grant, None] = Factory(dict)


class FolderClaims:
    """Takes and gives back the claims for creations.  Calls raise what those of :class:`Claims` do."""

    def __init__(self, claims: Claims, reactor: Any) -> None:
        self._claims = claims
        self._reactor = reactor
        self._open: dict[Inode, _Turn] = {}
        self._covers: dict[Grant, _Turn | Grant] = {}  # for each grant that the leader does not know, what it has
        self._held_off_until = -math.inf

    async def take(self, folder: Inode, name: str) -> Grant | None:
        """Get a claim for the creation of a name in a folder, which the caller must :meth:`release`."""
        turn = self._open.get(folder)
        if turn is not None and turn.name == folder.name and not turn.grant.holder.is_lost:
            return self._cover(turn, name, 0)
        if folder.name and self._reactor.seconds() >= self._held_off_until:
            try:
                if (grant := await self._claims.take(name, ClaimMode.FOLDER)) is not None:
                    turn = self._open[folder] = _Turn(grant, folder.name)
                    self._reactor.callLater(FOLDER_TURN, self._close, folder, turn)
                    covered = self._cover(turn, name, grant.version)
                    grant.version = 0  # a creation that shares it has looked the name up since
                    return covered
            except Refused, Forbidden:
                self._held_off_until = self._reactor.seconds() + HOLD_OFF
        return await self._claims.take(name, ClaimMode.CREATION)

    def release(self, grant: Grant) -> None:
        """Give back any claim."""
        cover = self._covers.pop(grant, grant)
        if isinstance(cover, _Turn):
            del cover.covered[grant]
            cover = cover.grant
        self._claims.release(cover)

    def _cover(self, turn: _Turn, name: str, version: int) -> Grant:
        grant = Grant(turn.grant.holder, NameClaim(0, name, ClaimMode.CREATION), version, turn.grant.granted_at, 1)
        turn.grant.users += 1
        turn.covered[grant] = None
        self._covers[grant] = turn
        return grant

    def _close(self, folder: Inode, turn: _Turn) -> None:
        """Let a turn take no more names."""
        if self._open.get(folder) is turn:
            del self._open[folder]
        self._claims.release(turn.grant)
        self._part_later(turn)

    def _part_later(self, turn: _Turn) -> None:
        if turn.covered and not turn.grant.holder.is_lost:
            self._reactor.callLater(FOLDER_TURN, lambda: Deferred.fromCoroutine(self._part(turn)))

    async def _part(self, turn: _Turn) -> None:
        """Give each creation that is left a claim of its own."""
        while turn.covered and not turn.grant.holder.is_lost:
            grant = next(iter(turn.covered))
            try:
                own = await self._claims.take(grant.claim.name, ClaimMode.CREATION)
            except Refused, DFSError:  # the folder's claim goes on serving
                own = None
            if own is None:
                return self._part_later(turn)
            own.version = 0  # a creation that shares it has looked the name up since
            if grant in turn.covered:
                self.release(grant)
                self._covers[grant] = own
            else:
                self._claims.release(own)
