"""Prints every problem with its advice, as `dfs status` shows it, for a reader who checks the words.

    python -m dfs.simulation.serve.test.problem_page > problems.md

The values are real: it runs the tests that dfs.simulation.serve.test.test_advice lists, which takes two minutes, and
takes what their owners read and their servers raise.  Made-up clusters add the variants that those tests do not reach.
"""

import os
import re
import sys
import tempfile
from collections.abc import Iterator
from contextlib import redirect_stderr, redirect_stdout
from typing import Any

from attrs import evolve
from twisted.python.monkey import MonkeyPatcher
from twisted.trial.reporter import TestResult
from twisted.trial.runner import TestLoader

from dfs.cli.admin.status import problem_lines
from dfs.disk.file_systems import MERGERFS, Mount, risk_of
from dfs.health import Problem
from dfs.health.assessment import assess, unreachable
from dfs.health.facts import Facts
from dfs.health.outages import problem_of
from dfs.health.test.clusters import COPIES, ONE, SHARDS, TWO, served
from dfs.health.verdict import STILL_STORED
from dfs.metaserver.cluster.alarms import Alarms
from dfs.protocol import messages as m
from dfs.serve import labels, unsafe_folders
from dfs.serve.folder_trouble import Cause, Trouble
from dfs.serve.mounts import FileSystem
from dfs.simulation.serve.test import test_advice

GIB = 1 << 30
PLACES = {
    m.OutageCause.TOO_OLD: "attic",
    m.OutageCause.FORKED: "192.168.1.7",
    m.OutageCause.METADATA_LEFT_OUT: "/mnt/ssd",
    m.OutageCause.NO_ADDRESS: "100.64.0.1",
    m.OutageCause.NO_DISK: "/mnt/disk1",
}


def file_system(mount: str, kind: str, *branches: str) -> FileSystem:
    return FileSystem(mount, kind, kind=kind, risk=risk_of(Mount(mount, kind=kind)), branches=branches)


DETAILS = {
    Cause.TRANSIENT: "/data",
    Cause.SAME_DEVICE: "/mnt/1",
    Cause.CLONE: "/mnt/1",
    Cause.NAMESAKE: "/mnt/1",
    Cause.IN_POOLED_DISK: "/pool/5",
    Cause.UNSAFE: unsafe_folders.message("/mnt/5", file_system("/mnt/5", "exfat"), is_in_use=False),
}
HOSTS = {host: f"192.168.1.{number}" for number, host in enumerate("abcd", 11)}
TEST_VALUES = {
    "0 minutes": "5 minutes",
    "0.0 million": "9.5 million",
    "about 21 B, and dfs has 1 B": "about 190.3 MiB, and dfs has 200.0 MiB",
    "gateway vm:1": "gateway 192.168.1.11:9000",
    "gateway gateway:9000": "gateway 192.168.1.11:9000",
    "with 'id'": "with 'keycloak'",
    "10.0.0.5:7000": "192.168.1.11:7101",
}
"""What the tests have scaled down or named briefly, and what an owner would read in its place."""

INTRODUCTION = """# Every problem, as `dfs status` shows it

nas and nasa to nasd are the names of machines.  Besides its problems, `dfs status` always says how the files stand.
While nothing is served, that is: "{}"
"""


def four_machines(*alarms: m.Alarm, **more: Any) -> Facts:
    """A cluster of `dfs serve` with one disk on each machine, and with addresses as an owner has them."""
    given = served(hosts="abcd", files=[COPIES], alarms=alarms, leader="nasa-1.m1", **more)
    disks = tuple(evolve(each, address=f"{HOSTS[each.host]}:7101") for each in given.layout.disks)
    members = tuple(evolve(each, address=f"{HOSTS[each.host]}:7001") for each in given.layout.members)
    return evolve(given, layout=evolve(given.layout, disks=disks, members=members))


def as_served(alarm: m.Alarm) -> m.Alarm:
    """An alarm of a test's cluster, with the names that the servers of :func:`four_machines` have."""

    def rename(found: re.Match[str]) -> str:
        number = int(found[2])
        return f"nas{'abcd'[number - 1]}-{number}{'.m1' if found[1] == 'meta' else ''}"

    subject, message = (re.sub(r"(chunk|meta)-(\d)", rename, text) for text in (alarm.subject, alarm.sentence))
    subject, message = (re.sub(r"\.m\d", ".m1", text) for text in (subject, message))
    if member := re.match(r"nas.-(\d)\.m1", subject):
        message = re.sub(r"/data\b(?!\.)|/drive/metadata", f"/mnt/{member[1]}/metadata", message)
    if alarm.kind == m.ProblemKind.SPLIT_BRAIN:
        message = re.sub(r"[\d.]+$", HOSTS["a"], message.replace(subject, HOSTS["d"]))
        subject = HOSTS["d"]
    return evolve(alarm, subject=subject, sentence=message)


def from_tests() -> list[Problem]:
    found: list[Problem] = []
    raised: dict[m.ProblemKind, m.Alarm] = {}
    shown = test_advice.AdviceCase.shown
    set_alarm = Alarms.set

    def note_shown(*arguments: Any) -> Problem:
        found.append(shown(*arguments))
        return found[-1]

    def note_alarm(alarms: Alarms, kind: m.ProblemKind, subject: str, message: str, *more: Any, **named: Any) -> None:
        raised.setdefault(kind, m.Alarm(kind.value, subject, message))
        set_alarm(alarms, kind, subject, message, *more, **named)

    others = test_advice.ELSEWHERE
    kinds = [kind for kind, name in others.items() if isinstance(kind, m.ProblemKind) and ".functional." not in name]
    names = dict.fromkeys([test_advice.__name__, *(others[kind] for kind in kinds)])
    result = TestResult()
    patcher = MonkeyPatcher((test_advice.AdviceCase, "shown", note_shown), (Alarms, "set", note_alarm))
    patcher.runWithPatches(TestLoader().loadByNames(list(names)).run, result)
    for test, failure in (*result.failures, *result.errors):
        sys.__stderr__.write(f"the page may lack a problem, because {test.id()} fails: {failure}\n")

    for alarm in (raised[kind] for kind in kinds if kind in raised):
        alarm = as_served(alarm)
        has_stopped = alarm.kind in (m.ProblemKind.MEMBER, m.ProblemKind.TOO_OLD)
        silent = [number for number, host in enumerate("abc") if has_stopped and alarm.subject.startswith(f"nas{host}")]
        if alarm.kind == m.ProblemKind.TOO_OLD:
            alarm = evolve(alarm, subject="nasb-2.m1")
        found += assess(four_machines(alarm, silent=silent)).problems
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
        four_machines(silent=[1]),
    ]
    pool = file_system("/mnt/1", MERGERFS, "/mnt/a", "/mnt/b")
    unsafe = f"/mnt/1 {unsafe_folders.message('/mnt/1', pool, is_in_use=True)}"
    clusters.append(served(alarms=(m.Alarm("unsafe-folder", "a:/mnt/1", unsafe),)))
    for cause in set(Cause) - {Cause.UNUSABLE}:
        message = labels._why_unused("/mnt/5", Trouble(cause, DETAILS.get(cause, "")), is_kept=False)
        clusters.append(served(alarms=(m.Alarm("unused-folder", "a:/mnt/5", message),)))
    for cluster in clusters:
        yield from assess(cluster).problems


def main() -> None:
    with tempfile.TemporaryDirectory() as folder, open(os.devnull, "w") as nowhere:
        os.chdir(folder)
        with redirect_stdout(nowhere), redirect_stderr(nowhere):
            problems = [*from_tests(), *outages(), *variants()]

    sys.stdout.write(INTRODUCTION.format(STILL_STORED))
    blocks = sorted({(problem.kind.value, "\n".join(problem_lines(problem))) for problem in problems})
    for number, (_, block) in enumerate(blocks, 1):
        for value, usual in TEST_VALUES.items():
            block = block.replace(value, usual)
        sys.stdout.write(f"\n## {number}\n\n```\n{block}\n```\n")
    shown = {problem.kind for problem in problems} | {m.ProblemKind.MEMBER}  # under `dfs serve` it is one of its disk
    if missing := set(m.ProblemKind) - shown - test_advice.NEVER_RAISED:
        sys.stdout.write(f"\nNot shown: {', '.join(sorted(missing))}.\n")


if __name__ == "__main__":
    main()
