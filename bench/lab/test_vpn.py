"""Three homes behind a VPN: the default route of each host leads nowhere, and the others are 60 ms away."""

import os
import subprocess
import time
from collections.abc import Callable
from functools import partial
from itertools import combinations
from statistics import median

from bench.lab.case import CLIENT, LabCase
from bench.lab.network import address
from dfs.test.functional.served import Served
from dfs.test.harness.fork import enter_network

HOMES = (1, 2, 3)
ROUND_TRIP = 0.06
UPLINK = 20  # Mbit/s
LENGTH = 256 << 10
REQUESTS = 12


class VpnTests(LabCase):
    timeout = 600

    def setUp(self) -> None:
        super().setUp()
        for home in HOMES:
            self.ip(home, "link add home0 type veth peer name router")
            self.ip(home, "link set home0 up")
            self.ip(home, "link set router up")
            self.ip(home, f"address add 192.168.{home}.10/24 dev home0")
            self.ip(home, f"route add default via 192.168.{home}.1")
            self.lab.rate(home, UPLINK)
        for one, other in combinations(HOMES, 2):
            self.lab.path([one], [other], round_trip=ROUND_TRIP)
        self.folders = dict(zip(HOMES, self.drives("disk1", "disk2", "disk3"), strict=True))
        self.dir = self.folders[1]
        self.addCleanup(enter_network, self.namespace(CLIENT))

    def ip(self, home: int, words: str) -> None:
        subprocess.run([*self.on(home), "ip", *words.split()], check=True)

    def boot(self, home: int, *flags: str) -> Served:
        folder = os.path.join(self.folder, f"home-{home}")
        words = ["--name", f"m{home}", "--site", f"home{home}", "--any-folder", *flags, self.folders[home]]
        return self.start(words, self.on(home), HOME=folder, XDG_CONFIG_HOME=folder)

    def test_three_homes(self) -> None:
        """The owner is told of --advertise, no write goes to a far home and back, and the VPN may come late."""
        first = self.serving(self.boot(1))
        command = [*self.on(1), *self.command("invite", "--dir", self.dir)]
        invited = subprocess.run(command, env=self.environment, capture_output=True, text=True, check=True)
        self.assertIn(f"at 192.168.1.10. This machine also has {address(1)} (eth0)", invited.stderr)
        failing = self.boot(2, "--join", invited.stdout.strip())
        self.assertEqual(failing.process.wait(), 5)
        self.assertIn("--advertise", failing.errors)

        first.stop()
        self.serving(self.boot(1, "--advertise", address(1)))
        self.serving(self.boot(2, "--join", self.dfs("invite").strip()))
        third = self.serving(self.boot(3, "--advertise", address(3), "--join", self.dfs("invite").strip()))
        promise = "The loss of any one site neither loses a file nor stops dfs."
        self.until(lambda: promise in " ".join(self.dfs("status", "-v").split()), "the promise", 120)

        keys = self.document("login", "--s3", data=b"")
        self.s3(f"http://{address(1)}:9000", keys).create_bucket(Bucket="box")
        for home in HOMES:
            self.check_traffic(home, keys)
        self.assertIn("files lost      0", self.dfs("whatif", "--lose-site", "home2"))

        third.stop()
        self.ip(3, f"address del {address(3)}/24 dev eth0")
        third = self.boot(3, "--advertise", address(3))
        self.until(lambda: "is not an address of this machine now" in third.errors, "the warning")
        self.ip(3, f"address add {address(3)}/24 dev eth0")
        self.serving(third)

    def check_traffic(self, home: int, keys: dict[str, str]) -> None:
        """Use S3 at the loopback address of a home, and print what that costs.  Only two copies may leave the home."""
        enter_network(self.namespace(home))
        client = self.s3("http://127.0.0.1:9000", keys)

        def put(length: int, key: str) -> None:
            client.put_object(Bucket="box", Key=key, Body=os.urandom(length))

        def get(key: str) -> None:
            client.get_object(Bucket="box", Key=key)["Body"].read()

        put(4096, "first")
        short_put, _ = self.cost(f"{home}/short", partial(put, 4096))
        short_get, _ = self.cost(f"{home}/short", get)
        _, written = self.cost(f"{home}/long", partial(put, LENGTH))
        _, read = self.cost(f"{home}/long", get)
        enter_network(self.namespace(CLIENT))

        print(f"\nhome {home}, beside the leader {self.status()['leader']}:")
        print(f"  round trips for 4 KiB: PUT {short_put:.1f}, GET {short_get:.1f}")
        print(f"  bytes on all uplinks for 256 KiB: PUT {written / LENGTH:.2f} times, GET {read / LENGTH:.2f} times")
        self.assertLess(written / LENGTH, 2.5)
        self.assertLess(read / LENGTH, 0.5)

    def cost(self, prefix: str, request: Callable[[str], None]) -> tuple[float, float]:
        """Make some requests.  Returns their median time in round trips, and the bytes that the homes sent for each."""
        before = self.lab.sent(HOMES)
        times = []
        for number in range(REQUESTS):
            began = time.monotonic()
            request(f"{prefix}-{number}")
            times.append(time.monotonic() - began)
        return median(times) / ROUND_TRIP, (self.lab.sent(HOMES) - before) / REQUESTS
