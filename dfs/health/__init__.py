"""The one answer to "are my files safe?".  The command, the console, /health, notices and metrics only render it.

All of it is pure.  dfs.client.admin.monitor asks the cluster for the facts.

::

    answer      Health and its parts
    facts       what the cluster said
    assessment  the one function from the facts to the Health
    layout      the disks, members and machines, and what people call them
    survival    which losses the bytes and the names survive
    sites       the same for the loss of a site
    capacity    how much more fits, whether uploads work, and when the disks will be full
    problems    what is wrong: one problem for one event
    advice      what to do: the one source of it
    commands    completes the `dfs serve` commands of advice for a machine
    backups     whether one bucket is backed up, and how one mirror is doing
    mirror_status   how far a mirror lags, as the status and the Python API give it
    outages     the problem of a `dfs serve` that serves nothing, for each cause
    verdict     the headline and its detail
    words       numbers and lists in sentences
"""

from dfs.health.answer import (
    Advice,
    Capacity,
    Health,
    Losses,
    Problem,
    SiteSurvival,
    Survival,
    Tone,
    Verdict,
)
from dfs.protocol.messages import ProblemKind

__all__ = [
    "Advice",
    "Capacity",
    "Health",
    "Losses",
    "Problem",
    "ProblemKind",
    "SiteSurvival",
    "Survival",
    "Tone",
    "Verdict",
]
