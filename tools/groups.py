"""The groups of checks and tests: how the members of each are found, and how they become jobs.

Test modules are found by where they lie, so a new one needs no entry here.  `make test` runs :func:`quick`, and
`make test-rest` all that is left.
"""

import importlib.util
import os
import shutil
import sys
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path

import extras
import planted
from jobs import Job
from trials import BUILD, ROOT, Outcome, execute, execute_module, list_tests, run_tests, unwind_at_timeout

BIN = Path(sys.executable).parent
A_JOB = 12  # simulated or slow tests in one process
UNITS_TIMEOUT = 600.0  # seconds, one module
TIMEOUTS = {
    "lint": 300.0, "counts": 1500.0, "seeds": 600.0, "newest": 900.0, "simulated": 1500.0, "slow": 1500.0,
    "functional": 400.0, "browser": 900.0, "lab": 900.0, "mount": 1800.0,
}  # fmt: skip
"""Seconds for one job, by group.  They only end what hangs.  Beside the tests on real processes, a job that computes
may get a tenth of a core."""
TYPED = ("dfs", "twisted/plugins", "bench", "tools")
DOCUMENTS = "dfs.test.test_documents"
FOCUS = "history", "coding", "short-ways", "health", "serve", "mirror", "events", "locks", "mounts"
SEEDS = range(5, 40)
"""Of random clusters.  The unit tests have those below."""
FOCUSED_SEEDS = range(5)
"""Of the short runs that exercise one feature."""
FEWER_SEEDS = {"mounts": (2, 9)}
"""Of the focuses whose runs cost more.  Their packages' tests have further seeds."""

SLOWEST_TESTS = (
    "ChaosTests.test_run", "test_volumes", "test_old_kernel", "test_programs", "test_story", "test_three_pods",
    "test_spin_down", "test_frozen_disk", "_clients", "test_guide", "test_guides", "test_fsspec",
)  # fmt: skip
"""The ends of the names of the tests on real processes that take longest.  They begin first."""
STORIES = ("ReadmeTests.test_readme", "StoryTests.test_short_story")
"""The ends of the names of the tests on real processes that `make test` runs."""
SIMULATED = ("dfs.simulation.", "dfs.raft.test.simulator.", "dfs.test.crash.")
"""The packages of the group `simulated`.  It also has the tests with the mark of that name."""
WITH_NEWEST = (
    "dfs.gateway.test.test_headers", "dfs.client.sync", "dfs.test.functional.test_mirror",
    "dfs.test.functional.test_sync_s3",
)  # fmt: skip
"""The tests that depend on what boto3 does and on its model of S3.  They also run with the newest libraries."""


@dataclass(frozen=True)
class Group:
    """Checks or tests of one kind.

    :ivar members: their names.
    :ivar jobs: makes the jobs that run those of these names.
    """

    members: Callable[[], Iterable[str]]
    jobs: Callable[[Sequence[str]], list[Job]]


def command(
    name: str, timeout: float, argv: list[str], run: Callable[[list[str], Path, float], int | None]
) -> list[Outcome]:
    """Run a program, and return its result as the outcome of one check."""
    log = BUILD / "checks" / f"{name}.txt"
    began = time.monotonic()
    status = run(argv, log, timeout)
    detail = "" if status == 0 else log.read_text(encoding="utf-8", errors="replace")[-6000:]
    if status is None:
        detail += f"\nit gave no answer within {timeout:.0f} s"
    return [Outcome(name, "passed" if status == 0 else "failed", time.monotonic() - began, detail)]


def checks(group: str, table: dict[str, Callable[[], list[Outcome]]]) -> Group:
    """Make a group that has one job for each entry of the table."""
    return Group(table.keys, lambda names: [Job(group, table[name]) for name in names if name in table])


def commands(group: str, lines: dict[str, list[str]]) -> dict[str, Callable[[], list[Outcome]]]:
    """Turn named command lines into checks.  Those of the lint run as programs.  Those of other groups begin with one
    of our modules, and run in forks.
    """
    run = execute if group == "lint" else execute_module
    return {name: partial(command, name, TIMEOUTS[group], argv, run) for name, argv in lines.items()}


def planted_bugs_apply() -> list[Outcome]:
    """Check that the patch of each planted bug still applies.  The group `planted` proves that each makes its test
    fail.
    """
    check = ["git", "apply", "--check"]
    patches = {plant.name: str(plant.path) for plant in planted.read_plants()}
    together = command("planted bugs apply", TIMEOUTS["lint"], [*check, *patches.values()], execute)
    if together[0].outcome == "passed":
        return together

    # git names the file that does not fit, but not the patch.
    alone = commands("lint", {name: [*check, path] for name, path in patches.items()})
    return [line for applies in alone.values() for line in applies() if line.outcome == "failed"] or together


def lint() -> Group:
    tools = {
        "mypy": [str(BIN / "mypy"), *TYPED],
        "ruff": [str(BIN / "ruff"), "check", "."],
        "ruff format": [str(BIN / "ruff"), "format", "--check", "."],
        "import-linter": [str(BIN / "lint-imports"), "--no-cache"],
    }
    return checks("lint", commands("lint", tools) | {"planted bugs apply": planted_bugs_apply})


def seeds() -> Group:
    """Make the group of simulator runs.  Each is named by the command that repeats it."""
    runs = [f"sim --seed {seed}" for seed in SEEDS]
    runs += [f"sim --seed {seed} --focus {focus}" for focus in FOCUS for seed in FEWER_SEEDS.get(focus, FOCUSED_SEEDS)]
    lines = {f"dfs {run}": ["dfs.cli.main", *run.split()] for run in runs}
    return checks("seeds", commands("seeds", lines))


def newest() -> Group:
    """Make the group that runs tests again in the environment with the newest libraries."""

    def run(name: str) -> list[Outcome]:
        label = f"newest {name}"
        if not (extras.NEWEST / "setup.stamp").exists():
            return [Outcome(label, "skipped", 0.0, "the newest versions are not installed")]
        folder = BUILD / "trial" / f"newest-{name}"
        shutil.rmtree(folder, ignore_errors=True)
        trial = [str(extras.NEWEST / "bin" / "python"), "-m", "twisted.trial", "--temp-directory", str(folder), name]
        return command(label, TIMEOUTS["newest"], trial, execute)

    runs = {f"newest {name}": partial(run, name) for name in WITH_NEWEST}
    return Group(runs.keys, lambda names: [Job("newest", runs[name], "waiting") for name in names if name in runs])


def modules(pattern: str, without: str = "") -> list[str]:
    """Return the dotted names of the files that match the pattern, except those below a folder named ``without``."""
    paths = sorted({path.relative_to(ROOT) for path in ROOT.glob(pattern)})  # two ** can match a path twice
    return [".".join(path.with_suffix("").parts) for path in paths if without not in path.parts]


def unit_modules(simulated: bool) -> list[str]:
    names = modules("dfs/**/test/**/test_*.py", "functional")
    return [name for name in names if name != DOCUMENTS and name.startswith(SIMULATED) == simulated]


@cache
def unit_tests() -> dict[str, str]:
    """Return the tests of the unit modules, each with the group of its mark.  It imports them all, which takes seconds.

    A module that cannot be imported stands for its tests.  It goes to the group `slow`, whose run then fails.
    """
    names = unit_modules(False)
    found = list_tests(names)
    return found | dict.fromkeys(found.keys() & names, "slow")


def marked_tests(group: str) -> list[str]:
    """Return the unit tests that a mark moves to this group."""
    return [name for name, mark in unit_tests().items() if mark == group]


def module_jobs(group: str, names: Sequence[str]) -> list[Job]:
    """Make one job for each module of tests.  Of the unit tests, the marked ones are left to other groups."""
    run = partial(run_tests, timeout=UNITS_TIMEOUT, without_marked=group == "units")
    return [Job(group, partial(run, name, [name])) for name in names]


def split_jobs(group: str, names: Sequence[str]) -> list[Job]:
    """Split these tests, and those of these modules, into jobs of a few tests each, since some modules take minutes."""
    tests = list(list_tests(names))
    parts = [tests[start : start + A_JOB] for start in range(0, len(tests), A_JOB)]
    return [Job(group, partial(run_tests, f"{group}-{part[0]}", part, TIMEOUTS[group])) for part in parts]


def run_on_processes(name: str, timeout: float, suffix: str = "") -> list[Outcome]:
    """Run one test of real processes, with the programs that tools/extras.py installed on its PATH."""
    os.environ["PATH"] += os.pathsep + str(extras.MINIO / "bin")
    return run_tests(name + suffix, [name], timeout, prepare=unwind_at_timeout)


def process_jobs(group: str, names: Sequence[str]) -> list[Job]:
    """Make one job for each test of real processes, since each has a cluster of its own."""
    runs = [partial(run_on_processes, name, TIMEOUTS[group]) for name in names]
    return [Job(group, run, "waiting", partial(run, "-again"), run.args[0].endswith(SLOWEST_TESTS)) for run in runs]


def on_processes(group: str, pattern: str, without: str = "") -> Group:
    return Group(lambda: list_tests(modules(pattern, without)), partial(process_jobs, group))


def browser() -> Group:
    """Make the group of browser tests.  Without Playwright its modules cannot be imported, and are skipped."""
    pattern = "dfs/**/test/**/browser_*.py"
    if importlib.util.find_spec("playwright"):
        return on_processes("browser", pattern)
    skips = {name: [Outcome(name, "skipped", 0.0, "playwright is not installed")] for name in modules(pattern)}
    return checks("browser", {name: skip.copy for name, skip in skips.items()})


def chosen_plants(names: Iterable[str]) -> list[planted.Plant]:
    return [plant for plant in planted.read_plants() if plant.proof in names]


def all_groups(scratch: Path, chosen: Mapping[str, Sequence[str]]) -> dict[str, Group]:
    """Return all groups by name, in the order in which their jobs begin.

    :param scratch: an empty folder that stays until the jobs have run.
    :param chosen: will have the members that run, by group, when the jobs are made.
    """

    def planted_jobs(names: Sequence[str]) -> list[Job]:
        plants = chosen_plants(names)
        healthy = planted.healthy_tree(scratch)
        anyway = [name for group in chosen.keys() - {"units"} for name in chosen[group]]  # units run in part
        unproven = [plant for plant in plants if not any(planted.covers(name, plant.red) for name in anyway)]
        return [*planted.without_bugs(unproven, healthy), *planted.proofs(plants, healthy)]

    return {
        "lint": lint(),
        "documents": Group(lambda: [DOCUMENTS], partial(module_jobs, "documents")),
        "units": Group(partial(unit_modules, False), partial(module_jobs, "units")),
        "lab": on_processes("lab", "bench/**/test_*.py", "mount"),
        "mount": on_processes("mount", "bench/mount/**/test_*.py"),
        "browser": browser(),
        "functional": on_processes("functional", "dfs/**/test/**/functional/**/test_*.py"),
        "newest": newest(),
        "counts": checks("counts", commands("counts", {"bench.counts": ["bench.counts", "--check"]})),
        "simulated": Group(lambda: [*unit_modules(True), *marked_tests("simulated")], partial(split_jobs, "simulated")),
        "slow": Group(partial(marked_tests, "slow"), partial(split_jobs, "slow")),
        "planted": Group(lambda: [plant.proof for plant in planted.read_plants()], planted_jobs),
        "seeds": seeds(),
    }


QUICK_GROUPS = ("lint", "documents", "units", "functional")
"""The groups of which `make test` runs something."""


def quick(group: str, member: str) -> bool:
    """Whether this check or test is part of `make test`."""
    return group in QUICK_GROUPS and (group != "functional" or member.endswith(STORIES))
