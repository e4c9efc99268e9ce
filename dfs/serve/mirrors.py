"""Which mirrors this machine runs: those that the leader has given it, and those of `dfs serve --mirror`.  A test of a
target is run like a mirror, so that it has the same user, network and program.
"""

from collections.abc import Callable, Hashable, Iterator

from attrs import frozen

from dfs.protocol.messages import ClaimedMirrors

STORED = "--stored"
"""Begins the words of a mirror that has a stored target.  The machine's name and the mirror's follow."""

TEST = "--test"
"""Begins the words of a test of a target.  Its number follows."""


@frozen
class MirrorJob:
    """One server of the plugin MIRROR.  It is started anew when its ``version`` changes."""

    name: str
    words: tuple[str, ...]
    version: Hashable = None


class MirrorJobs:
    """The mirrors and tests that should run on this machine.  Without a leader they stay as they were.

    :ivar flagged: by name, the arguments of `dfs mirror run` that --mirror has given.
    """

    def __init__(self, log: Callable[[str], None]) -> None:
        self.flagged: dict[str, list[str]] = {}
        self._log = log
        self._machine = ""
        self._claimed = ClaimedMirrors((), ())

    def update(self, machine: str, claimed: ClaimedMirrors) -> None:
        """Take the leader's answer to this machine's claim."""
        for name in sorted((_names(claimed) - _names(self._claimed)) & self.flagged.keys()):
            self._log(f"--mirror is not used for {name}, because that mirror has a stored target; remove the flag")
        self._machine = machine
        self._claimed = claimed

    def __iter__(self) -> Iterator[MirrorJob]:
        claimed = self._claimed
        for name, words in self.flagged.items():
            if name not in _names(claimed):
                yield MirrorJob(f"mirror {name}", tuple(words))
        for each in claimed.mirrors:
            if each.machine == self._machine:
                yield MirrorJob(f"mirror {each.name}", (STORED, self._machine, each.name), each.edition)
        for number in claimed.tests:
            yield MirrorJob(f"test of a target {number:x}", (TEST, str(number)))


def _names(claimed: ClaimedMirrors) -> set[str]:
    return {each.name for each in claimed.mirrors}
