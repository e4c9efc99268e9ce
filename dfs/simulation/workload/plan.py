"""The plan of a simulated run, and its result."""

import time
from collections.abc import Iterable, Mapping

from attrs import field, frozen

from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.faults import USUAL, Decision, Mix
from dfs.simulation.world.host import World

REQUESTS = "metadata requests in order"
"""What clients' operations came to at metadata: counted among them, and told apart."""

ACTS: dict[str, float] = {
    "upload": 5.0,
    "download": 4.0,
    "delete": 3.0,
    "list": 1.0,
    "stat": 1.0,
    "upload_many": 1.5,
    "read_many": 1.0,
    "rename": 1.0,
}
"""What clients do, with its usual weight."""


@frozen
class Plan:
    """The parameters of a simulated run: its cluster, its clients and its faults.

    :ivar seconds: of the phase with faults.
    :ivar pace: seconds between two faults, at least and at most.
    :ivar acts: what clients do, with its weight.
    :ivar shared: the share of operations on names that all clients use.
    :ivar names: names that a client has for itself, and names that all share.
    :ivar think: seconds between two operations of a client, at most.
    :ivar small: files of at most one byte only: there is more of metadata.
    :ivar any_member: the share of clients that read names from any metadata member, not from the leader alone.
    :ivar keep: numbers of the faults that are carried out (:mod:`dfs.simulation.faults.context`); None is all.
    :ivar changers: further clients, those of :mod:`dfs.simulation.workload.changes`.
    :ivar folder_changers: and those of :mod:`dfs.simulation.workload.folders`.
    :ivar past_changers: and those of :mod:`dfs.simulation.workload.history`.
    :ivar sets_default: those also change the history settings that all buckets inherit.
    :ivar codes: an operator changes the scheme of erasure coding (:mod:`dfs.simulation.workload.redundancy`).
    :ivar claims: what Health says is tried in copies of the cluster (:mod:`dfs.simulation.checks.claims`).
    :ivar large_chunks: streams take the chunk size that the leader advises, and files are read in little memory.
    :ivar latency: of every link, in seconds at least; up to as much again is drawn for each packet.
    """

    settings: ClusterSettings = field(factory=ClusterSettings)
    clients: int = 2
    seconds: float = 12.0
    mix: Mix = field(factory=lambda: USUAL)
    pace: tuple[float, float] = (0.1, 1.5)
    acts: dict[str, float] = field(factory=lambda: ACTS)
    shared: float = 0.3
    names: int = 4
    latency: float = 0.0003
    think: float = 0.6
    small: bool = False
    any_member: float = 0.3
    keep: frozenset[int] | None = None
    changers: int = 0
    folder_changers: int = 0
    codes: bool = False
    past_changers: int = 0
    sets_default: bool = False
    claims: bool = False
    large_chunks: bool = False


@frozen
class Result:
    """The result of a run.  ``trace`` is the digest of everything that happened, ``schedule`` lists the faults.

    :ivar decisions: how often the product gave each reason to erase or choose; empty where a run does not count them.
    :ivar thresholds: the small values that it drew (:mod:`dfs.simulation.thresholds`).
    :ivar is_ordinary: it is a run of `dfs serve` with only ordinary events.
    """

    seed: int
    trace: str
    virtual_seconds: float
    wall_seconds: float
    events: int
    faults: dict[str, int]
    operations: dict[str, int]
    violations: tuple[str, ...]
    schedule: tuple[Decision, ...] = ()
    decisions: dict[str, int] = field(factory=dict)
    thresholds: Mapping[str, float] = field(factory=dict)
    is_ordinary: bool = False


def result_of(
    world: World,
    began: float,
    faults: Mapping[str, int],
    operations: Mapping[str, int],
    violations: Iterable[str],
    schedule: Iterable[Decision] = (),
) -> Result:
    """The result of a run that has ended; ``began`` is what time.perf_counter() said at its start."""
    wall = time.perf_counter() - began
    clock = world.clock
    counts = dict(sorted(faults.items())), dict(sorted(operations.items()))
    return Result(world.seed, world.digest, clock.now, wall, clock.events, *counts, tuple(violations), tuple(schedule))
