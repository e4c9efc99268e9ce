"""`dfs serve`: one process for each machine that runs the servers of its disks. See doc/adr/serve.md.

- :mod:`~dfs.cli.serve.command`: the flags, and what happens before the first server starts;
- :mod:`~dfs.cli.serve.service`: the loops of the running process;
- :mod:`~dfs.cli.serve.record`: what `dfs serve` keeps on each disk;
- :mod:`~dfs.cli.serve.mounts`: which file system and device a folder is on;
- :mod:`~dfs.cli.serve.disk`: one named folder, watched from a thread of its own;
- :mod:`~dfs.cli.serve.admission`: whether an empty folder is a new disk (pure);
- :mod:`~dfs.cli.serve.machine`: the disks of this machine and what they know together;
- :mod:`~dfs.cli.serve.network`: this machine's address and ports;
- :mod:`~dfs.cli.serve.launcher`: the first process; forks the supervisor and the hosts, and shares the servers out;
- :mod:`~dfs.cli.serve.host`: a process that runs several servers;
- :mod:`~dfs.cli.serve.servers`: which servers run, with which flags;
- :mod:`~dfs.cli.serve.steward`: keeps the cluster in step with the disks;
- :mod:`~dfs.cli.serve.members`: where metadata members belong (pure);
- :mod:`~dfs.cli.serve.copies`: which redundancy the cluster gets (pure);
- :mod:`~dfs.cli.serve.welcome`: what a start prints;
- :mod:`~dfs.cli.serve.invite`, :mod:`~dfs.cli.serve.retire`, :mod:`~dfs.cli.serve.recover`,
  :mod:`~dfs.cli.serve.install`: the commands and flags of these names.
"""
