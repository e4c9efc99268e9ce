"""Lets a new machine join the cluster that has invited it."""

from collections.abc import Collection

from dfs.client.admin.invitations import hosts_of
from dfs.client.api import connect
from dfs.client.errors import FileNotFound, PermissionDenied, Unavailable
from dfs.client.logins import Login
from dfs.protocol.messages import NodeInfo
from dfs.raft.survivor import epoch_of
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import Runtime
from dfs.serve.machine import Machine, ServeOptions
from dfs.serve.record import MachineConfig

REQUEST_TIMEOUT = 10.0
UNREACHABLE = (
    "check that the cluster runs, and that this machine can reach {hosts}. If the machines meet in another network, "
    "such as a VPN, restart `dfs serve` on the inviting machine with --advertise and its address in that network. "
    "Then run `dfs invite` again"
)


class InvitationRefused(CommandFailed):
    """The invitation was used already or has expired.  Another one may work."""


def _check_encryption(options: ServeOptions, nodes: Collection[NodeInfo]) -> None:
    """Raise CommandFailed if this machine would be the only one to keep the cluster's key and files unencrypted."""
    disks = [node.disk for node in nodes if node.disk is not None]
    is_cluster_encrypted = bool(disks) and all(disk.encrypted for disk in disks)
    if is_cluster_encrypted and options.disk_keys is None and not options.is_encrypted_below:
        raise CommandFailed(
            "the disks of that cluster are encrypted, but this machine has no disk key",
            "make one with `dfs disk-key create FILE`, and join with --disk-key-file FILE. "
            "If these disks are on dm-crypt, set DFS_DISK_IS_ENCRYPTED=yes instead. The invitation is still valid",
            2,
        )


async def join(machine: Machine, login: Login, runtime: Runtime, disks: Collection[str] | None = None) -> None:
    """Join the cluster that has issued this invitation, and make the machine's first folder one of its disks.  A
    machine that has joined already needs nothing.

    :param login: the invitation.
    :param disks: those that the machine had before, if its name is known to be its own.  It keeps that name then,
        and replaces them.
    """
    if machine.key:
        if login.cluster.hex() != machine.cluster:
            hint = "two clusters cannot be merged: join with empty disks, then copy the files with `dfs sync`"
            raise CommandFailed(f"{machine.in_use()[0][0].path} belongs to another cluster", hint, 2)
        return
    disk = machine.first_disk()
    await machine.look_up_members(login.meta)
    machine.find_address(login.meta)
    is_reached = False
    try:
        async with connect(login.meta, runtime=runtime, patience=REQUEST_TIMEOUT, login=login) as client:
            is_reached = True
            members = await client.membership.members()
            _check_encryption(machine.options, await client.operator.nodes())
            key, free_name = await client.membership.join(machine.name)
    except Unavailable as error:
        if is_reached:
            raise
        raise Unavailable(error.message, UNREACHABLE.format(hosts=hosts_of(login)), error.nodes) from error
    except (PermissionDenied, FileNotFound) as error:
        hint = "to get a new one, run `dfs invite` on a machine of the cluster"
        raise InvitationRefused("the invitation was used already, or has expired", hint, 7) from error
    machine.key = key
    addresses = {each.name: each.address for each in members.members}
    machine.config = MachineConfig(members=addresses, epoch=epoch_of(members.term))
    if disks is None:
        machine.name = free_name
    else:
        machine.note_lost(disks)
    machine.adopt(disk, ())
