"""The administrative calls of the client: status, nodes, members, users, keys, and fsck.

- :mod:`~dfs.client.admin.status`: how the cluster stands, also without a leader;
  :mod:`~dfs.client.admin.monitor` adds every server's counters, :mod:`~dfs.client.admin.prometheus` writes them;
- :mod:`~dfs.client.admin.notify`: the targets that are notified of problems and of bucket events;
- :mod:`~dfs.client.admin.mirror_records`: which mirrors there are, and how far each is;
- :mod:`~dfs.client.admin.nodes`: chunk servers and their states, rebalancing, events;
- :mod:`~dfs.client.admin.members`: who belongs to the metadata cluster;
  :mod:`~dfs.client.admin.invitations`: how a machine joins;
- :mod:`~dfs.client.admin.providers`: with whom people sign in;
- :mod:`~dfs.client.admin.users`: users, their rights and keys;
- :mod:`~dfs.client.admin.audit`: reads the audit log;
- :mod:`~dfs.client.admin.keys`: the rotation of the cluster's key;
- :mod:`~dfs.client.admin.fsck`: whether files are whole, by :mod:`~dfs.client.admin.check`, and
  :mod:`~dfs.client.admin.affected`: which files show a lost chunk;
  :mod:`~dfs.client.admin.whatif`: what a loss would cost.  Both read the :mod:`~dfs.client.admin.survey`;
- :mod:`~dfs.client.admin.metadata_backup`: the metadata as a hidden file on the chunk servers, which
  :mod:`~dfs.client.admin.metadata_backup_check` compares with the state hash.
"""
