"""A fault-tolerant distributed file system on Twisted.

The packages, from the highest layer down.  Each imports only lower ones::

    dfs.cli                                     the command; nothing imports it
    dfs.gateway | dfs.mount | dfs.fsspec        S3 and the console; a mount; fsspec
    dfs.simulation                              the whole cluster under virtual time
    dfs.serve                                   runs the servers of a machine's disks
    dfs.client                                  files; backups and restores; the import from MinIO; the rebuild
    dfs.metaserver | dfs.chunkserver            the servers of the names, and of the bytes; beside dfs.client
    dfs.health                                  decides what `dfs status` calls a problem, and what it advises
    dfs.erasing                                 the one gate for deleting bytes, members' folders and keys
    dfs.raft | dfs.protocol
    dfs.kv
    dfs.disk | dfs.runtime | dfs.codec | dfs.manual

doc/internals/architecture.md says how they work together.
"""

__version__ = "0.9.0"
