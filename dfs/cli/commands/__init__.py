"""The commands on a cluster and its machines, a module for each or for those that belong together.

- Clusters: :mod:`~dfs.cli.commands.status`, ``metrics``, ``fsck``, ``explain``, ``whatif``, ``node``, ``meta``,
  ``rebalance`` (and events), ``rebuild``, ``top``, ``console``.
- People: :mod:`~dfs.cli.commands.user` (and protect), ``login``.
- Machines: :mod:`~dfs.cli.commands.init`, ``install``, ``store``.
- :mod:`~dfs.cli.commands.sim`, :mod:`~dfs.cli.commands.completion`.
"""
