"""An emulated link between the client and the S3 ports, in the benchmark's own network namespace."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager

from bench.lab.disks import run

PAYLOAD = 0.941  # the share of Ethernet that TCP carries; the packets of loopback are too long for headers to count
DIRECTIONS = {"dport": "1:1", "sport": "1:2"}  # each has a class of its own, because the link is full duplex


@contextmanager
def limited_link(ports: Collection[int], megabits: float) -> Iterator[None]:
    """Limit the traffic to and from these ports.  All other traffic, such as that between servers, passes freely.

    Call it only after :func:`bench.sides.side.enter_own_network`, because it changes the loopback interface.
    """
    rate = f"{round(PAYLOAD * megabits)}mbit"
    _tc("qdisc add dev lo root handle 1: htb")
    try:
        for field, queue in DIRECTIONS.items():
            _tc(f"class add dev lo parent 1: classid {queue} htb rate {rate} burst 256k cburst 256k quantum 65536")
            for port in ports:
                _tc(f"filter add dev lo parent 1: protocol ip u32 match ip {field} {port} 0xffff flowid {queue}")
        yield
    finally:
        _tc("qdisc del dev lo root")


def _tc(command: str) -> None:
    run("tc", *command.split())
