"""A status as the first page draws it: three lines, and the machines.  Pure.

The lines are made of *bands*: all chunks, sorted by how many copies they have.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any

from attrs import frozen

from dfs.client.admin.status import disk_state
from dfs.protocol.messages import Overview
from dfs.protocol.redundancy import Scheme

LINES = 3
Status = dict[str, Any]
Server = dict[str, Any]


@frozen
class Band:
    """``copies`` lines are solid here; ``gap`` says how the others are drawn: missing, doubt or unwanted."""

    chunks: int
    copies: int
    gap: str
    label: str


def servers_in(status: Status, *states: str) -> list[Server]:
    return [server for server in status["chunk_servers"] if server["state"] in states]


def host_of(server: Server) -> str:
    return str(server["address"].rpartition(":")[0])


def is_local(server: Server) -> bool:
    return host_of(server).startswith(("127.", "localhost", "[::1]"))


def shortfall(lost: int, single: int, short: int, gap: str) -> list[Band]:
    """``short`` chunks have several copies, but not all."""
    return [Band(lost, 0, gap, "with no copy"), Band(single, 1, gap, "with one"), Band(short, 2, gap, "with too few")]


def with_rest(chunks: int, worst_first: Sequence[Band]) -> list[Band]:
    """From left to right."""
    rest = Band(chunks - sum(band.chunks for band in worst_first), LINES, "", "chunks with all copies")
    return [band for band in (rest, *reversed(worst_first)) if band.chunks > 0]


def bands(status: Status, overview: Overview) -> list[Band]:
    """The debt is exact.  Of silent servers and of files with fewer copies only sums are known: the worst is drawn."""
    debt = status["debt"]
    lost, single = debt.get("no_copy", 0), debt["single_copy"]
    found = shortfall(lost, single, debt["chunks"] - lost - single, "missing")
    left = max(0, overview.chunks - debt["chunks"])
    fewer = LINES * overview.chunks - overview.replicas - (debt["chunks"] + single + 2 * lost)
    if silent := servers_in(status, "suspect", "maintenance"):
        held = sum(server["chunks"] for server in silent)
        found.append(Band(min(left, held), max(0, LINES - len(silent)), "doubt", "in doubt"))
    elif fewer > 0:
        is_counting = status["healing"]["counting"] or debt["chunks"]
        gap, label = ("doubt", "being counted") if is_counting else ("unwanted", "at most want fewer copies")
        found.append(Band(min(left, fewer), 1 if fewer > left else 2, gap, label))
    return with_rest(overview.chunks, found)


def machines(status: Status) -> list[dict[str, Any]]:
    """A dead server shows its share of what is left to copy.  Servers are grouped by rack, or by a shared host."""
    servers = status["chunk_servers"]
    hosts = [host_of(server) for server in servers]
    dead = servers_in(status, "dead")
    owed = min(1.0, status["debt"]["bytes"] / (sum(server["used"] for server in dead) or 1))
    share_hosts = len(set(hosts)) < len(hosts)
    return [
        {
            **{key: server[key] for key in ("name", "address", "state", "chunks")},
            "folder": (server.get("disk") or {}).get("folder", ""),
            "disk": disk_state(server),
            "group": server["rack"] or (host if share_hosts else ""),
            "used": round(server["used"] * owed) if server["state"] == "dead" else server["used"],
            "total": server["used"] + server["free"],
        }
        for server, host in zip(servers, hosts, strict=True)
    ]


def _device(server: Server) -> tuple[str, object]:
    """Equal for servers on one disk.  Local servers that do not report their disk are taken to share one."""
    if server.get("disk"):
        return host_of(server), server["disk"]["device"]
    return "", None if is_local(server) else server["name"]


def room_with(status: Status, scheme: Scheme) -> int:
    """Bytes of large files that still fit.  They keep their copies while the servers are too few for the shards."""
    if len(servers_in(status, "alive")) < scheme.pieces:
        return room(status, scheme.written_copies)
    return scheme.data * room(status, scheme.pieces)


def room(status: Status, copies: int) -> int:
    """Bytes of files that still fit, each copy on a server of its own.  Servers on one disk share its free space."""
    alive = servers_in(status, "alive")
    sharing = Counter(map(_device, alive))
    free: list[int] = sorted((server["free"] // sharing[_device(server)] for server in alive), reverse=True)
    copies = min(copies, len(free))
    return min((sum(free[largest:]) // (copies - largest) for largest in range(copies)), default=0)
