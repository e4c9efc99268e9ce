"""How long a cluster may go on refusing uploads after its disks have free space again (S21).

Free space is polled, and a poll's result is passed on by the next report.  So there are two delays in a row for each
kind of server, and the leader must know of the room once they are over.
"""

from dfs.metaserver.cluster import disk_space
from dfs.simulation.cluster.cluster import ClusterSettings

TRANSIT_SECONDS = 0.25  # for the measurement and its message


def seconds_until_noticed(settings: ClusterSettings) -> float:
    """Return the seconds within which the leader must notice that the disks have free space again.  A member measures
    its disk at an interval, and the leader counts the short members at the same one.  A chunk server's heartbeat
    carries what was measured at the heartbeat before.
    """
    return 2 * max(disk_space.INTERVAL, settings.heartbeat_interval) + TRANSIT_SECONDS
