"""Prints every problem with its advice, as `dfs status` shows it, for a reader who checks the words.

    python -m dfs.simulation.serve.test.problem_page > problems.md

The values are real: it runs the tests that dfs.simulation.serve.test.test_advice lists, which takes two minutes, and
takes what their owners read and their servers raise.  Made-up clusters add the variants that those tests do not reach.
"""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Iterator
from contextlib import redirect_stderr, redirect_stdout
from typing import Any

from attrs import evolve
from twisted.python.monkey import MonkeyPatcher
from twisted.trial.reporter import TestResult
from twisted.trial.runner import TestLoader

from dfs.cli.commands.status import problem_lines
from dfs.client.health import Problem
from dfs.client.health.judge import judge, unreachable
from dfs.client.health.outages import problem_of
from dfs.client.health.test.clusters import COPIES, ONE, SHARDS, TWO, facts, served
from dfs.metaserver.cluster.alarms import Alarms
from dfs.protocol import messages as m
from dfs.serve.folder_trouble import Cause, Trouble
from dfs.simulation.serve.test import test_advice

GIB = 1 << 30
PLACES = {
    m.OutageCause.TOO_OLD: "attic",
    m.OutageCause.FORKED: "192.168.1.7",
    m.OutageCause.METADATA_LEFT_OUT: "/mnt/ssd",
    m.OutageCause.NO_DISK: "/mnt/disk1",
}
DETAILS = {Cause.TRANSIENT: "/data", Cause.SAME_DEVICE: "/mnt/1", Cause.CLONE: "/mnt/1", Cause.IN_POOLED_DISK: "/pool"}


def from_tests() -> list[Problem]:
    found: list[Problem] = []
    raised: dict[m.ProblemKind, m.Alarm] = {}
    shown = test_advice.AdviceCase.shown
    set_alarm = Alarms.set

    def note_shown(*arguments: Any) -> Problem:
        found.append(shown(*arguments))
        return found[-1]

    def note_alarm(alarms: Alarms, kind: m.ProblemKind, subject: str, sentence: str, *more: Any, **named: Any) -> None:
        raised.setdefault(kind, m.Alarm(kind.value, subject, sentence))
        set_alarm(alarms, kind, subject, sentence, *more, **named)

    others = test_advice.ELSEWHERE | test_advice.ONLY_RAISED
    kinds = [kind for kind, name in others.items() if isinstance(kind, m.ProblemKind) and ".functional." not in name]
    names = dict.fromkeys([test_advice.__name__, *(others[kind] for kind in kinds)])
    result = TestResult()
    patcher = MonkeyPatcher((test_advice.AdviceCase, "shown", note_shown), (Alarms, "set", note_alarm))
    patcher.runWithPatches(TestLoader().loadByNames(list(names)).run, result)
    for test, failure in (*result.failures, *result.errors):
        sys.__stderr__.write(f"the page may lack a problem, because {test.id()} fails: {failure}\n")

    for alarm in (raised[kind] for kind in kinds if kind in raised):
        is_by_hand = alarm.subject.startswith(("meta-", "chunk-"))
        found += judge((facts if is_by_hand else served)(alarms=(alarm,))).problems
    return found


def outages() -> Iterator[Problem]:
    line = m.ServeLine("nas", ("/mnt/disk1", "/mnt/disk2", "/mnt/disk3"))
    for cause in m.OutageCause:
        if cause not in test_advice.TYPED or cause is m.OutageCause.NO_DISK:
            place = PLACES.get(cause, "/mnt/disk1 on nas")
            yield problem_of(m.ServeOutage(cause, "", line, (place,), base="/mnt/disk1/metadata"))
    yield from unreachable(None, "no metadata server answers (127.0.0.1:7001: connection refused)").problems


def variants() -> Iterator[Problem]:
    cut = m.TrashCut(m.TrashCause.DISKS, 120, 1)
    versions = m.SpaceUse(files=900 * GIB, versions=600 * GIB, remedy=m.Remedy.DROP_VERSIONS, place="photos/")
    in_container = served("dead", files=[SHARDS])
    clusters = [
        served("failed", files=[SHARDS]),
        served("read-only", hosts="aa", seats=(1,), scheme=TWO, files=[(ONE, (0,))]),
        evolve(in_container, layout=evolve(in_container.layout, platforms=frozenset({("a", "container")}))),
        served(*["full"] * 4, space=evolve(versions, frees=600 * GIB)),
        served(trash=m.TrashState(cut=cut)),
        served(trash=m.TrashState(60_000, 50_000, m.TrashCause.SETTING)),
        served(alarms=(m.Alarm("read-only", "", "the disks are served read-only, in their state of 2026-03-01"),)),
        facts(silent=[0], files=[COPIES]),
    ]
    for cause in set(Cause) - {Cause.UNUSABLE, Cause.UNSAFE, Cause.MISSING, Cause.UNMOUNTED}:
        message = Trouble(cause, DETAILS.get(cause, "")).message("/mnt/5")
        clusters.append(served(alarms=(m.Alarm("unused-folder", "a:/mnt/5", message),)))
    for cluster in clusters:
        yield from judge(cluster).problems


def main() -> None:
    with tempfile.TemporaryDirectory() as folder, open(os.devnull, "w") as nowhere:
        os.chdir(folder)
        with redirect_stdout(nowhere), redirect_stderr(nowhere):
            problems = [*from_tests(), *outages(), *variants()]

    sys.stdout.write("# Every problem, as `dfs status` shows it\n\nnas, nasa and nasb are the names of machines.\n")
    blocks = sorted({(problem.kind.value, "\n".join(problem_lines(problem))) for problem in problems})
    for number, (_, block) in enumerate(blocks, 1):
        sys.stdout.write(f"\n## {number}\n\n```\n{block}\n```\n")
    if missing := set(m.ProblemKind) - {problem.kind for problem in problems} - test_advice.NEVER_RAISED:
        sys.stdout.write(f"\nNot shown: {', '.join(sorted(missing))}.\n")


if __name__ == "__main__":
    main()
