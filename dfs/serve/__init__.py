"""What `dfs serve` does on each machine: it runs the servers of the disks, and keeps the cluster in step with them.

The command is :mod:`dfs.cli.serve`.  See doc/adr/serve.md and doc/adr/lineage.md.  Each decision is a pure function of
frozen values; the other modules observe those values, and act on the result.

::

    service           the loops of the running process
    idle              what they check instead while nothing changes
    outage            why there is no leader
    outage_report     reports that to the log, the members and this machine

    The disks
    record            what is kept on each disk
    contents          what a named folder holds
    disk              one named folder, watched from a thread of its own
    machine           the disks of this machine and what they know together
    admission         whether an empty folder is a new disk (pure)
    unsafe_folders    what to name in the place of an unsafe file system; which disks share a drive (pure)
    clones            which of two copies of a disk is served (pure)
    folder_trouble    why a folder is not used (pure)
    last_served       what the machine has served, kept on none of the disks
    servers           which servers run, with which flags

    One round under a leader
    reconciler        observes the cluster and the disks
    cluster_status    what the members have said (pure)
    plan              what to do about it (pure)
    members           where metadata members belong (pure)
    member_addresses  where they are (pure)
    copies            which redundancy the cluster gets (pure)
    actions           carries the plan out
    metadata_disk     `--metadata` and `--witness`: a disk with a member and no chunks
    labels            the reports that describe the disks to the cluster
    index_memory      the memory that the stored pieces need, and the warning before it runs out (pure)
    metadata_backups  has the metadata backed up when that is due
    mirrors           the mirrors that this machine runs, and its tests of their targets
    stopwatches       for how long a condition has held (pure)

    After a rollback, a clone or the loss of a majority
    forks/            keeps the machine on the right branch, and reports the others
    recovery/         `--recover`, failover and `--read-only`
    branches          when a machine leaves its branch (pure)
    namesakes         renames one of two disks that two branches have given one name

    Other machines, and the system
    joining           a new machine joins a cluster
    peers             `--peers`: machines invite each other (bootstrap)
    system            what is asked of the operating system
    mounts            which file system and device a folder is on
    volumes           which volumes of a container outlive it
    network           this machine's address and ports
    launching         what is needed of whoever runs the servers
"""
