"""Draws the plan of a run from its seed: the size of the cluster, its limits, its faults and its work.

Every run with all kinds of faults at their usual rates hides what only a part of them, or one alone, would show: a
leader that is killed every second never compacts its log.  So each seed draws a subset (Groce et al., "Swarm Testing",
ISSTA 2012), and limits so small that what is rare in production happens all the time.
"""

from collections.abc import Callable

from attrs import evolve

from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.faults import KINDS, USUAL, Mix
from dfs.simulation.workload.plan import ACTS, Plan
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import World

ROUND_TRIPS = 20.0
"""An election time-out is at least so many times the latency of a link, of which up to four make a round trip: an
election takes two, and is never over where they take longer than the time-out (Raft thesis 3.9)."""


def plan_of(seed: int) -> Plan:
    """The plan that a seed draws.  Every fifth seed uses erasure coding."""
    return with_coding(_plan_of(seed), seed) if seed % 5 == 4 else _plan_of(seed)


def _plan_of(seed: int) -> Plan:
    dice = Dice(World(seed).random("plan"))
    settings = draw_settings(dice)
    plan = Plan(
        settings,
        clients=1 + dice.below(4),
        seconds=dice.pick([8.0, 12.0, 20.0]),
        mix=draw_mix(dice),
        pace=dice.pick([(0.02, 0.3), (0.1, 1.5), (0.1, 1.5), (1.0, 4.0)]),
        acts=draw_acts(dice),
        shared=dice.pick([0.1, 0.3, 0.8]),
        names=dice.pick([1, 4, 24]),
        think=dice.pick([0.05, 0.6, 0.6]),
        small=dice.chance(0.25),
        any_member=dice.pick([0.0, 0.0, 0.5, 1.0]),
        latency=min(dice.pick([0.0003, 0.0003, 0.003, 0.02]), settings.election_ticks * settings.tick / ROUND_TRIPS),
    )
    settings = evolve(settings, segments=dice.chance(0.5))
    changers = dice.pick([0, 0, 0, 3])
    settings = evolve(settings, encrypted=Dice(World(seed).random("encryption")).chance(0.25))
    settings = evolve(settings, shares_disks=Dice(World(seed).random("shared disks")).chance(0.5))
    settings = evolve(settings, has_holes=Dice(World(seed).random("holes")).chance(0.75))
    settings = evolve(settings, convert_above=Dice(World(seed).random("store growth")).pick([0] * 6 + [30, 100]))
    settings = evolve(settings, short_circuit=Dice(World(seed).random("short ways")).chance(0.4))
    settings = evolve(settings, older_shards=not Dice(World(seed).random("fast shards")).chance(0.6))
    if changers:
        settings = evolve(settings, keep_deleted=dice.pick([0.0, 3.0, 3.0]))
    plan = evolve(plan, past_changers=Dice(World(seed).random("history")).pick([0, 0, 2]))
    return evolve(plan, settings=settings, changers=changers, folder_changers=dice.pick([0, 0, 2, 0]))


def with_coding(plan: Plan, seed: int) -> Plan:
    """Return the plan, changed for erasure coding: chunks that are large enough to be coded, and enough servers, which
    often share machines.
    """
    settings = evolve(plan.settings, chunk_size=128 << 10, chunk_servers=max(5, plan.settings.chunk_servers))
    settings = evolve(settings, disks=Dice(World(seed).random("disks")).pick([1, 2, 2, 3, 8]))
    if Dice(World(seed).random("large chunks")).chance(0.5):
        settings = evolve(settings, large_chunk=4 * settings.chunk_size)
        plan = evolve(plan, large_chunks=True)
    return evolve(plan, settings=settings, small=False, codes=True)


def history_plan_of(seed: int) -> Plan:
    """Plan a short run in which all clients change folders that keep history."""
    return evolve(_short(_plan_of(seed)), clients=0, past_changers=2, sets_default=True)


def coding_plan_of(seed: int) -> Plan:
    """Plan a short run in which the erasure code changes while one client works.  In every other seed a folder keeps
    history too.
    """
    plan = with_coding(_short(_plan_of(seed)), seed)
    return evolve(plan, clients=1, think=0.3, past_changers=seed % 2)


def short_circuit_plan_of(seed: int) -> Plan:
    """Plan a short run of two clients that use shared memory and the files of chunk servers.  Every other seed uses
    erasure coding.
    """
    plan = evolve(_short(_plan_of(seed)), clients=2, think=0.3, past_changers=0)
    plan = with_coding(plan, seed) if seed % 2 else plan
    return evolve(plan, settings=evolve(plan.settings, short_circuit=True), any_member=0.0)


def health_plan_of(seed: int) -> Plan:
    """Plan a run in which Health's claims are tried again and again.  Faults come seldom, so that Health makes
    claims."""
    plan = evolve(_short(_plan_of(seed)), clients=1, think=0.6, past_changers=1, pace=(1.0, 4.0), seconds=25.0)
    plan = evolve(plan, settings=evolve(plan.settings, keep_deleted=3.0, heartbeat_interval=0.2), claims=True)
    return with_coding(plan, seed) if seed % 2 == 0 else plan


def _short(plan: Plan) -> Plan:
    """Return the plan without the costly parts that the usual seeds cover: many members, fast timers, other work."""
    settings = evolve(
        plan.settings,
        meta_nodes=min(3, plan.settings.meta_nodes),
        tick=max(0.05, plan.settings.tick),
        heartbeat_interval=1.0,
    )
    return evolve(plan, settings=settings, seconds=10.0, changers=0, folder_changers=0)


FOCUS: dict[str, Callable[[int], Plan]] = {
    "history": history_plan_of,
    "coding": coding_plan_of,
    "short-ways": short_circuit_plan_of,
    "health": health_plan_of,
}
"""The plans of ``dfs sim --focus``."""


def draw_settings(dice: Dice) -> ClusterSettings:
    """Draw the settings of a cluster: usually three metadata servers, often with a log of a few entries."""
    short = dice.chance(0.5)
    return ClusterSettings(
        meta_nodes=dice.weighted([(1, 1.0), (3, 6.0), (5, 2.0)]),
        chunk_servers=3 + dice.below(5),
        trailing_entries=1 + dice.below(10) if short else 10_000,
        page_time=0.0 if short else 0.05,
        sync_interval=dice.pick([0.1, 0.5, 2.0]) if short else 2.0,
        segment_length=dice.pick([4096, 16384]) if short else 1 << 20,
        append_window=dice.pick([1, 2, 8]),
        append_length=dice.pick([1, 256 << 10]),
        tick=dice.pick([0.02, 0.05, 0.05, 0.1]),
        election_ticks=dice.pick([5, 10, 10]),
        heartbeat_interval=dice.pick([0.2, 0.5, 1.0]),
        lease=dice.pick([3.0, 6.0]),
        upload_ttl=dice.pick([8.0, 15.0]),
        chunk_size=dice.pick([64 << 10, 64 << 10, 256 << 10]),
    )


def draw_mix(dice: Dice) -> Mix:
    """Draw the kinds of fault with their weights: sometimes none or one, usually half of them."""
    how = dice.weighted([("none", 0.5), ("one", 2.0), ("some", 6.0), ("all", 1.5)])
    if how == "none":
        return {}
    if how == "one":
        return {dice.pick(KINDS): 1.0}
    if how == "all":
        return USUAL
    return {kind: weight * dice.pick([0.3, 1.0, 3.0]) for kind, weight in USUAL.items() if dice.chance(0.5)}


def draw_acts(dice: Dice) -> dict[str, float]:
    """Draw the actions of clients with their weights.  There are always some uploads and deletes."""
    acts = {act: weight * dice.pick([0.0, 0.5, 1.0, 2.0]) for act, weight in ACTS.items()}
    return acts | {act: max(acts[act], ACTS[act] / 2) for act in ("upload", "delete")}


HOUR = 3600.0

SETTINGS = ClusterSettings(
    heartbeat_interval=3.0,
    suspect_after=10.0,
    dead_after=30.0,
    probe_interval=5.0,
    lease=10.0,
    upload_ttl=30.0,
    settle_after=10.0,
    quarantine=HOUR / 2,
)
"""Production's, but for what must end within the settling after a run, or would outlast it."""


def calm_plan_of(seed: int) -> Plan:
    """Plan a run of one to seven virtual hours with few faults."""
    dice = Dice(World(seed).random("calm plan"))
    settings = evolve(
        SETTINGS,
        meta_nodes=dice.weighted([(1, 2.0), (3, 6.0), (5, 1.0)]),
        chunk_servers=3 + dice.below(4),
        tick=dice.pick([0.05, 0.2, 0.5]),
        trailing_entries=dice.pick([100, 10_000]),
    )
    return Plan(
        settings,
        clients=1 + dice.below(4),
        seconds=HOUR * dice.pick([1, 2, 7]),
        mix=draw_mix(dice),
        pace=dice.pick([(10.0, 120.0), (60.0, 600.0)]),
        acts=draw_acts(dice),
        names=dice.pick([12, 60]),
        think=dice.pick([10.0, 30.0, 120.0]),
        any_member=dice.pick([0.0, 0.5]),
    )
