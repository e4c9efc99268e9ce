"""Whole jobs on four emulated spinning disks with a cold cache: `dfs serve` beside MinIO and SeaweedFS.

__main__  the table of the rows, and the command
trial     one system: how it is filled, and how a job on it is timed
small     jobs on many small files
large     jobs on large objects, and restic
backups   copies to a disk and to another server, and the import
heal      a replaced disk that had small files
library   the program that uses the Python clients
"""
