"""An ordered key-value store under the metadata tables: four engines, one contract.

::

    folder.StoreFolder --> engines --> berkeley | sqlite_store | semidbm_store | memory      (IKeyValueStore)
     (marker file,                        |            |                \\       /
      switch)                             |         blocks              batch_file          (records, torn tails)
        |                                 |            |                    |
    convert                        sync_checker   sqlite_file             IDisk

Beside them: :mod:`~dfs.kv.stream` (the bytes of a snapshot),
:mod:`~dfs.kv.page_check` (pages that escape Berkeley DB's checksums),
:mod:`~dfs.kv.snapshot` (a consistent view while writes go on), :mod:`~dfs.kv.sorted_keys`
(the order of keys in RAM), :mod:`~dfs.kv.state_hash` (of all records) and
:mod:`~dfs.kv.guard` (limits, closing, the first error is final).
"""
