"""Decides on which nodes the replicas of a chunk are placed.  Pure.

::

    policy.py         the placement policy: draws the nodes for the replicas of a chunk
    candidates.py     nodes that have free space, by rack, with their weights
    racks.py          how close two racks are
    replication.py    what a chunk lacks, and which of its replicas is surplus
    capacity.py       how much the disks can still store together, and how much space they lack
"""
