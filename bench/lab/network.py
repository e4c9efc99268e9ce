"""Five hosts and the links between them.  Every interface is in a namespace made here: no packet can leave."""

import os
import shutil
import subprocess
from collections.abc import Iterable
from contextlib import ExitStack
from itertools import product
from pathlib import Path

HOSTS = (1, 2, 3, 4, 5)
SWITCH = 0
TRUNKS = (14, 15)  # the switch's queues between two sites, one for each direction


class NotPermitted(Exception):
    """This machine cannot make network namespaces or loop devices.  The message says why."""


def ip(*argv: str) -> None:
    """Run ip(8).  Raises NotPermitted."""
    done = subprocess.run(["ip", *argv], capture_output=True, text=True, check=False)
    if done.returncode:
        raise NotPermitted(f"ip {' '.join(argv)}: {done.stderr.strip()}")


def address(host: int) -> str:
    return f"10.77.0.{host}"


class Network:
    """Five network namespaces and the switch between them, at first with 1 Gbit/s and round trips of 0.3 ms.
    ``cleanup`` removes them.  Raises NotPermitted.
    """

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        if os.geteuid() or not all(map(shutil.which, ("cc", "ip", "tc"))):
            raise NotPermitted("the laboratory needs root, a C compiler and iproute2")
        for host in (SWITCH, *HOSTS):
            ip("netns", "add", self._namespace(host))
            cleanup.callback(ip, "netns", "del", self._namespace(host))
        for host in HOSTS:
            self._plug(host)
        program = str(folder / "switch")
        subprocess.run(["cc", "-O2", "-o", program, Path(__file__).with_name("switch.c")], check=True)
        # A real switch does not wait for the hosts' processors.
        command = [*self.on(SWITCH), "nice", "-n", "-20", program, *(f"port{host}" for host in HOSTS)]
        self._switch = cleanup.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        )
        self.path(HOSTS, HOSTS)
        for host in HOSTS:
            self.rate(host, 1000)

    def _namespace(self, host: int) -> str:
        return f"dfs-lab-{os.getpid()}-{host}"

    def _plug(self, host: int) -> None:
        inside = self._namespace(host)
        switch = self._namespace(SWITCH)
        port = f"port{host}"
        mac = f"02:00:00:00:00:{host:02x}"
        ip("-n", inside, "link", "add", "eth0", "address", mac, "type", "veth", "peer", "name", port, "netns", switch)
        ip("-n", inside, "address", "add", f"{address(host)}/24", "dev", "eth0")
        for namespace, interface in ((inside, "lo"), (inside, "eth0"), (switch, port)):
            ip("-n", namespace, "link", "set", interface, "up")

    def _command(self, *argv: object) -> None:
        assert self._switch.stdout is not None
        print(*argv, file=self._switch.stdin, flush=True)
        if not self._switch.stdout.readline():
            raise RuntimeError("the switch has ended")

    def on(self, host: int) -> list[str]:
        """Return the prefix that makes a command run on this host.  It is not `ip netns exec`, whose command would not
        see the disks that are mounted later.
        """
        return ["nsenter", f"--net={self.path_of(host)}"]

    def path_of(self, host: int) -> str:
        """Return the path of the host's network namespace."""
        return f"/run/netns/{self._namespace(host)}"

    def rate(self, host: int, mbit: int) -> None:
        """Limit the bandwidth of the host's cable, in both directions."""
        self._command("queue", host, mbit)
        shape = f"tc qdisc replace dev eth0 root tbf rate {mbit}mbit burst 130kb limit 3mb"
        subprocess.run([*self.on(host), *shape.split()], check=True)

    def path(
        self,
        here: Iterable[int],
        there: Iterable[int],
        *,
        round_trip: float = 0.0003,
        loss: float = 0.0,
        mtu: int = 1500,
        mbit: int = 0,
    ) -> None:
        """Set the latency, loss and MTU between two groups of hosts, in both directions.  Packets above ``mtu`` are
        dropped silently.  With ``mbit`` all of the hosts share one trunk of that rate.
        """
        trunks = TRUNKS if mbit else (0, 0)
        for trunk in filter(None, trunks):
            self._command("queue", trunk, mbit)
        for one, other in product(here, there):
            self._command("path", one, other, round_trip / 2, loss, mtu, trunks[0])
            self._command("path", other, one, round_trip / 2, loss, mtu, trunks[1])

    def deafen(self, source: int, targets: Iterable[int]) -> None:
        """Drop all packets from ``source`` to ``targets``, until :meth:`path` is called again.  The other direction
        still works.
        """
        for target in targets:
            self._command("path", source, target, 0, 1.0, 1500, 0)

    def vanish_after(self, host: int, sources: Iterable[int], count: int) -> None:
        """Drop all packets of ``host`` once one of the ``sources`` has sent it ``count`` more bytes.  The switch itself
        counts them, so that this happens within a transfer however busy the machine is.
        """
        for source in sources:
            self._command("vanish", source, host, count)

    def sent(self, hosts: Iterable[int]) -> int:
        """Return the bytes that these hosts have sent so far."""
        lines = Path(f"/proc/{self._switch.pid}/net/dev").read_text().splitlines()
        received = dict(line.split()[:2] for line in lines)
        return sum(int(received[f"port{host}:"]) for host in hosts)
