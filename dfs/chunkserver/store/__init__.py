"""The store: manages the replicas of one data folder.  Called on the reactor thread.

::

    store         begin a write, trim, delete, open for reading, verify
      handles       a replica being written, or read
      packed        small replicas in segments; packed_reads.py: many of them in one call
      group_sync    one sync for many replicas; gathering.py: healed ones wait for one another
      damage        what was read wrongly is looked at again, then set aside
      index         which replicas are held; numbers.py: the numbers of adds and removes
      saved         when the index is saved for the next start, and which changes need a marker
      hashes        the SHA-256 of listed replicas, which the index does not keep
      ended         files that were lately ordered deleted, whose late puts are discarded
      fork_evidence  how far each branch of the metadata had come; the facts for each ordered erasure
      locks         one for each chunk that is worked on
      disk          calls on threads, failure of the disk, free space
    founding      which cluster the folder belongs to
"""
