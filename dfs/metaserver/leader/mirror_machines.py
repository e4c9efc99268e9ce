"""Decides which machine's `dfs serve` runs each mirror that has a stored target, and which runs each test of a target.
Pure, and kept in the leader's memory.

A mirror stays with its machine, which the tables name, until that has been silent for TAKEOVER_AFTER.  Then the first
machine that asks gets it.  The former one may only be cut off.  When it is back, its runner finds another ``runner``
number in the mirror's record and ends, and it is refused the target from then on.  A folder never changes its machine.
"""

from attrs import define

from dfs.protocol import messages as m
from dfs.protocol.errors import Busy
from dfs.protocol.limits import MAX_CHUNK_SERVERS

TAKEOVER_AFTER = 120.0
"""Seconds.  An idle `dfs serve` asks every 45, and a reboot should move nothing."""

TEST_KEPT = 30.0
"""Seconds for which a test and its secrets are kept after its client has last asked."""


@define
class PendingTest:
    """A test of a target.  ``machine`` is the one that runs it, or "" while any may take it."""

    request: m.TestTarget
    machine: str
    asked_at: float
    verdict: m.TargetVerdict | None = None


class MirrorMachines:
    """The machines that have asked this leader for their mirrors, and the tests that wait for them.

    :param began: when the leadership began.  Silence before that is not known.
    """

    def __init__(self, began: float) -> None:
        self._began = began
        self._heard: dict[str, tuple[float, str]] = {}  # by machine: when, and from which host
        self._tests: dict[int, PendingTest] = {}

    def hear(self, machine: str, host: str, now: float) -> None:
        self._heard = {name: heard for name, heard in self._heard.items() if now - heard[0] < TAKEOVER_AFTER}
        if machine in self._heard or len(self._heard) < MAX_CHUNK_SERVERS:
            self._heard[machine] = now, host

    def is_alive(self, machine: str, now: float) -> bool:
        heard_at, _ = self._heard.get(machine, (self._began, ""))
        return bool(machine) and now - heard_at < TAKEOVER_AFTER

    def machines_at(self, host: str) -> list[str]:
        """The machines that have asked from this host."""
        return [name for name, (_, own) in self._heard.items() if own == host]

    def is_vacant(self, details: m.MirrorDetails, now: float) -> bool:
        """Whether the next machine that asks takes this mirror over."""
        return details.target is not None and not details.target.is_folder and not self.is_alive(details.machine, now)

    # ---- tests

    def test(self, number: int, now: float) -> PendingTest | None:
        self._forget_tests(now)
        return self._tests.get(number)

    def add_test(self, request: m.TestTarget, machine: str, now: float) -> PendingTest:
        """Keep a new test, in the place of a finished one if there are too many.  Raises Busy."""
        self._forget_tests(now)
        if len(self._tests) >= m.MAX_TARGET_TESTS:
            self._tests = {number: each for number, each in self._tests.items() if each.verdict is None}
        if len(self._tests) >= m.MAX_TARGET_TESTS:
            raise Busy(f"{m.MAX_TARGET_TESTS} targets are being tested already", "try again in a minute")
        return self._tests.setdefault(request.number, PendingTest(request, machine, now))

    def take_tests(self, machine: str, now: float) -> tuple[int, ...]:
        """Give a machine the tests that no machine has yet.  Returns the numbers of all that it has to run."""
        self._forget_tests(now)
        for each in self._tests.values():
            each.machine = each.machine or machine
        return tuple(number for number, each in self._tests.items() if each.machine == machine and not each.verdict)

    def _forget_tests(self, now: float) -> None:
        self._tests = {number: each for number, each in self._tests.items() if now - each.asked_at < TEST_KEPT}
