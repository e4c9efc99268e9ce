"""Fault injection: faults are drawn from a seed, one after the other and overlapping.  Each ends by itself, or when all
are ended.

::

    draw.py             which fault comes when, and the end of them all
    context.py          what every kind of fault uses
    processes.py        processes that are killed, paused or upgraded; clocks
    network.py          cut, slow and broken links
    disks.py            slow, full, failing and damaged disks; rot_map.py: where bytes may be damaged
    tables.py           tables of a metadata server that are damaged or hang
    metadata_admin.py   changes of the metadata cluster
    node_admin.py       drains, maintenance and removal of chunk servers

Faults are bounded so that the cluster can recover: a chunk server's disk is lost for good only while each chunk has a
copy on another one and nothing is being damaged; of each chunk, the copies on one server at most are damaged, and of
the metadata servers' disks a minority; most of the time a majority of the metadata servers is running.
"""

from dfs.simulation.faults.context import Decision
from dfs.simulation.faults.draw import KINDS, USUAL, Faults, Mix

__all__ = ["KINDS", "USUAL", "Decision", "Faults", "Mix"]
