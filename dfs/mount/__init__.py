"""The cluster as a folder of this machine (doc/mount.md, doc/adr/mount.md).

- :mod:`~dfs.mount.fusermount`: mounting and unmounting;
- :mod:`~dfs.mount.channel`: the kernel's requests come and are answered; :mod:`~dfs.mount.operations`: what each means;
- :mod:`~dfs.mount.namespace`: names, folders and attributes; :mod:`~dfs.mount.listing`: an open folder;
- :mod:`~dfs.mount.files`: open files, and when they are stored; :mod:`~dfs.mount.local_copy`: their bytes until then;
- :mod:`~dfs.mount.inodes`: the files and folders that the kernel knows.
"""
