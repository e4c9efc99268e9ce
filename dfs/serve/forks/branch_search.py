"""Searches other machines for members of another branch of the cluster's history: where to ask, and how often.

Machines that follow different branches have to find each other, although neither lists the other's members any more.
So a machine goes on asking former members for a day, and each question carries the addresses of its own members.  The
member that is asked passes those on to its machine.  After a restart, the forks that the leader has recorded say on
which hosts to look.
"""

from collections.abc import Iterable, Iterator

from dfs.client.admin.status import ask
from dfs.client.errors import DFSError
from dfs.protocol.limits import MAX_META_MEMBERS
from dfs.protocol.messages import GetLineage, LineageReport
from dfs.runtime.address import Address, parse_address
from dfs.runtime.concurrency import gather
from dfs.runtime.interfaces import Runtime
from dfs.serve.machine import Machine
from dfs.serve.network import LIKELY_MEMBER_PORTS

SEARCH_INTERVAL = 60.0
"""Seconds between two searches under our own leader.  For as long, a new address is asked in every round."""

LEADERLESS_INTERVAL = 2.0
REMEMBER_SECONDS = 86400.0
MAX_ADDRESSES = 4 * MAX_META_MEMBERS


class BranchSearch:
    """Remembers the addresses at which another branch may answer, and asks them when a search is due."""

    def __init__(self, machine: Machine, runtime: Runtime) -> None:
        self._machine = machine
        self._runtime = runtime
        self._named_at: dict[str, float] = {}  # by address on another machine, the latest last
        self._asked_at = self._now()
        self._hurry_until = 0.0
        self._silent_hosts: list[str] = []  # in the last search

    def _now(self) -> float:
        return float(self._runtime.reactor.seconds())

    @property
    def addresses(self) -> list[str]:
        """The addresses of present and former members on other machines, and those that other branches have named."""
        return list(self._named_at)

    def add_addresses(self, addresses: Iterable[str]) -> None:
        """Note addresses at which members of another branch may answer, and search in every round for a while."""
        own = self._machine.config.members.values()
        if self._remember(address for address in addresses if address not in own):
            self._hurry_until = self._now() + SEARCH_INTERVAL

    def note_leader(self) -> None:
        """Note that our branch has a leader, and forget the addresses that nobody has named for a day.  Without a
        leader no address is forgotten, because any may be the way back.
        """
        self._remember(self._machine.config.members.values())
        oldest = self._now() - REMEMBER_SECONDS
        self._named_at = {address: time for address, time in self._named_at.items() if time > oldest}

    def _remember(self, addresses: Iterable[str]) -> bool:
        """Keep the addresses that are on other machines, and return whether there were any.  This machine's disks show
        their branches themselves.
        """
        elsewhere = [address for address in addresses if parse_address(address).host != self._machine.host]
        for address in elsewhere:
            self._named_at.pop(address, None)
            self._named_at[address] = self._now()
        self._named_at = dict(list(self._named_at.items())[-MAX_ADDRESSES:])
        return bool(elsewhere)

    def is_due(self, served: LineageReport | None) -> bool:
        """Whether it is time to ask for other branches again.

        :param served: the report of our leader, if there is one.
        """
        since_last = self._now() - self._asked_at
        if self._now() < self._hurry_until:
            return True
        if served is None:
            return since_last >= LEADERLESS_INTERVAL
        has_somewhere_to_ask = self._named_at or self._machine.options.hints or any(self._hosts_of_forks(served))
        return bool(has_somewhere_to_ask) and since_last >= SEARCH_INTERVAL

    async def ask(self, served: LineageReport | None, further: Iterable[str]) -> dict[str, LineageReport]:
        """Ask all members that this machine knows of, and those at the further addresses.

        Without a leader it also tries the likely ports of each host on which nobody answered last time.  The members
        there may have been replaced while this machine was away.
        """
        self._asked_at = self._now()
        hosts = list(dict.fromkeys(self._hosts_of_forks(served))) if served else self._silent_hosts
        guessed = (str(Address(host, port)) for host in hosts for port in LIKELY_MEMBER_PORTS)
        reports = await ask_members(self._machine, self._runtime, (*self._named_at, *further, *guessed))

        known = _hosts((*self._machine.config.members.values(), *self._named_at)) - {self._machine.host}
        self._silent_hosts = sorted(known - _hosts(reports))[:MAX_META_MEMBERS]
        return reports

    def _hosts_of_forks(self, served: LineageReport) -> Iterator[str]:
        """The hosts with the other branch of an open fork, if no address is known there."""
        known = {self._machine.host, *_hosts(self._named_at)}
        for fork in served.open_forks:
            if fork.host and fork.host not in known:
                yield fork.host


def _hosts(addresses: Iterable[str]) -> set[str]:
    return {parse_address(address).host for address in addresses}


async def ask_members(machine: Machine, runtime: Runtime, further: Iterable[str] = ()) -> dict[str, LineageReport]:
    """Ask the machine's members, and those at the ``further`` addresses, for their lineages.  Returns the answers by
    address.
    """
    return await ask_at(machine, runtime, (*machine.known_addresses, *sorted(machine.avoided), *further))


async def ask_at(machine: Machine, runtime: Runtime, addresses: Iterable[str]) -> dict[str, LineageReport]:
    """Ask the members at these addresses for their lineages.  Returns the answers by address.

    Each learns where our members are, so that its machine comes to the same result.
    """
    request = GetLineage(of_leader=False, rivals=tuple(machine.config.members.values())[:MAX_META_MEMBERS])
    login = machine.login

    async def ask_one(address: str) -> LineageReport | None:
        try:
            return await ask(runtime, address, request, LineageReport, login)
        except DFSError:  # it is down, or no member is there
            return None

    asked = list(dict.fromkeys(addresses))
    answers = await gather(runtime.reactor, map(ask_one, asked))
    return {address: report for address, report in zip(asked, answers, strict=True) if report is not None}


async def ask_widely(machine: Machine, runtime: Runtime) -> dict[str, LineageReport]:
    """Ask the machine's members for their lineages, and then all members that these have heard of."""
    reports = await ask_members(machine, runtime)
    named = [address for each in reports.values() for address in (*each.rivals, *(m.address for m in each.members))]
    further = [address for address in named if address not in machine.known_addresses and address not in reports]
    return await ask_members(machine, runtime, further) if further else reports
