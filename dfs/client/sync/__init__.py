"""Sync: gives a folder the contents of another.  One side is the cluster; the other is a disk or an S3 service.

Nothing here prints or parses.  A caller, such as `dfs sync` or ``fs.sync``, gives frozen options and an observer.

options          the options of a sync, and which sides they name
observer         the events that a caller receives
sides            the entry point: it opens the sides, and refuses those that look like a mistake
run              one run: compare, copy, delete.  It is the same for all sides
compare          how two sides differ: folder by folder for a disk, name by name for a bucket
last_run         when a local folder and the cluster were last found to be equal
exclude          the patterns of --exclude
route            the base of all routes, which copy and delete in one direction; the rate limit
long_files       the queue in which long files wait, so that the others pass them
disk             the routes to and from a folder of this machine
s3               the routes to and from a bucket
sender           sends a file to a bucket, whole or in parts
open_uploads     the notes by which an upload in parts is resumed or aborted
download         reads an object, and verifies it
encryption       the format of an encrypted mirror's objects
decryption       reads and verifies such an object
cluster          the route to another cluster, which a mirror takes
bucket           the calls to an S3 service, and their errors
boto_service     reaches such a service with boto3
retries          when a request to that service is repeated
bucket_settings  the table of a bucket's settings, and of what carries each to another bucket
exposure         whether a folder is more public than the bucket that its files come from
objects          an object's headers as a file's properties, and back
layout           where a mirror's files lie in a bucket: under their paths, or under aliases
aliases          the name of an object whose path a service cannot hold
identity         the ETag, checksum and time of upload that a restore gives back to a file
calls            implements ``fs.sync``

dfs.client.backup and dfs.client.importing copy by these routes too.
"""
