"""Backups: mirrors that copy buckets to a disk, an S3 service or another cluster, and the restores from them.

A mirror works in *rounds*, each of which copies one snapshot.  The routes of dfs.client.sync move the files.

rounds/         makes the backup: copies the changes, then deletes at the target or holds the deletes back
restore/        brings files, buckets and users back, and tries whether that would work
target/         the copy at the target: where it lies, its state and its past; checks the key for a restore
source/         what a mirror reads of its own cluster besides files: settings, changes, lost files
disk/           a folder of this machine, such as a USB disk, that answers the calls of a bucket

mirrors         ``fs.mirrors``
calls           implements those of its calls that copy
stored_targets  those that test a target, and store it in the cluster
target_words    the sentences that tell the owner the result of that test
key_text        the text of the file with the backup key
turns           disks that take turns at one folder, each as a mirror of its own
options         the options, and what the caller provides: a runtime, clients, an observer
stored          runs a mirror to its stored target, and a test for the leader
probe           tests a target before it is stored
check           `dfs mirror check`: compares the folder and its copy, and repairs the copy
check_snapshot  what that does to a repository
prune           `dfs mirror prune`: deletes the files at the target that no round will delete
mass_loss       judges whether a bucket has lost most of its contents, as it does to ransomware
room            lets it erase the oldest days of the past of a full disk

Between two clusters it uses only the runtime and the clients that it is given, so the simulator can run it.
doc/adr/mirror.md has the design.  The copy of the metadata is something else: dfs.client.admin.metadata_backup.
"""
