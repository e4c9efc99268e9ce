"""The chunk server: keeps replicas of chunks on one disk, sends them, copies them, reports them.

Each layer imports only those below it::

    tap            ``twistd dfs-chunk``: options, and the checks before the start
    server         opens the folder, listens, reports; drains and stops
    short_circuit  reads and writes for a metadata leader in the same process
    service        answers the requests on the server's port
    reports/       to metadata: heartbeats, inventories, commits
    jobs/          from metadata: copy, verify, erasure-code, delete, trim, restore; rebuild
    transfer/      puts, gets and copies over the network
    upkeep/        scrubbing, compaction, review of the quarantine; in the same layer as transfer/
    store/         the replicas of the folder, for the reactor thread
    files/         the files on the disk and their formats; blocking, called on threads
    authorizer     who may read and write: tickets and grants
    errors         the server's own errors, and disk errors as protocol errors
    config         the server's settings
    clock          the estimate of cluster time

A put goes ``service`` -> ``transfer/put`` -> ``store/handles`` -> ``store/write_queue`` -> ``files/writer``.
"""
