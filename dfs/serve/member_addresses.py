"""Finds the addresses of the metadata members when machines change their addresses and disks move.  Pure.

A member stays at its known address while it answers there.  A silent member is looked for where the chunk server of its
disk has registered with the present leader.  An older registration may be of another machine, to which the disk was
lent.  Until the leader has seen a move, a hint counts more.  Hints come from the owner, from a peer, or from a leader
that was found at another address than the known one.
"""

from collections import Counter
from collections.abc import Mapping

from attrs import frozen

from dfs.protocol.messages import LineageReport
from dfs.protocol.values import NodeState
from dfs.runtime.address import NO_PORT, Address, parse_address
from dfs.runtime.disk_names import disk_of, is_metadata_disk, machine_of
from dfs.serve.cluster_status import ClusterStatus
from dfs.serve.plan import host_of


@frozen
class Located:
    """The result of :func:`locate`.

    :ivar members: their addresses, by name.
    :ivar hints: those that the leader has not confirmed yet.
    """

    members: Mapping[str, str]
    hints: Mapping[str, str]


def locate(status: ClusterStatus, former: Mapping[str, str], hints: Mapping[str, str]) -> Located:
    """Work out the present address of each member.  Without a leader the set of members stays the same, and only hints
    change their addresses.

    :param former: the addresses that were known so far, by member.
    :param hints: hosts, by member.
    """
    listed = status.addresses if status.leader else former
    registered = _registered_hosts(status)
    answering = {member.name: host_of(member.own_address) for member in status.members if member.own_address}
    members = {}
    open_hints = dict(hints)
    for name, address in listed.items():
        known = former.get(name, address)
        host = hints.get(name) or host_of(known)
        if not status.leader:
            confirmed = None
        elif answering.get(name) == host:  # a chunk server that has registered elsewhere runs on a clone of the disk
            confirmed = host
        elif is_metadata_disk(disk_of(name)):
            confirmed = host_of_member(name, answering.get(name, host), registered)
        else:
            confirmed = registered.get(disk_of(name))

        if confirmed == hints.get(name):
            open_hints.pop(name, None)
        port = parse_address(address).port
        if port == NO_PORT:  # the leader's machine avoids that member
            port = parse_address(known).port
        members[name] = str(Address(open_hints.get(name) or confirmed or host, port))
    return Located(members, open_hints)


def hint_from_leader(leader: LineageReport, known: Mapping[str, str]) -> dict[str, str]:
    """Return the host of a leader by its name, if this machine looks for it on another host.

    A leader opens the connections to its followers, so it stays the leader although their machines cannot find it.
    Without this hint they would never learn its address.

    :param known: the addresses of the members, by name.
    """
    own = next((member.address for member in leader.members if member.name == leader.node), "")
    if not own or leader.node not in known or host_of(own) == host_of(known[leader.node]):
        return {}
    return {leader.node: host_of(own)}


def _registered_hosts(status: ClusterStatus) -> dict[str, str]:
    """Return the hosts of the living chunk servers that have reported to the present leader, by name."""
    heard = (server for server in status.chunk_servers if server.free or server.disk)
    return {server.name: host_of(server.address) for server in heard if server.state is NodeState.ALIVE}


def host_of_member(member: str, former: str, hosts: Mapping[str, str]) -> str:
    """Return the host of a member on a metadata disk.  It stays the ``former`` one until the data disks of its machine
    have moved to another address.

    :param hosts: of the chunk servers that are alive, by name.
    """
    beside = Counter(host for name, host in hosts.items() if machine_of(name) == machine_of(disk_of(member)))
    if former in hosts.values() or not beside:
        return former
    return beside.most_common(1)[0][0]
