"""Everything that must hold, counted: `make test`.

    python tools/check.py [lint] [documents] [units] [planted] [functional] [--times N]

Everything that computes is one queue for two processors, the longest jobs foremost; the functional tests, which mostly
wait, run beside it, two at a time, and take of the processors what they need.  Each check and each test counts
as one; the last line says `N passed, N failed, N skipped`.
A skip that tools/allowed_skips.txt does not list is a failure.  Logs are in .build/.
"""

from __future__ import annotations

import argparse
import fnmatch
import os
import re
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from pathlib import Path

from jobs import Job, run_jobs
from planted import healthy_tree, judge, proofs, read_plants, without_bugs
from trials import BUILD, ROOT, Outcome, execute, run_tests

BIN = ROOT / ".venv" / "bin"
BATCH = 4  # test modules a process: few enough to share between two cores, enough to spare imports
HEAVY = ("test", "simulation", "raft")
"""The packages whose tests take longest."""
UNITS_TIMEOUT = 400.0  # seconds, one module of a batch
FUNCTIONAL_TIMEOUT = 400.0  # one test
LINT_TIMEOUT = 300.0
LONGEST = ("test_drain_kill_trim", "test_grow_shrink_replace", "test_leaders", "test_packed", "_clients")
"""The tests on real processes that take longest."""
BESIDES = (
    "test_other_clients", "ChaosTests.test_run", "test_scripts", "test_drain_kill_trim", "test_grow_shrink_replace",
    "test_minio", "test_web_applications", "test_six_disks", "functional.test_encryption",
    "test_serve.MoreTests", "test_readme", "functional.test_history", "test_coding_at_length",
    "functional.test_mirror", "test_notices", "test_minorities", "test_python_clients", "functional.test_fsspec",
)  # fmt: skip
"""Long tests that `make test` leaves to `make functional`, to stay under ten minutes on a slow machine."""
TYPED = ("dfs", "twisted/plugins", "bench", "tools")
STAGES = ("lint", "documents", "units", "planted", "functional")


def command(name: str, *arguments: str) -> list[Outcome]:
    """One tool as one counted check."""
    log = BUILD / "lint" / f"{name}.txt"
    began = time.monotonic()
    status = execute(list(arguments), log, LINT_TIMEOUT)
    detail = "" if status == 0 else log.read_text(encoding="utf-8", errors="replace")[-6000:]
    return [Outcome(name, "passed" if status == 0 else "failed", time.monotonic() - began, detail)]


def planted_bugs_apply() -> list[Outcome]:
    """`make planted` proves that each turns its test red.  Here it is only checked that none has gone stale."""
    found = [line for each in read_plants() for line in command(each.name, "git", "apply", "--check", str(each.path))]
    return [line for line in found if line.outcome == "failed"] or [Outcome("planted bugs apply", "passed", 0.0, "")]


def lint_jobs() -> list[Job]:
    typed = [folder for folder in TYPED if any((ROOT / folder).rglob("*.py"))]
    checks: list[Callable[[], list[Outcome]]] = [
        partial(command, "mypy", str(BIN / "mypy"), *typed),
        partial(command, "ruff", str(BIN / "ruff"), "check", "."),
        partial(command, "import-linter", str(BIN / "lint-imports"), "--no-cache"),
        planted_bugs_apply,
    ]
    return [Job("lint", check) for check in checks]


def document_jobs() -> list[Job]:
    return [Job("documents", partial(run_tests, "documents", ["dfs.test.test_documents"], UNITS_TIMEOUT))]


def test_modules() -> list[Path]:
    return sorted(path.relative_to(ROOT) for path in ROOT.glob("dfs/**/test/**/test_*.py"))


def dotted(path: Path) -> str:
    return ".".join(path.with_suffix("").parts)


def functional_tests() -> Iterator[str]:
    """The dotted names of the tests on real processes."""
    for path in test_modules():
        if "functional" in path.parts:
            text, case = (ROOT / path).read_text(encoding="utf-8"), ""
            for kind, name in re.findall(r"^(class|    def) (\w+)", text, re.MULTILINE):
                if kind == "class":
                    case = name
                elif name.startswith("test_"):
                    yield f"{dotted(path)}.{case}.{name}"


def functional_jobs(without: tuple[str, ...] = ()) -> list[Job]:
    """A job for each test, since each has a cluster of its own; the longest begin."""
    names = sorted(functional_tests(), key=lambda name: not name.endswith(LONGEST))
    names = [name for name in names if not any(part in name for part in without)]
    return [Job("functional", partial(run_tests, name, [name], FUNCTIONAL_TIMEOUT), "waiting") for name in names]


def unit_jobs() -> list[Job]:
    """The unit tests by package, in batches, the heaviest first so that both cores end together."""
    rooms: dict[str, list[Path]] = {}
    for path in test_modules():
        if "functional" not in path.parts:
            rooms.setdefault(path.parts[1], []).append(path)
    batches = []
    for room, paths in rooms.items():
        for start in range(0, len(paths), BATCH):
            part = paths[start : start + BATCH]
            weight = (room in HEAVY, sum((ROOT / path).stat().st_size for path in part))
            batches.append((weight, f"{room}-{start // BATCH}", [dotted(path) for path in part]))
    return [
        Job("units", partial(run_tests, label, names, len(names) * UNITS_TIMEOUT))
        for _, label, names in sorted(batches, reverse=True)
    ]


QUEUES: dict[str, Callable[[], list[Job]]] = {
    "lint": lint_jobs,
    "documents": document_jobs,
    "units": unit_jobs,
    "functional": functional_jobs,
}


def run(jobs: Sequence[Job]) -> list[Outcome]:
    """Run jobs, tell what failed as soon as it is known, and at the end what each stage took."""
    began = time.monotonic()
    outcomes: dict[str, list[Outcome]] = {}
    cpu: dict[str, float] = {}
    for done in run_jobs(jobs):
        stage = done.job.stage
        outcomes.setdefault(stage, []).extend(done.outcomes)
        cpu[stage] = cpu.get(stage, 0.0) + done.cpu
        for line in done.outcomes:
            if line.outcome == "failed":
                print(f"FAILED {line.test}\n{line.detail.rstrip()}\n", flush=True)
    for stage, found in outcomes.items():
        print(f"{stage}: {tally(found)}, {cpu[stage]:.0f} s of CPU time")
    print(f"{time.monotonic() - began:.0f} s", flush=True)
    return [line for found in outcomes.values() for line in found]


def judge_skips(outcomes: Iterable[Outcome]) -> list[Outcome]:
    """Print each skip with its reason; one outside the allow-list (``test | reason`` patterns) becomes a failure."""
    text = (ROOT / "tools" / "allowed_skips.txt").read_text(encoding="utf-8")
    rows = [line.split("|", 1) for line in text.splitlines() if line.strip() and not line.startswith("#")]
    judged = []
    for line in outcomes:
        if line.outcome == "skipped":
            allowed = any(
                fnmatch.fnmatchcase(line.test, test.strip()) and fnmatch.fnmatchcase(line.detail, reason.strip())
                for test, reason in rows
            )
            print(f"{'skipped' if allowed else 'FAILED skip not allowed:'} {line.test}: {line.detail}")
            if not allowed:
                line = Outcome(line.test, "failed", line.seconds, line.detail)
        judged.append(line)
    return judged


def tally(outcomes: list[Outcome]) -> str:
    passed, failed, skipped = (
        sum(line.outcome == outcome for line in outcomes) for outcome in ("passed", "failed", "skipped")
    )
    return f"{passed} passed, {failed} failed" + (f", {skipped} skipped" if skipped else "")


def write_durations(outcomes: list[Outcome]) -> None:
    slowest = sorted(outcomes, key=lambda line: line.seconds, reverse=True)[:100]
    text = "".join(f"{line.seconds:8.2f} s  {line.test}\n" for line in slowest)
    (BUILD / "durations.txt").write_text(text, encoding="utf-8")


def main() -> int:
    parser = argparse.ArgumentParser(description="Run the checks and tests of the project.")
    parser.add_argument("stages", nargs="*", help=f"{', '.join(STAGES)}; all by default")
    parser.add_argument("--times", type=int, default=1, help="how often, up to the first failure")
    options = parser.parse_args()
    os.chdir(ROOT)
    BUILD.mkdir(exist_ok=True)
    unknown = set(options.stages) - set(STAGES)
    if unknown:
        parser.error(f"unknown stage {', '.join(sorted(unknown))}")
    chosen = options.stages or ["lint", "units", "functional"]  # units hold the documents' tests
    queues = dict(QUEUES)
    if not options.stages:
        queues["functional"] = partial(functional_jobs, BESIDES)
    jobs = [job for stage in STAGES if stage in chosen and stage in queues for job in queues[stage]()]
    outcomes: list[Outcome] = []
    with tempfile.TemporaryDirectory(prefix="planted-") as folder:
        plants = [plant for plant in read_plants() if not plant.slow] if "planted" in chosen else []
        if plants:
            healthy = healthy_tree(Path(folder))
            jobs += proofs(plants, healthy) + ([] if "units" in chosen else without_bugs(plants, healthy))
        for _ in range(options.times):
            outcomes += judge(plants, run(jobs))
            if any(line.outcome == "failed" for line in outcomes):
                break
    outcomes = judge_skips(outcomes)
    write_durations(outcomes)
    print(tally(outcomes), flush=True)
    return 1 if any(line.outcome == "failed" for line in outcomes) or not outcomes else 0


if __name__ == "__main__":
    sys.exit(main())
