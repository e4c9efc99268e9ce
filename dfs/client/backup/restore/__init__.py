"""Restores from a repository or from a mirror's copy.

folder       restores one file or folder; promotes a copy in a cluster
local        restores one file or folder into a folder of this machine, without a cluster
local_properties  the links, owners and extended attributes of those files
all_buckets  restores all buckets and users
users        restores the users, groups, policies and keys
gate         keeps users who come back early out of the buckets that are not finished
lost_files   brings back the files whose bytes the source has lost
named        the copy for which the name of a mirror stands
address      the copy, and the file or folder in it, that the address of a restore names
dating       the time of what was read, and the buckets that lag
moment       the one moment of all buckets of a mirror, and their copies as of then
times        lists the earlier states of the copy
trial        `dfs mirror test`: tries a restore, from the target alone

A snapshot of a repository is one more location that all of these read:

repositories   opens a repository, and chooses the snapshot
snapshot       the snapshot as a location
pieces         the bytes of its files
from_snapshot  the route by which they come into a cluster
"""
