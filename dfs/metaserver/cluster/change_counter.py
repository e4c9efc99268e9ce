"""A value in shared memory by which a mount on this machine sees, without a request, that nothing has changed.

The members of a cluster that run in one process share one counter.  It is offered only while they are all the members,
so every leader is among them.  It moves whenever the leader applies entries, and whenever a member begins or ends to
lead.  It ends with the process.
"""

from collections.abc import Iterable

from twisted.logger import Logger

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IMachine, ISharedCounter

_log = Logger()


class ChangeCounter:
    """The counter of one cluster in one process.  Its memory is made when the first mount asks.

    :ivar members: the names of those that run in this process.
    """

    def __init__(self) -> None:
        self.members: list[str] = []
        self._shared: ISharedCounter | None = None

    def move(self) -> None:
        """Give the counter a value that it never had.  Any thread may call this."""
        if (shared := self._shared) is not None:
            shared.move()

    def join(self, member: str) -> None:
        self.members.append(member)

    def leave(self, member: str) -> None:
        self.members.remove(member)
        self.move()
        if not self.members and self._shared is not None:
            self._shared.close()
            self._shared = None

    def offer(self, machine: IMachine, members: Iterable[str]) -> str:
        """The address of the memory, or "" unless all these members run in this process."""
        if not set(members).issubset(self.members):
            return ""
        try:
            self._shared = self._shared or machine.share_counter()
        except DiskError as error:
            _log.debug("mounts must ask for each file: {error}", error=error)
            return ""
        return str(self._shared.address)
