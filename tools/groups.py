"""The groups of checks and tests: how the members of each are found, and how they become jobs.

Test modules are found by where they lie, so a new one needs no entry here.  `make test` runs :func:`quick`, and
`make test-rest` all that is left.
"""

from __future__ import annotations

import importlib.util
import os
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import extras
import planted
from jobs import Job
from trials import BUILD, ROOT, Outcome, execute, list_tests, run_tests, unwind_at_timeout

BIN = Path(sys.executable).parent
BATCH = 4  # test modules a process: few enough to share between two cores, enough to spare imports
HEAVY = ("test", "simulation", "raft")
"""The packages whose tests take longest."""
UNITS_TIMEOUT = 400.0  # seconds, one module of a batch
TIMEOUTS = {
    "lint": 300.0, "counts": 600.0, "seeds": 600.0,
    "functional": 400.0, "browser": 900.0, "lab": 900.0, "mount": 900.0,
}  # fmt: skip
"""Seconds for one command, or one test on real processes, by group."""
TYPED = ("dfs", "twisted/plugins", "bench", "tools")
DOCUMENTS = "dfs.test.test_documents"
FOCUS = "history", "coding", "short-ways", "health", "serve", "mirror"
SEEDS = range(5, 40)
"""Of random clusters.  The unit tests have those below."""
FOCUSED_SEEDS = range(5)
"""Of the short runs that exercise one feature."""

LONGEST = (
    "test_old_kernel", "test_story", "test_drain_kill_trim", "test_grow_shrink_replace", "test_leaders", "test_packed",
    "_clients",
)  # fmt: skip
"""The ends of the names of the tests on real processes that take longest.  They begin first."""
LEFT_TO_THE_REST = (
    "test_s3_clients", "test_scripts", "test_drain_kill_trim", "test_grow_shrink_replace",
    "test_minio", "test_web_applications", "test_six_disks", "functional.test_encryption",
    "test_serve.MoreTests", "functional.test_history", "test_coding_at_length",
    "functional.test_mirror", "test_notices", "test_minorities", "functional.test_fsspec",
    "RestoreTests.test_two_machines", "test_ransomware",
)  # fmt: skip
"""Parts of the names of the functional tests that `make test-rest` runs in the place of `make test`."""


@dataclass(frozen=True)
class Group:
    """Checks or tests of one kind.

    :ivar members: their names.
    :ivar jobs: makes the jobs that run those of these names.
    """

    members: Callable[[], Iterable[str]]
    jobs: Callable[[Sequence[str]], list[Job]]


def command(name: str, timeout: float, *arguments: str) -> list[Outcome]:
    """One program as one counted check."""
    log = BUILD / "checks" / f"{name}.txt"
    began = time.monotonic()
    status = execute(list(arguments), log, timeout)
    detail = "" if status == 0 else log.read_text(encoding="utf-8", errors="replace")[-6000:]
    if status is None:
        detail += f"\nit gave no answer within {timeout:.0f} s"
    return [Outcome(name, "passed" if status == 0 else "failed", time.monotonic() - began, detail)]


def checks(group: str, table: dict[str, Callable[[], list[Outcome]]]) -> Group:
    """A group with a job for each row of the table."""
    return Group(table.keys, lambda names: [Job(group, table[name]) for name in names if name in table])


def commands(group: str, lines: dict[str, list[str]]) -> dict[str, Callable[[], list[Outcome]]]:
    return {name: partial(command, name, TIMEOUTS[group], *words) for name, words in lines.items()}


def planted_bugs_apply() -> list[Outcome]:
    """That no patch has gone stale.  The group `planted` proves that each turns its test red."""
    lines = {each.name: ["git", "apply", "--check", str(each.path)] for each in planted.read_plants()}
    found = [line for applies in commands("lint", lines).values() for line in applies()]
    return [line for line in found if line.outcome == "failed"] or [Outcome("planted bugs apply", "passed", 0.0, "")]


def lint() -> Group:
    tools = {
        "mypy": [str(BIN / "mypy"), *TYPED],
        "ruff": [str(BIN / "ruff"), "check", "."],
        "import-linter": [str(BIN / "lint-imports"), "--no-cache"],
    }
    return checks("lint", commands("lint", tools) | {"planted bugs apply": planted_bugs_apply})


def seeds() -> Group:
    """Each is named as the command that repeats it."""
    runs = [f"sim --seed {seed}" for seed in SEEDS]
    runs += [f"sim --seed {seed} --focus {focus}" for focus in FOCUS for seed in FOCUSED_SEEDS]
    lines = {f"dfs {run}": [sys.executable, "-m", "dfs.cli.main", *run.split()] for run in runs}
    return checks("seeds", commands("seeds", lines))


def modules(pattern: str, without: str = "") -> list[str]:
    """The dotted names of the files that match, but for those below a folder named ``without``."""
    paths = sorted(path.relative_to(ROOT) for path in ROOT.glob(pattern))
    return [".".join(path.with_suffix("").parts) for path in paths if without not in path.parts]


def unit_modules() -> list[str]:
    return [name for name in modules("dfs/**/test/**/test_*.py", "functional") if name != DOCUMENTS]


def unit_jobs(names: Sequence[str], group: str = "units") -> list[Job]:
    """By package, in batches, the heaviest first so that both cores end together."""
    rooms: dict[str, list[str]] = {}
    for name in names:
        rooms.setdefault(name.split(".")[1], []).append(name)
    batches = []
    for room, members in rooms.items():
        for start in range(0, len(members), BATCH):
            part = members[start : start + BATCH]
            paths = [ROOT / f"{name.replace('.', '/')}.py" for name in part]
            weight = (room in HEAVY, sum(path.stat().st_size for path in paths if path.exists()))
            batches.append((weight, f"{group}-{room}-{start // BATCH}", part))
    return [
        Job(group, partial(run_tests, label, part, len(part) * UNITS_TIMEOUT))
        for _, label, part in sorted(batches, reverse=True)
    ]


def run_on_processes(name: str, timeout: float, suffix: str = "") -> list[Outcome]:
    """One test, which finds the programs that tools/extras.py installed."""
    os.environ["PATH"] += os.pathsep + str(extras.MINIO / "bin")
    return run_tests(name + suffix, [name], timeout, prepare=unwind_at_timeout)


def second_run(group: str, name: str) -> Callable[[], list[Outcome]]:
    return partial(run_on_processes, name, TIMEOUTS.get(group, UNITS_TIMEOUT), "-again")


def process_jobs(group: str, lane: str, names: Sequence[str]) -> list[Job]:
    """A job for each test, since each has a cluster of its own."""
    return [
        Job(group, partial(run_on_processes, name, TIMEOUTS[group]), lane, again=second_run(group, name))
        for name in sorted(names, key=lambda name: not name.endswith(LONGEST))
    ]


def on_processes(group: str, lane: str, pattern: str, without: str = "") -> Group:
    return Group(lambda: list_tests(modules(pattern, without)), partial(process_jobs, group, lane))


def browser() -> Group:
    """Its modules cannot be imported without Playwright."""
    pattern = "dfs/**/test/**/browser_*.py"
    if importlib.util.find_spec("playwright"):
        return on_processes("browser", "waiting", pattern)
    skips = {name: [Outcome(name, "skipped", 0.0, "playwright is not installed")] for name in modules(pattern)}
    return checks("browser", {name: skip.copy for name, skip in skips.items()})


def chosen_plants(names: Iterable[str]) -> list[planted.Plant]:
    return [plant for plant in planted.read_plants() if plant.proof in names]


def all_groups(scratch: Path) -> dict[str, Group]:
    """By name, in the order in which their jobs begin.

    :param scratch: an empty folder that stays until the jobs have run.
    """

    def planted_jobs(names: Sequence[str]) -> list[Job]:
        plants, healthy = chosen_plants(names), planted.healthy_tree(scratch)
        return [*planted.without_bugs(plants, healthy), *planted.proofs(plants, healthy)]

    counts = {"bench.counts": [sys.executable, "-m", "bench.counts", "--check"]}
    return {
        "lint": lint(),
        "documents": Group(lambda: [DOCUMENTS], partial(unit_jobs, group="documents")),
        "units": Group(unit_modules, unit_jobs),
        "mount": on_processes("mount", "waiting", "bench/mount/**/test_*.py"),
        "functional": on_processes("functional", "waiting", "dfs/**/test/**/functional/**/test_*.py"),
        "browser": browser(),
        "lab": on_processes("lab", "lab", "bench/**/test_*.py", "mount"),
        "counts": checks("counts", commands("counts", counts)),
        "planted": Group(lambda: [plant.proof for plant in planted.read_plants()], planted_jobs),
        "seeds": seeds(),
    }


def quick(group: str, member: str) -> bool:
    """Whether `make test` runs it."""
    if group == "functional":
        return not any(part in member for part in LEFT_TO_THE_REST)
    return group in ("lint", "documents", "units")
