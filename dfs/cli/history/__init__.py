"""The commands on the past (doc/history.md).

undo       `dfs undo` and `dfs diff`
versions   `dfs versions` and `dfs versioning`
window     `dfs history`
snapshots  `dfs snapshot`
locks      `dfs lock`
shared     what they have in common

The flag --at of other commands is in :mod:`dfs.cli.files.past`.
"""
