"""Reports to the metadata servers: heartbeats, inventories and commits.

- :mod:`~dfs.chunkserver.reports.heartbeat`: registration, heartbeats, the health of the disk, to one metadata server;
- :mod:`~dfs.chunkserver.reports.members`: to whom: every metadata server, as they come and go;
- :mod:`~dfs.chunkserver.reports.inventory`: which replicas are here;
- :mod:`~dfs.chunkserver.reports.commit`: which chunks were stored, many in one request.
"""
