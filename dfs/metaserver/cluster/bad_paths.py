"""Turns the chunk servers' reports on their network into alarms: slow nodes, and links that lose large packets."""

from dfs.metaserver.cluster.alarms import Alarms
from dfs.metaserver.cluster.roster import Roster
from dfs.protocol.errors import CHECK_MTU
from dfs.protocol.messages import ProblemKind
from dfs.protocol.values import NodeState


def review_paths(roster: Roster, alarms: Alarms, now: float) -> None:
    """Update the alarms about bad links, and the set of slow nodes that placement avoids.  Only reports by and about
    living nodes count.
    """

    def lives(number: int) -> bool:
        return roster.opinion(number, now) not in (NodeState.SUSPECT, NodeState.DEAD)

    def is_credible(reporter: int, node: int) -> bool:
        """Whether a slow flow is the fault of its receiver.  To another site it passes the reporter's own uplink, where
        one flow may starve another.  So a reporter behind another uplink has to find that machine slow too.
        """
        are_together = roster.distances.are_together
        if are_together(reporter, node):
            return True
        machine = {node, *roster.machine_peers(node)}
        others = (other for other, rates in roster.bad_paths.items() if any(map(rates.get, machine)))
        return any(lives(other) and not are_together(reporter, other) for other in others)

    slow_links: dict[str, str] = {}
    lossy_links: dict[str, str] = {}
    slow: set[int] = set()
    for reporter, rates in roster.bad_paths.items():
        for node, rate in rates.items():
            if node not in roster or not lives(node) or not lives(reporter):
                continue
            here = roster.name(reporter)
            there = roster.name(node)
            if not rate:
                pair = " and ".join(sorted((here, there)))
                lossy_links[pair] = f"large messages do not pass between {pair}, but small ones do: {CHECK_MTU}"
            elif is_credible(reporter, node):
                slow.add(node)
                slow_links[there] = (
                    f"{there} is slow: {here} reaches it with {rate * 8 / 1e6:.2g} Mbit/s, so uploads go on without it"
                )
    roster.changed |= slow ^ roster.slow
    roster.slow = slow
    alarms.replace(ProblemKind.SLOW_LINK, slow_links)
    alarms.replace(ProblemKind.MTU, lossy_links)
