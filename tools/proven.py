"""The record of proofs, planted/proven.txt, which spares `make test-rest` those of unchanged planted bugs.

It is committed, because CI runs in a fresh clone.  A line has the name of a bug, and a digest of what its proof rests
on: the patch, the patched files, and its test.  The test is its module, the test code that this imports, and the data
files below its folder.  For a test of the simulator, the simulator's checks count too.
A missing or outdated line only means that the bug is proven again.
"""

import ast
from collections.abc import Iterable, Iterator, Sequence
from functools import cache

from planted import Plant
from sources import digest_of, source_files
from trials import ROOT, Outcome

RECORD = ROOT / "planted" / "proven.txt"
HEAD = "# Planted bugs that were proven, with a digest of patch, test and patched files; see tools/proven.py.\n"
TEST_PACKAGES = frozenset({"test", "scenarios"})
"""What lies below a package of such a name is test code.  Each scripted scenario of the simulator is a test."""
SIMULATOR_CHECKS = ("dfs/simulation/checks/*.py", "dfs/simulation/history/*.py", "dfs/simulation/serve/hunt.py")


def files_of_tests(modules: Iterable[str]) -> Iterator[str]:
    """Yield the paths of those of these modules that are test code."""
    for path in (module.replace(".", "/") for module in modules):
        if not TEST_PACKAGES.isdisjoint(path.split("/")):
            yield from (name for name in (f"{path}.py", f"{path}/__init__.py") if (ROOT / name).is_file())


@cache
def imported_by(path: str) -> list[str]:
    """Return the paths of the test code that this file imports itself."""
    modules = []
    for node in ast.parse((ROOT / path).read_bytes(), path).body:
        if isinstance(node, ast.Import):
            modules += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and node.module:
            modules += [node.module, *(f"{node.module}.{alias.name}" for alias in node.names)]
    return list(files_of_tests(modules))


def digest(plant: Plant, data_files: Sequence[str]) -> str:
    """Return the digest of what the proof of this bug rests on."""
    left = list(files_of_tests([plant.module]))
    code = set()
    while left:
        if (path := left.pop()) not in code:
            code.add(path)
            left += imported_by(path)

    if plant.module.startswith("dfs.simulation."):
        code |= {str(path.relative_to(ROOT)) for pattern in SIMULATOR_CHECKS for path in ROOT.glob(pattern)}

    folder = plant.module.rpartition(".")[0].replace(".", "/")
    data = [name for name in data_files if name.startswith(f"{folder}/")]
    return digest_of([str(plant.path.relative_to(ROOT)), *plant.files, *code, *data])


class Record:
    """The record, and the digests of all planted bugs as they are before a run.

    :ivar unchanged: the names of the recorded proofs that still hold.
    """

    def __init__(self, plants: Sequence[Plant]) -> None:
        lines = RECORD.read_text(encoding="utf-8").splitlines() if RECORD.exists() else []
        data_files = [name for name in source_files() if not name.endswith(".py")]
        self._lines = {plant.proof: f"{plant.name} {digest(plant, data_files)}" for plant in plants}
        self.unchanged = {proof for proof, line in self._lines.items() if line in lines}

    def rewrite(self, outcomes: Sequence[Outcome]) -> None:
        """Add the proofs that have passed, and drop those that have failed or are outdated."""
        passed = {line.test for line in outcomes if line.outcome == "passed"}
        failed = {line.test for line in outcomes if line.outcome == "failed"}
        proven = (self.unchanged | passed) - failed
        lines = sorted(f"{line}\n" for proof, line in self._lines.items() if proof in proven)
        RECORD.write_text(HEAD + "".join(lines), encoding="utf-8")
