"""Three machines of `dfs serve` are rebooted in turn, under a steady writer.

    python -m bench.lab.reboots [--seconds 120] [--disks 2]

A reboot is an orderly stop, and then a link that drops everything.  The S3 client uses another machine, and never
retries.  Each reboot prints one line of JSON:

    requests, failed, longest      of the client, from the stop until the machine is back and repair rests
    longest at                     seconds from the SIGTERM to the beginning of that request
    stop                           seconds that `dfs serve` took to stop
    stored                         bytes that the cluster held before
    written                        bytes that the client wrote until the machine was back
    copied while away, copied      bytes that repair copied until the machine was back, and in all
    problems                       that status showed at the end of the absence

``test_reboots`` has a short form.
"""

import argparse
import json
import os
import random
import threading
import time
from typing import Any

lazy from botocore.exceptions import BotoCoreError, ClientError

from bench.lab.case import LabCase
from bench.lab.network import HOSTS, address
from dfs.test.functional.served import Served
from dfs.test.harness import pause

MACHINES = (1, 2, 3)
BUCKET = "reboots"
OLD_LENGTH = 4 << 20
LENGTHS = (4096, 4096, 300_000)
INTERVAL = 0.2  # seconds between two uploads
EVENTS_DELAY = 3.0  # seconds within which the leader logs what it has copied


class Writer:
    """Uploads a new object and reads an earlier one, again and again, and times each request.

    :param stored: the content of each object, by name.  It adds its own.
    """

    def __init__(self, client: Any, stored: dict[str, bytes]) -> None:
        self.times: list[tuple[float, float]] = []  # how long each request took, and when it began
        self.failures: list[str] = []
        self.written = 0
        self._client = client
        self._stored = stored
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        draw = random.Random(len(self._stored))
        while not self._stopping.wait(INTERVAL):
            for request in (self._put, self._get):
                began = time.monotonic()
                try:
                    request(draw)
                except (BotoCoreError, ClientError) as error:
                    self.failures.append(str(error))
                self.times.append((time.monotonic() - began, began))

    def _put(self, draw: random.Random) -> None:
        name = f"new-{len(self._stored)}"
        content = draw.randbytes(draw.choice(LENGTHS))
        self._client.put_object(Bucket=BUCKET, Key=name, Body=content)
        self._stored[name] = content
        self.written += len(content)

    def _get(self, draw: random.Random) -> None:
        name = draw.choice(list(self._stored))
        if self._client.get_object(Bucket=BUCKET, Key=name)["Body"].read() != self._stored[name]:
            self.failures.append(f"{name} has other bytes")

    def stop(self) -> None:
        self._stopping.set()
        self._thread.join()


class RebootCase(LabCase):
    def found(self, disks: int, old_objects: int) -> None:
        """Start three machines with so many disks each, and store some large objects."""
        self.paths = {
            host: [str(self.disk(f"m{host}-{number}").path) for number in range(1, disks + 1)] for host in MACHINES
        }
        self.dir = self.paths[1][0]
        self.running = {1: self.boot(1)}
        for host in MACHINES[1:]:
            self.running[host] = self.boot(host, "--join", self.dfs("invite").strip())
        self.until(lambda: len({seat.partition("-")[0] for seat in self.seats()}) == 3, "spread members", 120)

        self.clients = {host: self.s3(f"http://{address(host)}:9000") for host in MACHINES}
        self.stored = {f"old-{number}": os.urandom(OLD_LENGTH) for number in range(old_objects)}
        self.clients[1].create_bucket(Bucket=BUCKET)
        for name, content in self.stored.items():
            self.clients[1].put_object(Bucket=BUCKET, Key=name, Body=content)
        self.until(self.is_at_rest, "the end of repair", 300)

    def boot(self, host: int, *flags: str) -> Served:
        home = os.path.join(self.folder, f"home-{host}")
        words = ["--name", f"m{host}", *flags, *self.paths[host]]
        return self.serving(self.start(words, self.on(host), HOME=home, XDG_CONFIG_HOME=home))

    def leading_host(self) -> int:
        return int(self.status()["leader"].partition("-")[0].removeprefix("m"))

    def is_at_rest(self) -> bool:
        """Whether all servers answer, nothing is being copied, and every file has a copy on each machine."""
        status = self.status()
        if not status["leader"] or any(each["state"] != "alive" for each in status["chunk_servers"]):
            return False
        survives = status["health"]["survives"]
        is_safe = bool(survives and survives["without_pause"]["machines"] and survives["files"]["machines"] == 2)
        return is_safe and not (status["debt"]["chunks"] or status["healing"]["moving"] or status["health"]["problems"])

    def copied(self) -> int:
        """The bytes that repair has copied so far, by the log of events."""
        events = map(json.loads, self.dfs("events", "--json", "--limit", "1000").splitlines())
        return sum(event["bytes"] for event in events if event["kind"] == "copied")

    def reboot(self, host: int, seconds: float) -> dict[str, Any]:
        """Reboot one machine, which is away for so many seconds.  Returns the figures."""
        other = host % len(MACHINES) + 1
        self.dir = self.paths[other][0]
        figures: dict[str, Any] = {"machine": host, "led": self.leading_host() == host}
        figures["stored"] = sum(map(len, self.stored.values()))
        copied = self.copied()

        writer = Writer(self.clients[other], self.stored)
        try:
            self.until(lambda: len(writer.times) > 4, "the first requests")
            began = time.monotonic()
            self.running[host].stop()
            figures["stop"] = round(time.monotonic() - began, 2)
            self.lab.path([host], set(HOSTS) - {host}, loss=1.0)
            pause(seconds)
            figures["problems"] = [problem["summary"] for problem in self.status()["health"]["problems"]]
            figures["copied while away"] = self.copied() - copied

            self.lab.path([host], HOSTS)
            self.running[host] = self.boot(host)
            figures["written"] = writer.written
            self.until(self.is_at_rest, "the end of repair", 300)
        finally:
            writer.stop()

        pause(EVENTS_DELAY)
        figures["copied"] = self.copied() - copied
        longest, at = max(writer.times)
        figures |= {"requests": len(writer.times), "failed": writer.failures}
        return figures | {"longest": round(longest, 3), "longest at": round(at - began, 2)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=120.0, help="for which each machine is away")
    parser.add_argument("--disks", type=int, default=2, help="of each machine")
    options, case = parser.parse_args(), RebootCase()  # type: ignore[no-untyped-call]
    try:
        case.setUp()
        case.found(options.disks, old_objects=32)
        for host in MACHINES:
            print(json.dumps(case.reboot(host, options.seconds)), flush=True)
    finally:
        case.run_cleanups()


if __name__ == "__main__":
    main()
