"""Prove that the tests see: plant each bug of planted/ in a copy of the tree, and see its test go red.

Patches lie in planted/PACKAGE/, by the package of dfs/ that they break.  Each opens with `# guard:` (what it breaks)
and `# red:` (the dotted name of the test that must fail).  That test must pass in the tree as it is, and must itself
run and fail in the patched copy: an import that fails, a hang, a test that is not found or a patch that no longer
applies proves nothing and fails here.  The copy holds the working tree's files as git sees them.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import takewhile
from pathlib import Path

from imported import Imported
from jobs import CORES, Job
from sources import source_files
from trials import BUILD, ROOT, Outcome, execute, run_tests

TIMEOUT = 240.0  # seconds, one test, also beside others
A_JOB = 36
"""So many bugs are proven by one job."""


@dataclass(frozen=True)
class Plant:
    """One planted bug: a patch that breaks the product, and the test that must catch it.

    :ivar red: the dotted name of the test that must fail, "" where the patch does not say.
    :ivar files: what the patch changes, makes or removes.
    """

    path: Path
    guard: str
    red: str
    files: tuple[str, ...]

    @property
    def name(self) -> str:
        return self.path.stem

    @property
    def proof(self) -> str:
        """The name under which the proof of this bug is counted among the tests."""
        return f"planted {self.name}"

    @property
    def module(self) -> str:
        """The module of the test that must fail."""
        return re.sub(r"(\.test_\w+).*", r"\1", self.red)


def read_plant(path: Path) -> Plant:
    """Read a planted bug from its patch file."""
    lines = path.read_text(encoding="utf-8").splitlines()
    heads = [line.lstrip("# ").partition(":") for line in takewhile(lambda line: line.startswith("#"), lines)]
    headers = {key.strip(): value.strip() for key, _, value in heads}
    files = {line[6:].split("\t")[0] for line in lines if line.startswith(("--- a/", "+++ b/"))}
    return Plant(path, headers.get("guard", ""), headers.get("red", ""), tuple(sorted(files)))


def read_plants(only: str | None = None) -> list[Plant]:
    """Read all planted bugs in planted/, or only the one of this name."""
    paths = sorted((ROOT / "planted").glob("*/*.patch"))
    return [read_plant(path) for path in paths if only in (None, path.stem)]


def copy_tree(target: Path) -> None:
    """Copy the source tree to ``target``, without its history and without what git ignores."""
    target.mkdir()
    for name in source_files():
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(ROOT / name, target / name)


def healthy_tree(scratch: Path) -> Path:
    """Copy the unpatched source tree, and compile its byte code, since hundreds of runs import the same modules."""
    tree = scratch / "as-it-is"
    copy_tree(tree)
    command = [sys.executable, "-m", "compileall", "-q", "-j", str(CORES), "dfs", "twisted"]
    subprocess.run(command, cwd=tree, capture_output=True, check=False)  # a file that does not compile fails its test
    return tree


def lay(tree: Path, name: str, healthy: Path, copy: Callable[[Path, Path], object]) -> None:
    """Restore one file of a tree from the unpatched tree, without its byte code."""
    for path in (tree / name, *(tree / name).parent.glob(f"__pycache__/{Path(name).stem}.*")):
        path.unlink(missing_ok=True)
    if (healthy / name).is_file():
        copy(healthy / name, tree / name)


def covers(red: str, test: str) -> bool:
    """Whether a test's id is the named test, or stands in the named class or module."""
    return test == red or test.startswith(red + ".")


def prove(plant: Plant, tree: Path, imported: Imported) -> Outcome:
    """Plant one bug in a tree, and report whether its test catches it."""
    began = time.monotonic()

    def verdict(outcome: str, detail: str) -> Outcome:
        return Outcome(plant.proof, outcome, time.monotonic() - began, detail)

    if not plant.guard or not plant.red:
        return verdict("failed", f"{plant.path.name} does not open with '# guard:' and '# red:' lines")
    log = BUILD / "planted" / f"{plant.name}.txt"
    patch = ["patch", "-p1", "--batch", "--forward", "--fuzz=0", "--input", str(plant.path)]
    if shutil.which("patch") is None:
        patch = ["git", "apply", str(plant.path)]
    if execute(patch, log, TIMEOUT, tree) != 0:
        return verdict("failed", f"{plant.path.name} does not apply: {log.read_text(encoding='utf-8').strip()}")
    outcomes = run_tests(f"planted-{plant.name}", [plant.red], TIMEOUT, tree, partial(imported.forget, plant.files))
    if any("NameError: " in line.detail for line in outcomes):
        return verdict("failed", f"{plant.path.name} uses a name that is gone, so any test would go red")
    if any(line.outcome == "failed" and covers(plant.red, line.test) for line in outcomes):
        return verdict("passed", f"{plant.red} goes red")
    if reason := next((line.detail for line in outcomes if line.outcome == "skipped"), None):
        return verdict("skipped", f"its test is skipped: {reason}")
    reported = "; ".join(f"{line.test} {line.outcome}" for line in outcomes)
    return verdict("failed", f"{plant.red} does not go red: {reported}")


def prove_some(plants: Sequence[Plant], healthy: Path) -> list[Outcome]:
    """Prove the bugs one after the other.  They are planted in a tree of links to the unpatched one, so that only what
    a patch changes is compiled.
    """
    outcomes = []
    with tempfile.TemporaryDirectory(dir=healthy.parent) as folder:
        tree = Path(folder) / "tree"
        shutil.copytree(healthy, tree, copy_function=os.link)
        imported = Imported(tree, {plant.module for plant in plants})
        for plant in plants:
            for name in plant.files:  # what is written to a link is written to the healthy tree
                lay(tree, name, healthy, shutil.copyfile)
            outcomes.append(prove(plant, tree, imported))
            for name in plant.files:
                lay(tree, name, healthy, os.link)
    return outcomes


def proofs(plants: Sequence[Plant], healthy: Path) -> list[Job]:
    """Make the jobs that prove all these planted bugs."""
    parts = [plants[start : start + A_JOB] for start in range(0, len(plants), A_JOB)]
    return [Job("planted", partial(prove_some, part, healthy)) for part in parts]


def without_bugs(plants: Sequence[Plant], healthy: Path) -> list[Job]:
    """Make the jobs that run the tests of these planted bugs in the unpatched tree, where they must pass."""
    reds = sorted({plant.red for plant in plants if plant.red})
    sides = [part for part in (reds[0::2], reds[1::2]) if part]
    return [
        Job("planted", partial(run_tests, f"planted-green-{number}", names, len(names) * TIMEOUT, healthy))
        for number, names in enumerate(sides)
    ]


def evaluate_proofs(
    plants: Sequence[Plant], outcomes: Sequence[Outcome], elsewhere: Sequence[Outcome]
) -> list[Outcome]:
    """Return the final outcome of each proof, and every other outcome that is not a pass.

    A bug counts as seen only if its test passed in the tree as it is, and as skipped only if it was skipped there.

    :param elsewhere: the outcomes of other tests of this run, in the tree as it is.
    """
    known = [*outcomes, *elsewhere]
    healthy = {plant.proof: {line.outcome for line in known if covers(plant.red, line.test)} for plant in plants}
    reds = {plant.proof: plant.red for plant in plants}
    judged = []
    for line in outcomes:
        if line.test not in healthy:
            judged += [] if line.outcome == "passed" else [line]
        elif line.outcome == "failed" or (line.outcome in healthy[line.test] and "failed" not in healthy[line.test]):
            judged.append(line)
        else:
            detail = f"{reds[line.test]} has not {line.outcome}, or does not exist, in the tree as it is"
            judged.append(Outcome(line.test, "failed", line.seconds, detail))
    return judged
