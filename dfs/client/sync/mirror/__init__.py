"""A mirror keeps a top folder current in another place.  The routes of dfs.client.sync move the files.

options   what is asked for, and what the caller lends: a runtime, clients, an observer
places    where a copy lies: a bucket, or a folder of another cluster
state     the file in which a copy says whose it is, and how far
descent   whether the source still has all that the copy was given
census    its record of the folder's files
rounds    one round: what has changed, the copies, then the deletes
run       round after round, through outages
past      the snapshots or versions of the copy, and the copy as of a time
check     compares the folder and its copy, and repairs the copy
recover   promote and restore
settings  a folder's settings, as the state keeps them

A *whole* mirror covers all buckets, and the users:

whole           its rounds; the runner that callers use for any mirror
bucket_run      the rounds of one of its buckets
catalog         where the buckets lie in the target, and what the state at its top holds
views           the clients through which the files outside buckets, and locks, are read
exact_settings  all settings of a bucket, and how they are set again
restore_all     the restore of everything
restore_users   that of the users, groups, policies and keys

Between two clusters it uses only the runtime and the clients that it is given, so the simulator can run it.
doc/adr/mirror.md has the design.
"""
