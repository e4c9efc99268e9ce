"""Healing: which replicas to copy, and which to remove.  Pure: no clock, no network, no disk.

::

    planner.py           which chunk to copy next, from which node, to which node
      scans.py             reads the tables for chunks that need a copy
      sweeps.py            when all chunks, the new ones, or those with surplus replicas are read
      backlog.py           chunks that wait for a copy, the most urgent first
      choice.py            what a chunk needs; source and target of its next copy
      idle_nodes.py        which nodes may take part in a copy now
      streams.py           how many copies each node takes part in; rate_limit.py: and how fast
      runs.py              small chunks that are copied together
      broken_links.py      pairs of nodes that do not reach one another
      pending.py           copies under way; retries.py: those that failed
      unplaceable.py       chunks that are lost, or have no place
    salvage.py           asks for stale replicas of lost chunks
    balance.py           rebalancing: which nodes are too full; drains.py: which nodes are being emptied
    removals.py          when a node's folder may leave the cluster
    trimmer.py           which surplus replicas to remove; stale.py: and which outdated ones
    conversion.py        the decisions in a change of scheme
    collector.py         which replicas of deleted files to remove
    inventory_diff.py    what a node holds, compared with the record
    verifications.py     replicas that are read again because of reported damage
    debt.py              how many copies are missing, and how long it will take
"""
