"""Measures this machine's disk, loopback and hashing, as a yardstick for the figures of a cluster on it.

Everything here blocks, for about a second in all, and belongs on a thread.
"""

import hashlib
import os
import socket
import threading
import time
from collections.abc import Callable

from attrs import frozen

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk

MIB = 1 << 20
MEASURE_SECONDS = 0.3
"""How long each figure is measured."""

MAX_WRITTEN = 64 * MIB
"""Bytes written at most."""


@frozen
class Machine:
    """The speed of this machine.  In bytes a second: ``disk`` for writes that are synced after each MiB (0 if that
    failed), ``loopback`` for one TCP connection, and ``sha256`` for one core.  ``sync`` is the seconds for one write
    and sync of 4 KiB.
    """

    disk: float
    sync: float
    loopback: float
    sha256: float


def measure(disk: IDisk, folder: str, nonce: str) -> Machine:
    """Measure the disk, the loopback and SHA-256.  ``folder`` must be there; the file made in it is removed again."""
    block = os.urandom(MIB)
    try:
        rate, sync = disk_rate(disk, os.path.join(folder, f".bench-{nonce}"), block)
    except DiskError:
        rate = sync = 0.0  # shown as 0: a folder that takes no file is no reason not to measure the cluster
    return Machine(rate, sync, loopback_rate(block), repeated(lambda: hashlib.sha256(block).digest(), MIB))


def repeated(work: Callable[[], object], length: int) -> float:
    """Call ``work`` repeatedly for a moment, and return the bytes a second.  Each call handles ``length`` bytes."""
    count = 0
    began = time.perf_counter()
    while (spent := time.perf_counter() - began) < MEASURE_SECONDS:
        work()
        count += 1
    return count * length / spent


def disk_rate(disk: IDisk, path: str, block: bytes) -> tuple[float, float]:
    """Measure a disk with a temporary file.  Returns the bytes a second of synced writes, and the seconds for one sync
    of 4 KiB.  Raises DiskError.
    """
    file = disk.open(path, create=True, exclusive=True)
    try:
        at = 0
        began = time.perf_counter()
        while at < MAX_WRITTEN and time.perf_counter() - began < MEASURE_SECONDS:
            at += file.pwrite([block], at)
            file.sync()
        rate = at / (time.perf_counter() - began)
        times = []
        for number in range(20):
            began = time.perf_counter()
            file.pwrite([block[:4096]], number * 4096)
            file.sync()
            times.append(time.perf_counter() - began)
        return rate, sorted(times)[len(times) // 2]
    finally:
        file.close()
        disk.unlink(path)


def loopback_rate(block: bytes) -> float:
    """Bytes a second from one socket to another of this machine."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        with socket.create_connection(listener.getsockname(), timeout=10.0) as sender:
            receiver, _ = listener.accept()
            with receiver:
                reader = threading.Thread(target=_drain, args=(receiver, bytearray(MIB)))
                reader.start()
                rate = repeated(lambda: sender.sendall(block), MIB)
                sender.shutdown(socket.SHUT_WR)
                reader.join()
    return rate


def _drain(receiver: socket.socket, buffer: bytearray) -> None:
    while receiver.recv_into(buffer):
        pass
