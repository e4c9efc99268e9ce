"""The text scripts of ``scripts/`` come out as written: most show one rule each, ``stories/`` a whole story."""

import difflib
import sys
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.core.test.script import render

HERE = Path(__file__).parent / "scripts"
RULES = ("election", "replication", "snapshots", "reads")


def scripts(*folders: str) -> list[Path]:
    """The scripts of some folders."""
    return sorted(path for folder in folders for path in (HERE / folder).glob("*.txt"))


class ScriptTests(SynchronousTestCase):
    """``python -m dfs.raft.core.test.test_scripts`` writes the output of all of them anew, to be read before it is
    committed."""

    def come_out_as_written(self, paths: list[Path]) -> None:
        for path in paths:
            expected = path.read_text()
            found = render(expected)
            difference = "\n".join(difflib.unified_diff(expected.splitlines(), found.splitlines(), lineterm="", n=5))
            self.assertEqual(found, expected, f"{path.name}:\n{difference}")

    def test_each_script_comes_out_as_written(self) -> None:
        """Elections, replication, reads: each rule that a script names holds as it shows, packet by packet."""
        paths = scripts(*RULES)
        self.assertGreaterEqual(len(paths), 40)
        self.come_out_as_written(paths)

    def test_membership(self) -> None:
        """Changes of membership: each rule that a script names holds as it shows, packet by packet."""
        paths = scripts("membership")
        self.assertGreaterEqual(len(paths), 12)
        self.come_out_as_written(paths)

    def test_stories(self) -> None:
        """R17, R20, R51, R54, R55, R58: whole stories (an election, figure 8, a conflict, a snapshot, growing from
        one to five and back, a removed leader, a transfer) are told packet by packet."""
        paths = scripts("stories")
        self.assertGreaterEqual(len(paths), 7)
        self.come_out_as_written(paths)


def main() -> None:
    """Write every script's output anew."""
    for path in scripts(*RULES, "membership", "stories"):
        text = path.read_text()
        found = render(text)
        if found != text:
            path.write_text(found)
            sys.stdout.write(f"{path.name} changed\n")


if __name__ == "__main__":
    main()
