"""`dfs invite`, and `dfs serve --join`."""

from __future__ import annotations

import argparse
import sys
from contextlib import suppress

from dfs.cli.command import Command
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json
from dfs.client.admin.invitations import (
    LIFETIME,
    LOGIN_PREFIX,
    PREFIX,
    invitation_line,
    is_loopback_only,
    make_invitation,
)
from dfs.client.api import Client, connect
from dfs.client.errors import FileNotFound, PermissionDenied
from dfs.client.logins import Login
from dfs.raft.survivor import epoch_of
from dfs.runtime.address import parse_address
from dfs.runtime.errors import SettingError
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import disk_of
from dfs.serve import network
from dfs.serve.machine import Machine
from dfs.serve.record import Notes

PATIENCE = 10.0


async def invite(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    members = (await client.membership.members()).members
    if not any(disk_of(member.name) for member in members):
        hint = "doc/machines.md shows how to add servers to it"
        raise CommandFailed("this cluster was not made by `dfs serve`, so it takes no invitations", hint, 2)
    login = await make_invitation(client.users, runtime)
    line = invitation_line(login)
    if options.json:
        print_json({"invitation": line, "user": login.user, "seconds": LIFETIME})
        return 0
    print(line, flush=True)
    print(
        "On the new machine, within an hour: dfs serve --join THIS-LINE DISK...\n"
        f"It works once, and gives access to all files. `dfs user remove {login.user}` takes it back.",
        file=sys.stderr,
    )
    if is_loopback_only(login):
        print(
            "dfs: other machines cannot reach this cluster: start `dfs serve` with another --address", file=sys.stderr
        )
    return 0


def parse_invitation(line: str) -> Login:
    """Raises CommandFailed."""
    with suppress(ValueError, SettingError):
        login = Login.parse(LOGIN_PREFIX + line.strip().removeprefix(PREFIX))
        if [parse_address(address) for address in login.meta]:
            return login
    raise CommandFailed("this is not an invitation", f"give the whole line of `dfs invite`; it begins with {PREFIX}", 2)


async def join(machine: Machine, line: str, runtime: Runtime) -> None:
    """Make the first folder a disk of the cluster that invites. A machine that has joined already needs nothing."""
    login = parse_invitation(line)
    if machine.key:
        if login.cluster.hex() != machine.cluster:
            hint = "two clusters cannot be merged: join with empty disks, then copy the files with `dfs sync`"
            raise CommandFailed(f"{machine.in_use()[0][0].path} belongs to another cluster", hint, 2)
        return
    disk = machine.first_disk()
    machine.host = machine.options.address or network.own_address(login.meta)
    try:
        async with connect(login.meta, runtime=runtime, patience=PATIENCE, login=login) as client:
            members = await client.membership.members()
            machine.key, machine.name = await client.membership.join(machine.name)
    except (PermissionDenied, FileNotFound) as error:
        raise CommandFailed(
            "the invitation was used already, or has expired", "`dfs invite` makes a new one", 7
        ) from error
    machine.notes = Notes(members={each.name: each.address for each in members.members}, epoch=epoch_of(members.term))
    machine.adopt(disk, ())


INVITE = Command(invite)
