"""The rounds of a mirror.  Each gives the target the state of one snapshot.

rounds         one round: what has changed, the copies, then the deletes at the target; holds a mass delete back
run            round after round, with retries through outages
whole          the rounds of a mirror of all buckets; the runner that callers use for any mirror
bucket_run     the rounds of one of its buckets
moments        the newest time as of which the target has all buckets
pace           how often a round may take a new snapshot
giving_way     when a round stops between two parts of its long files, so that newer small ones pass
replay         finds the worst moment between two rounds, by which a mass delete is judged
renames        reuses the copies of renamed files
losses         finds the files whose bytes are gone under every name, for the alarm against ransomware
last_copies    holds back the changes of a round that would destroy the copy of a file that the source has lost
leftovers      the names of a copy that the source lacks, and whose deletion no round has seen
users          saves the users
other_backups  recognises a bucket that holds another cluster's backup, which is not copied
spot_check     the weekly test, which compares a sample
"""
