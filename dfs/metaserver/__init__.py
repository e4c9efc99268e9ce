"""The metadata server: one member of the Raft group that stores file names, chunk locations and node health.

::

    tap.py, options.py     the twistd plugin `dfs-meta` and its flags; config.py: the settings
    startup.py             checks of the data folder; why a server cannot start or go on
    restored_folder.py     a member's folder, made from another member or a backup
    server.py              starts and stops the parts; services.py: what the parts are given
    requests/              the handlers of requests
    background/            the periodic jobs of a leader
    access/                who asks, and whether they may; the audit log
    leader/                the state that a leader keeps in memory
    healing/               which replicas to copy, and which to remove
    cluster/               the group of metadata servers, and what is known of the chunk servers
    damaged_tables.py      what a start does with damaged tables
    lineage_file.py        the lineage of a member that does not run
    database.py            proposes commands, and reads the tables
    apply/                 the state machine: what each replicated command does to the tables
    tables/                what is stored, and how it is read
    placement/             which nodes get the replicas of a chunk

Each part may import those below it (the import contracts in pyproject.toml).
"""
