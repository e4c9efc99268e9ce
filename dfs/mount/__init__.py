"""Mounts the cluster as a folder of this machine, by FUSE (doc/mount.md, doc/adr/mount.md).

- :mod:`~dfs.mount.fusermount`: mounting and unmounting;
- :mod:`~dfs.mount.channel`: answers the kernel's requests; :mod:`~dfs.mount.operations`: their handlers;
- :mod:`~dfs.mount.callers`: the process behind a request, and its signals;
- :mod:`~dfs.mount.namespace`: changes names, folders and attributes;
- :mod:`~dfs.mount.lookup`: finds names; :mod:`~dfs.mount.listing`: an open folder;
- :mod:`~dfs.mount.folder_cache`: the folders that are kept in memory; :mod:`~dfs.mount.kept_folder`: one of them;
- :mod:`~dfs.mount.loans`: what the kernel keeps of them; :mod:`~dfs.mount.small_files`: reads their files in batches;
- :mod:`~dfs.mount.names`: how the cluster's names are shown and found;
- :mod:`~dfs.mount.rename_gate`: keeps requests away from a folder that is renamed;
- :mod:`~dfs.mount.files`: open files, and when they are stored; :mod:`~dfs.mount.local_copy`: their bytes until then;
- :mod:`~dfs.mount.open_file`: the state of one; :mod:`~dfs.mount.early_upload`: sends it while it is being written;
- :mod:`~dfs.mount.sending`: the ways in which its changes are sent;
- :mod:`~dfs.mount.pace`: when changes are stored although no program has asked for it;
- :mod:`~dfs.mount.write_back`: stores small changes after their calls; :mod:`~dfs.mount.waiting`: in which order;
- :mod:`~dfs.mount.later_names`: the folders, deletes and renames that it puts off;
- :mod:`~dfs.mount.holes`: where an open file has holes;
- :mod:`~dfs.mount.snapshots`: the read-only folder ``.snapshot``;
- :mod:`~dfs.mount.kept_copies`: reports the local copies that were not stored;
- :mod:`~dfs.mount.xattrs`: extended attributes; :mod:`~dfs.mount.space`: what fits, and what is refused;
- :mod:`~dfs.mount.locks`: ``flock`` and ``fcntl`` locks; :mod:`~dfs.mount.cluster_locks`: the same across mounts;
- :mod:`~dfs.mount.folder_claims`: one claim for many creations with O_EXCL;
- :mod:`~dfs.mount.fences`: makes the leader refuse a change whose lock is lost;
- :mod:`~dfs.mount.inodes`: the files and folders that the kernel knows.
"""
