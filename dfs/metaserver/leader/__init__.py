"""The state that a leader keeps in memory during its term, and forgets when it steps down.

::

    leader.py         the Leader, which holds all the rest; what follows when a chunk server changes
    liveness.py       the failure detector: which chunk servers are alive, suspect or dead
    reboots.py        when repair waits for a whole machine
    jobs.py           jobs on their way to chunk servers
    inventories.py    whose inventory was taken, and who is asked next
    allocation.py     nodes for new chunks, and what they are promised
    grants.py         signed permissions for chunk servers
    leases.py         which uploads still have a writer
    claims.py         which mount has locked which name
    closed_drafts.py  drafts whose close waits for its log entry
    reserved_ids.py   ids for small files, and who was granted them
    conversions.py    chunks that wait for another scheme, and their jobs
    agenda.py         when which top folder needs upkeep
    census.py         what the stored chunks survive
    space.py          how much space the disks lack, and whether some is on its way back
    unfinished.py     the unfinished uploads, and the space that they hold
    trash.py          why the trash is purged early, and what the owner sees of it
    purge_plan.py     which files of the trash would free how much
    mirror_machines.py  which machine runs each mirror, and each test of a target
    activity.py       what healing did, for the log of events
    read_only.py      what differs under `dfs serve --read-only`
    periodic_job.py   the names of the periodic jobs
    pace.py           the jobs slow down while the leader is idle
"""
