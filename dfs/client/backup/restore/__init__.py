"""Restores from a mirror's copy.  Each finds and checks the backup key with dfs.client.backup.target.keys.

folder       restores one file or folder; promotes a copy in a cluster
local        restores one file or folder into a folder of this machine, without a cluster
all_buckets  restores all buckets and users
users        restores the users, groups, policies and keys
gate         keeps users who come back early out of the buckets that are not finished
lost_files   brings back the files whose bytes the source has lost
named        the copy for which the name of a mirror stands
address      the copy, and the file or folder in it, that the address of a restore names
dating       the time of what was read, and the buckets that lag
times        lists the earlier states of the copy
trial        `dfs mirror test`: tries a restore, from the target alone
"""
