"""A Raft member's durable state: its write-ahead log, term and vote.  All calls block and run on one thread.

::

    storage.py           LogStorage: everything together; founding a folder
    log.py               the log as a chain of segments; log_format.py: its bytes; log_index.py: where entries are
    segment.py           one file of the log
    recovery.py          opening the log: what survived a crash, what is damage
    hard_state.py        term and vote; identity.py: which member of which cluster the folder belongs to
    mirrored_record.py   a small record in two copies
    installing.py        the mark of a snapshot that is being installed
    queue.py             group commit: collects writes while a sync runs
"""
