"""The states that the names and the restricted user's rights have had, and when each of them may be seen.

Changes are made one at a time, so the states form a row.  One may be seen from the moment at which its change begins,
until the next change is acknowledged.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import cached_property

from attrs import frozen
from twisted.internet.defer import Deferred

from dfs.simulation.mounts.kernel import Stat

BUCKETS = "one/", "two/"
SHARED = "one/shared/"
"""These three folders always have a marker."""
FOLDER = Stat(True, 0, 0o755)


def content_of(size: int) -> bytes:
    """The bytes of a file.  No two stored files have the same size, unless they are empty."""
    return (b"%d " % size * size)[:size]


@frozen
class Rights:
    """What a user may do, by prefixes.  A Deny wins."""

    lists: tuple[str, ...] = ("",)
    reads: tuple[str, ...] = ("",)
    denied_lists: tuple[str, ...] = ()
    denied_reads: tuple[str, ...] = ()

    def may_list(self, name: str) -> bool:
        return name.startswith(self.lists) and not name.startswith(self.denied_lists)

    def may_read(self, name: str) -> bool:
        return name.startswith(self.reads) and not name.startswith(self.denied_reads)


@frozen(slots=False)
class View:
    """What one user sees of a state.

    :ivar names: all files and markers by their names in the cluster.
    """

    names: Mapping[str, Stat]
    rights: Rights = Rights()

    @cached_property
    def _folders(self) -> dict[str, dict[str, Stat]]:
        folders: dict[str, dict[str, Stat]] = {}
        for name in sorted(filter(self.rights.may_list, self.names)):
            *above, last = name.removesuffix("/").split("/")
            for depth, part in enumerate(above):
                folders.setdefault("/".join(above[:depth]), {}).setdefault(part, FOLDER)
            folders.setdefault("/".join(above), {})[last] = self.names[name]
        return folders

    def entries(self, path: str) -> Mapping[str, Stat]:
        """The entries of a folder.  One that is missing or forbidden has none."""
        return self._folders.get(path, {})

    def stat(self, path: str) -> Stat | None:
        folder, _, part = path.rpartition("/")
        return self.entries(folder).get(part)

    def reads(self, path: str) -> set[bytes | None]:
        """What a read of a file may give.  None is a refusal, which the look-up of its name may cause too."""
        if path not in self.names or not self.rights.may_read(path):
            return {None}
        content = content_of(self.names[path].size)
        return {content} if self.rights.may_list(path) else {content, None}


class Model:
    """The row of states.

    :param seconds: the clock of the world.
    """

    def __init__(self, seconds: Callable[[], float], names: Mapping[str, Stat], rights: Rights) -> None:
        self.seconds = seconds
        self._states = [(View(names), View(names, rights))]
        self._ended_at: list[float] = []
        self._waiters: list[Deferred[None]] = []

    @property
    def is_changing(self) -> bool:
        return len(self._ended_at) < len(self._states) - 1

    @property
    def last_changed(self) -> list[str]:
        """The names of the latest change, which may be under way."""
        return sorted({name for name, _ in self._states[-2][0].names.items() ^ self.names.items()})

    def next_change(self) -> Deferred[None]:
        """Fires when the next change begins, or at :meth:`wake`."""
        self._waiters.append(waiter := Deferred[None]())
        return waiter

    def wake(self) -> None:
        waiters, self._waiters = self._waiters, []
        for waiter in waiters:
            waiter.callback(None)

    @property
    def names(self) -> Mapping[str, Stat]:
        return self._states[-1][0].names

    @property
    def rights(self) -> Rights:
        return self._states[-1][1].rights

    @contextmanager
    def changing(self, names: Mapping[str, Stat], rights: Rights) -> Iterator[None]:
        """The block makes a change that leads to this state.  It must end with the acknowledgement."""
        self._states.append((View(names), View(names, rights)))
        self.wake()
        yield
        self._ended_at.append(self.seconds())

    def views(self, seconds: float, is_restricted: bool) -> list[View]:
        """The states that a call may see which has begun so many seconds ago."""
        first = bisect_left(self._ended_at, self.seconds() - seconds - 1e-9)
        return [state[is_restricted] for state in self._states[first:]]
