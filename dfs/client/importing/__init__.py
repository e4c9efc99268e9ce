"""`dfs import`: migrates buckets with their versions and settings, and users, from another S3 service.

A *move* is an import that also erases at the source.  doc/adr/import.md has the design.  Like a sync, an import prints
and parses nothing.

calls       implements ``fs.import_from``
options     the options, and the observer that receives the events
run         one run: survey, copy, compare
bucket      those three steps for one bucket
free_space  whether the import fits on the disks
transient   the disks that a move must not fill, because they go with their container
record      the state of the import, which each folder keeps
source      lists and inspects the versions at the source
listing     parses the source's listing of versions
plan        the steps for one name, or why it is in conflict
versions    one pass over the names of a bucket
move        the passes that also erase at the source
eraser      the requests that erase
abandon     gives up a move whose source is gone
in_flight   counts the uploads that are under way at the source
settings    reads the settings of a bucket at the source
proxies     finds the policies that need --trusted-proxy
users       imports users, keys and policies
iam_export  parses MinIO's export of those
"""
