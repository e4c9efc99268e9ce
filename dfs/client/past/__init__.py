"""The past of files: history, snapshots and versions.

history   ``fs.history``: windows, snapshots, and a folder as of a time
versions  ``fs.versions``: S3 versions and locks
undo      brings a moment back
times     reads times as people type them
"""
