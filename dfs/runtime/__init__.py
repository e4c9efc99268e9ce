"""Time, threads, addresses, settings and logs: what every package uses and gets as an argument.

::

    interfaces.py      IThreads, ISerialExecutor, and Runtime: what a server is given to run on
    real.py            the Runtime of production; threads.py: real threads; clock.py: a monotonic reactor
    reactors.py        several reactors that share one event loop, for servers that share a process
    periodic.py        calls at fixed intervals; timeout.py: deadlines; backoff.py: waiting before the next try
    rest.py            how long a routine job rests
    locks.py           a lock and a semaphore for long queues
    cleanup.py         `finally` for coroutines that the garbage collector may close
    address.py         host and port; how to connect to them; names.py: looking host names up
    listening.py       where a server listens; tcp.py: what the kernel knows of a connection
    local_cluster.py   the cluster that `dfs cluster up` has started; paths.py: what is no path of this machine
    settings.py        settings from flags, environment and a file; options.py: the settings; units.py: sizes and times
    daemon.py          options, start and end of a daemon's process; logging.py: its log; owners.py: who owns its files
    supervisor.py      starts a server again when it ends
    memory.py          how the C library treats freed memory; budget.py: memory that the servers of a process share
    capacity.py        the cores and memory that a process may use; ledger.py: what gateway processes share
    container.py       whether a process runs in a container or a pod
"""
