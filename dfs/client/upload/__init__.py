"""Uploads: the bytes of a path, a file object or an iterator become durable chunks, and then a file with a name.

- :mod:`~dfs.client.upload.upload`: one upload, from its beginning to its name;
- :mod:`~dfs.client.upload.begin`: anew, or where a former upload of the same file stopped, as
  :mod:`~dfs.client.upload.manifest` remembers it;
- :mod:`~dfs.client.upload.resumable`: the same for a stream that can be read again, as a restore has;
- :mod:`~dfs.client.upload.sources`: where the bytes come from, chunk by chunk;
- :mod:`~dfs.client.upload.store_chunk`: one chunk until it is durable: where it goes
  (:mod:`~dfs.client.upload.placements`), and its way there (:mod:`~dfs.client.upload.send`);
- :mod:`~dfs.client.upload.stripe`: one chunk as shards, which are coded here;
- :mod:`~dfs.client.upload.shared`: one chunk through shared memory, the short circuit on one machine;
- :mod:`~dfs.client.upload.known_hash`: a chunk whose SHA-256 was computed before;
- :mod:`~dfs.client.upload.servers`: which servers failed the upload, or are far from it.
"""
