"""Run jobs in parallel, each in a fork of this process, and yield the outcomes of each as soon as it ends.

There are two executors, since a test on real processes mostly waits where all else computes.  In each executor jobs
begin in the order in which they are given.  When nothing is left to compute, the tests that wait take that executor's
places too.
"""

import os
import pickle
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import IO

from trials import Outcome, start

CORES = len(os.sched_getaffinity(0))
EXECUTORS = {"computing": CORES, "waiting": max(4, CORES)}
"""How many jobs of each executor run at once."""
COMPUTE_NICENESS = 6
"""The niceness of what computes: tests that measure time go first, and other work of the machine does not stop it."""


@dataclass(frozen=True)
class Job:
    """Some checks or tests that run in one process, and return their outcomes.

    :ivar again: runs it a second time, with logs of its own; None where load cannot change the outcome.
    :ivar is_long: it begins before the others of its executor, so that it does not end last.
    """

    group: str
    run: Callable[[], list[Outcome]]
    executor: str = "computing"
    again: Callable[[], list[Outcome]] | None = None
    is_long: bool = False


@dataclass(frozen=True)
class Done:
    """A finished job: its outcomes, its duration, and its CPU seconds including all that it started."""

    job: Job
    outcomes: list[Outcome]
    seconds: float
    cpu: float


def find(job: Job, found: IO[bytes]) -> None:
    """Run a job in its fork, and write its outcomes to the file that the fork shares with its parent."""
    os.nice(COMPUTE_NICENESS if job.executor == "computing" else 0)
    pickle.dump(job.run(), found)
    found.flush()


def run_jobs(jobs: Sequence[Job]) -> Iterator[Done]:
    """Run the jobs in parallel, and yield each as it ends."""
    ordered = sorted(jobs, key=lambda job: not job.is_long)
    waiting = {executor: [job for job in ordered if job.executor == executor] for executor in EXECUTORS}
    running: dict[int, tuple[Job, IO[bytes], float]] = {}
    free = dict(EXECUTORS)
    while running or any(waiting.values()):
        if not waiting["computing"]:
            free = {"computing": 0, "waiting": sum(free.values())}
        for executor, queue in waiting.items():
            while queue and free[executor]:
                job = queue.pop(0)
                found: IO[bytes] = tempfile.TemporaryFile()  # noqa: SIM115 - closed when it was read
                running[start(partial(find, job, found))] = (job, found, time.monotonic())
                free[executor] -= 1
        pid, status, used = os.wait4(-1, 0)
        job, found, began = running.pop(pid)
        free[job.executor] += 1
        found.seek(0)
        with found:
            outcomes = [Outcome(f"a job of {job.group}", "failed", 0.0, f"it died with status {status}; see above")]
            if status == 0:
                outcomes = pickle.load(found)  # noqa: S301 - what our own fork wrote
        cpu = used.ru_utime + used.ru_stime
        if len(outcomes) == 1:  # the test itself has not seen what its daemons used
            outcomes = [replace(outcomes[0], cpu=cpu)]
        yield Done(job, outcomes, time.monotonic() - began, cpu)
