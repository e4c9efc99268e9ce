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
    metadata_disk     `--metadata`: a disk with a member and no chunks
    labels            the reports that describe the disks to the cluster
    index_memory      the memory that the stored pieces need, and the warning before it runs out (pure)
    backups           has the metadata backed up when that is due
    stopwatches       for how long a condition has held (pure)

    Forks
    branch_tracker    keeps the machine on the right branch
    local_branches    the branches on its disks
    branch_search     asks for those on other machines
    leaders           which of the leaders that answer is its own (pure)
    branches          when a machine leaves its branch (pure)
    rollback          which members may start after some were put back (pure)
    member_starts     lets those start
    fork_evidence     reports to leaders the changes that they lack
    set_aside         what becomes of the folder of a former member
    namesakes         renames one of two disks that two branches have given one name
    split_brain       finds a machine that serves by itself

    Recovery
    recover           `--recover`: whether it is needed, and from which states
    owner_choice      `--recover --from`: the owner ends a fork
    bases             which member or backup is the base (pure)
    drafts            loads that base, or the next one if it is damaged
    new_member        runs a restore on this machine's disks
    restore           makes the only member from another one, or from a backup
    requests          how `--recover` and `dfs meta discard` reach a `dfs serve` that runs
    survivors         the stopped members; one of a pair goes on by itself (failover)
    lost_tables       when no member has tables, has them made anew if that loses nothing
    read_only         serves a copy of a member and the chunks, and changes nothing

    Other machines, and the system
    joining           a new machine joins a cluster
    peers             `--peers`: machines invite each other (bootstrap)
    system            what is asked of the operating system
    mounts            which file system and device a folder is on
    volumes           which volumes of a container outlive it
    network           this machine's address and ports
    launching         what is needed of whoever runs the servers
"""
