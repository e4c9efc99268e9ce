"""Mounts the cluster as a folder of this machine, by FUSE (doc/mount.md, doc/adr/mount.md).

- :mod:`~dfs.mount.fusermount`: mounting and unmounting;
- :mod:`~dfs.mount.channel`: answers the kernel's requests; :mod:`~dfs.mount.operations`: their handlers;
- :mod:`~dfs.mount.callers`: the process behind a request, and its signals;
- :mod:`~dfs.mount.namespace`: names, folders and attributes; :mod:`~dfs.mount.listing`: an open folder;
- :mod:`~dfs.mount.files`: open files, and when they are stored; :mod:`~dfs.mount.local_copy`: their bytes until then;
- :mod:`~dfs.mount.pace`: when changes are stored although no program has asked for it;
- :mod:`~dfs.mount.holes`: where an open file has holes;
- :mod:`~dfs.mount.snapshots`: the read-only folder ``.snapshot``;
- :mod:`~dfs.mount.kept_copies`: reports the local copies that were not stored;
- :mod:`~dfs.mount.xattrs`: extended attributes; :mod:`~dfs.mount.quotas`: refuses writes that would not fit;
- :mod:`~dfs.mount.locks`: ``flock`` and ``fcntl`` locks;
- :mod:`~dfs.mount.inodes`: the files and folders that the kernel knows.
"""
