"""Hosts that are the processes of one machine: they share memory, and can read each other's files."""

import errno
import mmap
from contextlib import closing
from typing import Any

from zope.interface import implementer

from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import ICounterReader, IMachine, ISharedCounter, ISharedMemory
from dfs.simulation.world.disk import SimulatedCrash
from dfs.simulation.world.host import SimulatedHost


@implementer(ISharedMemory)
class SimulatedMemory:
    def __init__(self, machine: SimulatedMachine, address: str, length: int) -> None:
        self.address = address
        self.view = memoryview(mmap.mmap(-1, length, mmap.MAP_PRIVATE))
        self._machine = machine

    def close(self) -> None:
        self._machine.memories.pop(self.address, None)


@implementer(ISharedCounter)
class SimulatedCounter:
    def __init__(self, address: str) -> None:
        self.address = address
        self.value = self.reads = 0
        self.is_closed = False

    def move(self) -> None:
        self.value += 1

    def close(self) -> None:
        self.is_closed = True


@implementer(ICounterReader)
class SimulatedCounterReader:
    def __init__(self, counter: SimulatedCounter) -> None:
        self._counter = counter

    def read(self) -> bytes | None:
        self._counter.reads += 1
        return None if self._counter.is_closed else self._counter.value.to_bytes(8)

    def close(self) -> None:
        """It holds nothing."""


class ForeignFile:
    """A file of another host, for reading.  It is opened for each read, because that host may go down in between."""

    def __init__(self, machine: SimulatedMachine, host: SimulatedHost, path: str) -> None:
        self.path = path
        self._machine = machine
        self._host = host

    def pread(self, length: int, offset: int) -> bytes:
        try:
            with closing(self._host.disk.open(self.path, writable=False)) as file:
                return file.pread(length, offset)
        except SimulatedCrash:  # it was planned for that host, and not for the reader's
            self._host.power_cut()
            raise DiskError(self.path, "the disk has lost power", errno.EIO) from None

    def read_ahead(self, length: int, offset: int) -> None:
        """Only count it, since a simulated read costs no seek."""
        self._machine.read_aheads += 1

    def close(self) -> None:
        """Do nothing, since the file is open only during a read."""


class ForeignDisk:
    """Read access to another host's disk, with as much of IDisk as a reader needs."""

    def __init__(self, machine: SimulatedMachine, host: SimulatedHost) -> None:
        self._machine = machine
        self._host = host

    def open(self, path: str, create: bool = False, exclusive: bool = False, writable: bool = True) -> ForeignFile:
        assert not (create or exclusive or writable), "only its server changes a data folder"
        self._machine.opened += 1
        return ForeignFile(self._machine, self._host, path)


@implementer(IMachine)
class SimulatedMachine:
    """Several hosts that count as the processes of one machine: they share memory and read each other's files.  They
    still fail one by one, and their links can be cut.

    :ivar chunk_servers, change_counters: for the runtimes of the servers, which are then in one process.
    :ivar memories: those that are shared now, by address.
    :ivar opened, copied: how often a file was opened by another host, and how often shared memory was read.
    :ivar read_aheads: how often such a file was opened only to read ahead in it.
    """

    def __init__(self) -> None:
        self.chunk_servers: dict[tuple[bytes, str], Any] = {}
        self.change_counters: dict[bytes, Any] = {}
        self.memories: dict[str, SimulatedMemory] = {}
        self.counters: dict[str, SimulatedCounter] = {}
        self.opened = self.read_aheads = self.copied = self._shared = 0
        self._hosts: dict[str, SimulatedHost] = {}

    def add(self, host: SimulatedHost) -> None:
        self._hosts[host.name] = host
        host.disk.machine = self
        host.world.network.loopback.add(host.ip)

    def share_memory(self, length: int) -> SimulatedMemory:
        self._shared += 1
        memory = self.memories[f"memory {self._shared}"] = SimulatedMemory(self, f"memory {self._shared}", length)
        return memory

    def map_memory(self, address: str) -> memoryview:
        if address not in self.memories:
            raise NotFound("shared memory", "it is gone", errno.ENOENT)
        self.copied += 1
        return self.memories[address].view.toreadonly()

    def share_counter(self) -> SimulatedCounter:
        counter = SimulatedCounter(f"counter {len(self.counters)}")
        self.counters[counter.address] = counter
        return counter

    def open_counter(self, address: str) -> SimulatedCounterReader:
        if address not in self.counters:
            raise NotFound("shared counter", "it is gone", errno.ENOENT)
        return SimulatedCounterReader(self.counters[address])

    def disk_of(self, server: str) -> Any:
        return ForeignDisk(self, self._hosts[server])
