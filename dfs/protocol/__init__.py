"""The wire protocol that clients, metadata servers and chunk servers share: its messages, and how they travel.

::

    layouts        frames and messages as construct layouts, for other clients and for captures
    connecting     opening and keeping connections: dialing, listening, pools, failover to the leader
    connection     one open connection: frames, Hello, requests, streams of blocks, transports
    counters       the counts of a server's requests, errors and latencies
    security       authentication and encryption: the cluster's key, logins, signed grants and orders
    audit_lines    the lines of the audit log for a recorded change
    rights         authorization: the evaluation of IAM policies
    interfaces     the interfaces of connections, streams and request handlers
    messages       every message, with its bytes and its code
    limits         the limits and timeouts
    redundancy     copies and erasure codes: schemes, shards, what fits a cluster
    values         ids, grants and targets, which messages, tables and files on disk share
    patterns       names with wildcards
    errors         one class for each error code, with its advice to the caller
    levels         the feature levels: what each one brought, and which release has it

Each imports only those below it.  Beside these layers are::

    blocks         cutting a chunk's bytes into checksummed blocks
    digests        the hashes of chunks, shards and inventories
    metadata_backup_file  the file format of a backup of the metadata
    lineage        whether one state of the metadata descends from another
    reported_target  the target in a mirror's report, and its stored form
    tally          counts of what the changes in a lineage have done
    messages_*     the import paths of version 0.1

doc/internals/protocol.md is the specification; `python tools/reference.py messages` prints the fields.
"""
