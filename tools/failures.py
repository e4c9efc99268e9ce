"""Say which tests show that a line of doc/internals/failures.md holds.

    python tools/failures.py LINE...     the tests of these lines, such as S11 or R14
    python tools/failures.py             how many tests each line has; 1 where a test names a line that is not there

A test names its lines (``S07``, ``R13 to R18``) in its docstring, a text script of the Raft core in its first lines.
A scenario of the simulator has one line, and the docstring of its script may name more.
"""

import ast
import re
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from dfs.simulation.scenarios import ALL
from dfs.simulation.scenarios.test import test_scenarios
from dfs.simulation.scenarios.test.case import name_of_test

ROOT = Path(__file__).resolve().parent.parent
CITATION = re.compile(r"\b([SR])(\d{2})(?: to \1(\d{2}))?\b")
PROMISE = re.compile(r"^\| ([SR]\d{2}) \| (.+) \|$", re.MULTILINE)


def lines_named(text: str) -> set[str]:
    """Return the lines of the table of failures that a text cites.  A range such as ``R13 to R18`` gives all six."""
    return {
        f"{kind}{number:02}"
        for kind, first, last in CITATION.findall(text)
        for number in range(int(first), int(last or first) + 1)
    }


def tests_of_tree() -> Iterator[tuple[str, str]]:
    """Yield the name of each test, as trial takes it, with its docstring.  A text script is named by its path."""
    for path in sorted(set(ROOT.glob("dfs/**/test/**/*.py"))):
        module = ".".join(path.relative_to(ROOT).with_suffix("").parts)
        tree = ast.parse(path.read_text(encoding="utf-8"))
        for case in (node for node in tree.body if isinstance(node, ast.ClassDef)):
            for test in case.body:
                if isinstance(test, ast.FunctionDef | ast.AsyncFunctionDef) and test.name.startswith("test_"):
                    yield f"{module}.{case.name}.{test.name}", ast.get_docstring(test) or ""
    for each in ALL:
        script = getattr(each.script, "func", each.script)  # of a partial
        yield f"{test_scenarios.__name__}.{each.line}.{name_of_test(each)}", f"{each.line} {script.__doc__}"
    for path in sorted(ROOT.glob("dfs/**/test/scripts/**/*.txt")):
        head = re.match(r"(#.*\n)*", path.read_text(encoding="utf-8"))
        yield str(path.relative_to(ROOT)), head[0] if head else ""


def main() -> int:
    tests: dict[str, list[str]] = defaultdict(list)
    for name, text in tests_of_tree():
        for line in lines_named(text):
            tests[line].append(name)
    promises = dict(PROMISE.findall((ROOT / "doc/internals/failures.md").read_text(encoding="utf-8")))
    for line in sys.argv[1:]:
        print(f"{line}: {promises.get(line, 'no such line')}", *tests[line], sep="\n  ")
    if not sys.argv[1:]:
        print("\n".join(f"{line}  {len(tests[line]):3} tests  {promise}" for line, promise in promises.items()))
    unknown = {name for line in tests.keys() - promises.keys() for name in tests[line]}
    if unknown:
        print("These tests name a line that doc/internals/failures.md does not have:", *sorted(unknown), sep="\n  ")
    return 1 if unknown else 0


if __name__ == "__main__":
    sys.exit(main())
