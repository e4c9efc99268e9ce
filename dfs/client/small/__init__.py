"""Batching of small files: many files of one small chunk travel in one request.

- :mod:`~dfs.client.small.transfer`: one small file up or down;
- :mod:`~dfs.client.small.long_part`: a part of one long chunk, which goes the same way alone;
- :mod:`~dfs.client.small.requests`: the requests that they share, gathered by :mod:`~dfs.client.small.coalesce`;
- :mod:`~dfs.client.small.batch`: one batch to one server;
- :mod:`~dfs.client.small.shards`: the shards of a batch of coded files, to all of their servers;
- :mod:`~dfs.client.small.write_files`: writes many downloaded files with one call on a thread.
"""
