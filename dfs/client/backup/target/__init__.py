"""The copy at a mirror's target, as rounds, checks and restores see it.

locations  where a copy lies: a bucket, or a folder of another cluster; fencing
state      the file in the copy that says which mirror owns it, and how far that has got; refuses a wrong key
catalog    where the buckets of a mirror of all buckets lie, and what the state at its top holds
keys       finds the key of an encrypted copy, and has `state` check it
age_writer writes an encrypted copy in the format of dfs 0.8.0
past       the snapshots or versions of the copy, and the copy as of a time
removable  a folder as the target: its preparation, and whether its disk is there
safeguards gives a new bucket a history; refuses a first run that is readable or has none, unless that is accepted
descent    checks that the source still has all that the copy was given
take_over  checks that a copy which is taken over is not newer than the source
census     counts the folder's files, so that a copy that lacks some is noticed
sample     draws the files that a test reads
marker     a folder's own mode, owner and time, as the state keeps them
"""
