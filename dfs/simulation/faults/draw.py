"""Schedules the faults of a run from its seed, and ends them all afterwards."""

from collections.abc import Callable, Container, Mapping
from functools import partial

from dfs.simulation.cluster.cluster import SimulatedCluster
from dfs.simulation.faults import disks, metadata_admin, network, node_admin, processes, tables
from dfs.simulation.faults.context import FaultContext
from dfs.simulation.faults.disks import HUGE, put_back, replace
from dfs.simulation.faults.metadata_admin import MetadataAdmin
from dfs.simulation.faults.node_admin import NodeAdmin
from dfs.simulation.faults.rot_map import RotMap

type Mix = Mapping[str, float]
"""How often (weights) which kind comes; those that are not named never do."""

USUAL: Mix = {
    kind: weight
    for table in (processes.KINDS, network.KINDS, disks.KINDS, tables.KINDS, metadata_admin.KINDS, node_admin.KINDS)
    for kind, (_, weight) in table.items()
}
"""Every kind, as often as it usually comes."""

KINDS = tuple(USUAL)

TAKING = ("rot", "misdirected")
"""Kinds that take copies away by themselves."""


class Faults:
    """Draws faults from the seed and carries them out.

    :param keep: numbers of the decisions that are carried out; None is all.
    :param pace: shortest and longest time between two of them, in seconds.
    """

    def __init__(
        self,
        cluster: SimulatedCluster,
        mix: Mix = USUAL,
        keep: Container[int] | None = None,
        pace: tuple[float, float] = (0.1, 1.5),
    ) -> None:
        self.context = FaultContext(cluster)
        self.rot_map = RotMap(cluster)
        self.operator = MetadataAdmin(self.context)
        self.node_admin = NodeAdmin(self.context, self.operator, not any(mix.get(kind) for kind in TAKING))
        self._keep = keep
        self._pace = pace
        self._kinds: list[tuple[Callable[[], None], float]] = [
            (self._kind(name), weight) for name, weight in mix.items() if weight
        ]

    def _kind(self, name: str) -> Callable[[], None]:
        if name in disks.KINDS:
            return partial(disks.KINDS[name][0], self.context, self.rot_map)
        if name in tables.KINDS:
            return partial(tables.KINDS[name][0], self.context, self.rot_map)
        if name in metadata_admin.KINDS:
            return partial(metadata_admin.KINDS[name][0], self.context, self.operator)
        if name in node_admin.KINDS:
            return partial(node_admin.KINDS[name][0], self.context, self.node_admin)
        table = processes.KINDS if name in processes.KINDS else network.KINDS
        return partial(table[name][0], self.context)

    async def run(self, seconds: float) -> None:
        """Cause faults for so many seconds.  Those that last longer are ended by :meth:`heal`."""
        context = self.context
        context.active = True
        end = context.world.clock.now + seconds
        number = 0
        while context.world.clock.now < end:
            dice = context.dice_of(number)
            await context.cluster.sleep(dice.between(*self._pace))
            if self._kinds and (self._keep is None or number in self._keep):
                context.deciding(number, dice, dice.weighted(self._kinds))
            number += 1

    def heal(self) -> None:
        """End all faults, and start what is down."""
        context = self.context
        context.active = False
        context.world.note("heal everything")
        links = context.world.network
        links.heal()
        links.restore()
        links.refusing.clear()
        for host in context.world.hosts.values():
            host.disk.recover()
            host.disk.crash_at(None)
            host.disk.slowness = 1.0
            host.disk.capacity = HUGE
            host.disk.volume.foreign = 0
            host.clock_rate = 1.0
        for name in list(context.broken):
            replace(context, context.cluster.nodes[name])
        for spot in list(self.rot_map.spots.values()):
            put_back(context, self.rot_map, spot)
        for node in context.cluster.nodes.values():
            context.start(node)
