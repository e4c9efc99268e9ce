"""The files in a chunk server's data folder, and their formats.  Everything here blocks and is called on threads.

- :mod:`~dfs.chunkserver.files.paths`: the names of all files;
- :mod:`~dfs.chunkserver.files.identity`: whose folder it is, and its lock;
- :mod:`~dfs.chunkserver.files.encryption`: the key of an encrypted folder;
- :mod:`~dfs.chunkserver.files.free_space`: how much of the disk new writes may use;
- a replica in a file of its own: :mod:`~dfs.chunkserver.files.writer`, :mod:`~dfs.chunkserver.files.reader`,
  :mod:`~dfs.chunkserver.files.footer`;
- small replicas in segments: ``segment_format``, ``segment_writer``, ``segment_reader``, ``segment_scan``,
  ``segment_summary``, and ``segment_table``, which counts their space in memory;
- :mod:`~dfs.chunkserver.files.startup`: what a start checks;
- the checkpoint that spares a start most of those checks: ``saved_index``, which holds ``index_block``, and
  ``markers``;
- :mod:`~dfs.chunkserver.files.numbers`: the numbers of adds and removes;
- :mod:`~dfs.chunkserver.files.quarantine`: the files that were quarantined;
- :mod:`~dfs.chunkserver.files.inspect`: for ``dfs store replicas``, beside a running server.
"""
