"""Counts the results of a command on many files.  Each failure is printed at once, and the totals at the end.

A file that fails is named on stderr with its error, and the command goes on with the others.
"""

import argparse
import time
from collections import Counter
from collections.abc import Awaitable

from dfs.cli.output import Bar, count, print_error, print_json, printable
from dfs.client.errors import BadName, ClusterFull, DFSError, FileExists, LocalFileError, Unavailable
from dfs.client.many_files.many import Ended
from dfs.client.many_files.walk import Skipped
from dfs.runtime.options import PARALLEL
from dfs.runtime.settings import Settings
from dfs.runtime.units import format_size

AT_ONCE = 16
"""Files in flight where neither flag nor setting says more."""

MIN_FILES_FOR_RATE = 100
"""From this many files on, the totals show the files a second."""

EMPTY = "empty_folders"
DELETED = "deleted"
GO_ON = "run the same command again with --skip-same to continue"


def warn_of_short_undo(warning: str, as_json: bool) -> None:
    """Print the warning that an undo may soon be impossible, after the line that shows it.  ``warning`` is "" unless
    the trash ends early.
    """
    if warning:
        print_error(0, warning, "undo it at once if it was a mistake", as_json)


class Tally:
    """Counts the files that a command has done, skipped or failed, and prints each failure at once.

    :param exists: what to do where a name is taken, if that is not what the cluster says.
    :param is_counting: the bar shows how many files are done, for work that moves no bytes.
    """

    def __init__(self, as_json: bool, bar: Bar, exists: str = "", is_counting: bool = False) -> None:
        self._exists = exists
        self._is_counting = is_counting
        self.counts: Counter[str] = Counter()
        self.bytes = 0  # of files that were there already too
        self.undo = ""  # the command that undoes it
        self.undo_warning = ""  # why that command may not restore all
        self._moved = 0
        self._hint = ""
        self._as_json = as_json
        self._bar = bar
        self._codes: set[int] = set()
        self._began = time.monotonic()

    def ended(self, end: Ended) -> None:
        """Count one file that is done, was skipped or has failed.  See dfs.client.many_files.many.OnFileDone."""
        if end.error is not None:
            self.failed(end.name, end.error)
            return
        self.counts["skipped" if end.skipped else "files"] += 1
        self.bytes += end.size
        self._moved += 0 if end.skipped else end.size
        if self._is_counting:
            self._bar.show(lambda: count(self.counts["files"], "file"))

    def reached(self, files: int, size: int) -> None:
        """Set the totals so far, for work that the cluster does and counts itself."""
        self.counts["files"] = files
        self.bytes = size
        self._moved = size
        self._bar.show(lambda: count(files, "file"))

    def failed(self, name: str, error: DFSError) -> None:
        """Count and print the failure of one name."""
        self.counts["failed"] += 1
        self._codes.add(1 if isinstance(error, BadName) else error.exit_code)  # nobody typed that name
        self._bar.end()
        hint = (isinstance(error, FileExists) and self._exists) or error.hint
        is_known = hint == self._hint and not self._as_json  # people read it once, however many files fail so
        self._hint = hint
        print_error(error.exit_code, f"{name}: {error.message}", "" if is_known else hint, self._as_json)

    def skipped(self, path: Skipped) -> None:
        """Count and print a path that was left out: it is no file that can be moved, or a folder that cannot be
        listed."""
        self.counts["failed" if path.failed else "passed_over"] += 1
        code = LocalFileError.exit_code if path.failed else 0
        if code:
            self._codes.add(code)
        self._bar.end()
        print_error(code, f"{path.path} {path.why}", path.hint if path.failed else "", self._as_json)

    def finish(self, what: str, **more: object) -> int:
        """Print the totals, and return the exit code.  ``more`` are further fields of the JSON document."""
        seconds = time.monotonic() - self._began
        sums = {key: self.counts[key] for key in ("files", "skipped", "failed", "passed_over")}
        sums |= {key: self.counts[key] for key in (EMPTY, DELETED) if key in self.counts}
        self._bar.end()
        if self._as_json:
            more |= {"undo": self.undo} if self.undo else {}
            print_json({**sums, "bytes": self.bytes, "seconds": seconds, **more})
        else:
            rate = (
                f", {sums['files'] / seconds:.0f} files/s"
                if sums["files"] >= MIN_FILES_FOR_RATE and seconds > 0
                else ""
            )
            print(f"{what}: {count(sums['files'], 'file')}, {format_size(self._moved)}{rate}")
            named = (("skipped", "were there already"), ("failed", "failed"), ("passed_over", "were passed over"))
            for key, text in (*named, (DELETED, "deleted")):
                if sums.get(key):
                    print(f"  {sums[key]} {text}")
            if self.counts[EMPTY]:
                print(f"  {count(self.counts[EMPTY], 'empty folder')} left out: `dfs sync` keeps them")
            if self.undo:
                print(f"  to undo this: {printable(self.undo)}")
        warn_of_short_undo(self.undo_warning, self._as_json)
        return self.code()

    def code(self) -> int:
        """Return the exit code: 0 without failures, their code if they all have the same, and else 1."""
        if not self._codes:
            return 0
        return next(iter(self._codes)) if len(self._codes) == 1 else 1


def at_once(options: argparse.Namespace, settings: Settings) -> int:
    """Return how many files are transferred at the same time."""
    parallel = settings[PARALLEL] or AT_ONCE
    return parallel if options.parallel is not None else max(parallel, AT_ONCE)


async def or_how_to_go_on(work: Awaitable[None]) -> None:
    """Await a transfer of many files.  If the cluster is full or does not answer, add to the error's hint how to
    continue.  Raises DFSError.
    """
    try:
        await work
    except (Unavailable, ClusterFull) as error:
        raise type(error)(error.message, f"{error.hint}; {GO_ON}" if error.hint else GO_ON) from error
