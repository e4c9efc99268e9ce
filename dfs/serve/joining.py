"""Lets a new machine join the cluster that has invited it."""

from __future__ import annotations

from collections.abc import Collection

from dfs.client.admin.invitations import hosts_of
from dfs.client.api import Client, connect
from dfs.client.errors import FileNotFound, PermissionDenied, Unavailable
from dfs.client.logins import Login
from dfs.protocol.messages import Members
from dfs.raft.survivor import epoch_of
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import Runtime
from dfs.serve.machine import Machine
from dfs.serve.record import MachineConfig

REQUEST_TIMEOUT = 10.0


class InvitationRefused(CommandFailed):
    """The invitation was used already or has expired.  Another one may work."""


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
    try:
        async with connect(login.meta, runtime=runtime, patience=REQUEST_TIMEOUT, login=login) as client:
            members = await _first_answer(client, login)
            key, free_name = await client.membership.join(machine.name)
    except (PermissionDenied, FileNotFound) as error:
        raise InvitationRefused(
            "the invitation was used already, or has expired", "`dfs invite` makes a new one", 7
        ) from error
    machine.key = key
    addresses = {each.name: each.address for each in members.members}
    machine.config = MachineConfig(members=addresses, epoch=epoch_of(members.term))
    if disks is None:
        machine.name = free_name
    else:
        machine.note_lost(disks)
    machine.adopt(disk, ())


async def _first_answer(client: Client, login: Login) -> Members:
    """Ask the cluster for its members.  Raises Unavailable with advice on the invitation's addresses, and DFSError."""
    try:
        return await client.membership.members()
    except Unavailable as error:
        hint = (
            f"check that the cluster runs, and that this machine can reach {hosts_of(login)}. If the machines meet in "
            "another network, such as a VPN, restart `dfs serve` there with --advertise and its address in that "
            "network. Then run `dfs invite` again"
        )
        raise Unavailable(error.message, hint, error.nodes) from error
