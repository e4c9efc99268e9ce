"""One chaos run: start the cluster, inflict faults, wait until it has healed, read everything back, and check the
journals.
"""

import json
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from attrs import frozen

from bench.chaos.checker import count, find_violations, never_seen, tracebacks, unavailable
from bench.chaos.cluster import MIRROR, SCHEME, Cluster
from bench.chaos.faults import MAX_FAULT_SECONDS, Faults
from bench.chaos.journal import READ_BACK, read_journals
from dfs.test.harness import require

CLIENTS = ("client-1", "client-2", "client-3")
LOGS = ("*.out", "*.err")


@frozen
class Report:
    """The result of a chaos run.  The run has passed if there are no ``violations``.

    :ivar kept: the folder with the logs and journals, or "".
    """

    seed: int
    seconds: int
    faults: dict[str, int]
    operations: dict[str, int]
    violations: list[str]
    kept: str


def run(
    seed: int,
    minutes: float,
    say: Callable[[str], None],
    kinds: Sequence[str] = (),
    longest: float = MAX_FAULT_SECONDS,
    keep: bool = False,
) -> Report:
    """Run one chaos test.  Faults go on for ``minutes``, and at least until each kind was tried once.

    Raises BadKinds, and SkipTest on a machine that cannot have the laboratory.
    """
    began = time.monotonic()
    with Cluster() as cluster:
        cluster.make_hosts()
        folder = Path(cluster.folder)
        faults = Faults(cluster, seed, say, kinds, longest)
        try:
            cluster.build()
            _torment(cluster, faults, seed, minutes)
            say("the faults are over")
            _inspect(cluster)
        except (AssertionError, subprocess.TimeoutExpired) as error:
            violations = [str(error)]
        else:
            never = [kind for kind, times in faults.counts.items() if not times] + never_seen(read_journals(folder))
            violations = [f"this never happened: {each}" for each in never]
        entries = read_journals(folder)
        violations += find_violations(entries) + unavailable(entries)
        for log in sorted(path for pattern in LOGS for path in folder.glob(pattern)):
            violations += tracebacks(log.name, log.read_text(errors="replace"))
        kept = tempfile.mkdtemp(prefix="dfs-chaos-") if keep or violations else ""
        for pattern in (*LOGS, "*.jsonl") if kept else ():
            for path in folder.glob(pattern):
                shutil.copy2(path, kept)
    violations += [f"this process was left running: {each}" for each in processes_in(folder)]
    return Report(seed, round(time.monotonic() - began), dict(faults.counts), count(entries), violations, kept)


def processes_in(folder: Path) -> list[str]:
    """Return the command lines of the running processes that work in this folder, or name it in an argument."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended, or belongs to somebody else
            command = (process / "cmdline").read_text(errors="replace").replace("\0", " ")
            if str(folder) in command or str((process / "cwd").readlink()).startswith(str(folder)):
                found.append(command)
    return found


def _torment(cluster: Cluster, faults: Faults, seed: int, minutes: float) -> None:
    start = time.monotonic()
    for name in CLIENTS:
        cluster.start_client(name, seed, start)
    folder = Path(cluster.folder)
    cluster.wait_for(lambda: "" if {each.client for each in read_journals(folder)} == set(CLIENTS) else "clients idle")
    end = time.monotonic() + minutes * 60
    for kind in faults.round():
        faults.inflict(kind)
    waiting: list[str] = []
    while time.monotonic() < end:
        waiting = waiting or faults.round()
        faults.inflict(waiting.pop())
    cluster.wait_until_whole()
    for name in CLIENTS:
        cluster.finish_client(name)


def _inspect(cluster: Cluster) -> None:
    """Check that the cluster is healed, coded and encrypted, and that the mirror is current.  Then read everything
    back.
    """

    def unfinished() -> str:
        status = cluster.status()
        if not status["leader"] or status["redundancy"]["waiting_bytes"]:
            return "files wait for their conversion"
        return "the mirror is behind" if status["mirrors"][0]["lag_seconds"] else ""

    cluster.wait_for(unfinished)
    cluster.ask("mirror", "check", *MIRROR)
    cluster.start_client(READ_BACK, 0, 0.0)
    cluster.finish_client(READ_BACK)
    cluster.wait_until_whole()
    cluster.ask("fsck", "--deep")
    require(all(each["disk"]["encrypted"] for each in cluster.status()["chunk_servers"]), "a disk is not encrypted")
    names = [json.loads(line)["name"] for line in cluster.ask("ls", "--recursive", "--json", "/").splitlines()]
    schemes = (json.loads(cluster.ask("stat", "--json", "--name", name))["scheme"] for name in names)
    require(SCHEME in schemes, "no file is coded")
