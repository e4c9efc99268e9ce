"""Fetching files, verified, into a file or to a function.

- :mod:`~dfs.client.download.download`: one download, chunk by chunk;
- :mod:`~dfs.client.download.prefetch`: reading ahead of a stream, from all disks at once;
  :mod:`~dfs.client.download.long_read`: the same for an open file that is read in order;
- :mod:`~dfs.client.download.chunk_map`: which chunk holds which bytes of a file;
- :mod:`~dfs.client.download.read`: one chunk into its destination; every reader passes here;
- :mod:`~dfs.client.download.shards`: one coded chunk from its shards;
- :mod:`~dfs.client.download.fetch`: one chunk from whichever replica gives it soundly: from a file of this machine
  (:mod:`~dfs.client.context.local_files`), or from the server that answers first
  (:mod:`~dfs.client.download.replicas`, :mod:`~dfs.client.download.receive`).
"""
