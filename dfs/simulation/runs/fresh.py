"""Derives new seeds from the hash of the commit, and keeps a record of those that were run.

A seed is fresh only once: code that was mended until a seed passes is no longer tried by that seed.  So each commit has
seeds of its own, and a further run on the same commit goes on where the record ends.
"""

import json
import subprocess
from pathlib import Path

from attrs import asdict, frozen

CHECKOUT = Path(__file__).parents[3]
RECORD = CHECKOUT / ".build" / "fresh-seeds.jsonl"
HASH_DIGITS = 10


@frozen
class Batch:
    """A range of seeds that was run on one commit: one line of the record.

    :ivar is_modified: the checkout had changes that were not committed.
    :ivar failed: the seeds with a violation.
    """

    commit: str
    is_modified: bool
    focus: str
    first: int
    count: int
    cpu_seconds: float = 0.0
    failed: tuple[int, ...] = ()

    @property
    def seeds(self) -> range:
        return range(self.first, self.first + self.count)


def _git(*argv: str) -> str:
    """Run git in the checkout, and return its output.  Raises ValueError with a message for the user."""
    try:
        done = subprocess.run(["git", "-C", str(CHECKOUT), *argv], capture_output=True, text=True, check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        raise ValueError("fresh seeds follow from a commit, and this dfs does not run from a git checkout") from error
    return done.stdout.strip()


def next_batch(focus: str, count: int) -> Batch:
    """Return the next ``count`` unused seeds of the commit that is checked out.  Raises ValueError with a message for
    the user.
    """
    _git("ls-files", "--error-unmatch", __file__)  # not an installed copy that happens to lie below a checkout
    commit = _git("rev-parse", "HEAD")
    is_modified = bool(_git("status", "--porcelain", "--untracked-files=no"))
    return Batch(commit, is_modified, focus, first_unused(commit, focus, RECORD), count)


def first_unused(commit: str, focus: str, record: Path) -> int:
    batches = map(json.loads, record.read_text(encoding="utf-8").splitlines()) if record.exists() else ()
    ends = [each["first"] + each["count"] for each in batches if (each["commit"], each["focus"]) == (commit, focus)]
    return max(ends, default=int(commit[:HASH_DIGITS], 16))


def append(batch: Batch, record: Path = RECORD) -> None:
    record.parent.mkdir(exist_ok=True)
    with record.open("a", encoding="utf-8") as file:
        file.write(f"{json.dumps(asdict(batch))}\n")
