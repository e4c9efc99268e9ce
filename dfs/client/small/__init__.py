"""Files of one small chunk, many in one request.

- :mod:`~dfs.client.small.small`: one small file up or down;
- :mod:`~dfs.client.small.requests`: the requests that they share, gathered by :mod:`~dfs.client.small.coalesce`;
- :mod:`~dfs.client.small.write_files`: writes many downloaded files with one call on a thread.
"""
