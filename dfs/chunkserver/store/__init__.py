"""The store: manages the replicas of one data folder.  Called on the reactor thread.

::

    store            begin a write, trim, delete, open for reading, verify
      handles        a replica being written, or read
      packed         small replicas in segments
      record_copy    copies a packed replica into the quarantine, and checks the copy
      packed_reads   reads of many small replicas in one call
      write_queue    when each write of a file runs, and which replicas share a sync
      publishing     syncs a group of files, names them, and syncs the names
      group_sync     group commit: one sync for many records of a segment
      turns          jobs take turns at the disk, so that they read long runs
      damage         rechecks a replica after a failed read, then quarantines it
      stats          the disk's errors, damaged replicas and last scrub, kept across restarts
      copies         the facts by which one of two copies of a replica may go
      index          the replicas that are held, in memory
      numbers        the change numbers of adds and removes
      saved          checkpoints of the index, and which changes need a marker
      hashes         reads the SHA-256 of replicas, which the index does not keep
      ended          recently deleted files, whose late puts are discarded
      fork_evidence  how far each branch of the metadata had come; the facts for each ordered erasure
      locks          one for each generation of a chunk that is worked on
      disk           calls on threads, failure of the disk, free space
    run_reads        reads the small replicas of a run from the disk, with few seeks
    local_copy       makes a replica from a quarantined or stale one
    founding         which cluster the folder belongs to
"""
