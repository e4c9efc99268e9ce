"""Deterministic simulation testing: whole clusters in one process, on virtual time.  One seed decides everything, so
every run can be repeated.

The production code runs unmodified; only what it is given (clock, network, disk, threads) is simulated.

::

    world/       the simulated clock, network, disks, threads and hosts; the trace
    thresholds/  small values for the servers' thresholds, so that short runs cross them
    cluster/     metadata servers, chunk servers and clients on these hosts; access to their memory and disks
    history/     what clients asked and were answered, and whether that is linearizable
    faults/      the faults that are drawn from a seed
    checks/      what must hold: Raft's properties, durability, replicas, no logged error
    workload/    what clients do, and what a seed draws
    scenarios/   scripted scenarios, by the line of doc/internals/failures.md that they show
    serve/       machines that run `dfs serve`, with drives that fail, return and are replaced
    mirror/      two clusters and a mirror between them, with wrong clocks
    events       bucket notifications, with gateways that are killed and a receiver that fails
    locks        two mounts that count under a lock
    mounts/      two mounts that keep folders in memory, while names and rights change
    runs/        run many seeds, report them, find the first failure, shrink a failing run

Each package may import those above it in this list.  `dfs sim` is the command.
The Raft core has a much faster simulation of its own, in dfs.raft.test.simulator.
"""

from dfs.simulation.world.clock import SimulatedClock
from dfs.simulation.world.disk import SimulatedCrash, SimulatedDisk
from dfs.simulation.world.host import SimulatedHost, TimedOut, World
from dfs.simulation.world.network import SimulatedNetwork
from dfs.simulation.world.reactor import SimulatedReactor
from dfs.simulation.world.threads import SimulatedThreads

__all__ = [
    "SimulatedClock",
    "TimedOut",
    "SimulatedCrash",
    "SimulatedDisk",
    "SimulatedHost",
    "SimulatedNetwork",
    "SimulatedReactor",
    "SimulatedThreads",
    "World",
]
