"""`dfs mirror`: keep a top folder current in another place.  The routes of dfs.cli.sync move the files.

command   the actions and their flags; add, list, remove and confirm
places    where a copy lies: a bucket, or a folder of another cluster
state     the file in which a copy says whose it is, and how far
rounds    one round: what has changed, the copies, then the deletes
run       `dfs mirror run`: round after round, through outages
journal   what it prints
served    the same as a server of `dfs serve`
check     `dfs mirror check`
recover   `dfs mirror promote` and `dfs mirror restore`
settings  a folder's settings, as the state keeps them

doc/adr/mirror.md has the design.
"""
