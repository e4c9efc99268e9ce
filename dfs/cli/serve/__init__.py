"""The command `dfs serve`, and the processes in which it runs the servers.  The work is done by :mod:`dfs.serve`.

- :mod:`~dfs.cli.serve.command`: the flags, and what happens before the first server starts;
- :mod:`~dfs.cli.serve.launcher`: the first process; forks the supervisor and the hosts, and shares the servers out;
- :mod:`~dfs.cli.serve.host`: a process that runs several servers;
- :mod:`~dfs.cli.serve.mirror`: a mirror as one of those servers;
- :mod:`~dfs.cli.serve.memory_limit`: how the machine's memory is shared out;
- :mod:`~dfs.cli.serve.ports`: frees the ports of a gateway that was killed and cannot end;
- :mod:`~dfs.cli.serve.key_file`: the keys and other files that the servers inherit;
- :mod:`~dfs.cli.serve.last_error`: keeps the error with which it has ended, for `dfs status`;
- :mod:`~dfs.cli.serve.announcer`, :mod:`~dfs.cli.serve.welcome`: when a start is printed, and what it says;
- :mod:`~dfs.cli.serve.invite`, :mod:`~dfs.cli.serve.retire`, :mod:`~dfs.cli.serve.disk`,
  :mod:`~dfs.cli.serve.read_only`: the commands and flags of these names.

The systemd service:

- :mod:`~dfs.cli.serve.install`: the steps that install or change it;
- :mod:`~dfs.cli.serve.unit`, :mod:`~dfs.cli.serve.unit_syntax`: how a change edits its files;
- :mod:`~dfs.cli.serve.effect`: asks systemd what those files put into effect;
- :mod:`~dfs.cli.serve.systemd`: starts it, and waits until it serves;
- :mod:`~dfs.cli.serve.accounts`: the user that it runs as, and the login and the PATH of its owner.
"""
