"""A cluster on simulated hosts, and what the simulator can see of it.

::

    cluster.py         SimulatedCluster: its settings, servers and clients
    nodes.py           one server on one host: started, stopped, killed, crashed
    growing_tables.py  members that convert their tables to another engine
    clone.py           a copy of the cluster, in which disks can be destroyed
    older_shards.py    has a client store shards of the kind that earlier releases wrote
    inspection.py      reads the memory and tables of running servers
    disk_view.py       reads and changes files on simulated disks
    decrypted.py       the same in an encrypted folder
    replica_view.py    which replicas lie on a disk, and where
"""
