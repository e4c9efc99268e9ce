"""Wall clocks that are ahead or behind by hours to decades, from a start or by a step, and are then corrected."""

from dfs.simulation.mirror.sites import DAY, Sites
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import EPOCH, SimulatedHost

YEAR = 365 * DAY
ERRORS = (2 * 3600.0, 3 * DAY, 3 * YEAR, 35 * YEAR)
"""Each is drawn up to half as large again, in both directions."""

MIN_ERROR_SECONDS = 8.0
MAX_ERROR_SECONDS = 70.0
"""Seconds for which a clock stays wrong."""


class WrongClocks:
    """Sets the wall clocks of hosts wrong for a while, and remembers when.

    :ivar errors: of the source's members: by how much a clock was ahead, and from when to when at most.
    """

    def __init__(self, sites: Sites) -> None:
        self._sites = sites
        self.errors: list[tuple[float, float, float]] = []

    def draw(self, dice: Dice) -> None:
        sites = self._sites
        everyone = list(sites.world.hosts.values())
        source, target = ([node.host for node in each.meta.values()] for each in (sites.source, sites.target))
        leader = [node.host] if (node := sites.source.leader()) else source
        hosts = dice.pick([leader, leader, source, [*source, sites.laptop], target, everyone, [dice.pick(everyone)]])
        error = dice.pick(ERRORS) * dice.between(1.0, 1.5) * dice.pick([-1, 1])
        if dice.chance(0.15):
            error = -EPOCH - sites.now  # a machine without a battery
        seconds = dice.between(MIN_ERROR_SECONDS, MAX_ERROR_SECONDS)
        sites.contexts[0].note("wrong clock", f"{[host.name for host in hosts]} {error:.0f} for {seconds:.0f}")
        if set(hosts) & set(source):
            self.errors.append((error, sites.now, sites.now + seconds))
        for host in hosts:
            self._set(host, error, dice.chance(0.4))
            sites.world.clock.callLater(seconds, self._correct, host, error, dice.chance(0.3))

    def _correct(self, host: SimulatedHost, error: float, restarts: bool) -> None:
        if host.wall_offset == error:
            self._set(host, 0.0, restarts)

    def _set(self, host: SimulatedHost, error: float, restarts: bool) -> None:
        sites = self._sites
        host.wall_offset = error
        sites.world.note(f"clock of {host.name} {error:+.0f}")
        program = sites.mirror if host is sites.mirror.host else sites.nodes.get(host.name)
        if restarts and program is not None and host.up:
            host.crash()
            program.start()

    def correct_all(self) -> None:
        for host in self._sites.world.hosts.values():
            self._correct(host, host.wall_offset, False)

    def may_have_shown(self, time: float) -> bool:
        """Whether a wrong clock of the source may have shown what a right one shows at this true time."""
        return any(first <= time - error <= last for error, first, last in self.errors)
