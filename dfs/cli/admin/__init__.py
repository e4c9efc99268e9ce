"""The commands on a cluster and its machines, a module for each or for those that belong together.

- Clusters: :mod:`~dfs.cli.admin.status`, ``metrics``, ``fsck``, ``explain``, ``whatif``, ``node``, ``meta``,
  ``rebalance`` (and events), ``rebuild``, ``top``, ``console``, ``notify``; ``exposure`` has the status of folders,
  ``disk_stats`` that of the disks' errors, and ``erasing`` the advice of `fsck` for deleted files.
- People: :mod:`~dfs.cli.admin.user` (and protect), ``rights`` (groups, and `user why`), ``login``, ``sso``,
  ``audit``, ``public``, ``cors``; ``endpoint`` chooses their gateway.
- Machines: :mod:`~dfs.cli.admin.init`, ``install``, ``store``, ``disk_key``.
- :mod:`~dfs.cli.admin.sim`, :mod:`~dfs.cli.admin.completion`.
"""
