"""The invariants that the simulator checks during a run and after it.

::

    durability.py     committed chunks are on enough disks; all is repaired some time after the last fault
    acknowledged.py   an acknowledged upload is durable at the moment of its acknowledgement
    sharing.py        stored bytes that files share are counted right
    stored_bytes.py   each stored byte counts once, for the best of its keepers
    shards.py         what must hold of coded chunks
    history.py        the history tables agree with the files
    walks.py          what a walk over all files would find is marked or has its due time
    claims.py         a clone of the cluster survives the losses that Health claims
    free_space.py     how soon a cluster must notice that its disks have free space again
    audit.py          each change has one line in the audit log, and no line is false
    raft.py           the safety properties of Raft
    logs.py           no unexpected failure is logged
"""
