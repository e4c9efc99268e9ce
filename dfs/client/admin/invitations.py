"""Invitations, with which a machine joins a cluster of `dfs serve`.

An invitation is the login of a user without rights whose key ends after an hour. The one thing that it can do is to ask
for the cluster's key, and that request removes the user. So it travels encrypted and appears in the audit log as any
login does.
"""

from contextlib import suppress
from ipaddress import ip_address

from dfs.client.admin.users import Users
from dfs.client.errors import FileNotFound
from dfs.client.logins import Login
from dfs.protocol.messages.machines import INVITED, is_invitation
from dfs.runtime.address import parse_address
from dfs.runtime.interfaces import Runtime

INVITATION_LIFETIME = 3600.0
PREFIX = "invite1:"
LOGIN_PREFIX = f"login1:{INVITED}"


async def make_invitation(users: Users, runtime: Runtime) -> Login:
    """Create an invitation, and remove those that have expired.  Raises DFSError."""
    for account in await users.list():
        if is_invitation(account.user) and not account.keys:
            with suppress(FileNotFound):
                await users.remove(account.user.name)
    return await users.add(f"{INVITED}{runtime.entropy(4).hex()}", lifetime=INVITATION_LIFETIME)


def invitation_line(login: Login) -> str:
    """Format an invitation as the text that `dfs serve --join` takes."""
    return PREFIX + login.line().removeprefix(LOGIN_PREFIX)


def is_loopback_only(login: Login) -> bool:
    """Whether other machines cannot reach the cluster at the addresses in this login."""
    return all((place := parse_address(each)).is_ip and ip_address(place.host).is_loopback for each in login.meta)


def hosts_of(login: Login) -> str:
    """Name the hosts at which an invited machine looks for the cluster, for a message."""
    return ", ".join(dict.fromkeys(parse_address(each).host for each in login.meta))
