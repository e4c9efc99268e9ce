"""The calls behind the console's pages about the cluster: Safety, Disks, Growth, Backup and Notifications.

health         the document of the Safety page, also while the cluster is away; what a loss would cost
disks          the rows of the Disks page; pure
growth         the graphs; the lines that add a disk or a machine
backup         tests a target, adds a mirror to it, and changes its keys
notifications  the targets that are notified of problems
picture        the lines and the machines, ready to be drawn; pure
events         what happened lately; pure

What these pages say of the files' safety comes from dfs.health.
"""
