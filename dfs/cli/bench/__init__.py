"""`dfs bench`: measures the cluster, and compares it with this machine's hardware.

- :mod:`~dfs.cli.bench.command`: the flags, and the table that is printed
- :mod:`~dfs.cli.bench.cluster`: measures the cluster, through the client that every program uses
- :mod:`~dfs.cli.bench.machine`: measures the disk, the loopback and hashing
- :mod:`~dfs.cli.bench.history`: keeps earlier runs
"""
