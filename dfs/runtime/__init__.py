"""Time, threads, concurrency, addresses, settings and logs: the services that every other package builds on.

::

    interfaces.py      Runtime, IThreads and ISerialExecutor: the clock, threads and randomness that a server is given
    real.py            the Runtime of production
    threads.py         real thread pools and serial executors
    clock.py           a monotonic clock for Twisted's reactor
    reactors.py        several reactors on one event loop, for servers that share a process

    concurrency.py     running several coroutines at once, and cancelling them
    timeout.py         timeouts for Deferreds
    periodic.py        periodic timers and background jobs
    rest.py            how long a routine job rests between two runs
    backoff.py         exponential backoff with jitter between retries
    locks.py           a lock and a semaphore that bear long queues
    byte_semaphore.py  a semaphore that counts bytes
    flow_switch.py     backpressure for coroutines
    cleanup.py         `finally` for coroutines that the garbage collector may close

    address.py         host and port, and the endpoints that connect to them
    ip.py              IP addresses and networks, with IPv4-mapped ones as IPv4
    names.py           DNS look-ups, with a cache for when the name servers fail
    own_hosts.py       the advertised host of this machine, which its own programs reach by loopback
    listening.py       the endpoints on which servers listen
    tcp.py             the kernel's statistics of a TCP connection
    tls.py             how the certificate of another HTTPS server is checked

    settings.py        reading settings from flags, environment and a file
    options.py         the table of settings
    units.py           parsing and formatting sizes and durations
    paths.py           refuses a remote path where a local one is needed
    local_cluster.py   the file that `dfs cluster up` writes
    disk_names.py      the names that `dfs serve` gives to disks
    errors.py          the exceptions of this package, and those of a failed command

    daemon.py          options, start and end of a daemon's process
    hangup.py          SIGHUP: reload, or stop if the terminal has hung up
    logging.py         its log, as text or JSON
    owners.py          checks of the owner and the permissions of its folder and key file
    supervisor.py      restarts a server when it ends
    service_unit.py    the unit of `dfs serve --install`, and its user
    container.py       whether a process runs in a container or a pod
    capacity.py        the cores and memory that a process may use
    memory.py          tuning of malloc, and garbage collection after failed transfers
    budget.py          the memory budget that the servers of a process share
    ledger.py          counters in shared memory for the gateway's processes
"""
