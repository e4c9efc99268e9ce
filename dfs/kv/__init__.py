"""An ordered key-value store under the metadata tables: four engines, one contract.

::

    folder.StoreFolder --> engines --> berkeley | sqlite_store | semidbm_store | memory      (IKeyValueStore)
     (marker file,                        |            |                \\       /
      switch)                             |         blocks              batch_file          (records, torn tails)
        |                                 |            |                    |
    convert                        sync_checker   sqlite_file             IDisk

Beside them::

    interfaces     the contract of a store, and its limits
    errors         what a store raises
    guard          the checks of all engines: limits, closing, the first error is final
    snapshot       a consistent view while writes go on
    before_images  the former values that such a view saves
    stream         the bytes of a snapshot
    state_hash     a running hash of all records
    warming        reads a cold store into the kernel's cache in one sweep
    page_check     pages that escape Berkeley DB's checksums
"""
