"""`dfs protect --at-rest`: the cluster promises that every chunk server's disk is encrypted.

The promise is made only while every recorded chunk server, dead ones too, has reported an encrypted disk.  From then on
a server without one cannot register.  Gateways answer SSE-S3 only under this promise.
"""

from collections.abc import Callable

from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.services import Services
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, Forbidden

MAX_NAMED = 8


class AtRestRequests:
    """
    Handles the request that requires encryption at rest.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._leading = leading

    async def require(self, request: m.RequireEncryption) -> m.Done:
        """
        Turn the requirement of encrypted disks on or off.  Raises BadRequest, which names the servers that are in the
        way.
        """
        leader = self._leading()
        database = self._services.database
        if not request.on:
            return m.Done() if request.dry_run else await database.propose(request, m.Done)
        await leader.run(PeriodicJob.TABLE_CHANGES)
        self._check_disks()
        if request.dry_run or self._services.machine.accounts.at_rest:
            return m.Done()
        await database.propose(request, m.Done)
        try:
            self._check_disks()  # a server may have registered while the command was on its way
        except BadRequest:
            await database.propose(m.RequireEncryption(on=False, dry_run=False), m.Done)
            raise
        return m.Done()

    def _check_disks(self) -> None:
        roster = self._services.roster
        disks = [(entry.record.name, entry.disk) for number in roster.numbers() if (entry := roster.entry(number))]
        if plain := [name for name, disk in disks if disk is not None and not disk.encrypted]:
            raise BadRequest(
                f"these chunk servers have disks that are not encrypted: {', '.join(plain[:MAX_NAMED])}",
                hint="convert them as `dfs manual security` says; on dm-crypt, start them with "
                "DFS_DISK_IS_ENCRYPTED=yes",
            )
        if unknown := [name for name, disk in disks if disk is None]:
            names = ", ".join(unknown[:MAX_NAMED])
            raise BadRequest(
                f"these chunk servers have not said whether their disks are encrypted: {names}",
                hint="start them, or remove them with `dfs retire` or `dfs node remove`",
            )


def check_admitted(services: Services, request: m.Register) -> None:
    """Raise Forbidden for an unencrypted chunk server, if the cluster requires encryption at rest."""
    if services.machine.accounts.at_rest and not request.encrypted:
        raise Forbidden(
            f"this cluster stores files only on encrypted disks, and that of {request.name} is not",
            hint="start it with an empty folder and DFS_DISK_KEY_FILE, or run `dfs protect off --at-rest`",
        )
