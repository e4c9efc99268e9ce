"""The plan that a seed of `dfs serve` draws before it begins: its machines, and its own few kinds of event (swarm
testing).

With all kinds in every seed, each would be too rare to meet itself or one certain other kind within a few steps.

An *ordinary* seed has only what the first row of the table in doc/consistency.md names: disks, power and links fail,
but nothing is put back, cloned or recovered.  Most of them begin as owners do, with one machine of three to six disks.
"""

from attrs import evolve, frozen

from dfs.simulation.serve import ageing, events, images, reboots, slowness, unequal, vpn
from dfs.simulation.serve.events import Event
from dfs.simulation.serve.launcher import Lifetimes
from dfs.simulation.thresholds import table
from dfs.simulation.thresholds.draw import Thresholds
from dfs.simulation.world.dice import Dice

SHORT_LIFETIMES = Lifetimes(trash=3.0, upload=10.0, quarantine=5.0)

KINDS: tuple[tuple[tuple[Event, ...], float], ...] = (
    ((events.disk_fails, events.disk_fails, events.disk_returns), 4.0),
    ((events.disk_hangs,), 2.0),
    ((slowness.disk_slows_down,), 1.5),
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
    ((reboots.machine_reboots,), 2.0),
    ((images.drives_are_put_back,), 9.0),
    ((images.image_is_plugged,), 1.0),
    ((images.drive_is_lent,), 2.0),
    ((images.stand_in_recovers,), 2.0),
)
"""The events that come together, with the weight by which a seed draws them."""

BEYOND_THE_ORDINARY = frozenset(
    (
        events.tables_are_lost,
        events.power_surges,
        images.drives_are_put_back,
        images.image_is_plugged,
        images.drive_is_lent,
        images.stand_in_recovers,
    )
)
"""The events that bring an older state back, or may take a majority of the members for good."""

ORDINARY_KINDS = (
    *((kind, weight) for kind, weight in KINDS if BEYOND_THE_ORDINARY.isdisjoint(kind)),
    ((ageing.member_is_left_behind,), 1.0),
)

NEED_IMAGES = frozenset((images.drives_are_put_back, images.image_is_plugged, images.stand_in_recovers))


@frozen
class Mix:
    """The plan of a seed.

    :ivar disks: how many each machine begins with.  The first also gets a metadata disk if ``has_ssd``.  A machine
        with none is a witness.
    :ivar small_drives: the capacity of the drives of the last machine with data, if it is a small one; or 0.
    :ivar smaller_disks: how many of the first machine's drives are smaller than its others.
    :ivar kinds: each step draws one of these, and then one of its events.
    :ivar cuts_links: each step draws anew which links are cut.
    :ivar slow_uploads: the chance that an upload is in flight during a step's event.
    :ivar haste: the chance that the owner follows the advice after a step, and does not wait for the end.
    :ivar panic: the chance that the owner types `--recover` after a step, without any advice.
    :ivar is_ordinary: the cluster must do without a recovery, so the owner follows no advice to recover.
    :ivar ageing: events that happen once each, between the others, in order to cross the small thresholds.
    :ivar sites: of the machines in turn, also of those that join later.
    :ivar has_vpn: the default route of each machine leads nowhere, so it advertises another address.
    """

    disks: tuple[int, ...]
    has_ssd: bool
    kinds: tuple[tuple[Event, ...], ...]
    cuts_links: bool
    slow_uploads: float
    haste: float
    panic: float
    lifetimes: Lifetimes
    is_ordinary: bool = False
    ageing: tuple[Event, ...] = ()
    sites: tuple[str, ...] = ()
    has_vpn: bool = False
    small_drives: int = 0
    smaller_disks: int = 0

    @property
    def takes_images(self) -> bool:
        return any(NEED_IMAGES.intersection(kind) for kind in self.kinds)

    def __str__(self) -> str:
        kinds = ", ".join(kind[0].__name__ for kind in (*self.kinds, *zip(self.ageing)))
        owner = f"haste {self.haste}; panic {self.panic}"
        small = f", the last of {self.small_drives} bytes" if self.small_drives else ""
        small += f", {self.smaller_disks} smaller" if self.smaller_disks else ""
        machines = f"disks {self.disks}{small}; sites {self.sites}; VPN {self.has_vpn}"
        return f"{machines}; {kinds}; cuts {self.cuts_links}; {owner}; {self.lifetimes}"


def draw_ordinary_mix(dice: Dice, thresholds: Thresholds) -> Mix:
    """Draw the plan of an ordinary seed, with the events that cross those of the thresholds that few files do not."""
    one_machine = (dice.pick([3, 3, 4, 4, 4, 5, 6]),)
    disks = dice.weighted(
        [(one_machine, 14.0), ((1,), 1.0), ((2,), 1.0), ((2, 2), 1.0), ((1, 1, 1), 2.0), ((2, 1, 1), 1.0)]
    )

    compacts = table.SEGMENT_SIZE in thresholds.values
    crossings: list[Event] = []
    if compacts:
        crossings.append(ageing.compaction_is_cut_short)
    if table.MAX_RUNS in thresholds.values:
        crossings.append(ageing.machines_start_daily)
    if table.MAX_CONFIGURATION in thresholds.values:
        crossings.append(ageing.members_move_often)

    mix = Mix(
        disks=disks,
        has_ssd=dice.chance(0.12),
        kinds=tuple(dice.weighted(ORDINARY_KINDS) for _ in range(dice.pick([2, 2, 3]))),
        cuts_links=len(disks) > 1 and dice.chance(0.6),
        slow_uploads=dice.pick([0.0, 0.0, 0.5]),
        haste=dice.pick([0.0, 0.3, 0.7]),
        panic=0.0,
        lifetimes=SHORT_LIFETIMES if compacts else dice.pick([Lifetimes(), SHORT_LIFETIMES]),
        is_ordinary=True,
        ageing=tuple(dice.shuffled(crossings)),
    )
    return _made_unequal(mix, dice) if len(disks) > 1 else mix


def _made_unequal(mix: Mix, dice: Dice) -> Mix:
    """Perhaps make the last of several machines a small one, or a witness."""
    with_witness = evolve(mix, disks=(dice.pick([1, 2, 4]), dice.pick([1, 2]), 0))
    with_small = evolve(mix, disks=dice.pick([mix.disks, (4, 2)]), small_drives=dice.pick(unequal.SMALL_CAPACITIES))
    return dice.weighted([(mix, 2.0), (with_witness, 1.0), (with_small, 1.0)])


def with_odd_drives(mix: Mix, dice: Dice) -> Mix:
    """Give some ordinary plans drives of two sizes in one machine, a small machine beside their witness, or drives that
    turn read-only.
    """
    if dice.chance(0.15):
        mix = evolve(mix, kinds=(*mix.kinds, (events.disk_turns_read_only, events.disk_returns)))
    if len(mix.disks) == 1 and mix.disks[0] > 1 and dice.chance(0.25):
        larger = dice.pick([1, 2, 2, 3])
        lifetimes = mix.lifetimes if ageing.compaction_is_cut_short in mix.ageing else Lifetimes()  # a trash that lasts
        return evolve(mix, smaller_disks=max(1, mix.disks[0] - larger), lifetimes=lifetimes)
    if 0 in mix.disks and dice.chance(0.4):
        return evolve(mix, disks=(4, *mix.disks[1:]), small_drives=max(unequal.SMALL_CAPACITIES))
    return mix


def with_sites(mix: Mix, dice: Dice) -> Mix:
    """Put the machines of some ordinary plans into homes behind a VPN.

    Of three machines two may share a home.  Then a fourth one may make a third home, to which a copy of each chunk and
    a member have to move.  A small machine cannot take a copy of everything, so its plan stays as it is.
    """
    if len(mix.disks) < 2 or mix.small_drives or not dice.chance(0.6):
        return mix
    sites = dice.pick(["abcd", "abab"] if 0 in mix.disks else ["abcd", "aabc", "aabc", "abab", ""])
    disks = (*mix.disks, 1) if sites == "aabc" and len(mix.disks) == 3 else mix.disks
    return evolve(mix, disks=disks, sites=tuple(sites), has_vpn=dice.chance(0.8))


def with_failing_vpn(mix: Mix, dice: Dice) -> Mix:
    """Let the VPN go down in most plans that have one, and in some of a single machine that is ready to invite."""
    chance = 0.08 if len(mix.disks) == 1 else 0.7 * mix.has_vpn
    if not dice.chance(chance):
        return mix
    return evolve(mix, has_vpn=True, kinds=(*mix.kinds, (vpn.vpn_goes_down,)))


def draw_mix(dice: Dice) -> Mix:
    """Draw the plan of a seed in which anything may happen."""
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
