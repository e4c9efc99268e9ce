"""Run the searches that take too long for `make test`, and count their results: `make test-long`.

    python tools/long.py [graphs] [exhaustive] [states] [faults] [traces] [features] [serve] [disks] [hunt]
                         [--states N] [--seeds N]

Stages run one after the other, each a command of its own that can be repeated by hand; what it printed is in
.build/long/.  A line a stage tells what was tried and how long it took; the last line says `N passed, N failed`.
"""

import argparse
import json
import os
import re
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from dfs.erasing.rule import Verdict
from groups import FOCUS, run_on_processes
from trials import BUILD, ROOT, execute, list_tests

TIMEOUT = 6 * 3600.0  # seconds, one command
FULL_DISKS = "bench.lab.full_disks.AllCombinations"
FULL_DISKS_TIMEOUT = 1800.0  # one of its tests
LAST_LINE = re.compile(r"(\d+) passed, (\d+) failed")
type Count = tuple[int, int, str]
"""Passed, failed, and a word on what was tried."""


def run(name: str, *arguments: str, hash_seed: str = "0") -> tuple[int | None, str]:
    """Run Python with these arguments.  Returns its exit status and what it printed."""
    log = BUILD / "long" / f"{name}.txt"
    status = execute(["env", f"PYTHONHASHSEED={hash_seed}", sys.executable, *arguments], log, TIMEOUT)
    return status, log.read_text(encoding="utf-8", errors="replace")


def document(text: str) -> dict[str, Any]:
    """Parse the last line of JSON that a command printed.  Returns {} if it printed none."""
    lines = [line for line in text.splitlines() if line.startswith("{")]
    found: dict[str, Any] = json.loads(lines[-1]) if lines else {}
    return found


def graphs(options: argparse.Namespace) -> Count:
    """Simulate Raft on every directed connectivity graph of three nodes, and on every class of those of five (R09)."""
    status, text = run("graphs", "-m", "dfs.raft.test.simulator.graphs", "--all", "--json")
    found = document(text)
    failed = len(found.get("violations", [])) or int(status != 0)
    return found.get("runs", 0) - failed, failed, f"{found.get('graphs', 0)} connectivity graphs"


def exhaustive(options: argparse.Namespace) -> Count:
    """Model-check small scopes of the Raft core, each to its end or for a million states."""
    status, text = run("explore", "-m", "dfs.raft.test.simulator.explore", "--states", "1000000", "--json")
    scopes = [json.loads(line) for line in text.splitlines() if line.startswith("{")]
    failed = sum(bool(scope["violation"]) for scope in scopes)
    what = f"{len(scopes)} scopes of the core, {sum(scope['states'] for scope in scopes):,} states"
    return len(scopes) - failed, failed or int(status != 0), what


def counted(name: str, what: str, *arguments: str) -> Count:
    """Run a command, and read from its last line how many cases passed and failed."""
    status, text = run(name, *arguments)
    lines = LAST_LINE.findall(text)
    passed, failed = (int(word) for word in lines[-1]) if lines else (0, 1)
    return passed, failed or int(status != 0), f"{passed + failed} {what}"


def states(options: argparse.Namespace) -> Count:
    """Check the states that a crash can leave in the real stores."""
    return counted("states", "crash states", "-m", "dfs.test.crash", "--count", str(options.states))


def faults(options: argparse.Namespace) -> Count:
    """Inject EIO, ENOSPC and SIGKILL in the place of each call of each store."""
    return counted("faults", "faults in the place of a call", "-m", "dfs.test.crash", "--inject")


def traces(options: argparse.Namespace) -> Count:
    """Simulate the same seeds twice, in processes with different hash seeds.  There must be no violation, and the
    traces must be equal.
    """
    seeds = f"0..{options.seeds - 1}"
    command = ["-m", "dfs.cli.main", "sim", "--seeds", seeds, "--jobs", "2", "--json"]
    runs = [run(f"traces-{hash_seed}", *command, hash_seed=hash_seed) for hash_seed in ("1", "2")]
    first, second = (document(text) for _, text in runs)
    wrong = sum(
        len(found.get("violations", [])) or int(status != 0)
        for found, (status, _) in zip((first, second), runs, strict=True)
    )
    equal = first.get("trace", "first") == second.get("trace", "second")
    failed = wrong + (not equal)
    said = "equal traces" if equal else "DIFFERENT traces"
    return max(2 * options.seeds - failed, 0), failed, f"{options.seeds} seeds of whole clusters twice, {said}"


def features(options: argparse.Namespace) -> Count:
    """Simulate short runs that each exercise one feature."""
    failed = 0
    focuses = [focus for focus in FOCUS if focus != "serve"]
    for focus in focuses:
        seeds = ["--seeds", f"0..{options.seeds - 1}", "--focus", focus]
        status, text = run(f"features-{focus}", "-m", "dfs.cli.main", "sim", *seeds, "--jobs", "2", "--json")
        failed += len(document(text).get("violations", [])) or int(status != 0)
    return max(len(focuses) * options.seeds - failed, 0), failed, f"{options.seeds} seeds each of {', '.join(focuses)}"


def serve(options: argparse.Namespace) -> Count:
    """Simulate `dfs serve` with fresh seeds.  Each reason to erase or to choose that none of them reaches is a failure
    too.

    The gate's refusals are not required: some answer only a caller that has a bug.
    """
    seeds = ["--fresh", str(options.seeds), "--focus", "serve"]
    status, text = run("serve", "-m", "dfs.cli.main", "sim", *seeds, "--jobs", "2", "--json")
    found = document(text)
    failed = len({each["seed"] for each in found.get("violations", [])}) or int(status != 0)
    refusals = {f"erasure: {verdict.name}" for verdict in Verdict if not verdict.is_allowed}
    unreached = [reason for reason, runs in found.get("decisions", {}).items() if not runs and reason not in refusals]
    never = f", which never decided {', '.join(unreached)}" if unreached else ""
    return options.seeds - failed, failed + len(unreached), f"{options.seeds} fresh seeds of `dfs serve`{never}"


def disks(options: argparse.Namespace) -> Count:
    """Fill real clusters of `dfs serve` on small ext4 disks in every way, with each number of disks and each store."""
    lines = [line for name in list_tests([FULL_DISKS]) for line in run_on_processes(name, FULL_DISKS_TIMEOUT)]
    text = "".join(f"{line.outcome} {line.test}\n{line.detail}\n" for line in lines)
    (BUILD / "long").mkdir(parents=True, exist_ok=True)
    (BUILD / "long" / "disks.txt").write_text(text, encoding="utf-8")
    passed, failed = (sum(line.outcome == kind for line in lines) for kind in ("passed", "failed"))
    reasons = sorted({line.detail for line in lines if line.outcome == "skipped"})
    skips = f", {len(lines) - passed - failed} skipped ({'; '.join(reasons)})" if reasons else ""
    return passed, failed, f"{len(lines)} clusters with full disks{skips}"


def hunt(options: argparse.Namespace) -> Count:
    """Run tools/hunt.py on the planted bugs of the Raft core and of `dfs serve`, and on the others that show from
    outside.
    """
    found = 0
    failed = 0
    for family in ("core", "system", "serve"):
        status, text = run(f"hunt-{family}", "tools/hunt.py", "--family", family)
        rows = [line.split("|")[1:-1] for line in text.splitlines() if line.startswith("| ")][1:]
        missed = sum(not any(cell.strip(" -") for cell in row[1:]) for row in rows)
        found += len(rows) - missed
        failed += missed or int(status != 0)
    return found, failed, f"{found + failed} planted bugs hunted blind"


STAGES: dict[str, Callable[[argparse.Namespace], Count]] = {
    "graphs": graphs,
    "exhaustive": exhaustive,
    "states": states,
    "faults": faults,
    "traces": traces,
    "features": features,
    "serve": serve,
    "disks": disks,
    "hunt": hunt,
}


def main() -> int:
    parser = argparse.ArgumentParser(description="Run what takes too long for `make test`.")
    parser.add_argument("stages", nargs="*", help=f"{', '.join(STAGES)}; all by default")
    parser.add_argument("--states", type=int, default=10_000, help="crash states")
    parser.add_argument("--seeds", type=int, default=1000, help="seeds of whole clusters")
    options = parser.parse_args()
    unknown = set(options.stages) - set(STAGES)
    if unknown:
        parser.error(f"unknown stage {', '.join(sorted(unknown))}")
    os.chdir(ROOT)
    Path(BUILD / "long").mkdir(parents=True, exist_ok=True)
    total = [0, 0]
    for name, stage in STAGES.items():
        if options.stages and name not in options.stages:
            continue
        began = time.monotonic()
        passed, failed, what = stage(options)
        total[0] += passed
        total[1] += failed
        print(f"{name}: {what}: {passed} passed, {failed} failed in {time.monotonic() - began:.0f} s", flush=True)
        if failed:
            print(f"  see {BUILD.relative_to(ROOT)}/long/", flush=True)
    print(f"{total[0]} passed, {total[1]} failed", flush=True)
    return 1 if total[1] or not total[0] else 0


if __name__ == "__main__":
    sys.exit(main())
