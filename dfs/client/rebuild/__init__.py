"""The rebuild: finds the files that chunk servers hold and the metadata lacks, and gives them their names again.

rebuild                 one run, as `dfs rebuild` and the recovery of `dfs serve` make it
recovery                decides which files the replicas add up to
compositions            does the same for files that are made of others
replica_lists           reads what each chunk server holds
comparison              tells for which servers that is needed
catalog                 keeps those lists during a run
metadata_backup_search  finds the backups of the metadata in them

doc/adr/rebuild.md has the design.
"""
