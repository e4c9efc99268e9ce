"""Mutation testing: plant each bug, and see which layer of tests finds it without being aimed at it, and after how many
seeds.

    python tools/hunt.py [--family core] [--only NAME] [--seeds 2000]
    python tools/hunt.py --family system [--only NAME[,NAME...]] [--seeds 60] [--resume]
    python tools/hunt.py --family serve [--only NAME[,NAME...]] [--seeds 1000] [--resume]

`make planted` proves that the test named by a patch goes red.  This tells more: every layer that tries the core, or
the whole cluster, is let loose on the patched copy, whether or not it is the one named (of the system: up to the first
that finds it), and the test that is named where all of them miss it.  It prints the data for
doc/internals/testing.md; the exit code is 1 where a bug is found by none.
Rows are kept in .build/hunt/ as they are found, so that a
hunt that was ended goes on with ``--resume``.
"""

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

from planted import Plant, copy_tree, read_plants
from trials import BUILD, ROOT, execute, run_tests

TIMEOUT = 600.0  # seconds, one layer
BATCH = 10  # seeds of `dfs serve` in one process


def by_test(name: str) -> Callable[[Path, int], str]:
    """Make a layer that runs one module of tests."""

    def search(tree: Path, seeds: int) -> str:
        outcomes = run_tests(f"hunt-{tree.name}-{name}", [name], TIMEOUT, tree)
        return "yes" if any(line.outcome == "failed" for line in outcomes) else "-"

    return search


def by_module(name: str, *arguments: str) -> Callable[[Path, int], str]:
    """Make a layer that runs a program, which exits with 1 if it finds the bug."""

    def search(tree: Path, seeds: int) -> str:
        log = BUILD / "hunt" / f"{tree.name}-{name}.txt"
        status = execute([sys.executable, "-m", name, *arguments], log, TIMEOUT, tree)
        return {0: "-", 1: "yes"}.get(status if status is not None else -1, "error")

    return search


def by_swarm(tree: Path, seeds: int) -> str:
    """Run the simulator of the Raft core from seed 0 to the first violation.  Returns how many seeds that took, or
    "-"."""
    command = [sys.executable, "-m", "dfs.raft.test.simulator", "--first", "--json", "--seeds", f"0..{seeds - 1}"]
    done = subprocess.run(command, cwd=tree, env={"PYTHONPATH": str(tree)}, capture_output=True, text=True, check=False)
    if done.returncode not in (0, 1):
        return "error"
    document = json.loads(done.stdout)
    return f"{document['seeds']} seeds" if document["violations"] else "-"


def by_simulator(what: str, runs: Callable[[Path, int], Iterable[Sequence[str]]]) -> Callable[[Path, int], str]:
    """Make a layer that simulates whole clusters until the first violation.  It reports how many runs that took, and
    what was violated.
    """

    def search(tree: Path, seeds: int) -> str:
        for count, argv in enumerate(runs(tree, seeds), 1):
            try:
                printed = python(tree, "-m", "dfs.cli.main", "sim", "--json", *argv)
            except subprocess.TimeoutExpired:
                return "error"
            if not printed:
                return "error"
            for found in json.loads(printed)["violations"]:
                short = found["violation"].split(": /")[0][:60].replace("|", "/")
                return f"{count} {what}: {short}"
        return "-"

    return search


def by_fresh_seeds(tree: Path, seeds: int) -> str:
    """Simulate `dfs serve` with the seeds that follow from the commit, until one fails with the bug and passes without
    it.
    """
    first = int(
        python(ROOT, "-c", "from dfs.simulation.runs.fresh import next_batch; print(next_batch('serve', 1).first)")
    )
    for start in range(first, first + seeds, BATCH):
        end = min(start + BATCH, first + seeds) - 1
        for found in violations_of_serve(tree, f"{start}..{end}"):
            if not violations_of_serve(ROOT, str(found["seed"])):
                short = found["violation"].splitlines()[0][:80].replace("|", "/")
                return f"{found['seed'] - first + 1} seeds: {short}"
    return "-"


def violations_of_serve(tree: Path, seeds: str) -> list[dict[str, Any]]:
    printed = python(tree, "-m", "dfs.cli.main", "sim", "--json", "--focus", "serve", "--seeds", seeds)
    violations: list[dict[str, Any]] = json.loads(printed)["violations"]
    return violations


def python(tree: Path, *arguments: str) -> str:
    """Run Python with these arguments in the tree, and return what it prints."""
    return subprocess.run(
        [sys.executable, *arguments],
        cwd=tree,
        env={"PYTHONPATH": str(tree)},
        capture_output=True,
        text=True,
        check=False,
        timeout=TIMEOUT,
    ).stdout


def all_seeds(tree: Path, seeds: int) -> Iterable[Sequence[str]]:
    """Return the arguments of `dfs sim` for each seed from 0 on."""
    return (("--seed", str(seed)) for seed in range(seeds))


def all_scenarios(tree: Path, seeds: int) -> Iterable[Sequence[str]]:
    """Return the arguments of `dfs sim` for the scenarios of each line of the table of failures."""
    lines = python(tree, "-c", "from dfs.simulation.scenarios import SCENARIOS; print(*SCENARIOS)")
    return (("--scenario", line) for line in lines.split())


type Layers = dict[str, Callable[[Path, int], str]]

CORE: Layers = {
    "scripts": by_test("dfs.raft.core.test.test_scripts"),
    "exhaustive": by_module("dfs.raft.test.simulator.explore", "--states", "20000"),
    "graphs": by_module("dfs.raft.test.simulator.graphs"),
    "swarm": by_swarm,
}
SYSTEM: Layers = {
    "swarm": by_simulator("seeds", all_seeds),
    "scenarios": by_simulator("scenarios", all_scenarios),
}
SERVE: Layers = {"fresh seeds": by_fresh_seeds}
OWN = "its own test"
FAMILIES: dict[str, tuple[Layers, int]] = {"core": (CORE, 2000), "system": (SYSTEM, 60), "serve": (SERVE, 1000)}
"""Of each family: which layers, how many seeds."""


def in_family(plant: Plant, family: str) -> bool:
    """Whether a planted bug is hunted in this family.  The names of the Raft core's patches show it, those of `dfs
    serve` lie in its folder, and any other says so in a header.
    """
    if family == "core":
        return plant.name.startswith(("core-", "consensus-"))
    if family == "serve" and plant.path.parent.name == "serve":
        return True
    return f"# hunt: {family}\n" in plant.path.read_text(encoding="utf-8")


def hunt(plant: Plant, scratch: Path, seeds: int, layers: Layers, every: bool) -> list[str]:
    """Plant one bug, and return what each layer finds.  Without ``every`` the first layer that finds it is the last.
    If none does, the bug's own test is run.
    """
    tree = scratch / plant.name
    copy_tree(tree)
    subprocess.run(["patch", "-p1", "--silent", "--input", str(plant.path)], cwd=tree, check=True)
    found: list[str] = []
    for search in layers.values():
        seen_already = not every and any(word != "-" for word in found)
        found.append("" if seen_already else search(tree, seeds))
    found.append(by_test(plant.red)(tree, seeds) if all(word == "-" for word in found) else "")
    shutil.rmtree(tree, ignore_errors=True)
    return found


def main() -> int:
    parser = argparse.ArgumentParser(description="Hunt each planted bug by every layer.")
    parser.add_argument("--family", choices=FAMILIES, default="core")
    parser.add_argument("--only", help="names of patches, without .patch, separated by commas")
    parser.add_argument("--resume", action="store_true", help="take the rows that an earlier hunt has found already")
    parser.add_argument("--seeds", type=int, help="seeds of the swarm at most")
    options = parser.parse_args()
    layers, usual = FAMILIES[options.family]
    wanted = options.only.split(",") if options.only else None
    plants = [
        plant for plant in read_plants() if (plant.name in wanted if wanted else in_family(plant, options.family))
    ]
    missed = 0
    kept = BUILD / "hunt" / f"{options.family}.json"
    rows: dict[str, list[str]] = json.loads(kept.read_text()) if options.resume and kept.exists() else {}
    kept.parent.mkdir(parents=True, exist_ok=True)
    print(f"| patch | {' | '.join([*layers, OWN])} |\n|---|{'---|' * (len(layers) + 1)}", flush=True)
    with tempfile.TemporaryDirectory(prefix="hunt-") as folder:
        for plant in plants:
            every = options.family == "core"
            found = rows.get(plant.name) or hunt(plant, Path(folder), options.seeds or usual, layers, every)
            rows[plant.name] = found
            kept.write_text(json.dumps(rows))
            missed += not any(word.strip("-") for word in found)
            print(f"| {plant.name} | {' | '.join(found)} |", flush=True)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
