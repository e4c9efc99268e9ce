"""The chunk server: keeps replicas of chunks on one disk, sends them, copies them, reports them.

Each layer imports only those below it::

    tap          ``twistd dfs-chunk``: options, and the checks before the start
    server       opens the folder, listens, reports; drains and stops
    short_circuit  what it does for a metadata leader in its own process
    service      what the server answers on its port
    reports/     to metadata: heartbeats, inventories, commits
    jobs/        from metadata: copy, verify, delete, trim, restore; rebuild
    transfer/    puts, gets and copies on the wire        upkeep/    scrub, compaction, quarantine
    store/       the replicas of the folder, for the reactor thread
    files/       what lies on the disk; blocking, called on threads
    authorizer   who may read and write: tickets and grants
    errors  config  clock

A put goes ``service`` -> ``transfer/put`` -> ``store/handles`` -> ``files/writer``.
"""
