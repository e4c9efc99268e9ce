"""`dfs serve` on emulated spinning disks that stall or spin down.

    python -m bench.lab.slow_disks stalls [--minutes 10]    elections and failed requests under uploads
    python -m bench.lab.slow_disks idle [--minutes 10]      what each disk is asked while nobody uses the cluster
    python -m bench.lab.slow_disks flushes                  the most flushes that a PUT takes on any disk

``test_slow_disks`` has a short form of each.
"""

from __future__ import annotations

import argparse
import json
import os
from typing import Any

from attrs import evolve

from bench.lab.case import CLIENT, LabCase
from bench.lab.disks import run
from bench.lab.network import address
from bench.lab.spinning import Counts
from dfs.chunkserver.store import fork_evidence
from dfs.gateway.notify.test.receiver import Receiver
from dfs.metaserver.config import MetaConfig
from dfs.raft import compaction
from dfs.test.functional.served import Traffic
from dfs.test.harness import pause

SETTLE = 45.0
"""Seconds after a change within which the servers have written all that follows from it: they code the file, give
reserved ids back after two leases, and sync their tables."""

LONG_INTERVAL = 43_200
"""Seconds.  A timer of this length does not fire during a measurement."""


class SlowDisksCase(LabCase):
    def boot(self, disks: int = 4, /, **settings: str) -> None:
        """Start `dfs serve` on emulated spinning disks, and wait until three of them have a metadata member."""
        self.spinning = [self.spinning_disk(f"disk{number}") for number in range(1, disks + 1)]
        self.dir = str(self.spinning[0].path)
        words = [str(disk.path) for disk in self.spinning]
        self.running = self.serving(self.start(words, self.on(1), **settings))
        self.until(lambda: len(self.seats()) == 3, "all members", 120)
        self.client = self.s3(f"http://{address(1)}:9000", send_timeout=40)
        self.term = self.status()["term"]

    def boot_without_timers(self) -> None:
        """Start a cluster in which no periodic work flushes a disk.

        The busier the machine is, the longer a PUT takes, and the more of this would count as its cost:

        | work | flushes of a disk | when |
        |---|---|---|
        | the sync of a member's tables and lineage | about 10 | every 10 s |
        | the save of a chunk server's position | 4 | every 6 s |
        | the probes of a chunk server and of a member | 1 each | every 5 s |
        | the commit marker in a member's log | 1 | after 1 s without a commit |
        | the commit of ext4's journal | 2 | 5 s after a change that nobody has synced |

        Of the servers' timers only the probe has a setting.  Patches reach the others, because the servers are forks
        of this process.
        """
        raft = MetaConfig.raft
        for owner, name, value in (
            (MetaConfig, "raft", lambda config: evolve(raft(config), sync_interval=LONG_INTERVAL)),
            (fork_evidence, "SAVE_INTERVAL", LONG_INTERVAL),
            (compaction, "IDLE_TIME", LONG_INTERVAL),
        ):
            self.patch(owner, name, value)  # type: ignore[no-untyped-call]
        self.boot(DFS_PROBE_INTERVAL=str(LONG_INTERVAL))
        for disk in self.spinning:
            run("mount", "-o", f"remount,commit={LONG_INTERVAL}", disk.path)

        def upload_and_check() -> bool:
            self.flushes_of_put(2 << 20)
            return all((disk.path / "chunks/position").exists() for disk in self.spinning)

        self.until(upload_and_check, "the first save of each position, which waits for no timer")

    def counts(self) -> list[Counts]:
        return [disk.counts() for disk in self.spinning]

    def elections(self) -> int:
        return int(self.status()["term"] - self.term)

    def deaths(self) -> int:
        return self.dfs("events", "--json").count('"dead"')

    def under_stalls(self, seconds: float, every: float = 30.0) -> dict[str, Any]:
        """Run S3 traffic while each disk stalls for 2 to 8 s, on average once in ``every`` seconds.  Returns the counts
        of stalls, failures and elections.  The client never retries.
        """
        traffic = Traffic(self.client, pause=0.2)
        try:
            for disk in self.spinning:
                disk.set(stall_every=every)
            pause(seconds)
        finally:
            for disk in self.spinning:
                disk.set()
            traffic.stop()
        for name in traffic.stored:
            traffic.verify(name)
        return {
            "stalls": sum(counts.stalls for counts in self.counts()),
            "uploads": len(traffic.stored),
            "failed requests": traffic.refused + len(traffic.wrong),
            "elections": self.elections(),
            "dead disks": self.deaths(),
        }

    def flushes_of_put(self, length: int) -> int:
        """Return how many flushes one PUT costs on the disk that has the most.  Call :meth:`boot_without_timers` first.

        Work that is done only once may add a flush or two: the growth of the log, and the log entries of the leader's
        first sweep and of its check of an earlier file.
        """
        self.client.create_bucket(Bucket="flushes")
        before = self.counts()
        self.client.put_object(Bucket="flushes", Key=os.urandom(8).hex(), Body=bytes(length))
        return max((after - earlier).flushes for after, earlier in zip(self.counts(), before, strict=True))

    def at_rest(self, seconds: float) -> list[Counts]:
        """Start a cluster that lets its disks spin down, and return the requests that each disk gets in ``seconds``
        after an upload.  The bucket of the upload has a notification rule.
        """
        self.boot(DFS_PROBE_INTERVAL="12h", DFS_LEASE="10")
        self.client.create_bucket(Bucket="rest")
        receiver = Receiver(self, address(CLIENT))  # type: ignore[no-untyped-call]
        self.dfs("notify", "add", f"http://{receiver.address}/", "--name", "app")
        self.dfs("notify", "events", "rest", "--to", "app")
        self.client.put_object(Bucket="rest", Key="first", Body=bytes(300_000))
        self.until(lambda: receiver.calls, "the event of the upload")
        pause(SETTLE)
        run("sync", "--file-system", *(disk.path for disk in self.spinning))
        before = self.counts()
        pause(seconds)
        return [after - earlier for after, earlier in zip(self.counts(), before, strict=True)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=("stalls", "idle", "flushes"))
    parser.add_argument("--minutes", type=float, default=10.0)
    options, case = parser.parse_args(), SlowDisksCase()  # type: ignore[no-untyped-call]
    try:
        case.setUp()
        if options.what == "stalls":
            case.boot()
            print(json.dumps(case.under_stalls(60 * options.minutes)))
        elif options.what == "flushes":
            case.boot_without_timers()
            for mebibytes in 2, 64:
                print(f"{mebibytes} MiB: {[case.flushes_of_put(mebibytes << 20) for _ in range(7)]}")
        else:
            for counts in case.at_rest(60 * options.minutes):
                print(f"{counts.reads} reads, {counts.writes} writes, {counts.flushes} flushes")
        print(*(line for line in case.running.errors.splitlines() if "steps down" in line), sep="\n")
    finally:
        while case._cleanups:  # trial runs them only under its own runner
            function, arguments, keywords = case._cleanups.pop()
            function(*arguments, **keywords)


if __name__ == "__main__":
    main()
