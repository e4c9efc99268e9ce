"""A backup as a repository of snapshots in restic's format, version 2.  A round only adds files; its snapshot is last.

runner         says when a round begins, and when to prune and to test
round          one round: gives the repository a snapshot of one moment
reports        a round as the cluster knows it
summary        tells the cluster which snapshots there are
base           the snapshots that a round builds on
changes        the names in which a bucket differs from a snapshot
copying        brings the pieces of files that the repository lacks
draft          the next snapshot while a round builds it
holds          which snapshots must stay until the owner confirms a loss
ledger         what a round remembers of its changes, in SQLite
manifest       whose a snapshot is, its moment, the settings and the users

store          an open repository: its snapshots, and the verified bytes of its blobs
writer         adds blobs and a snapshot
retention      which snapshots stay
pruning        deletes the others, and the bytes that only they use
prune_command  `dfs mirror prune`, which also makes room on a full disk
mending        finds damage, and mends what the repository itself can
repacking      takes packs out of use, for pruning and mending
usage          which blobs some snapshots use

snapshots      the file of a snapshot
trees          the folders of a snapshot, as a sorted map from names to files, and their editor
nodes          a file or a folder as an entry of a tree
packs          the file in which blobs lie
index          where each blob lies: the index files, and their copy in SQLite
crypto         the master key, and the key file that holds it under a password
keys           derives the master key and restic's password from the backup key
locks          restic's locks, which keep pruning apart from all other writing
errors         what goes wrong in a repository

backend        the four calls by which a disk or a bucket holds the files, and their paths
on_disk        those calls for a folder of this machine
on_service     those calls for a bucket
opening        reaches a repository by its address, tells it from a mirror's copy, and makes a new one
owner          whose backup a target holds, in either format

doc/internals/repository.md has the rules, and doc/adr/repository.md the reasons.
"""
