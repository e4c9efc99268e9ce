"""Benchmarks, and the tests that need root or other people's programs.  dfs.test.harness starts their clusters.

s3.compare, files, failover   the tables of doc/performance.md
edits                         the databases and disk images that `files` edits
jobs                          whole jobs on spinning disks with a cold cache
mount.jobs, mount.samba       ordinary jobs on the mount, and on the network drive
column                        the bytes that one column of a Parquet file costs
scale                         those of doc/internals/scale.md
sides, rounds                 the systems that are compared, and how they take turns
events                        bucket notifications through kills, and what they cost small PUTs
bad_line                      what a line that breaks costs a mirror and a restore
backup                        encrypted backups and their restores, beside restic
years                         what a large cluster costs over the years
counts                        what an operation costs in calls, sends and syncs
lab, chaos, upgrade           real clusters on bad links and disks, under random faults, and in an upgrade
s3, mount                     other people's test suites and programs
"""
