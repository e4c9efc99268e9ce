"""Starts, waits for, kills and stops real clusters, for the functional tests, the laboratory and the benchmarks.

    with ServeCluster() as cluster:
        machine = cluster.serve(1, cluster.disks("a", "b"))
        cluster.dfs("put", "-", "name", data=b"content")
        cluster.power_off(machine)

- :mod:`~dfs.test.harness.cluster`: a folder and an environment, the command, and the servers of `dfs cluster up`
- :mod:`~dfs.test.harness.serve`: machines of `dfs serve`
- :mod:`~dfs.test.harness.processes`: a running program with its children; ports; waiting
- :mod:`~dfs.test.harness.samba`: the network drive of the manual
- :mod:`~dfs.test.harness.windows_copy`: copies a file to it as Windows does
- :mod:`~dfs.test.harness.fork`: programs without the start of an interpreter

The test cases on top of it are in dfs/test/functional.  bench/lab adds network namespaces and loop devices.
"""

from dfs.test.harness.cluster import DFS, Cluster
from dfs.test.harness.processes import Process, free_ports, listens, pause, require, wait
from dfs.test.harness.serve import ServeCluster

__all__ = ["DFS", "Cluster", "ServeCluster", "Process", "free_ports", "listens", "pause", "require", "wait"]
