"""`dfs invite`, which prints a line with which one more machine joins the cluster, and the parsing of that line."""

import argparse
import shlex
import sys
from collections.abc import Mapping
from contextlib import suppress

from dfs.cli.command import Command
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json
from dfs.client.admin.invitations import (
    INVITATION_LIFETIME,
    LOGIN_PREFIX,
    PREFIX,
    hosts_of,
    invitation_line,
    is_loopback_only,
    make_invitation,
)
from dfs.client.api import Client
from dfs.client.logins import Login
from dfs.codec.text import pasted, without_notes
from dfs.runtime.address import parse_address
from dfs.runtime.container import INNER_ADDRESSES, has_private_network
from dfs.runtime.disk_names import disk_of
from dfs.runtime.errors import SettingError
from dfs.runtime.interfaces import Runtime
from dfs.serve import network


async def invite(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    members = (await client.membership.members()).members
    if not any(disk_of(member.name) for member in members):
        hint = "`dfs manual by-hand` shows how to add servers to it"
        raise CommandFailed("this cluster was not made by `dfs serve`, so it takes no invitations", hint, 2)
    login = await make_invitation(client.users, runtime)
    line = invitation_line(login)
    if options.json:
        print_json({"invitation": line, "user": login.user, "seconds": INVITATION_LIFETIME, "addresses": login.meta})
        return 0
    print(line, flush=True)
    print(
        "On the new machine, within an hour: dfs serve --join THIS-LINE DISK...\n"
        "For a service, use sudo and the full path: sudo /opt/dfs/bin/dfs serve --install --join THIS-LINE DISK...\n"
        "The invitation works once, and gives access to all files. "
        f"To cancel it, run `dfs user remove {shlex.quote(login.user)}`.",
        file=sys.stderr,
    )
    if is_loopback_only(login):
        print(
            "dfs: other machines cannot reach this cluster: start `dfs serve` with another --address", file=sys.stderr
        )
    elif has_private_network():
        print(f"dfs: {INNER_ADDRESSES}", file=sys.stderr)
    else:
        print(address_note(login, network.own_addresses()), file=sys.stderr)
    return 0


def address_note(login: Login, own: Mapping[str, str]) -> str:
    """Say where the invited machine will look for the cluster, and how to choose another network if there is one.

    :param own: this machine's addresses, each with its interface.
    """
    note = f"The new machine must reach this cluster at {hosts_of(login)}."
    invited = {parse_address(each).host for each in login.meta}
    others = [f"{address} ({interface})" for address, interface in own.items() if address not in invited]
    if not others or invited.isdisjoint(own):
        return note
    return (
        f"{note} This machine also has {', '.join(others)}.\n"
        "To use another network, such as a VPN, restart `dfs serve` with --advertise ADDRESS, and invite again.\n"
        "For a service: sudo dfs serve --install --advertise ADDRESS"
    )


def parse_invitation(line: str) -> Login:
    """Parse a line of `dfs invite` into the login that it holds.  Raises CommandFailed."""
    with suppress(ValueError, SettingError):
        login = Login.parse(LOGIN_PREFIX + without_notes(pasted(line)).removeprefix(PREFIX))
        if [parse_address(address) for address in login.meta]:
            return login
    raise CommandFailed("this is not an invitation", f"give the whole line of `dfs invite`; it begins with {PREFIX}", 2)


INVITE = Command(invite)
