"""Benchmarks of a large cluster over the years, which neither store its bytes nor wait for its days.

calendar   a calendar that skips, for `dfs serve`
churn      years of uploads and deletes, and what each leaves behind
routine    what the leader's routine jobs read, and their share of a disk's time
phantoms   objects that have rows in the tables and in the saved indexes, but no bytes
segments   what segments without bytes cost a chunk server's memory and reactor
space      what replacing small objects costs a nearly full disk
stand_in   the `dfs` command with disks that answer for phantoms, and with counters
costs      the footers, reads, memory and longest turn of each job, beside phantoms
"""
