"""The plan that a seed of `dfs serve` draws before it begins: its machines, and its own few kinds of event (swarm
testing).

With all kinds in every seed, each would be too rare to meet itself or one certain other kind within a few steps.
"""

from __future__ import annotations

from attrs import frozen

from dfs.simulation.serve import events, images
from dfs.simulation.serve.events import Event
from dfs.simulation.serve.launcher import Lifetimes
from dfs.simulation.world.dice import Dice

SHORT_LIFETIMES = Lifetimes(trash=3.0, upload=10.0, quarantine=5.0)

KINDS: tuple[tuple[tuple[Event, ...], float], ...] = (
    ((events.disk_fails, events.disk_fails, events.disk_returns), 4.0),
    ((events.disk_hangs,), 2.0),
    ((events.cable_is_loose, events.disk_fails, events.disk_returns), 0.7),
    ((events.disk_is_replaced, events.disk_is_replaced, events.disk_leaves_the_shelf), 2.0),
    ((events.disk_is_retired, events.disk_is_retired, events.disk_leaves_the_shelf), 1.5),
    ((events.disk_is_added, events.machine_joins), 1.0),
    ((events.ssd_is_named,), 1.5),
    ((events.disk_fills,), 1.0),
    ((events.file_rots,), 0.5),
    ((events.tables_are_lost, events.member_loses_its_tables), 2.0),
    ((events.power_surges, events.power_surges, events.ssd_is_named, events.disk_returns), 1.5),
    ((events.leadership_moves,), 2.0),
    ((events.process_is_killed,), 1.0),
    ((events.power_is_cut, events.machine_boots), 2.0),
    ((events.machine_boots, events.disks_swap), 3.0),
    ((images.drives_are_put_back,), 9.0),
    ((images.image_is_plugged,), 1.0),
    ((images.drive_is_lent,), 2.0),
    ((images.stand_in_recovers,), 2.0),
)
"""The events that come together, with the weight by which a seed draws them."""

NEED_IMAGES = frozenset((images.drives_are_put_back, images.image_is_plugged, images.stand_in_recovers))


@frozen
class Mix:
    """The plan of a seed.

    :ivar disks: how many each machine begins with.  The first also gets a metadata disk if ``has_ssd``.
    :ivar kinds: each step draws one of these, and then one of its events.
    :ivar cuts_links: each step draws anew which links are cut.
    :ivar slow_uploads: the chance that an upload is in flight during a step's event.
    :ivar haste: the chance that the owner follows the advice after a step, and does not wait for the end.
    :ivar panic: the chance that the owner types `--recover` after a step, without any advice.
    """

    disks: tuple[int, ...]
    has_ssd: bool
    kinds: tuple[tuple[Event, ...], ...]
    cuts_links: bool
    slow_uploads: float
    haste: float
    panic: float
    lifetimes: Lifetimes

    @property
    def takes_images(self) -> bool:
        return any(NEED_IMAGES.intersection(kind) for kind in self.kinds)

    def __str__(self) -> str:
        kinds = ", ".join(kind[0].__name__ for kind in self.kinds)
        owner = f"haste {self.haste}; panic {self.panic}"
        return f"disks {self.disks}; {kinds}; cuts {self.cuts_links}; {owner}; {self.lifetimes}"


def draw_mix(dice: Dice) -> Mix:
    machines = dice.weighted([(1, 4.0), (2, 2.0), (3, 3.0)])
    if machines == 1:
        sizes = [1, 2, 2, 2, 2, 3, 3, 3, 4, 5]
    elif machines == 2:
        sizes = [1, 1, 2]
    else:
        sizes = [1] * 8 + [2]
    return Mix(
        disks=tuple(dice.pick(sizes) for _ in range(machines)),
        has_ssd=dice.chance(0.12),
        kinds=tuple(dice.weighted(KINDS) for _ in range(dice.pick([2, 2, 3]))),
        cuts_links=machines > 1 and dice.chance(0.6),
        slow_uploads=dice.pick([0.0, 0.0, 0.5]),
        haste=dice.pick([0.0, 0.3, 0.7]),
        panic=dice.weighted([(0.0, 4.0), (0.5, 1.0)]),
        lifetimes=dice.pick([Lifetimes(), SHORT_LIFETIMES]),
    )
