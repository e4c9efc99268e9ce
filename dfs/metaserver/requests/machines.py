"""Handles the requests of machines that join by invitation, and for the certificate authority; see
dfs.protocol.messages.machines.
"""

from collections import deque
from collections.abc import Callable
from itertools import count

from dfs.metaserver.services import Services
from dfs.protocol import messages as m
from dfs.protocol.errors import PermissionDenied
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.messages.machines import is_invitation
from dfs.protocol.security.ring import Ring
from dfs.runtime.disk_names import disk_of, machine_of
lazy from dfs.protocol.security.authority import authorities

MAX_NAME = 16


def _authorities(ring: Ring) -> bytes:
    return authorities(ring)


class MachineRequests:
    """
    Handles the requests to join the cluster and to get its certificate authority.

    :param leading: raises NotLeader or Unavailable unless this member leads.
    """

    def __init__(self, services: Services, leading: Callable[[], object]) -> None:
        self._services = services
        self._leading = leading
        self._given: deque[str] = deque(maxlen=64)  # names of machines whose disks may not have registered yet
        self._authority: tuple[Ring, bytes] | None = None

    async def join(self, peer: PeerInfo, request: m.Join) -> m.Joined:
        """Give an invited machine the cluster's keys and a unique name.  The invitation is revoked through the log
        before the keys leave, so only one machine gets them.
        """
        services = self._services
        self._leading()
        account = None if peer.token else services.machine.accounts.by_name.get(peer.user)
        if not (services.config.invitations and account is not None and is_invitation(account.user)):
            raise PermissionDenied("permission denied: this needs an invitation to a cluster of `dfs serve`")
        await services.database.propose(m.RevokeKeys(request.operation, peer.user, None, True), m.Done)
        taken = {services.roster.name(number).rpartition("-")[0] for number in services.roster.numbers()}
        taken |= {machine_of(disk_of(member)) for member in services.members}  # a witness has no chunk server
        wished = request.name[:MAX_NAME]
        names = (f"{wished}{number if number > 1 else ''}" for number in count(1))
        name = next(each for each in names if each not in taken and each not in self._given)
        self._given.append(name)
        return m.Joined(services.keys.ring.encode(), name)

    async def authority(self, request: m.GetAuthority) -> m.Authority:
        ring = self._services.keys.ring
        if self._authority is None or self._authority[0] != ring:
            self._authority = ring, await self._services.runtime.threads.run(_authorities, ring)
        return m.Authority(self._authority[1])
