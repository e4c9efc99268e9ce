"""``dfs sim --focus mounts``: two mounts keep folders in memory while these change (doc/adr/folder-cache.md).

hunt     one seed: the cluster, the faults, and the checks at the end
model    the states that the names and one user's rights have had, and when each may be seen
changes  what an S3 writer, an admin and one of the mounts change
readers  the programs on a mount, which compare each answer with the model
kernel   the mount's real code below a stand-in for the kernel
"""
