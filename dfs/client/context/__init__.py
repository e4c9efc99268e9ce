"""The state that the operations of one client share, and how they send requests to the metadata servers.

- :mod:`~dfs.client.context.context`: one request, or one change; the connections to chunk servers;
- :mod:`~dfs.client.context.session`: a change that is asked for again is not made twice;
- :mod:`~dfs.client.context.login`: who the client is; :mod:`~dfs.client.context.as_user`: for whom a gateway asks;
- :mod:`~dfs.client.context.any_member`: reads that need not go to the leader;
- :mod:`~dfs.client.context.retry_budget`: how long, and how often, something that fails is tried again;
- :mod:`~dfs.client.context.policies`: how many copies a new file gets;
- :mod:`~dfs.client.context.local_files`, :mod:`~dfs.client.context.shared_memory`: the short circuits on one machine;
- :mod:`~dfs.client.context.read_queue`: the reads of short files from one disk of this machine;
- :mod:`~dfs.client.context.read_rates`: how fast each chunk server has given bytes;
- :mod:`~dfs.client.context.corruption_reports`: replicas that this client found damaged.
"""

from dfs.client.context.context import UPLOAD_MEMORY, Context

__all__ = ["UPLOAD_MEMORY", "Context"]
