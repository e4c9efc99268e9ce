"""``dfs sim``: whole clusters on virtual time, by seed or by scenario.

It needs no cluster, no network and no disk; a violation prints the command that repeats it, exit code 1.
"""

import argparse
import json
import os
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from itertools import count
from typing import Any

from attrs import evolve, frozen

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.errors import UsageError
from dfs.simulation.runs import fresh
from dfs.simulation.runs.report import Totals, lines
from dfs.simulation.runs.run import FOCUSES, HUNTS, Run, Say, check_scenario, parse_keep, parse_seeds, prepare, writer
from dfs.simulation.runs.shrink import Shrinker, summary_lines
from dfs.simulation.runs.workers import end_all, run_in_order
from dfs.simulation.workload.plan import Result

INTERRUPTED = 130


@frozen
class Asked:
    """The simulations that the command line asks for.  ``runs`` has no end where ``hours`` is given.  ``batch`` names
    fresh seeds.
    """

    runs: Iterator[Run]
    hours: float
    jobs: int
    trace: str
    shrink: bool
    batch: fresh.Batch | None = None

    @property
    def enough(self) -> float:
        """The total of virtual seconds after which the command stops; infinite without --hours."""
        return self.hours * 3600.0 or float("inf")


def _check_kind_of_run(options: argparse.Namespace, scenario: str) -> None:
    """Raise UsageError for a flag that the chosen kind of run cannot obey."""
    if options.calm and scenario:
        raise UsageError("--calm does not work with --scenario")
    if options.focus and (options.calm or scenario):
        raise UsageError("--focus does not work with --calm or --scenario")

    changes_size = options.shrink or options.clients is not None or options.phase is not None
    if options.focus in HUNTS and changes_size:
        message = f"--focus {options.focus} does not work with --shrink, --clients or --phase"
        raise UsageError(message, "--keep chooses its events")
    if options.shrink and scenario:
        raise UsageError("--shrink does not work with --scenario")
    if options.trace and options.jobs > 1:
        raise UsageError("--trace needs a single process: leave out --jobs")


def asked_for(options: argparse.Namespace) -> Asked:
    """Check the flags of `dfs sim`, and return the runs that they ask for.  Raises UsageError."""
    try:
        scenario = check_scenario(options.scenario or "")
        batch = fresh.next_batch(options.focus or "", options.fresh) if options.fresh else None
        seeds = batch.seeds if batch else parse_seeds(options.seeds)
        keep = None if options.keep is None else parse_keep(options.keep)
    except ValueError as error:
        raise UsageError(str(error)) from error

    is_cut = keep is not None or options.clients is not None or options.phase is not None
    has_several_runs = len(seeds) > 1 or scenario or options.hours
    if is_cut and has_several_runs:
        raise UsageError("--keep, --clients and --phase need a single --seed")
    if batch and (is_cut or scenario or options.hours or options.calm):
        raise UsageError("--fresh does not work with --scenario, --hours, --calm, --keep, --clients or --phase")
    _check_kind_of_run(options, scenario)

    focus = options.focus or ""
    runs = (
        Run(seed, scenario, keep, options.clients, options.phase, options.calm, focus, options.real_thresholds)
        for seed in (count(seeds[0]) if options.hours else seeds)
    )
    return Asked(runs, options.hours or 0.0, options.jobs, options.trace or "", options.shrink, batch)


def sim(options: argparse.Namespace) -> int:
    """`dfs sim`: run the simulations and print their results.  Returns 1 if any has found a violation.  Raises
    UsageError.
    """
    asked = asked_for(options)
    out = writer(sys.stdout)
    say = writer(sys.stderr if options.json else sys.stdout)
    prepare()
    totals = Totals()
    began = time.perf_counter()
    with ExitStack() as stack:
        stack.callback(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, _interrupted))
        write_trace = None
        if asked.trace:
            write_trace = stack.enter_context(_open_trace(asked.trace)).write
        failed = _live(asked, totals, say, write_trace)
        wall = time.perf_counter() - began
        document = totals.document(wall)
        if asked.batch is not None:
            cpu_seconds = round(sum(os.times()[:4]), 1)  # with the workers, which have ended
            fresh.append(evolve(asked.batch, cpu_seconds=cpu_seconds, failed=tuple(totals.failed_seeds)))
        if options.shrink and failed is not None:
            document["smaller"] = _shrink(*failed, say)
    for line in [json.dumps(document)] if options.json else totals.closing(wall):
        out(line)
    return 1 if totals.violated else 0


def _live(asked: Asked, totals: Totals, say: Say, write_trace: Say | None) -> tuple[Run, Result] | None:
    """Run all simulations and print the result of each.  Returns the first run that failed with its result, or None."""
    failed = None
    with closing(run_in_order(asked.runs, asked.jobs, write_trace)) as results:
        for run, found in results:
            for result in found:
                totals.add(result, run.command)
                for line in lines(run, result):
                    say(line)
                if result.violations and failed is None:
                    failed = run, result
            if totals.virtual_seconds >= asked.enough:
                break
    return failed


def _shrink(run: Run, result: Result, say: Say) -> str:
    """Reduce a failing run to the smallest that still fails, print that, and return the command that repeats it."""
    say(f"looking for a smaller run that fails like seed {run.seed}")
    shrinker = Shrinker(run, result, say)
    smallest = shrinker.shrink()
    for line in summary_lines(shrinker):
        say(line)
    return smallest.command


def _open_trace(path: str) -> Any:
    try:
        return open(path, "w", encoding="utf-8")
    except OSError as error:
        raise UsageError(f"cannot write {path}: {error.strerror}") from error


def _interrupted(number: int, frame: Any) -> None:
    """Handle Ctrl-C by ending the workers and exiting at once.  An exception would end in the errors of a simulated
    program, or wherever the interpreter cannot let one out, and a run has nothing else to clean up.

    Nothing is written through the streams, for the signal may have come in the middle of such a write, and Python
    refuses a second one within it; each line that was told is flushed already.
    """
    end_all()
    os.write(2, b"dfs: interrupted\n")
    os._exit(INTERRUPTED)


def _sim_flags(parser: Parser) -> None:
    which = parser.add_mutually_exclusive_group()
    which.add_argument(
        "--seed",
        dest="seeds",
        metavar="N",
        default="0",
        help="run this seed; a seed always gives the same run (default 0)",
    )
    which.add_argument("--seeds", dest="seeds", metavar="A..B", help="run a range of seeds")
    which.add_argument(
        "--fresh",
        type=flags.at_least_one,
        metavar="N",
        help="run N new seeds that follow from the checkout's commit, and record them in .build/fresh-seeds.jsonl",
    )
    parser.add_argument("--scenario", metavar="S24", help="run a scripted scenario instead of random faults")
    parser.add_argument(
        "--jobs", type=flags.at_least_one, default=1, metavar="N", help="run seeds in N processes (default 1)"
    )
    parser.add_argument(
        "--hours", type=flags.positive, metavar="H", help="run further seeds until H hours of virtual time have passed"
    )
    parser.add_argument("--calm", action="store_true", help="simulate hours with few faults instead of 30 s with many")
    parser.add_argument(
        "--focus",
        choices=FOCUSES,
        help="make short runs that exercise only this feature; `ordinary` is `serve` without rollbacks, clones "
        "and recoveries",
    )
    parser.add_argument(
        "--real-thresholds", action="store_true", help="draw no small values for the servers' thresholds"
    )
    parser.add_argument(
        "--trace", metavar="FILE", type=flags.local_path, help="write every event to FILE, to compare runs"
    )
    parser.add_argument("--shrink", action="store_true", help="reduce the first failing run to the smallest that fails")
    cut = parser.add_argument_group("a smaller run, as --shrink prints it")
    cut.add_argument("--keep", metavar="N,N,...", help="keep only the faults with these numbers, or none")
    cut.add_argument("--clients", type=flags.not_negative, metavar="N", help="run N clients")
    cut.add_argument("--phase", type=flags.positive, metavar="SECONDS", help="inject faults for this long")


SIM = Command(sim, _sim_flags)
