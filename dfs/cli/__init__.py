"""The `dfs` command; no other package imports it.

- :mod:`~dfs.cli.entry`, :mod:`~dfs.cli.main`: from the start of the process to an exit code;
  :mod:`~dfs.cli.sigterm`: the end of a service that has hardly begun;
  :mod:`~dfs.cli.sudo`: runs a command as the user of the installed service;
- :mod:`~dfs.cli.table`: which commands there are; :mod:`~dfs.cli.command`: how one is declared;
  :mod:`~dfs.cli.flags`: flags that they share; :mod:`~dfs.cli.parse`: from words to options;
  :mod:`~dfs.cli.complete`: what the Tab key offers;
- :mod:`~dfs.cli.connect`: which cluster is meant; :mod:`~dfs.cli.run`: a command on the reactor;
- :mod:`~dfs.cli.output`, :mod:`~dfs.cli.waiting`, :mod:`~dfs.cli.errors`: what people and scripts are told;
  :mod:`~dfs.cli.confirm`: what they are asked; :mod:`~dfs.cli.terminal`: escapes what would instruct a terminal;
- :mod:`~dfs.cli.serve`: `dfs serve`, invite and retire; :mod:`~dfs.cli.first_key`: an S3 key from the environment;
  :mod:`~dfs.cli.environment_marks`: takes back what earlier variables opened;
  :mod:`~dfs.cli.minio_environment`, :mod:`~dfs.cli.minio_command`: the variables and the command of a MinIO container;
- :mod:`~dfs.cli.files`: the commands on files; :mod:`~dfs.cli.admin`: those on a cluster;
  :mod:`~dfs.cli.sync`, :mod:`~dfs.cli.mirror`, :mod:`~dfs.cli.importing`: copies to and from other places;
  :mod:`~dfs.cli.history`: undo, snapshots, versions and locks;
  :mod:`~dfs.cli.cluster`: `dfs cluster`; :mod:`~dfs.cli.bench`: `dfs bench`.
"""
