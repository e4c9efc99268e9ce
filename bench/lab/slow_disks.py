"""`dfs serve` on emulated spinning disks that stall, spin down or are slow.

    python -m bench.lab.slow_disks stalls [--minutes 10]    elections and failed requests under uploads
    python -m bench.lab.slow_disks idle [--minutes 10]      what each disk is asked while nobody uses the cluster
    python -m bench.lab.slow_disks flushes                  the most flushes that a PUT takes on any disk
    python -m bench.lab.slow_disks slow [--disks 3]         uploads beside a disk with syncs of 2 s, and the notice
        [--machines 1] [--follower] [--length 4096]

``test_slow_disks`` has a short form of each.
"""

import argparse
import json
import os
import time
from typing import Any

from attrs import evolve

from bench.lab.case import CLIENT, LabCase
from bench.lab.disks import run
from bench.lab.network import address
from bench.lab.spinning import Counts
from dfs.chunkserver.store import fork_evidence
from dfs.gateway.notify.test.receiver import Receiver
from dfs.metaserver.cluster.slow_disks import ALARM_AFTER
from dfs.metaserver.config import MetaConfig
from dfs.raft import compaction
from dfs.runtime.disk_names import disk_of
from dfs.test.functional.served import Traffic
from dfs.test.harness import pause

SETTLE = 45.0
"""Seconds after a change within which the servers have written all that follows from it: they code the file, give
reserved ids back after two leases, and sync their tables."""

LONG_INTERVAL = 43_200
"""Seconds.  A timer of this length does not fire during a measurement."""

SLOW_FLUSH = 2.0
NOTICED_AFTER = 30.0
"""Seconds after which uploads must no longer wait for a slow disk."""


class SlowDisksCase(LabCase):
    def boot(self, disks: int = 4, /, **settings: str) -> None:
        """Start `dfs serve` on emulated spinning disks, and wait until three of them have a metadata member."""
        self.spinning = [self.spinning_disk(f"disk{number}") for number in range(1, disks + 1)]
        self.dir = str(self.spinning[0].path)
        words = [str(disk.path) for disk in self.spinning]
        self.running = self.serving(self.start(words, self.on(1), **settings))
        self.until(lambda: len(self.seats()) == (3 if disks >= 3 else 1), "all members", 120)
        self.client = self.s3(f"http://{address(1)}:9000", send_timeout=40)
        self.term = self.status()["term"]

    def add_machines(self, count: int, disks: int) -> None:
        """Join further machines with so many disks each, and wait until the members are spread over them."""
        for host in range(2, 2 + count):
            theirs = [self.spinning_disk(f"host{host}-{number}") for number in range(1, disks + 1)]
            self.spinning += theirs
            words = [*(str(disk.path) for disk in theirs), "--join", self.dfs("invite").strip()]
            self.serving(self.start(words, self.on(host)))
        machines = min(3, 1 + count)
        self.until(lambda: len({seat.rpartition("-")[0] for seat in self.seats()}) == machines, "spread members", 180)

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

    def slow_down(self, is_leader: bool = True) -> str:
        """Let each flush take SLOW_FLUSH on the disk of the leader, or of a follower.  Returns the disk's name."""
        status = self.status()
        leading = disk_of(status["leader"])
        name = leading if is_leader else next(seat for seat in self.seats() if seat != leading)
        path = next(disk["path"] for disk in status["health"]["disks"] if disk["server"] == name)
        next(disk for disk in self.spinning if str(disk.path) == path).set(flush=SLOW_FLUSH)
        return name

    def upload_times(self, seconds: float, length: int) -> list[float]:
        """Upload one file after the other for so long, and return the seconds of each.  The client never retries."""
        times = []
        end = time.monotonic() + seconds
        while (began := time.monotonic()) < end:
            self.client.put_object(Bucket="slow", Key=os.urandom(8).hex(), Body=os.urandom(length))
            times.append(time.monotonic() - began)
            pause(0.1)
        return times

    def beside_a_slow_disk(self, length: int, is_leader: bool) -> bool:
        """Print the times of uploads without a slow disk and beside one, and the notice.

        Returns whether 95 % of the uploads took at most twice as long as 95 % did before, and all notices are about
        that disk.
        """
        receiver = Receiver(self, address(CLIENT))  # type: ignore[no-untyped-call]
        self.dfs("notify", "add", f"http://{receiver.address}/")
        self.client.create_bucket(Bucket="slow")
        self.upload_times(10.0, length)
        usual = _print_times("without a slow disk", self.upload_times(30.0, length))

        name = self.slow_down(is_leader)
        began = time.monotonic()
        _print_times(f"the first {NOTICED_AFTER:g} s", self.upload_times(NOTICED_AFTER, length))
        beside = _print_times("afterwards", self.upload_times(ALARM_AFTER - NOTICED_AFTER, length))
        print(f"95 % take {beside / usual:.2f} times as long; the leader is {self.status()['leader']}")

        def notices() -> list[dict[str, Any]]:
            return [body for _, _, body in receiver.calls if body["event"] == "began"]

        self.until(lambda: any(each["kind"] == "slow-disk" for each in notices()), "the notice", 120)
        for each in notices():
            print(f"notice by {time.monotonic() - began:.0f} s: {each['message']}")
        return beside <= 2 * usual and {each["subject"] for each in notices()} == {name}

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


def _print_times(title: str, times: list[float]) -> float:
    """Print a line with the distribution of these times, and return the one that 95 % do not exceed."""
    ascending = sorted(times)
    median, high = (ascending[int(share * len(times))] for share in (0.5, 0.95))
    figures = f"median {median * 1000:.0f} ms, 95 % {high * 1000:.0f} ms, longest {ascending[-1] * 1000:.0f} ms"
    print(f"{title}: {len(times)} uploads, {figures}", flush=True)
    return high


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=("stalls", "idle", "flushes", "slow"))
    parser.add_argument("--minutes", type=float, default=10.0)
    parser.add_argument("--disks", type=int, default=3, help="slow: the disks of each machine")
    parser.add_argument("--machines", type=int, choices=(1, 3), default=1, help="slow: the machines")
    parser.add_argument("--follower", action="store_true", help="slow: the disk is not the leader's")
    parser.add_argument("--length", type=int, default=4096, help="slow: the bytes of an upload")
    options, case = parser.parse_args(), SlowDisksCase()  # type: ignore[no-untyped-call]
    try:
        case.setUp()
        if options.what == "stalls":
            case.boot()
            print(json.dumps(case.under_stalls(60 * options.minutes)))
        elif options.what == "slow":
            case.boot(options.disks)
            case.add_machines(options.machines - 1, options.disks)
            print("right" if case.beside_a_slow_disk(options.length, not options.follower) else "WRONG")
        elif options.what == "flushes":
            case.boot_without_timers()
            for mebibytes in 2, 64:
                print(f"{mebibytes} MiB: {[case.flushes_of_put(mebibytes << 20) for _ in range(7)]}")
        else:
            for counts in case.at_rest(60 * options.minutes):
                print(f"{counts.reads} reads, {counts.writes} writes, {counts.flushes} flushes")
        print(*(line for line in case.running.errors.splitlines() if "steps down" in line), sep="\n")
    finally:
        case.run_cleanups()


if __name__ == "__main__":
    main()
