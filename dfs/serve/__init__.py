"""What `dfs serve` does on each machine: it runs the servers of the disks, and keeps the cluster in step with them.

The command is :mod:`dfs.cli.serve`.  See doc/adr/serve.md.

::

    service     the loops of the running process
    record      what is kept on each disk
    contents    what a named folder holds
    disk        one named folder, watched from a thread of its own
    machine     the disks of this machine and what they know together
    labels      what it tells the cluster about them
    servers     which servers run, with which flags
    steward     keeps the cluster in step with the disks
    metadata_disk  its part in `--metadata`: a disk with a member and no chunks
    joining     a new machine joins a cluster
    sides       which side of a fork it follows, and which members may start
    witnesses   the folders that know of another state
    memory      what it has served, kept on none of the disks
    recover     goes on from the newest member or backup, or from the side that the owner chooses
    recover_request  how `--recover` reaches a `dfs serve` that runs
    survivors   the stopped members; one of a pair goes on by itself
    read_only   serves a copy of a member and the chunks, and changes nothing
    lost_tables when no member has tables, has them made anew if that loses nothing

    backups     has the metadata backed up when that is due
    new_member  runs a restore on this machine's disks
    restore     makes the only member from another one, or from a backup
    precedence  which of several states goes on (pure)
    admission   whether an empty folder is a new disk (pure)
    members     where metadata members belong (pure)
    copies      which redundancy the cluster gets (pure)

    system      what is asked of the operating system
    mounts      which file system and device a folder is on
    volumes     which volumes of a container outlive it
    network     this machine's address and ports
    launching   what is needed of whoever runs the servers
"""
