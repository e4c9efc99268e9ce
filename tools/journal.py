"""Lets an interrupted run go on where it stopped.

Each finished job is appended to a file in .build/journal/, which is deleted when the run ends.  The file is named by
digests of the tree and of the chosen tests, so no other run finds it.  Failures are kept too: an interruption gives an
unsteady test no second chance.
"""

import hashlib
import json
import os
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import asdict

from jobs import Done, Job
from sources import digest_of, source_files
from trials import BUILD, ROOT, Outcome

FOLDER = BUILD / "journal"


def tree_digest() -> str:
    """Return a digest of the source files.  Where git cannot list them, as in an sdist, no two runs have the same.

    It covers their times too: a file that was edited during a run and then put back may have let tests pass.
    """
    try:
        names = source_files()
        times = [(ROOT / name).stat().st_mtime_ns for name in names]
        return hashlib.sha256(json.dumps([digest_of(names), times]).encode()).hexdigest()[:16]
    except OSError, subprocess.CalledProcessError:
        return os.urandom(8).hex()


class Journal:
    """The finished jobs of one run.  To open it deletes the journals of other trees.

    :param chosen: the names of the checks and tests that these jobs run, by group.
    """

    def __init__(self, jobs: Sequence[Job], chosen: Mapping[str, Sequence[str]]) -> None:
        tree = tree_digest()
        settings = {name: value for name, value in os.environ.items() if name.startswith("DFS_")}
        run = hashlib.sha256(json.dumps([chosen, settings, os.geteuid()], sort_keys=True).encode())
        self._jobs = jobs
        self._path = FOLDER / f"{tree}-{run.hexdigest()[:16]}.jsonl"

        FOLDER.mkdir(exist_ok=True)
        for path in FOLDER.iterdir():
            if not path.name.startswith(tree):
                path.unlink(missing_ok=True)

    def read(self) -> list[Done]:
        """Return the jobs that had finished before an interruption, and cut off a line that it left unfinished."""
        if not self._path.exists():
            return []
        *lines, unfinished = self._path.read_bytes().split(b"\n")
        os.truncate(self._path, self._path.stat().st_size - len(unfinished))
        return [
            Done(self._jobs[index], [Outcome(**outcome) for outcome in outcomes], seconds, cpu)
            for index, outcomes, seconds, cpu in map(json.loads, lines)
        ]

    def append(self, done: Done) -> None:
        line = [self._jobs.index(done.job), [asdict(outcome) for outcome in done.outcomes], done.seconds, done.cpu]
        with self._path.open("a", encoding="utf-8") as file:
            print(json.dumps(line), file=file)

    def delete(self) -> None:
        self._path.unlink(missing_ok=True)
