"""Receives, forwards and sends chunks over the network.

- :mod:`~dfs.chunkserver.transfer.put`: a chunk coming in, written here and forwarded while it comes;
- :mod:`~dfs.chunkserver.transfer.put_batch`: the same for many small chunks in one stream;
- :mod:`~dfs.chunkserver.transfer.put_shard`: the same for one shard that its writer has coded;
- :mod:`~dfs.chunkserver.transfer.put_run`: the same for small pieces that another server heals, and their sending;
- :mod:`~dfs.chunkserver.transfer.forward`: one server that a put is forwarded to;
- :mod:`~dfs.chunkserver.transfer.targets`: the tree of a put's servers, and who of them has the chunk;
- :mod:`~dfs.chunkserver.transfer.get`, :mod:`~dfs.chunkserver.transfer.send`: chunks going out;
- :mod:`~dfs.chunkserver.transfer.blinding`: the same for a reader who may see only a range of the chunk;
- :mod:`~dfs.chunkserver.transfer.traffic`: how much clients ask for now.
"""
