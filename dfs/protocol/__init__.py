"""What client, metadata server and chunk server share: what is said, and how it travels.

::

    layouts        frames and messages as construct layouts, for other clients and for captures
    connecting     how connections come and stay: dial and listen, pools, the way to the leader
    connection     one open connection: frames, Hello, requests, streams of blocks, transports
    counters       requests, errors and latencies of a server
    security       the cluster's key, grants and orders under their MACs
    audit_lines    the lines of the audit log that a recorded change stands for
    rights         the judge of rights
    messages       every message, its bytes and its code; errors as bytes
    interfaces     what a server provides to a connection, and a connection to a server
    limits         every bound
    redundancy     copies and erasure codes: schemes, shards, what fits a cluster
    values         ids, grants, targets: what messages, tables and files on disk share
    patterns       names with wildcards
    errors         one class a code, with its advice to the caller
    levels         the feature levels: what each one brought, and which release has it

Each knows only those below it.  Beside them are blocks (a chunk's bytes cut into checksummed blocks), digests
(of bytes and of inventories), and backup_file, lineage and tally (of the metadata).
``messages_*`` are the paths of version 0.1.
doc/internals/protocol.md is the specification; `python tools/reference.py messages` prints the fields.
"""
