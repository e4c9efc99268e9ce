"""The disks and machines in a status document, and what people call them.  Pure.

A *disk* here is the folder of one chunk server.  Several of them may lie on one *drive*, and then fail together.
"""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Collection, Sequence
from typing import Any

from attrs import frozen

from dfs.client.admin.problems import is_named
from dfs.client.admin.status import disk_state
from dfs.gateway.console.cluster.words import listed
from dfs.protocol.redundancy import Scheme, drives_survived
from dfs.runtime.local_cluster import disk_of, machine_of

Status = dict[str, Any]
MAX_NAMED = 3  # in one sentence


class Starter(enum.Enum):
    """What started the servers."""

    SERVE = "serve"  # `dfs serve`
    LOCAL = "local"  # `dfs cluster up`
    OPERATOR = "operator"  # the units of `dfs init`, or twistd


def host_of(address: str) -> str:
    return address.rpartition(":")[0]


def is_loopback(host: str) -> bool:
    return host.startswith(("127.", "localhost", "[::1]"))


@frozen
class Disk:
    """:ivar path: the folder that the user named; "" if the server has not reported it to this leader.
    :ivar drive: equal for disks on one drive.
    :ivar state: of the chunk server, as in `dfs status`.
    :ivar condition: "sound", "read-only", "failed", or "" if it is not known.
    :ivar reason: why it is not sound.
    """

    name: str
    address: str
    rack: str
    path: str
    drive: tuple[str, object]
    state: str
    condition: str
    reason: str
    used: int
    free: int
    chunks: int

    @property
    def host(self) -> str:
        return host_of(self.address)

    @property
    def is_lost(self) -> bool:
        return self.state == "dead" or self.condition == "failed"

    @property
    def is_in_doubt(self) -> bool:
        return self.state in ("suspect", "maintenance") and not self.is_lost

    @property
    def is_down(self) -> bool:
        return self.state in ("suspect", "dead")


def _starter(status: Status) -> Starter:
    if any(disk_of(member["name"]) for member in status["meta"]):
        return Starter.SERVE
    is_local = all(is_loopback(host_of(each["address"])) for each in (*status["meta"], *status["chunk_servers"]))
    return Starter.LOCAL if is_local else Starter.OPERATOR


def _disk(server: dict[str, Any], starter: Starter) -> Disk:
    """Local servers that do not report their drive are taken to share one."""
    reported, host = server.get("disk") or {}, host_of(server["address"])
    folder = reported.get("folder", "")
    return Disk(
        name=server["name"],
        address=server["address"],
        rack=server["rack"],
        path=folder.removesuffix("/chunks") if starter is Starter.SERVE else folder,
        drive=(host, reported.get("device", None if starter is Starter.LOCAL else server["name"])),
        state=server["state"],
        condition=disk_state(server),
        reason=reported.get("reason", ""),
        used=server["used"],
        free=server["free"],
        chunks=server["chunks"],
    )


class Layout:
    """:ivar machines: the disks by host.
    :ivar drives: how many of the disks that are not lost lie on each drive.
    :ivar noun: "disk", or "server" if some of them share a drive.
    """

    def __init__(self, status: Status) -> None:
        self.starter = _starter(status)
        self.members: list[dict[str, Any]] = status["meta"]
        self.disks = [_disk(server, self.starter) for server in status["chunk_servers"]]
        self.machines: dict[str, list[Disk]] = {}
        for disk in self.disks:
            self.machines.setdefault(disk.host, []).append(disk)
        drives = [disk.drive for disk in self.disks if not disk.is_lost]
        self.drives = list(Counter(drives).values())
        self.drive_count = len(self.drives)
        self.noun = "disk" if self.drive_count == len(drives) else "server"

    def survived(self, scheme: Scheme) -> int:
        """How many lost drives the files of a scheme survive for certain."""
        machines = [sum(not disk.is_lost for disk in disks) for disks in self.machines.values()]
        return drives_survived(scheme, machines, self.drives)

    def in_state(self, *states: str) -> list[Disk]:
        return [disk for disk in self.disks if disk.state in states]

    def named_in(self, sentence: str) -> list[Disk]:
        return [disk for disk in self.disks if disk.name in sentence and is_named(sentence, disk.name)]

    def is_down(self, host: str) -> bool:
        """Whether nothing of this machine answers."""
        return all(disk.is_down and disk.condition != "failed" for disk in self.machines.get(host, ())) and all(
            member["role"] == "unreachable" for member in self.members if host_of(member["address"]) == host
        )

    def members_on(self, hosts: Collection[str], disks: Collection[Disk] = ()) -> set[str]:
        """The metadata servers that would be lost with these machines and disks."""
        sharing = Counter(disk.drive for disk in self.disks)
        names, drives = {disk.name for disk in disks}, {disk.drive for disk in disks if sharing[disk.drive] == 1}
        return {
            member["name"]
            for member in self.members
            if (host := host_of(member["address"])) in hosts
            or disk_of(member["name"]) in names
            or (host, (member.get("disk") or {}).get("device")) in drives
        }

    # ---- names

    def machine_name(self, host: str) -> str:
        """`dfs serve` names a disk after its first machine, so most disks of a machine tell its name."""
        if self.starter is not Starter.SERVE or host not in self.machines:
            return host
        return Counter(machine_of(disk.name) for disk in self.machines[host]).most_common(1)[0][0]

    def disk_name(self, disk: Disk) -> str:
        """Users of `dfs serve` know their disks by path, and others by the names that they gave."""
        if self.starter is not Starter.SERVE or not disk.path:
            return disk.name
        return disk.path if len(self.machines) == 1 else f"{self.machine_name(disk.host)}:{disk.path}"

    def names(self, disks: Collection[Disk]) -> list[str]:
        """All disks of a machine are called by the name of the machine, if there are several machines."""
        names = []
        for host, own in self.machines.items():
            chosen = [disk for disk in own if disk in disks]
            if len(self.machines) > 1 and 1 < len(own) == len(chosen):
                names.append(self.machine_name(host))
            else:
                names += map(self.disk_name, chosen)
        return names

    def phrase(self, disks: Collection[Disk]) -> str:
        names = self.names(disks)
        return listed(names) if len(names) <= MAX_NAMED else f"{len(disks)} {self.noun}s"

    def sentence(self, disks: Sequence[Disk], singular: str, plural: str) -> str:
        """As in "a and b are dead.", or "" without disks."""
        return f"{self.phrase(disks)} {singular if len(self.names(disks)) == 1 else plural}." if disks else ""
