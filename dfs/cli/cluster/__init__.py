"""A local cluster: real twistd processes on 127.0.0.1, one folder each.

- :mod:`~dfs.cli.cluster.command`: the actions and their flags;
- :mod:`~dfs.cli.cluster.config`: cluster.toml and the folders;
- :mod:`~dfs.cli.cluster.processes`: starting, finding, signalling one node's process;
- :mod:`~dfs.cli.cluster.lifecycle`: up, down, status, logs, kill, restart;
- :mod:`~dfs.cli.cluster.join`: started metadata servers become voters;
- :mod:`~dfs.cli.cluster.change`: add, remove;
- :mod:`~dfs.cli.cluster.key`: `dfs key`, for this or any other cluster.
"""
