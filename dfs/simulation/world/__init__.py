"""The simulated world: it knows nothing of dfs but the interfaces that it provides.

::

    clock.py      virtual time: a heap of calls
    network.py    links, delays, partitions; sockets.py: TCP sockets; reactor.py: a host's reactor over both
    disk.py       a disk that loses what was not synced; inode.py: a file's bytes; folders.py: the names
    threads.py    threads that run on virtual time
    host.py       hosts that crash and start again, and the World that owns them and writes the trace
    machine.py    hosts that share memory, and read each other's files
    dice.py       random choices that are the same on every machine
"""
