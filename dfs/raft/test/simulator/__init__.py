"""The Raft core alone, in a simulation of its own: a thousand times as many elections in the same time.

Only :mod:`dfs.raft.core` is real.  ``python -m dfs.raft.test.simulator --seeds 0..100`` runs groups with random
faults.

::

    plan.py      what a seed draws
    group.py     one run of a group: faults, their end, the checks
    member.py    a member: the core, its writes, its snapshots
    clock.py     time; network.py, disk.py, machine.py: simple versions of what a member needs
    clients.py   clients; faults.py: faults
    checks.py    the properties that must hold after every step
    graphs.py    a leader must be found over every graph of working links (a program)
    explore.py   every order of events in small groups (a program); member_states.py: its states
"""

from dfs.raft.test.simulator.group import run_plan, run_seed
from dfs.raft.test.simulator.plan import Plan, plan_of

__all__ = ["Plan", "plan_of", "run_plan", "run_seed"]
