"""The links between simulated machines."""

from itertools import product

from dfs.simulation.world.host import World


class Switch:
    """Cuts links between machines.  A machine is all the hosts whose names begin with its name as a word."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._cuts: list[tuple[str, str]] = []

    @property
    def has_cuts(self) -> bool:
        return bool(self._cuts)

    def cut(self, one: str, other: str) -> None:
        self._world.note(f"cut {one} from {other}")
        self._cuts.append((one, other))
        self.apply()

    def heal(self) -> None:
        if self._cuts:
            self._world.note("all links work")
            self._cuts.clear()
            self._world.heal()

    def apply(self) -> None:
        """Apply the present cuts to hosts that were added since."""
        network = self._world.network
        for one, other in self._cuts:
            for source, target in product(self._addresses(one), self._addresses(other)):
                if not network.link(source, target).blocked:
                    network.partition(source, target)

    def _addresses(self, machine: str) -> list[str]:
        return [host.ip for name, host in self._world.hosts.items() if name.partition(" ")[0] == machine]
