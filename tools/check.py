"""Run the lint and the tests, and count their outcomes: `make test` and `make test-rest`.

    python tools/check.py [--rest] [--list] [--times N] [--] [WORD ...]

A word is a group of tools/groups.py, or a part of the names of tests; with words, only these run.  Words that spell
a whole name, such as `dfs sim --seed 5`, choose only that.  Each check and each test counts as one, and the last line
says `N passed, N failed, N skipped`.  A skip that tools/allowed_skips.txt does not list is a failure.  A test on real
processes that fails runs once more at the end, alone.  If it passes then, it is printed as unsteady, and still counts
as failed.  Logs are in .build/.

A run that was interrupted goes on where it stopped (tools/journal.py).  `--rest` without words leaves out the planted
bugs that are unchanged since their recorded proof (tools/proven.py).  Only `--rest` rewrites that record.
"""

import argparse
import fnmatch
import os
import sys
import tempfile
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from groups import QUICK_GROUPS, Group, all_groups, chosen_plants, quick
from jobs import Done, Job, run_jobs
from journal import Journal
from planted import evaluate_proofs, read_plants
from proven import Record
from trials import BUILD, ROOT, Outcome, import_product

MAX_FAILED_TWICE = 5
"""After so many tests have failed alone too, no more are run again: the run has failed, and each may take minutes."""
DEAREST = 10
"""So many tests are printed with their CPU time, if it is a second or more."""


SLOW_SECONDS = 1.0
"""A unit test that takes more CPU time is named, so that somebody marks it."""
STYLE = "dfs.test.test_style."
"""These tests read all the source, and stay in `make test` like the linters."""


def failures(outcomes: Iterable[Outcome]) -> list[Outcome]:
    return [line for line in outcomes if line.outcome == "failed"]


def report(heading: str, lines: Iterable[Outcome]) -> None:
    for line in lines:
        print(f"{heading} {line.test}\n{line.detail.rstrip()}\n", flush=True)


def tally(outcomes: Sequence[Outcome]) -> str:
    kinds = ("passed", "failed", "skipped")
    return ", ".join(f"{sum(line.outcome == kind for line in outcomes)} {kind}" for kind in kinds)


def rejoined(words: Sequence[str], names: Collection[str]) -> list[str]:
    """Join each run of words that spells one of these names into a single word.  The longest run wins."""
    found = []
    start = 0
    while start < len(words):
        end = next((end for end in range(len(words), start, -1) if " ".join(words[start:end]) in names), start + 1)
        found.append(" ".join(words[start:end]))
        start = end
    return found


def named(groups: dict[str, Group], words: Sequence[str]) -> dict[str, list[str]]:
    """Return the checks and tests that these command-line words select, by group.  Raises LookupError with a word that
    selects nothing.
    """
    has_parts = any(word not in groups for word in words)
    members = {name: list(group.members()) for name, group in groups.items() if has_parts or name in words}
    phrases = {member for found in members.values() for member in found if " " in member}
    words = rejoined(words, phrases)
    chosen = {name: list(found) for name, found in members.items() if name in words}
    for word in (word for word in words if word not in groups):
        found = [
            (name, member if word in member else word)  # the latter: a class or a test in a module
            for name in members
            for member in members[name]
            if (word == member if word in phrases else word in member or word.startswith(member + "."))
        ]
        if not found:
            raise LookupError(word)
        for name, member in found:
            if member not in chosen.setdefault(name, []):
                chosen[name].append(member)
    return chosen


def filtered(groups: dict[str, Group], wanted: Callable[[str, str], bool]) -> dict[str, list[str]]:
    return {name: [member for member in group.members() if wanted(name, member)] for name, group in groups.items()}


def run_again(failed: Sequence[Done]) -> list[Done]:
    """Run each failed job once more, alone, to tell a flaky test from a broken one.  The first failure stands."""
    final = []
    failed_twice = 0
    for first in failed:
        assert first.job.again is not None
        if failed_twice < MAX_FAILED_TWICE:
            (second,) = run_jobs([replace(first.job, run=first.job.again)])
            if all(line.outcome == "passed" for line in second.outcomes):
                logs = BUILD.relative_to(ROOT) / "trial" / first.outcomes[0].test
                print(f"UNSTEADY {first.outcomes[0].test} passed alone. The logs are in {logs} and {logs}-again\n")
                first = replace(first, outcomes=[replace(line, unsteady=True) for line in first.outcomes])
            else:
                report("FAILED alone too:", failures(second.outcomes))
                failed_twice += 1
        final.append(first)
    return final


def resume(jobs: Sequence[Job], journal: Journal) -> Iterator[Done]:
    """Yield the jobs that had finished before an interruption.  Then run the others, and yield each as it ends."""
    finished = journal.read()
    if finished:
        print(f"resuming after {len(finished)} of {len(jobs)} jobs; to start anew, delete .build/journal", flush=True)
    yield from finished

    skipped = {done.job for done in finished}
    for done in run_jobs([job for job in jobs if job not in skipped]):
        journal.append(done)
        yield done


def run(jobs: Sequence[Job], journal: Journal) -> list[Done]:
    """Run jobs, and report each failure as soon as it is known."""
    final: list[Done] = []
    doubtful: list[Done] = []
    for done in resume(jobs, journal):
        report("FAILED", failures(done.outcomes))
        (doubtful if failures(done.outcomes) and done.job.again else final).append(done)
    final += run_again(doubtful)
    journal.delete()
    return final


def check_skips(outcomes: Iterable[Outcome]) -> list[Outcome]:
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
                line = replace(line, outcome="failed")
        judged.append(line)
    return judged


def count(finished: Sequence[Done], proofs: Sequence[str]) -> list[Outcome]:
    """Print a summary line for each group, and return the outcomes that count for the total.

    :param proofs: the names of the proofs of planted bugs that ran.
    """
    groups: dict[str, list[Done]] = {}
    for done in finished:
        groups.setdefault(done.job.group, []).append(done)
    lines = {name: [line for done in jobs for line in done.outcomes] for name, jobs in groups.items()}
    if proofs:
        reported = lines["planted"]
        elsewhere = [line for name, found in lines.items() if name != "planted" for line in found]
        lines["planted"] = evaluate_proofs(chosen_plants(proofs), reported, elsewhere)
        report("FAILED", [line for line in failures(lines["planted"]) if line not in reported])
    lines = {name: check_skips(found) for name, found in lines.items()}
    for line in lines.get("units", []):
        if line.cpu > SLOW_SECONDS and not line.test.startswith(STYLE):
            print(f"{line.test} took {line.cpu:.1f} s of CPU time; mark it with dfs.test.marks.slow")
    for name, jobs in groups.items():
        cpu = sum(done.cpu for done in jobs)
        seconds = sum(done.seconds for done in jobs)
        print(f"{name} ({cpu:.0f} s of CPU time, {seconds:.0f} s of jobs): {tally(lines[name])}")
    return [line for found in lines.values() for line in found]


def report_costs(outcomes: Sequence[Outcome], name: str) -> None:
    """Print the times of the slowest tests, and write those of all tests to a file of this name."""
    dearest = sorted(outcomes, key=lambda line: line.cpu, reverse=True)
    rows = [f"{line.cpu:7.1f} s of CPU time in {line.seconds:5.1f} s  {line.test}\n" for line in dearest]
    print("".join(rows[: min(DEAREST, sum(line.cpu >= 1 for line in dearest))]), end="")
    (BUILD / name).write_text("".join(rows), encoding="utf-8")


def main() -> int:
    parser = argparse.ArgumentParser(description="Run the checks and tests of `make test`, or others.")
    parser.add_argument("words", nargs="*", metavar="WORD", help="a group, or a part of the names of tests")
    parser.add_argument("--rest", action="store_true", help="all that `make test` does not run")
    parser.add_argument("--list", action="store_true", help="print what would run")
    parser.add_argument("--times", type=int, default=1, help="how often, up to the first failure")
    options = parser.parse_args()
    os.chdir(ROOT)
    BUILD.mkdir(exist_ok=True)
    began = time.monotonic()
    if options.words != ["lint"]:
        import_product()
    outcomes: list[Outcome] = []
    with tempfile.TemporaryDirectory(prefix="dfs-check-") as scratch:
        chosen: dict[str, list[str]] = {}
        groups = all_groups(Path(scratch), chosen)
        try:
            if options.words:
                chosen |= named(groups, options.words)
            elif options.rest:
                chosen |= filtered(groups, lambda group, member: not quick(group, member))
            else:
                chosen |= filtered({name: groups[name] for name in QUICK_GROUPS}, quick)
        except LookupError as error:
            parser.error(f"{error} is no part of the name of a test, and none of the groups {', '.join(groups)}")
        if options.list:
            print("\n".join(f"{name:10}  {member}" for name, members in chosen.items() for member in members))
            return 0

        record = Record(read_plants()) if options.rest and chosen.get("planted") else None
        unchanged = record.unchanged if record and not options.words else set()
        if unchanged:
            chosen["planted"] = [proof for proof in chosen["planted"] if proof not in unchanged]
        jobs = [job for name, group in groups.items() if chosen.get(name) for job in group.jobs(chosen[name])]
        journal = Journal(jobs, chosen)
        for _ in range(options.times):
            outcomes += count(run(jobs, journal), chosen.get("planted", []))
            if failures(outcomes):
                break

    if record:
        record.rewrite(outcomes)
    report_costs(outcomes, "durations-rest.txt" if options.rest else "durations.txt")
    if unchanged:
        print(f"unchanged planted bugs: {len(unchanged)}, neither proven again nor counted; `make planted` proves all")
    for line in failures(outcomes):
        print(f"{'unsteady' if line.unsteady else 'failed'} {line.test}")
    print(f"{time.monotonic() - began:.0f} s\n{tally(outcomes)}", flush=True)
    return 1 if failures(outcomes) or not outcomes else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("interrupted; the same command goes on from here while the tree is unchanged")
