"""The group of metadata servers, and what each of them knows of the chunk servers.

::

    members.py           names and addresses of the metadata members
    identity.py          which data folder belongs to which member
    raft_transport.py    Raft's messages between members; peers.py: other requests between them
    descent.py           members that have applied different entries are kept apart
    clock.py             cluster time, which goes on in memory while nothing is written
    refusals.py          alarms about servers that are too old, or hold a retired key
    feature_level.py     which commands all members understand
    state_check.py       whether all members have the same tables
    disk_space.py        whether the members have free space, and this one's reserve; ballast.py: a part of that
    metadata_backup_log.py  how much log this member keeps for the sake of the newest backup
    store_growth.py      converts this member's tables when they outgrow semidbm
    own_disk.py          whether this member's disk works
    reluctance.py        a member that had better not lead hands the leadership on
    own_tables.py        whether its tables are sound and answer
    disk_alarms.py       what to say about a chunk server's disk
    roster.py            the chunk servers: address, space, load
    distances.py         which chunk servers and writers are near each other
    bad_paths.py         slow links and lost large packets, as chunk servers report them
    slow_disks.py        disks whose syncs take far longer than those of the others
    alarms.py            what an operator must know now
    traffic.py           what the gateways received and sent in the last hour
"""
