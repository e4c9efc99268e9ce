"""`dfs mirror`: its actions, their flags, and what they print.  dfs.client.backup does the work.

actions    the table of the actions
records    add, list, remove, confirm and exempt
targets    the flags of a stored target; change
copying    run, check and prune
restoring  restore, times and promote
testing    test
clusters   opens the clusters or the service that the flags name
key_file   the file with the backup key
"""
