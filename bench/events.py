"""Tests and measures bucket notifications on real processes.

    python -m bench.events faults [--changes 100000]   all arrive in order, through kills and an outage of the receiver
    python -m bench.events rate [--rounds 5]           small PUTs into a bucket with a rule, and into one without

The receiver is a process of its own that answers at once.  The exit code is 1 if an event is missing or out of order.
"""

import argparse
import asyncio
import json
import os
import re
import signal
import sys
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median
from types import SimpleNamespace
from typing import Any, BinaryIO, cast

from bench.s3 import load
from bench.sides.side import Side
from dfs.client import blocking
from dfs.gateway.services import key_login
from dfs.test.harness import DFS, Process, ServeCluster, free_ports, listens, pause

NAMES = 2000
WRITERS = 16
CONNECTIONS = 16


class Receiving(asyncio.Protocol):
    """The receiver of the notifications.  It appends the body of each POST to a file, and only then answers."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._unread = b""

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        self._unread += data
        head, blank, rest = self._unread.partition(b"\r\n\r\n")
        if blank and (found := re.search(rb"Content-Length: (\d+)", head)) and len(rest) >= int(found[1]):
            self._unread = b""
            self._file.write(rest + b"\n")
            self._transport.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")


async def receive(port: int, file: BinaryIO) -> None:
    server = await asyncio.get_running_loop().create_server(lambda: Receiving(file), "127.0.0.1", port)
    await server.serve_forever()


class Trial(ServeCluster):
    """A cluster with a receiver of notifications and two buckets: ``told`` has a notification rule, and ``plain`` has
    none.
    """

    def prepare(self) -> None:
        (self.port,) = free_ports(1)
        self.log = Path(self.folder, "events")
        self.start_receiver()
        self.dfs("notify", "add", f"http://127.0.0.1:{self.port}/", "--name", "app")
        for bucket in ("told", "plain"):
            self.dfs("mkdir", bucket)
        self.dfs("notify", "events", "told", "--to", "app")

    def start_receiver(self) -> None:
        words = ["-m", "bench.events", "receive", "--port", str(self.port), "--file", str(self.log)]
        self.receiver = self.spawn([sys.executable, *words], cwd=Path(__file__).parents[1])
        self.until(lambda: listens(self.port), "the receiver")

    def client(self) -> blocking.BlockingClient:
        login = key_login(os.path.join(self.dir, "cluster.key"))
        return blocking.connect(self.meta_addresses(), login=login, patience=300)

    def catch_up(self, fs: blocking.BlockingClient) -> float:
        """Wait until no event waits for its delivery.  Returns the seconds that this took."""
        began = time.monotonic()
        self.until(lambda: not fs.notify.backlog("app"), "all events", 600)
        return time.monotonic() - began

    def arrivals(self) -> tuple[dict[str, list[int]], int]:
        """Read what the receiver got.  Returns the sizes in each name's events in the order of their first arrival,
        with 0 for a delete; and the number of duplicates.
        """
        found = defaultdict(list)
        seen = set()
        repeated = 0
        with self.log.open("rb") as file:
            for document in map(json.loads, file):
                name = document["Key"]
                item = document["Records"][0]["s3"]["object"]
                if (name, item["sequencer"]) in seen:
                    repeated += 1
                else:
                    seen.add((name, item["sequencer"]))
                    found[name].append(item.get("size", 0))
        return found, repeated

    def cpu_seconds(self) -> float:
        """Return the CPU seconds that the processes of the first machine have used so far."""
        stats = [Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in self.served[0].family()]
        return sum(int(each[11]) + int(each[12]) for each in stats) / os.sysconf("SC_CLK_TCK")

    def kill_on(self, machine: Process, program: str) -> None:
        """Kill one process of a machine with SIGKILL. `dfs serve` restarts it."""
        os.kill(self.until(lambda: pid_of(machine, program), f"the process {program}"), signal.SIGKILL)


def pid_of(machine: Process, program: str) -> int | None:
    return next((pid for pid, name in machine.family().items() if name == program), None)


def faults(trial: Trial, changes: int) -> bool:
    """Check the delivery of events on three machines under faults.  Each name gets uploads of growing size, and every
    fifth change deletes it.
    """
    machines = {trial.address(1): trial.serve(1, trial.disks("m1"))}
    for number in (2, 3):
        invitation = trial.dfs("invite").strip()
        machines[trial.address(number)] = trial.serve(number, trial.disks(f"m{number}"), "--join", invitation)
    trial.until(lambda: len(trial.seats()) == 3, "all members", 120)
    trial.prepare()
    sizes = [size * bool(size % 5) for size in range(1, changes // NAMES + 1)]
    done = [0] * WRITERS

    def write(writer: int) -> None:
        for size in sizes:
            for name in (f"told/{number}" for number in range(writer, NAMES, WRITERS)):
                _ = fs.upload(bytes(size), name, replace=True) if size else fs.delete(name)
                done[writer] += 1

    def kill_sender() -> None:
        sender = trial.until(lambda: fs.notify.list().sender, "a sender")
        trial.kill_on(machines[sender.rpartition(":")[0]], "gateway")

    def kill_leader() -> None:
        found = trial.until(lambda: [each for each in trial.status()["meta"] if each["role"] == "leader"], "a leader")
        trial.kill_on(machines[found[0]["address"].rpartition(":")[0]], "storage")

    def kill_receiver() -> None:
        trial.receiver.kill()

    acts = [kill_sender, kill_leader, kill_receiver, kill_leader, kill_sender, trial.start_receiver]
    acts += [kill_sender, kill_leader]
    with trial.client() as fs, ThreadPoolExecutor(WRITERS) as pool:
        began = time.monotonic()
        writers = [pool.submit(write, writer) for writer in range(WRITERS)]
        for number, act in enumerate(acts, 1):
            while sum(done) < number * changes // (len(acts) + 1) and not all(each.done() for each in writers):
                pause(0.1)
            print(f"{time.monotonic() - began:4.0f} s, {sum(done):,} changes: {act.__name__}", flush=True)
            act()
        for writer in writers:
            writer.result()
        seconds = time.monotonic() - began
        lag = trial.catch_up(fs)
    arrived, repeated = trial.arrivals()
    wrong = [name for name in (f"told/{number}" for number in range(NAMES)) if arrived[name] != sizes]
    print(f"{sum(done):,} changes in {seconds:.0f} s; the last event came {lag:.1f} s after them")
    print(f"{sum(map(len, arrived.values())):,} events, and {repeated:,} again; {len(wrong)} names with a wrong series")
    return not wrong


def rate(trial: Trial, rounds: int, count: int) -> bool:
    """Compare the rate of small PUTs with and without a notification rule, on one machine with four disks.  The two
    buckets take turns.
    """
    trial.serve_new(4)
    trial.prepare()
    side = SimpleNamespace(name="dfs", hosts=[trial.address(1)], port=9000, keys=trial.admin_keys())
    s3 = trial.s3(trial.gateway_url)
    body = bytes(4096)

    def plain_sockets(bucket: str, keys: list[str]) -> float:
        side.links = partial(Side.links, cast("Side", side))
        objects = {f"{bucket}/{key}": memoryview(body) for key in keys}
        return load.rate(cast("Side", side), "PUT", objects, CONNECTIONS)

    def boto3(bucket: str, keys: list[str]) -> float:
        began = time.monotonic()
        keys = keys[: count // 4]
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda key: s3.put_object(Bucket=bucket, Key=key, Body=body), keys))
        return len(keys) / (time.monotonic() - began)

    with trial.client() as fs:
        for client in (plain_sockets, boto3):
            rates: dict[str, list[float]] = {"plain": [], "told": []}
            lags = []
            cpu = dict.fromkeys(rates, 0.0)
            for turn in range(rounds + 1):  # the first one warms up
                for bucket in sorted(rates, reverse=bool(turn % 2)):
                    before = trial.cpu_seconds()
                    rates[bucket].append(client(bucket, [f"{client.__name__}/{turn}/{n}" for n in range(count)]))
                    lags.append(trial.catch_up(fs))
                    cpu[bucket] += (trial.cpu_seconds() - before) * bool(turn)
            plain, told = (median(each[1:]) for each in rates.values())
            ratios = " ".join(f"{b / a:.2f}" for a, b in list(zip(*rates.values(), strict=True))[1:])
            print(f"{client.__name__}: {plain:.0f} PUTs a second without a rule, and {told:.0f} with one")
            print(f"  {told / plain:.2f} ({ratios}); the last event came at most {max(lags[2:]):.1f} s later")
            print(f"  CPU time of dfs: {cpu['plain']:.1f} s without, and {cpu['told']:.1f} s with it")
    return len(trial.arrivals()[0]) == (rounds + 1) * (count + count // 4)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=("faults", "rate", "receive"))
    parser.add_argument("--changes", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--puts", type=int, default=8000, help="in one round; boto3 makes a quarter of them")
    parser.add_argument("--port", type=int, help=argparse.SUPPRESS)
    parser.add_argument("--file", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.what == "receive":
        with open(options.file, "ab", buffering=0) as file:
            asyncio.run(receive(options.port, file))
    with Trial(DFS) as trial:
        if options.what == "rate":
            is_right = rate(trial, options.rounds, options.puts)
        else:
            is_right = faults(trial, options.changes)
    sys.exit(0 if is_right else 1)


if __name__ == "__main__":
    main()
