"""Mirrors: asynchronous replication of a top folder to another cluster or S3 service, for backup and disaster recovery.

A mirror works in *rounds*, each of which copies one snapshot.  The routes of dfs.client.sync move the files.

options    the options, and what the caller provides: a runtime, clients, an observer
locations  where a copy lies: a bucket, or a folder of another cluster; fencing
keys       finds the key of an encrypted copy
removable  a folder as the target: its preparation, and whether its disk is there
state      the file in the copy that says which mirror owns it, and how far that has got
descent    checks that the source still has all that the copy was given
census     counts the folder's files, so that a copy that lacks some is noticed
probe      tests a target before it is stored
rounds     one round: what has changed, the copies, then the deletes
run        round after round, with retries through outages
stored     runs a mirror to its stored target, and a test for the leader
pace       how often a round may take a new snapshot
giving_way when a round stops between two parts of its long files, so that newer small ones pass
past       the snapshots or versions of the copy, and the copy as of a time
check      compares the folder and its copy, and repairs the copy
spot_check the weekly test, which compares a sample
sample     draws the files that a test reads
changed    the names that have changed since the last round, which both leave out
leftovers  the names of a copy that the source lacks, and whose deletion no round has seen
prune      deletes those, once the owner has seen them
times      lists the earlier states of the copy
address    the copy, and the file or folder in it, that the address of a restore names
recover    promote and restore
trial      tries a restore, from the target alone
settings   a folder's settings, as the state keeps them
marker     a folder's own mode, owner and time, as the state keeps them

A file whose bytes the source has *lost*:

lost          recognises it, and proves a copy by its recorded hashes
last_copies   holds back the changes of a round that would destroy its copy
restore_lost  brings it back

A *whole* mirror covers all buckets, and the users:

whole           its rounds; the runner that callers use for any mirror
bucket_run      the rounds of one of its buckets
catalog         where the buckets lie in the target, and what the state at its top holds
views           the clients through which the files outside buckets, and locks, are read
exact_settings  all settings of a bucket, and how they are set again
restore_all     restores all buckets and users
restore_users   restores the users, groups, policies and keys
restore_gate    keeps users who come back early out of the buckets that are not finished

Between two clusters it uses only the runtime and the clients that it is given, so the simulator can run it.
doc/adr/mirror.md has the design.
"""
