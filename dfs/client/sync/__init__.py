"""Sync: give a folder the contents of another.  One side is the cluster; the other is a disk or an S3 service.

Nothing here prints or parses.  A caller gives frozen options and an observer; `dfs sync` and ``fs.sync`` are two such.

options   what is asked for, and which sides it names
observer  what a caller is told
sides     where a sync begins: it opens the sides, and refuses those that look like a mistake
run       one run: compare, copy, delete.  It is the same for all sides
compare   how two sides differ: folder by folder for a disk, name by name for a bucket
exclude   the patterns of --exclude
route     what a run needs of its two sides
disk      the routes to and from a folder of this machine
s3        the routes to and from a bucket
cluster   the route to another cluster, which a mirror takes
bucket    the calls to an S3 service, and their errors
bucket_settings
          the table of what a bucket has beside its objects, and of what carries it
exposure  whether a folder is more public than the bucket that its files come from
objects   an object's headers as a file's properties, and back
mirror/   keeps a top folder current in another place
importing/
          brings versions, settings and users from another S3 service
calls     ``fs.sync``, ``fs.import_from`` and the calls of ``fs.mirrors`` that copy
"""
